"""Deletes what otherwise outlasts a removed stack, for `stack rm --volumes`. Its backups stay."""

from manager import query
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.removal import delete_volume
from manager.stacks.removal import users_of
from pyswarm.api import DeployAction
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import InUse
from pyswarm.identity.stack_names import shared_name
from pyswarm.objects import StackVariables, Volume
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name


def has_data(view: View, stack: str) -> bool:
    return bool(view.stack(stack).members(Volume) or _list_variables(view, stack))


def _list_variables(view: View, stack: str) -> list[StackVariables]:
    return [record for name in (stack, shared_name(stack)) if (record := view.get(StackVariables, name))]


def purge(tx: Transaction, stack: str) -> list[DeployAction]:
    """Delete the volumes, kept data, variables and key of a stack whose removal is staged.

    A volume stays if another service mounts it, and so does what was replaced in it. Raises InUse while one is being
    moved, copied or restored."""
    actions: list[DeployAction] = []
    volumes = sorted(tx.view.stack(stack).members(Volume), key=display_name)
    shared = {volume.spec.name for volume in volumes if users_of(tx.view, volume)}
    for volume in volumes:
        is_of_shared = volume.spec.labels.get(KEPT_OF) in shared and not volume.is_checkpoint
        if volume.spec.name in shared or is_of_shared or volume.is_scratch:
            continue
        if operation := query.operation_on(tx.view, volume):
            raise InUse(f"volume {display_name(volume)} is in use: {operation}. Wait for that to finish")
        delete_volume(tx, volume)
        if not is_kept(volume):
            actions.append(DeployAction(kind="volume", name=display_name(volume), action="remove"))
    for record in _list_variables(tx.view, stack):
        tx.delete(record)
    return actions
