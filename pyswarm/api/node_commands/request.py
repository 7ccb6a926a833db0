"""The base class of node commands, their JSON encoding, and the result types that they share."""

import json
import types
import typing
from collections.abc import Mapping, Sequence
from dataclasses import MISSING
from functools import cache
from typing import Any, ClassVar, TypedDict, Union, cast

from pyswarm.api import NodeCommand
from pyswarm.errors import Invalid
from pyswarm.plumbing.message import Message, dataclass, default_of, own_fields

Struct = Mapping[str, Any]  # Any: a struct of the Engine API
Nothing = dict[str, str]
"""The empty result `{}`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRequest[Answer](Message):
    """Base class of commands. `Answer` is the JSON type of the result."""

    verb: ClassVar[str]
    exact: ClassVar[bool] = False
    """Whether an agent must refuse unknown arguments instead of ignoring them."""

    def command(self, node: str = "", *, eof: bool = True) -> NodeCommand:
        """Return the message that carries this command to a node. Pass `eof=False` if further messages with input data
        will follow."""
        return NodeCommand(node=node, verb=self.verb, args=self.arguments(), eof=eof)

    def arguments(self) -> str:
        """Return the non-default fields as JSON."""
        given = {each.name: (getattr(self, each.name), each) for each in own_fields(self)}
        return json.dumps({name: value for name, (value, each) in given.items() if value != default_of(each)})


def read[Ask: "NodeRequest[Any]"](request: type[Ask], arguments: str) -> Ask:
    """Parse a command of the class `request` from its JSON arguments, as `NodeRequest.arguments` produces them. Raises
    Invalid."""
    try:
        found = json.loads(arguments or "{}")
    except ValueError as error:
        raise Invalid(f"{request.verb}: the arguments are not JSON: {error}") from None
    if not isinstance(found, dict):
        raise Invalid(f"{request.verb}: the arguments are not a JSON object")
    given = cast("Mapping[str, Any]", found)
    kinds = _argument_types(request)
    if request.exact and (unknown := sorted(set(given) - set(kinds))):
        raise Invalid(f"{request.verb}: unknown arguments {', '.join(unknown)}")
    values: dict[str, Any] = {name: given[name] for name in kinds if given.get(name) is not None}
    for each in own_fields(request):
        if default_of(each) is MISSING and values.get(each.name) in (None, ""):
            raise Invalid(f"{request.verb}: the command needs the argument {each.name!r}")
    for name, value in values.items():
        if not isinstance(value, kinds[name]):
            raise Invalid(
                f"{request.verb}: the argument {name} cannot be {value!r}, which has the wrong type"
            )
    converted = {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}
    return cast("Any", request)(**converted)


@cache
def _argument_types(request: type[NodeRequest[Any]]) -> Mapping[str, tuple[type, ...]]:
    """Return the JSON types that each argument accepts."""
    hints = typing.get_type_hints(request)
    return {each.name: tuple(_json_types(hints[each.name])) for each in own_fields(request)}


def _json_types(hint: Any) -> Sequence[type]:  # Any: a type of `typing`
    origin = typing.get_origin(hint)
    if origin in (Union, types.UnionType):
        return [
            kind for each in typing.get_args(hint) if each is not type(None) for kind in _json_types(each)
        ]
    if hint is float:
        return [float, int]
    if origin is tuple:
        return [list]
    return [dict if origin is not None else cast("type", hint)]


class Pruned(TypedDict):
    deleted: list[str]
    reclaimed: int


class Identified(TypedDict):
    id: str
