"""The base class of all API and stored dataclasses, which preserves unknown fields written by a newer version.

During a rolling upgrade, the leader may run an older version and rewrite an object that has fields from a newer manager
or client. If the leader dropped those fields, the whole cluster would lose them. They are therefore kept next to the
known fields (`pyswarm.transport.wire`) and survive every `dataclasses.replace`.
"""

import annotationlib
import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import TYPE_CHECKING, Any, ClassVar, cast, get_origin

_UNKNOWN = "unknown"

if TYPE_CHECKING:
    from dataclasses import dataclass as dataclass
else:

    def dataclass[Class: type](*, frozen: bool, slots: bool, kw_only: bool) -> Callable[[Class], Class]:
        """A lazy replacement for `dataclasses.dataclass`: a class's constructor and field list are generated on first
        use.

        This shortens startup, because every command imports hundreds of message classes but uses about ten (ADR 0181).
        The methods that are the same for all classes are inherited from `Message`.
        """
        assert frozen and slots and kw_only, "messages are frozen, slotted and keyword-only"
        return _with_slots


def _with_slots(cls: Any) -> Any:  # Any: a class and its replacement
    """Recreate the class with slots, which cannot be added to an existing class."""
    known = frozenset(name for base in cls.__mro__[1:] for name in _DEFAULTS.get(base, ()))
    hints = annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    names = [name for name, hint in hints.items() if get_origin(hint) is not ClassVar]
    defaults = {name: cls.__dict__.get(name, dataclasses.MISSING) for name in names}
    namespace = {name: value for name, value in cls.__dict__.items() if name not in names}
    namespace |= {
        "__slots__": tuple(name for name in names if name not in known),
        "__init__": _first_init,
        "__dataclass_fields__": _Fields(cls),
        "__dataclass_params__": _PLAIN.__dataclass_params__,
        "__match_args__": (),
    }
    for name in ("__dict__", "__weakref__"):
        namespace.pop(name, None)
    slotted = type(cls)(cls.__name__, cls.__bases__, namespace)
    slotted.__qualname__ = cls.__qualname__
    _DEFAULTS[slotted] = defaults
    return slotted


_PLAIN: Any = dataclasses.dataclass(init=False, repr=False, eq=False)(
    type("Plain", (), {"__doc__": "Plain."})
)
"""An empty, real dataclass. Its attribute `__dataclass_params__` is copied to every message class, because those are
not built by the standard `dataclass` decorator. Python's `dataclasses` module reads that attribute from the base
classes of any dataclass that it builds."""
_DEFAULTS: dict[type, Mapping[str, Any]] = {}
"""The fields that each class adds, with their declared defaults."""


class _Fields:
    """A descriptor that computes a class's `__dataclass_fields__` on first access."""

    def __init__(self, written: type) -> None:
        """Create the descriptor. `written` is the message class as its module defines it, before `_with_slots`
        recreated it with slots."""
        self._written = written

    def __get__(self, instance: object, owner: Any) -> Any:  # Any: a class and its dataclass fields
        if self._written.__doc__ is None:  # otherwise dataclasses generates a slow signature docstring
            self._written.__doc__ = self._written.__name__
        found = dataclasses.dataclass(init=False, repr=False, eq=False, kw_only=True)(self._written)
        fields = cast("Any", found).__dataclass_fields__
        for cls in owner.__mro__:
            if cls.__dict__.get("__dataclass_fields__") is self:
                cls.__dataclass_fields__ = fields
        return fields


def _first_init(self: Any, **values: Any) -> None:
    """Act as a message class's temporary `__init__`. On the first call, generate and install the class's real methods,
    then call the real `__init__`."""
    cls = type(self)
    for name, method in _methods(cls).items():
        setattr(cls, name, method)
    cls.__init__(self, **values)


def _methods(cls: type) -> dict[str, Any]:
    """Generate `__init__`, `__eq__` and `__hash__` as dataclasses does for a frozen class, but without its slow
    per-field inspection."""
    names: dict[str, Any] = {"_set": object.__setattr__, "_absent": object()}
    parameters: list[str] = []
    values: list[str] = []
    fields = {
        name: default for base in reversed(cls.__mro__) for name, default in _DEFAULTS.get(base, {}).items()
    }
    for number, (name, default) in enumerate(fields.items()):
        value = name
        if isinstance(default, dataclasses.Field) and default.default is dataclasses.MISSING:
            names[f"_make{number}"] = default.default_factory
            parameters.append(f"{name}=_absent")
            value = f"_make{number}() if {name} is _absent else {name}"
        elif default is not dataclasses.MISSING:
            names[f"_default{number}"] = (
                default.default if isinstance(default, dataclasses.Field) else default
            )
            parameters.append(f"{name}=_default{number}")
        else:
            parameters.append(name)
        values.append(f"  _set(self, {name!r}, {value})")
    own_values, other_values = (
        "".join(f"{owner}.{name}, " for name in fields) for owner in ("self", "other")
    )
    source = [
        f"def __init__(self, *, {', '.join(parameters)}):",
        *values,
        "def __eq__(self, other):",
        "  if other.__class__ is not self.__class__: return NotImplemented",
        f"  return ({own_values}) == ({other_values})",
        f"def __hash__(self): return hash(({own_values}))",
    ]
    exec("\n".join(source), names)
    return {name: names[name] for name in ("__init__", "__eq__", "__hash__")}


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """The base class of specs, objects and requests."""

    unknown: bytes = field(default=b"", repr=False)
    """Fields of a newer version, in protobuf's encoding."""

    if not TYPE_CHECKING:  # type checkers see the standard `dataclass`, which generates these

        def __repr__(self) -> str:
            shown = ", ".join(
                f"{f.name}={getattr(self, f.name)!r}" for f in dataclasses.fields(self) if f.repr
            )
            return f"{self.__class__.__qualname__}({shown})"

        def __setattr__(self, name: str, value: object) -> None:
            raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")

        def __delattr__(self, name: str) -> None:
            raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")

        def __reduce__(self) -> tuple[Any, ...]:
            values = {each.name: getattr(self, each.name) for each in dataclasses.fields(self)}
            return _rebuild, (self.__class__, values)


def _rebuild(cls: Callable[..., Any], values: dict[str, Any]) -> Any:  # Any: an object of that class
    return cls(**values)


def default_of(declared: dataclasses.Field[Any]) -> Any:  # Any: the field's type
    """Return a field's default, or `dataclasses.MISSING` if it is required."""
    return declared.default if declared.default_factory is dataclasses.MISSING else declared.default_factory()


def own_fields(cls: Any) -> tuple[dataclasses.Field[Any], ...]:  # Any: whatever dataclasses.fields takes
    """Return the fields of a dataclass or an instance, except `unknown`."""
    return tuple(each for each in dataclasses.fields(cls) if each.name != _UNKNOWN)
