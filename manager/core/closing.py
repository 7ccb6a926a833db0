"""Closes and opens stacks. `StackView.closure` says whether one is closed. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.errors import Invalid, NoSuchObject, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import CopySetting, Service, StackOrder, Volume
from pyswarm.rules.volumes.kept_data import list_ordinary


def close_as_copy(tx: Transaction, stack: str, source: str) -> None:
    """Record that the stack, which need not exist yet, gets the data of `source`. That closes it, unless it has been
    opened as a copy of the same original."""
    present, setting = tx.view.stack(stack).copy_setting, setting_as_copy(tx.view, stack, source)
    # Some of the present original's data may stay, and would get the new one's readers.
    if present.is_closed and not present.is_left and setting != present:
        _require_operator(tx, stack, present.original)
    store_setting(tx, stack, setting)


def close_if_foreign(tx: Transaction, source: Volume | None, target: Volume) -> None:
    """Close the stack of a volume that gets the data of another stack's. The data of a removed stack only moves,
    unless it was a closed copy's."""
    owner = tx.view.stack(stack_of(source) if source else "")
    stack = stack_of(target)
    if stack in ("", owner.name) or not (owner.revisions or owner.copy_setting.is_closed):
        return
    close_as_copy(tx, stack, owner.name)
    setting, services = tx.view.stack(stack).copy_setting, tx.view.stack(stack).members(Service)
    # It may have been opened because its data is scrubbed, and only a refresh runs the scrub.
    if setting.original == owner.name and any(service.spec.scrub for service in services):
        store_setting(tx, stack, replace(setting, is_open=False))


def setting_as_copy(view: View, stack: str, source: str) -> CopySetting:
    """Return the setting that the stack has once it holds the data of `source`."""
    present, passed_on = view.stack(stack).copy_setting, view.stack(source).copy_setting
    # An original that takes data back from its copy stays the original.
    if stack in (source, passed_on.original):
        return present
    # A copy of a closed copy must not show the data to more people.
    original = passed_on.original if passed_on.is_closed else source
    return present if present.original == original and not present.is_left else CopySetting(original=original)


def switch(tx: Transaction, stack: str, *, is_open: bool, original: str = "") -> None:
    """Open or close a stack for an operator of it and of its original. `original` names one that is not on record."""
    _require_operator(tx, stack, stack)
    if not (tx.view.stack(stack).members(Service) or tx.view.revisions(stack)):
        raise NoSuchObject("stack", stack)
    if original:
        _require_operator(tx, stack, original)
        if not tx.view.revisions(original):
            raise NoSuchObject("stack", original)
        close_as_copy(tx, stack, original)
    setting, cluster = tx.view.stack(stack).copy_setting, tx.view.cluster
    if setting.original:
        _require_operator(tx, stack, setting.original)
    opened_in = cluster.series if cluster and is_open else ""
    store_setting(tx, stack, replace(setting, is_open=is_open, opened_in=opened_in))
    if not is_open and tx.view.stack(stack).closure is None:
        raise Invalid(
            f"stack {stack} is not known as a copy: if it has another stack's data, name that stack with --from"
        )


def _require_operator(tx: Transaction, stack: str, owner: str) -> None:
    if not tx.operates(owner):
        raise PermissionDenied(
            f"{tx.by} may not decide whether stack {stack} is closed: this requires the operator role for {owner}"
        )


def leave_setting(tx: Transaction, stack: str) -> None:
    """Note the stack's removal."""
    if (setting := tx.view.stack(stack).copy_setting) != CopySetting():
        store_setting(tx, stack, replace(setting, is_left=True))


def settle_left_setting(tx: Transaction, stack: str) -> None:
    """Give a removed stack's setting to the new stack of its name if that has its volumes, and otherwise end it."""
    record = tx.view.get(StackOrder, stack)
    if record is None or not record.copy.is_left:
        return
    setting = replace(record.copy, is_left=False)
    if any(volume.node_id for volume in list_ordinary(tx.view.stack(stack).members(Volume))):
        tx.put(replace(record, copy=setting))
    else:
        tx.put(replace(record, copy=CopySetting(), former_copy=setting))


def return_former_setting(tx: Transaction, stack: str) -> None:
    """Note that the stack gets the data of a removed stack of its name."""
    record = tx.view.get(StackOrder, stack)
    if record and record.former_copy and not record.copy.is_closed:
        tx.put(replace(record, copy=record.former_copy, former_copy=None))


def close_if_former(tx: Transaction, stack: str, written_at: float) -> None:
    """Note that a volume of the stack gets earlier data. What is older than all its volumes is a removed stack's."""
    volumes = list_ordinary(tx.view.stack(stack).members(Volume))
    if all(written_at < volume.meta.created_at for volume in volumes):
        return_former_setting(tx, stack)


def store_setting(tx: Transaction, stack: str, setting: CopySetting) -> None:
    record = tx.view.get(StackOrder, stack) or StackOrder(id=stack)
    if record.copy != setting:
        tx.put(replace(record, copy=setting))
