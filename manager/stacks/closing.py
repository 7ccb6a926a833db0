"""Closes and opens stacks. `StackView.closure` says whether one is closed. The callers check roles. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.objects import CopySetting, StackOrder


def close_as_copy(tx: Transaction, stack: str, source: str) -> None:
    """Record that the stack, which need not exist yet, gets the data of `source`. That closes it, unless it has been
    opened as a copy of the same original."""
    store_setting(tx, stack, setting_as_copy(tx.view, stack, source))


def setting_as_copy(view: View, stack: str, source: str) -> CopySetting:
    """Return the setting that the stack has once it holds the data of `source`."""
    present, passed_on = view.stack(stack).copy_setting, view.stack(source).copy_setting
    # An original that takes data back from its copy stays the original.
    if stack in (source, passed_on.original):
        return present
    # A copy of a closed copy must not show the data to more people.
    original = passed_on.original if passed_on.original and not passed_on.is_open else source
    return present if present.original == original else CopySetting(original=original)


def store_setting(tx: Transaction, stack: str, setting: CopySetting) -> None:
    record = tx.view.get(StackOrder, stack) or StackOrder(id=stack)
    if record.copy != setting:
        tx.put(replace(record, copy=setting))
