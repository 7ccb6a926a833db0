"""Compares two specs field by field. Does no I/O."""

import dataclasses
import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any  # the value of any field of a spec

from pyswarm.plumbing.message import own_fields
from pyswarm.rules.secrets.values import HIDDEN, is_shown_in_plans

_KEYS: Mapping[str, tuple[str, ...]] = {
    "mounts": ("target",),
    "networks": ("target",),
    "secrets": ("target",),
    "configs": ("target",),
    "ports": ("target_port", "protocol", "published_port"),
    "depends_on": ("service",),
    "domains": ("address",),
    "ulimits": ("name",),
    "devices": ("path_on_host",),
}
"""Lists whose items are compared by key rather than by position, each with its key fields."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FieldChange:
    """One field that differs. The values are JSON-like. None means absent, and `HIDDEN` stands for a value."""

    path: str
    old: object
    new: object
    parts: tuple[str, ...] = field(default=(), compare=False)
    """The steps of `path`, which may contain dots themselves."""
    defaults: tuple[str, ...] = field(default=(), compare=False)
    """If a whole object is added or removed: its fields that have their default values."""


def diff(old: object, new: object, path: str = "", *, reveal: bool = False) -> tuple[FieldChange, ...]:
    """Return every field in which two specs differ, by dotted path. Only with `reveal` does the result have values."""
    return tuple(_differences(old, new, tuple(filter(None, path.split("."))), _Display(reveal, reveal)))


@dataclass(frozen=True, slots=True)
class _Display:
    """Converts a part of a spec to JSON-compatible data.

    Text shows only in names and settings. That is stricter than what a viewer gets, because plans end up in
    CI logs and chats, and need no labels or programs to be understood."""

    reveal: bool
    shows_text: bool

    def inside(self, parent: object, name: str) -> _Display:
        """Return the display for a field or entry of `parent`."""
        if self.reveal or not dataclasses.is_dataclass(parent):
            return self
        return _Display(self.reveal, is_shown_in_plans(type(parent), name))

    def convert(self, value: Any) -> object:
        """Return the data, without the unset fields of dataclasses. Bytes are shown as size and digest."""
        if dataclasses.is_dataclass(value):
            fields = {item.name: getattr(value, item.name) for item in own_fields(value)}
            return {
                name: self.inside(value, name).convert(part)
                for name, part in fields.items()
                if part not in (None, "", (), 0, False, {}, b"")
            }
        if isinstance(value, Mapping):
            return {str(key): self.convert(part) for key, part in sorted(value.items())}  # pyright: ignore[reportUnknownArgumentType]
        if isinstance(value, tuple):
            items = [self.convert(part) for part in value]  # pyright: ignore[reportUnknownVariableType]
            return HIDDEN if HIDDEN in items else items
        if isinstance(value, (str, bytes)) and value and not self.shows_text:
            return HIDDEN
        return size_and_digest(value) if isinstance(value, bytes) else value


def _differences(
    old: object, new: object, parts: tuple[str, ...], display: _Display
) -> Iterator[FieldChange]:
    if old == new:
        return
    name = parts[-1] if parts else ""
    before, after = entries(old, name), entries(new, name)
    if before is None or after is None or (dataclasses.is_dataclass(old) and type(old) is not type(new)):
        yield _field_change(parts, old, new, display)
        return
    if name == "env" and isinstance(old, tuple):
        before, after = _variables(before), _variables(after)
    for key in before if dataclasses.is_dataclass(old) else sorted({*before, *after}):
        if key not in before or key not in after:
            yield _field_change((*parts, key), before.get(key), after.get(key), display)
        elif before[key] != after[key]:
            yield from _differences(before[key], after[key], (*parts, key), display.inside(old, key))


def _variables(assignments: Mapping[str, str]) -> dict[str, Any]:
    return {name: text.partition("=")[2] if "=" in text else None for name, text in assignments.items()}


def _field_change(parts: tuple[str, ...], old: object, new: object, display: _Display) -> FieldChange:
    path, whole = ".".join(parts), old if new is None else new
    fields = own_fields(whole) if dataclasses.is_dataclass(whole) else ()
    defaults = tuple(each.name for each in fields if getattr(whole, each.name) == each.default)
    return FieldChange(
        path=path, old=display.convert(old), new=display.convert(new), parts=parts, defaults=defaults
    )


def entries(value: Any, name: str) -> dict[str, Any] | None:
    """Return the parts of the field `name` that can be compared one by one, or None if it has none.

    For example, `env` is keyed by variable name and `mounts` by target, unless two items have the same key."""
    if dataclasses.is_dataclass(value):
        return {each.name: getattr(value, each.name) for each in own_fields(value)}
    if isinstance(value, Mapping):
        return dict(value)  # pyright: ignore[reportUnknownArgumentType]
    if type(value) is not tuple:
        return None
    items: list[Any] = list(value)  # pyright: ignore[reportUnknownArgumentType]
    if name == "env":
        keyed = {str(item).partition("=")[0]: item for item in items}
    elif name in _KEYS and all(map(dataclasses.is_dataclass, items)):
        keyed = {"/".join(str(getattr(item, key)) for key in _KEYS[name]): item for item in items}
    else:
        return None
    return keyed if len(keyed) == len(items) else None


def size_and_digest(value: bytes) -> str:
    return f"{len(value)} bytes, sha256 {hashlib.sha256(value).hexdigest()[:12]}"
