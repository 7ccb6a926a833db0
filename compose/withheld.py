"""Makes a viewer's specs comparable with those that she gets from the cluster, which lack values. Does no I/O."""

import glob
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any

from compose.convert import StackSpecs
from compose.plan import StackState
from pyswarm.identity.stack_names import stack_of
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.rules.masking import MASK
from pyswarm.rules.secrets.values import lacks_values, without_values
from pyswarm.rules.services.spec_diff import diff
from pyswarm.rules.stacks.generated_values import PLACEHOLDER

_KINDS = ("services", "networks", "volumes", "configs")
_MASK = MASK.decode()
_PLACEHOLDER = re.compile(rf"{PLACEHOLDER}\w+-0")


def take_hidden(
    specs: StackSpecs, current: StackState, *, numbers: bool
) -> tuple[StackSpecs, dict[tuple[str, str], tuple[str, ...]]]:
    """Return the specs with the running values in place of the placeholders for hidden variables, and the paths of
    these unknown fields by kind and name. With `numbers`, any number or flag may come from a hidden variable."""
    shown, unknown = _index_shown(specs, current), dict[tuple[str, str], tuple[str, ...]]()

    def may_stand_for(wanted: object, running: object) -> bool:
        if isinstance(wanted, str) and isinstance(running, str):
            parts = _PLACEHOLDER.split(wanted)
            return len(parts) > 1 and (_matches(running, parts) or _matches(running.partition("@")[0], parts))
        return numbers and isinstance(wanted, (int, float)) and isinstance(running, (int, float))

    def convert(kind: str, spec: Any) -> Message:  # Any: a spec of that kind
        taken = _take(spec, shown.get((kind, spec.name)), may_stand_for)
        unknown[kind.removesuffix("s"), spec.name] = tuple(change.path for change in diff(spec, taken))
        return taken

    converted = {kind: tuple(convert(kind, spec) for spec in getattr(specs, kind)) for kind in _KINDS}
    return replace(specs, **converted), unknown


def as_withheld(specs: StackSpecs, current: StackState) -> StackSpecs | None:
    """Return the specs as the leader would show them, or None if it has withheld nothing of the stack."""
    shown = _index_shown(specs, current)
    lacks_any = lacks_values(shown.values())

    def convert(kind: str, spec: Any) -> Message:  # Any: a spec of that kind
        return _take(without_values(spec) if lacks_any else spec, shown.get((kind, spec.name)), _is_masked_as)

    converted = {kind: tuple(convert(kind, spec) for spec in getattr(specs, kind)) for kind in _KINDS}
    comparable = replace(specs, **converted)
    return comparable if lacks_any or comparable != specs else None


def _index_shown(specs: StackSpecs, current: StackState) -> dict[tuple[str, str], Message]:
    return {
        (kind, obj.spec.name): obj.spec
        for kind in _KINDS
        for obj in getattr(current, kind)
        if stack_of(obj) == specs.stack
    }


def _is_masked_as(wanted: object, shown: object) -> bool:
    return isinstance(wanted, str) and isinstance(shown, str) and _matches(wanted, shown.split(_MASK))


def _matches(text: str, parts: Sequence[str]) -> bool:
    """Return whether the text consists of these parts, with anything between them."""
    return fnmatchcase(text, "*".join(map(glob.escape, parts)))


def _take(
    wanted: Any, shown: Any, may_be: Callable[[object, object], bool]
) -> Any:  # Any: one part of two specs
    """Return `wanted` with each value of `shown` in place of a value that `may_be` the same."""
    if may_be(wanted, shown):
        return shown
    if not wanted or not shown:
        return wanted
    if isinstance(wanted, Message):
        names = (field.name for field in own_fields(wanted))
        return replace(
            wanted, **{name: _take(getattr(wanted, name), getattr(shown, name), may_be) for name in names}
        )
    if isinstance(wanted, Mapping):
        return {key: _take(text, shown.get(key), may_be) for key, text in wanted.items()}
    if isinstance(wanted, tuple) and len(wanted) == len(shown):
        return tuple(_take(new, old, may_be) for new, old in zip(wanted, shown, strict=True))
    return wanted
