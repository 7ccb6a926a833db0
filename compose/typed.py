"""Typed values of a project's parts, made when somebody asks for them: most of what only looks at a file never does.

What `compose.attributes` describes becomes a pydantic model here, which turns canonical forms into values (seconds,
bytes, modes) and checks them once more.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any, TypeVar, cast

from compose import shapes
from compose.attributes import NATURAL, Attribute, Part
from compose.errors import ComposeErrors, Position, Report
from compose.forms import Octal
from compose.shapes import Shape
from compose.tree import Node, child_path, mapping, plain
from compose.units import parse_duration

if TYPE_CHECKING:
    from pydantic import BaseModel

P = TypeVar("P", bound=Part)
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


class Typed(Mapping[str, P]):
    """The values of one kind, by name: `services` as `compose.model.Service`."""

    def __init__(self, node: Node | None, part: type[P], kind: str) -> None:
        """`kind` is the file's key for these values."""
        self._nodes = mapping(node)
        self._part = part
        self._kind = kind
        self._made: dict[str, P] = {}

    def __getitem__(self, name: str) -> P:
        if name not in self._made:
            self._made[name] = self._value(name, self._nodes[name])
        return self._made[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)

    def __contains__(self, name: object) -> bool:
        return name in self._nodes

    def __repr__(self) -> str:
        return repr(dict(self))

    def _value(self, name: str, node: Node) -> P:
        """The shapes have checked everything: a failure here is reported all the same, at its place."""
        from pydantic import ValidationError

        try:
            return cast("P", model(self._part).model_validate(plain(node) or {}))
        except ValidationError as error:
            report = Report()
            for detail in error.errors():
                at, path = _locate(node, child_path(self._kind, name), detail["loc"])
                report.error(detail["msg"], path, at)
            raise ComposeErrors(report.problems) from None


def _locate(node: Node, path: str, steps: Sequence[int | str]) -> tuple[Position, str]:
    """Where the value at `steps` below `node` stands."""
    for step in steps:
        child: Node | None = None
        if isinstance(step, str):
            child = node.get(step)
            path = child_path(path, step)
        elif isinstance(node.value, list) and step < len(node.value):
            child = node.value[step]
            path = f"{path}[{step}]"
        if child is None:
            break
        node = child
    return node.pos, path
