"""The tree that represents a parsed Compose file: YAML values with their source positions."""

import re
from collections.abc import Callable, Mapping

from compose.errors import NOWHERE, Position

Scalar = str | int | float | bool | None


class Node:
    """One YAML value with its source position. The loader's passes build new nodes instead of modifying those that they
    are given.

    `value` is a scalar, a dict of nodes or a list of nodes. For a mapping, `keys` holds the position of each key. `tag`
    is `!reset`, `!override` or "". `via` names the variables that were interpolated into the value.
    """

    __slots__ = ("keys", "pos", "tag", "value", "via")

    def __init__(
        self,
        value: Scalar | dict[str, Node] | list[Node],
        pos: Position = NOWHERE,
        keys: dict[str, Position] | None = None,
        tag: str = "",
        via: str = "",
    ) -> None:
        self.value = value
        self.pos = pos
        self.keys = keys
        self.tag = tag
        self.via = via

    def key_position(self, key: str) -> Position:
        """Return the position of `key` in this mapping, or the mapping's own position if it is unknown."""
        if self.keys is not None:
            return self.keys.get(key, self.pos)
        return self.pos

    def get(self, key: str) -> Node | None:
        """Return the value of `key`, or None if this is not a mapping that has it."""
        value = self.value
        return value.get(key) if isinstance(value, dict) else None

    def replaced(self, value: Scalar | dict[str, Node] | list[Node]) -> Node:
        """Return a node with the same position and a different value."""
        return Node(value, self.pos, self.keys, self.tag, self.via)

    def having(self, entries: Mapping[str, Node]) -> Node:
        """Return a copy of this mapping node with `entries` added."""
        return self.replaced({**mapping(self), **entries})

    def without(self, key: str) -> Node:
        """Return a copy of this mapping node without `key`."""
        return self.replaced({name: child for name, child in mapping(self).items() if name != key})

    def text(self) -> str:
        """Return the value if it is a string, and "" otherwise."""
        return self.value if isinstance(self.value, str) else ""

    def __repr__(self) -> str:
        return f"Node({self.value!r})"


_TOKEN = re.compile(r"[^\s,\]}#]+")


def written(node: Node) -> str:
    """Return a plain scalar as written in its file, such as `1.0` for a value that would print as 1."""
    line = node.pos.source.line(node.pos.line)
    token = _TOKEN.match(line, max(node.pos.column - 1, 0))
    return token.group() if token is not None else str(node.value)


def mapping(node: Node | None) -> dict[str, Node]:
    """Return the entries of a mapping node, or an empty dict for anything else."""
    if node is not None and isinstance(node.value, dict):
        return node.value
    return {}


def sequence(node: Node | None) -> list[Node]:
    """Return the items of a sequence node, or an empty list for anything else."""
    if node is not None and isinstance(node.value, list):
        return node.value
    return []


def below(node: Node | None, *keys: str) -> Node | None:
    """Return the value at this path of keys, or None if one of them is missing."""
    for key in keys:
        node = mapping(node).get(key)
    return node


def changed(node: Node, pattern: str, change: Callable[[Node], Node]) -> Node:
    """Return the tree with `change` applied to each value that matches `pattern`, such as `services.*.build`. `*`
    matches every entry of a mapping or list."""
    if not pattern:
        return change(node)
    step, _, rest = pattern.partition(".")
    if step != "*":
        child = node.get(step)
        return node if child is None else node.having({step: changed(child, rest, change)})
    if isinstance(node.value, dict):
        return node.replaced({key: changed(child, rest, change) for key, child in node.value.items()})
    if isinstance(node.value, list):
        return node.replaced([changed(item, rest, change) for item in node.value])
    return node


class Rules[T]:
    """Maps path patterns such as `services.*.ports` to rules.

    The patterns are stored as a tree, so that a loader pass can look up the rule for each node while it walks
    the Compose file.
    """

    __slots__ = ("children", "rule")

    def __init__(self, table: Mapping[str, T]) -> None:
        self.children: dict[str, Rules[T]] = {}
        self.rule: T | None = None
        for pattern, rule in table.items():
            rules = self
            for step in pattern.split("."):
                rules = rules.children.setdefault(step, Rules({}))
            rules.rule = rule

    def at(self, key: str) -> Rules[T] | None:
        return self.children.get(key) or self.children.get("*")


def plain(node: Node) -> object:
    """Return the value without positions, in a form that `json.dumps` accepts."""
    value = node.value
    if isinstance(value, dict):
        return {key: plain(child) for key, child in value.items()}
    if isinstance(value, list):
        return [plain(child) for child in value]
    return value


def type_name(value: object) -> str:
    """Return the name of a value's type in YAML terms."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "a boolean"
    if isinstance(value, (int, float)):
        return "a number"
    if isinstance(value, str):
        return "a string"
    return "a mapping" if isinstance(value, dict) else "a list"


def child_path(path: str, key: str) -> str:
    """Return `path.key`, quoting a key that contains dots or spaces."""
    if "." in key or " " in key or not key:
        key = f'"{key}"'
    return f"{path}.{key}" if path else key


def place(node: Node, *steps: str | int) -> tuple[str, Position]:
    """Return the dotted path of a value below `node`, and its position or that of its nearest existing parent."""
    path, position = "", node.pos
    for step in steps:
        path = f"{path}[{step}]" if isinstance(step, int) else child_path(path, step)
    for step in steps:
        if isinstance(step, int) and step < len(items := sequence(node)):
            node, position = items[step], items[step].pos
        elif isinstance(step, str) and (child := node.get(step)) is not None:
            node, position = child, node.key_position(step)
        else:
            break
    return path, position
