"""Migrations of the stacks' stored variables."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.api import VariableValues
from pyswarm.errors import Fatal
from pyswarm.identity.stack_names import owner_of
from pyswarm.objects import Service, StackOrder, StackVariables, Volume
from pyswarm.transport.wire import from_bytes


def mark_left(old: OldState) -> Iterator[StackVariables]:
    """Earlier releases did not mark the variables of a removed stack. Those of one that has never run are its own."""
    for record in old.view.all(StackVariables):
        stack = old.view.stack(owner_of(record.id))
        has_services = any(not service.pending_delete for service in stack.members(Service))
        exists = has_services or stack.revisions or stack.repository or stack.preview
        has_run = old.view.get(StackOrder, stack.name) or stack.members(Volume)
        if record.left is None and record.values and has_run and not exists:
            with suppress(Fatal):
                values = from_bytes(VariableValues, old.unseal(record.values)).values
                yield replace(record, left=tuple(sorted(values)))
