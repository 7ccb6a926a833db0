"""The node types of a parsed template."""

from dataclasses import dataclass, field

from pyswarm.docker.gotemplate.values import Value


@dataclass(slots=True)
class Node:
    pos: int
    text: str
    """The text of this template node, as Go prints it in error messages."""


@dataclass(slots=True)
class Text(Node):
    pass


@dataclass(slots=True)
class Literal(Node):
    value: Value


@dataclass(slots=True)
class Dot(Node):
    pass


@dataclass(slots=True)
class Nil(Node):
    pass


@dataclass(slots=True)
class Field(Node):
    names: list[str]


@dataclass(slots=True)
class Variable(Node):
    name: str
    names: list[str]


@dataclass(slots=True)
class Function(Node):
    pass


@dataclass(slots=True)
class Chain(Node):
    base: Node
    names: list[str]


@dataclass(slots=True)
class Command(Node):
    args: list[Node]


@dataclass(slots=True)
class Pipe(Node):
    commands: list[Command]
    declared: list[str] = field(default_factory=list[str])
    assign: bool = False


@dataclass(slots=True)
class Action(Node):
    pipe: Pipe


@dataclass(slots=True)
class Branch(Node):
    kind: str
    pipe: Pipe
    body: list[Node]
    other: list[Node]


@dataclass(slots=True)
class Call(Node):
    """A template node that calls a named template: `{{template "name" pipeline}}`."""

    name: str
    pipe: Pipe | None


@dataclass(slots=True)
class Jump(Node):
    """A template node for `{{break}}` or `{{continue}}`."""
