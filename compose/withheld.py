"""Makes a viewer's specs comparable with those that she gets from the cluster, which lack values. Does no I/O."""

import glob
from collections.abc import Mapping
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any

from compose.convert import StackSpecs
from compose.plan import StackState
from pyswarm.identity.stack_names import stack_of
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.rules.masking import MASK
from pyswarm.rules.secrets.values import lacks_values, without_values

_KINDS = ("services", "networks", "volumes", "configs")
_MASK = MASK.decode()


def as_withheld(specs: StackSpecs, current: StackState) -> StackSpecs | None:
    """Return the specs as the leader would show them, or None if it has withheld nothing of the stack."""
    shown = {
        (kind, obj.spec.name): obj.spec
        for kind in _KINDS
        for obj in getattr(current, kind)
        if stack_of(obj) == specs.stack
    }
    lacks_any = lacks_values(shown.values())

    def convert(kind: str, spec: Any) -> Message:  # Any: a spec of that kind
        return _take_masks(without_values(spec) if lacks_any else spec, shown.get((kind, spec.name)))

    converted = {kind: tuple(convert(kind, spec) for spec in getattr(specs, kind)) for kind in _KINDS}
    comparable = replace(specs, **converted)
    return comparable if lacks_any or comparable != specs else None


def _take_masks(wanted: Any, shown: Any) -> Any:  # Any: the same part of two specs
    """Return `wanted` with each masked text of `shown` in place of a text that it may stand for."""
    if not wanted or not shown:
        return wanted
    if isinstance(wanted, Message):
        names = (field.name for field in own_fields(wanted))
        return replace(
            wanted, **{name: _take_masks(getattr(wanted, name), getattr(shown, name)) for name in names}
        )
    if isinstance(wanted, Mapping):
        return {key: _take_masks(text, shown.get(key)) for key, text in wanted.items()}
    if isinstance(wanted, tuple) and len(wanted) == len(shown):
        return tuple(map(_take_masks, wanted, shown, strict=True))
    if isinstance(wanted, str) and _MASK in shown:
        return shown if fnmatchcase(wanted, "*".join(map(glob.escape, shown.split(_MASK)))) else wanted
    return wanted
