"""What all dataclasses of the contract share: they keep what a newer version has written and they do not know.

While managers are upgraded one after the other, an older one may lead, and write objects anew in which a newer one, or
a newer command line, has used fields that it does not know. Dropped, they would be lost for all; kept beside the known
ones (`pyswarm.transport.wire`), they outlast every copy with `dataclasses.replace`.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import TYPE_CHECKING, Any, TypeVar, cast

_UNKNOWN = "unknown"

if TYPE_CHECKING:
    from dataclasses import dataclass as dataclass
else:
    _Class = TypeVar("_Class", bound=type)

    def dataclass(*, frozen: bool, slots: bool, kw_only: bool) -> Callable[[_Class], _Class]:
        """`dataclasses.dataclass` for messages, of which every command imports two hundred and uses ten: what a class
        needs to make an object, or to tell its fields, is worked out when that is first asked of it. What is the same
        for all stands in `Message`."""
        assert frozen and slots and kw_only, "messages are values that are made by keyword"
        return _with_slots


def _with_slots(cls: Any) -> Any:  # Any: a class, and the one that takes its place
    """The class anew, since slots cannot be added to one that is there."""
    known = frozenset(name for base in cls.__mro__[1:] for name in _DEFAULTS.get(base, ()))
    names = [name for name, hint in inspect.get_annotations(cls).items() if "ClassVar" not in hint]
    defaults = {name: cls.__dict__.get(name, dataclasses.MISSING) for name in names}
    namespace = {name: value for name, value in cls.__dict__.items() if name not in names}
    namespace |= {
        "__slots__": tuple(name for name in names if name not in known),
        "__init__": _first_of_its_class,
        "__dataclass_fields__": _Fields(cls),
        "__dataclass_params__": _PLAIN.__dataclass_params__,
        "__match_args__": (),
    }
    for name in ("__dict__", "__weakref__"):
        namespace.pop(name, None)
    made = type(cls)(cls.__name__, cls.__bases__, namespace)
    made.__qualname__ = cls.__qualname__
    _DEFAULTS[made] = defaults
    return made


_PLAIN: Any = dataclasses.dataclass(init=False, repr=False, eq=False)(
    type("Plain", (), {"__doc__": "Plain."})
)
"""A dataclass of the same kind: dataclasses looks at its parameters where a class inherits from a message."""
_DEFAULTS: dict[type, Mapping[str, Any]] = {}
"""The fields that each class has added, each with what its class says after the `=`."""


class _Fields:
    """`__dataclass_fields__` of a class, which whoever asks for it first has `dataclasses` find out."""

    def __init__(self, written: type) -> None:
        """`written`: the class as it stands in its module."""
        self._written = written

    def __get__(self, instance: object, owner: Any) -> Any:  # Any: a class, and what dataclasses knows of it
        if self._written.__doc__ is None:  # dataclasses would write the whole signature there, at a cost
            self._written.__doc__ = self._written.__name__
        found = dataclasses.dataclass(init=False, repr=False, eq=False, kw_only=True)(self._written)
        fields = cast("Any", found).__dataclass_fields__
        for cls in owner.__mro__:
            if cls.__dict__.get("__dataclass_fields__") is self:
                cls.__dataclass_fields__ = fields
        return fields


def _first_of_its_class(self: Any, **values: Any) -> None:
    """The `__init__` of a class that has made no object yet."""
    cls = type(self)
    for name, method in _methods(cls).items():
        setattr(cls, name, method)
    cls.__init__(self, **values)


def _methods(cls: type) -> dict[str, Any]:
    """`__init__`, `__eq__` and `__hash__` as dataclasses write them for a frozen class, without its look at each field,
    which takes longer than all the rest."""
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
    mine, others = ("".join(f"{of}.{name}, " for name in fields) for of in ("self", "other"))
    source = [
        f"def __init__(self, *, {', '.join(parameters)}):",
        *values,
        "def __eq__(self, other):",
        "  if other.__class__ is not self.__class__: return NotImplemented",
        f"  return ({mine}) == ({others})",
        f"def __hash__(self): return hash(({mine}))",
    ]
    exec("\n".join(source), names)
    return {name: names[name] for name in ("__init__", "__eq__", "__hash__")}


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """The base of specs, objects and requests."""

    unknown: bytes = field(default=b"", repr=False)
    """Fields of a newer version, as protobuf wrote them."""

    if not TYPE_CHECKING:  # where `dataclass` is the standard library's, which writes these itself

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
            return _made_of, (self.__class__, values)


def _made_of(cls: Callable[..., Any], values: dict[str, Any]) -> Any:  # Any: an object of that class
    return cls(**values)


def own_fields(cls: Any) -> tuple[dataclasses.Field[Any], ...]:  # Any: whatever dataclasses.fields takes
    """The fields of a dataclass, or of an instance, but for `unknown`."""
    return tuple(each for each in dataclasses.fields(cls) if each.name != _UNKNOWN)
