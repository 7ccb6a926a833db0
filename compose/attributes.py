"""How a mapping of a Compose file is described, once for the check of what was written and for the typed value.

An attribute of a `Part` is the shape of its value: what may be written, and of which type the value is. What more there
is to say stands around it: `given(TEXT, "tcp")`. `Part.shape` reads the file. A call of the class makes a value: a
pydantic model (`compose.typed`), put off until somebody asks, since importing pydantic costs more than reading a file.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Self, TypeVar, cast

from compose.shapes import Obj, Shape

T = TypeVar("T")
P = TypeVar("P", bound="Part")
NATURAL = object()
"""The default of a shape's type: "", 0, an empty list, a part with its defaults."""


class Attribute:
    """A shape, and what else is said of an attribute."""

    __slots__ = ("default", "key", "optional", "required", "shape")

    def __init__(self, shape: Shape[Any]) -> None:
        self.shape = shape
        self.default: object = NATURAL
        self.required = False
        self.optional = False
        """Whether the typed value may be None."""
        self.key = ""
        """As written in the file; "" for the attribute's own name."""


def _attribute(shape: Any, **said: object) -> Any:
    """A new one, of which this is said too. (`Any`: for the type checker an attribute is a shape of its type.)"""
    made = Attribute(shape)
    if isinstance(shape, Attribute):
        said = {name: getattr(shape, name) for name in Attribute.__slots__} | said
    for name, value in said.items():
        setattr(made, name, value)
    return made


def given(shape: Shape[T], default: T) -> Shape[T]:
    """With another value for a file that does not say it."""
    return _attribute(shape, default=default)


def maybe(shape: Shape[T]) -> Shape[T | None]:
    """None when the file does not say it."""
    return _attribute(shape, default=None, optional=True)


def need(shape: Shape[T]) -> Shape[T]:
    """The file has to say it."""
    return _attribute(shape, required=True)


def called(key: str, shape: Shape[T]) -> Shape[T]:
    """Named otherwise in the file."""
    return _attribute(shape, key=key)


def of(part: type[P]) -> Shape[P]:
    """The mapping that `part` describes."""
    return part.shape


class Part:
    """Any mapping of the file."""

    shape: ClassVar[Obj[Any]] = Obj({})

    def __init_subclass__(
        cls,
        *,
        nullable: bool = False,
        extensions: bool = True,
        open_ended: bool = False,
        deprecated: Mapping[str, str] | None = None,
    ) -> None:
        """The arguments are those of `Obj`. Every name in the class is an attribute, but for those with a `_`."""
        fields = dict(cls.shape.fields)
        required: list[str] = []
        for name, each in vars(cls).items():
            if type(each) is Attribute:
                fields[each.key or name] = each.shape
                if each.required:
                    required.append(each.key or name)
            elif name[0] != "_":
                fields[name] = each
        cls.shape = Obj(fields, required, nullable, extensions, open_ended, deprecated, cls)

    @classmethod
    def attributes(cls) -> Mapping[str, Attribute]:
        """By name, those of its bases first."""
        found: dict[str, Attribute] = {}
        for part in reversed(cls.__mro__):
            if issubclass(part, Part) and part is not Part:
                own = {name: each for name, each in vars(part).items() if name[0] != "_" and name != "shape"}
                found |= {name: _attribute(each) for name, each in own.items()}
        return found

    def __new__(cls, **values: Any) -> Self:
        from compose.typed import model

        return cast("Self", model(cls)(**values))

    @property
    def extensions(self) -> dict[str, Any]:
        """The `x-` keys; values have them (`compose.typed`)."""
        raise NotImplementedError
