"""Keeps the values that a stack's variables have lost, because data may still need them. Does no I/O."""

from collections.abc import Mapping

from manager.core.sealed import Cipher, inputs_of
from manager.core.state import View
from pyswarm.api import ReplacedVariable, VariableValues
from pyswarm.transport.wire import from_bytes

KEPT_FOR = 14 * 86400.0
MAX_BYTES = 256 * 1024
"""The most that a stack keeps. Beyond that the longest values go, since those are the least likely to be passwords."""
_ENTRY_BYTES = 16


def list_replaced(view: View, cipher: Cipher, stack: str, now: float) -> list[ReplacedVariable]:
    """Return the values that have not expired, the oldest first."""
    record = view.stack(stack).variables
    stored = from_bytes(VariableValues, cipher.unseal(record.values)) if record and record.values else None
    return [old for old in stored.replaced if now - old.at < KEPT_FOR] if stored else []


def list_replaced_after(
    view: View, cipher: Cipher, stack: str, now: float, values: Mapping[str, str]
) -> tuple[ReplacedVariable, ...]:
    """Return what the stack keeps once its variables are these `values`."""
    kept = list_replaced(view, cipher, stack, now)
    for name, value in sorted(inputs_of(view, cipher, stack).variables.items()):
        if value and values.get(name) != value:
            kept.append(ReplacedVariable(name=name, value=value, at=now))
    while sum(map(_measure, kept)) > MAX_BYTES:
        kept.remove(max(kept, key=_measure))
    return tuple(kept)


def _measure(old: ReplacedVariable) -> int:
    return len((old.name + old.value).encode()) + _ENTRY_BYTES
