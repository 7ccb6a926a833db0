"""How a mapping of a Compose file is described, once for the check of what was written and for the typed value.

An attribute of a `Part` is the shape of its value: what may be written, and of which type the value is. What more there
is to say stands around it: `given(TEXT, "tcp")`. `Part.shape` reads the file. A call of the class makes a value: a
pydantic model (`model`), put off until somebody asks, since importing pydantic costs more than reading a file.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Self, TypeVar, cast

from compose import shapes
from compose.forms import Octal
from compose.shapes import Obj, Shape
from compose.units import parse_duration

if TYPE_CHECKING:
    from pydantic import BaseModel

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
        return cast("Self", model(cls)(**values))

    @property
    def extensions(self) -> dict[str, Any]:
        """The `x-` keys; values have them (`_base`)."""
        raise NotImplementedError


# ---------------------------------------------------------------------------------------------- pydantic models

PLAIN: Mapping[type[Shape[Any]], type] = {
    shapes.Text: str,
    shapes.AnyScalarText: str,
    shapes.Enum: str,
    shapes.Bool: bool,
    shapes.Int: int,
    shapes.Float: float,
    shapes.Size: int,
    shapes.Microseconds: int,
}


@cache
def model(part: type[Part]) -> type[BaseModel]:
    """The pydantic model of a part."""
    from pydantic import Field, create_model

    fields: dict[str, Any] = {}
    for name, each in part.attributes().items():
        kind = _kind(each.shape)
        known: dict[str, Any] = {"alias": each.key} if each.key else {}
        fields[name] = (kind | None if each.optional else kind, Field(**known, **_default(each, kind)))
    return create_model(part.__name__, __base__=_base(), __doc__=part.__doc__, **fields)


@cache
def _base() -> type[BaseModel]:
    from pydantic import BaseModel, ConfigDict

    class Value(BaseModel):
        model_config = ConfigDict(extra="allow", frozen=True, protected_namespaces=())

        @property
        def extensions(self) -> dict[str, Any]:
            """The `x-` keys."""
            return dict(self.model_extra or {})

    return Value


def _default(attribute: Attribute, kind: Any) -> dict[str, Any]:
    if attribute.default is not NATURAL:
        return {"default": attribute.default}
    return {} if attribute.required else {"default_factory": kind}


def _kind(shape: Shape[Any]) -> Any:
    """The type of a canonical value, as pydantic takes it. Called without arguments it gives the value's default."""
    from pydantic import BeforeValidator

    if type(shape) in PLAIN:
        return PLAIN[type(shape)]
    if isinstance(shape, shapes.ListOf):
        return list[_kind(shape.inner)]
    if isinstance(shape, shapes.MapOf):
        inner = _kind(shape.inner)
        nullable = isinstance(shape.inner, shapes.Obj) and shape.inner.nullable
        return dict[str, inner | None if nullable else inner]
    if isinstance(shape, shapes.MapOrList):
        return dict[str, str] if shape.bare == "" else dict[str, str | None]
    if isinstance(shape, shapes.Obj):
        return dict[str, Any] if shape.part is None else model(shape.part)
    if isinstance(shape, shapes.NumberOrObj):
        return _kind(shape.number) | _kind(shape.inner)
    if isinstance(shape, shapes.Duration):
        return Annotated[float, BeforeValidator(_seconds)]
    if isinstance(shape, Octal):
        return Annotated[int, BeforeValidator(_octal)]
    assert isinstance(shape, (shapes.Custom, shapes.ShortOrObj)) and shape.inner is not None, shape
    return _kind(shape.inner)


def _seconds(value: object) -> object:
    """Written as Go prints durations; held in seconds."""
    if isinstance(value, str):
        span = parse_duration(value)
        if span is None:
            raise ValueError(f'"{value}" is not a duration')
        return span / 1e9
    return value


def _octal(value: object) -> object:
    return int(value, 8) if isinstance(value, str) else value
