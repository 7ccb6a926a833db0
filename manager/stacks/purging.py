"""Removes what outlasts a stack, for `stack rm --volumes` and `volume purge --stack`. Its backups stay."""

from manager.core.planner import Transaction
from manager.core.state import View
from manager.stacks.removal import remove, users_of
from pyswarm.api import DeployAction
from pyswarm.errors import NotFound, PermissionDenied
from pyswarm.identity.stack_names import list_holders, stack_of
from pyswarm.objects import Object, StackOrder, StackVariables, Task, Volume
from pyswarm.rules.backups.choice import find_last_removal
from pyswarm.rules.volumes.kept_data import is_kept, is_unfinished, list_ordinary
from pyswarm.rules.volumes.volume_owners import display_name


def has_data(view: View, stack: str) -> bool:
    return bool(list_ordinary(view.stack(stack).members(Volume)) or _list_variables(view, stack))


def _list_variables(view: View, stack: str) -> list[StackVariables]:
    return [record for name in list_holders(stack).values() if (record := view.get(StackVariables, name))]


def remove_data(tx: Transaction, stack: str) -> list[DeployAction]:
    """Remove the volumes, variables and key of a stack whose removal is staged.

    A volume stays if another service mounts it. Raises InUse while one is being moved, copied or restored."""
    volumes = sorted(list_ordinary(tx.view.stack(stack).members(Volume)), key=display_name)
    unshared = [volume for volume in volumes if not (volume.is_scratch or users_of(tx.view, volume))]
    for volume in unshared:
        remove(tx, "volume", volume.id, force=False)
    for record in _list_variables(tx.view, stack):
        tx.delete(record)
    return [DeployAction(kind="volume", name=display_name(volume), action="remove") for volume in unshared]


def is_purged(view: View, task: Task) -> bool:
    """Return whether the task's stack was removed with its volumes. A task may first write to one as it stops."""
    order = view.get(StackOrder, stack_of(task))
    return order is not None and task.meta.created_at < order.purged_at


def purge(tx: Transaction, name: str) -> None:
    """Delete the stack's restore points, except its backups. A removed stack loses all its other records too."""
    stack = tx.view.stack(name)
    if not name or not tx.operates(name):
        raise PermissionDenied(f"{tx.by} may not purge stack {name}: this requires the operator role for it")
    records: list[Object] = [m for m in stack.restore_points if m.kind != "backup" and not m.is_pending]
    if stack.revisions and find_last_removal(stack.restore_points, stack.revisions):  # as by Docker's client
        records += [*stack.revisions, *filter(None, [stack.repository]), *_list_variables(tx.view, name)]
    elif not (stack.revisions or stack.repository):
        records += _list_variables(tx.view, name)
    kept = [volume for volume in stack.members(Volume) if is_kept(volume) and not is_unfinished(volume)]
    if not (records or kept):
        raise NotFound(t"stack {name} has nothing to purge: see `pyswarm stack backups {name}`")
    for volume in kept:
        remove(tx, "volume", volume.id, force=False, for_good=True)
    for record in records:
        tx.delete(record)
