"""Declares each mapping of a Compose file (a service, a port, ...) once, for both validation and typed access.

A mapping is declared as a subclass of `Part`, with one class attribute per key. The value of each attribute is a parser
(a `Shape`), which defines the accepted syntax and the value's type. Wrapper functions add further properties:
`given(TEXT, "tcp")` declares a string with the default "tcp".

The subclass has two uses. Its `shape` attribute parses and validates the mapping in a file. Calling the subclass
creates a typed value: an instance of a pydantic model that the function `model` generates from the subclass. The model
is generated only on first use, because importing pydantic takes longer than loading a Compose file.
"""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, ClassVar, Self, cast

lazy from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, create_model

from compose import shapes
from compose.forms import Octal
from compose.shapes import Obj, Shape
from pyswarm.docker.units import parse_duration

NATURAL = object()
"""A sentinel for an attribute without an explicit default. The default then follows from the attribute's type: "", 0,
an empty list, or a nested mapping with its own defaults.
"""


class Attribute:
    """One key of a Compose mapping: its accepted syntax (a `Shape`), its default, and whether it is required."""

    __slots__ = ("default", "key", "optional", "required", "shape")

    def __init__(self, shape: Shape[Any]) -> None:
        self.shape = shape
        self.default: object = NATURAL
        self.required = False
        self.optional = False
        """Whether the typed value may be None."""
        self.key = ""
        """The attribute's key in the Compose file, or "" if the key equals the attribute's Python name."""


def _attribute(shape: Any, **properties: object) -> Any:
    """Return an `Attribute` (the declaration of one Compose key) with `properties` set. `shape` is the key's parser, or
    an existing `Attribute` whose other properties are copied.

    The return type is `Any` so that type checkers accept the result wherever they expect a parser (`Shape`).
    """
    attribute = Attribute(shape)
    if isinstance(shape, Attribute):
        properties = {name: getattr(shape, name) for name in Attribute.__slots__} | properties
    for name, value in properties.items():
        setattr(attribute, name, value)
    return attribute


def given[T](shape: Shape[T], default: T) -> Shape[T]:
    """Give the attribute a default for files that omit it."""
    return _attribute(shape, default=default)


def maybe[T](shape: Shape[T]) -> Shape[T | None]:
    """Make the attribute optional, with None as its default."""
    return _attribute(shape, default=None, optional=True)


def need[T](shape: Shape[T]) -> Shape[T]:
    """Make the attribute required."""
    return _attribute(shape, required=True)


def called[T](key: str, shape: Shape[T]) -> Shape[T]:
    """Declare that the attribute is written as `key` in a Compose file, rather than under its Python name."""
    return _attribute(shape, key=key)


def of[P: "Part"](part: type[P]) -> Shape[P]:
    """Return the `Shape` (the parser and validator) of the Compose mapping that the class `part` declares."""
    return part.shape


class Part:
    """Base class for declaring the keys of one mapping of a Compose file, such as a service or a health check."""

    shape: ClassVar[Obj[Any]] = Obj({})

    def __init_subclass__(
        cls,
        *,
        nullable: bool = False,
        extensions: bool = True,
        open_ended: bool = False,
        deprecated: Mapping[str, str] | None = None,
    ) -> None:
        """Build `cls.shape`, the parser for the Compose mapping that the subclass declares.

        Every class attribute whose name does not start with `_` declares one key of the mapping. The keyword arguments
        are passed to `compose.shapes.Obj`.
        """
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
        """Return the attributes by name, inherited ones first."""
        found: dict[str, Attribute] = {}
        for part in reversed(cls.__mro__):
            if issubclass(part, Part) and part is not Part:
                declared = {
                    name: each for name, each in vars(part).items() if name[0] != "_" and name != "shape"
                }
                found |= {name: _attribute(each) for name, each in declared.items()}
        return found

    def __new__(cls, **values: Any) -> Self:
        return cast("Self", model(cls)(**values))

    @property
    def extensions(self) -> dict[str, Any]:
        """Return the mapping's extension fields (`x-*`).

        The generated pydantic models implement this method (see `_base`).
        """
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
    """Build the pydantic model class for the Compose mapping that `part` declares."""
    fields: dict[str, Any] = {}
    for name, each in part.attributes().items():
        kind = _kind(each.shape)
        known: dict[str, Any] = {"alias": each.key} if each.key else {}
        fields[name] = (kind | None if each.optional else kind, Field(**known, **_default(each, kind)))
    return create_model(part.__name__, __base__=_base(), __doc__=part.__doc__, **fields)


@cache
def _base() -> type[BaseModel]:
    class Value(BaseModel):
        model_config = ConfigDict(extra="allow", frozen=True, protected_namespaces=())

        @property
        def extensions(self) -> dict[str, Any]:
            """Return the mapping's extension fields, whose keys start with `x-`."""
            return dict(self.model_extra or {})

    return Value


def _default(attribute: Attribute, kind: Any) -> dict[str, Any]:
    if attribute.default is not NATURAL:
        return {"default": attribute.default}
    # pydantic inspects the signature of each factory, which is slow for a class.
    return {} if attribute.required else {"default_factory": lambda: kind()}


def _kind(shape: Shape[Any]) -> Any:
    """Return the Python type that pydantic uses for the values that `shape` parses.

    The type also serves as the `default_factory` of an attribute that declares no default.
    """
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
    """Convert a duration in Go's notation to seconds."""
    if isinstance(value, str):
        span = parse_duration(value)
        if span is None:
            raise ValueError(f'"{value}" is not a duration')
        return span / 1e9
    return value


def _octal(value: object) -> object:
    return int(value, 8) if isinstance(value, str) else value
