"""Provides a project's services, networks and volumes as typed (pydantic) objects. Each is built on first use, because
commands that only inspect a Compose file never need them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import cast

lazy from pydantic import ValidationError

from compose.attributes import Part, model
from compose.errors import ComposeErrors, Position, Report
from compose.tree import Node, child_path, mapping, plain


class Typed[P: Part](Mapping[str, P]):
    """A mapping from names to the typed values of one section, such as `services`, each built on first access."""

    def __init__(self, node: Node | None, part: type[P], kind: str) -> None:
        """Create the mapping. `kind` is the section's top-level key in the Compose file, such as `services`."""
        self._nodes = mapping(node)
        self._part = part
        self._kind = kind
        self._cache: dict[str, P] = {}

    def __getitem__(self, name: str) -> P:
        if name not in self._cache:
            self._cache[name] = self._value(name, self._nodes[name])
        return self._cache[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)

    def __contains__(self, name: object) -> bool:
        return name in self._nodes

    def __repr__(self) -> str:
        return repr(dict(self))

    def _value(self, name: str, node: Node) -> P:
        """Build the pydantic object for one entry of the Compose file, such as a service.

        The loader has already validated the entry. If pydantic rejects it anyway, raise ComposeErrors with the position
        in the file.
        """
        try:
            return cast("P", model(self._part).model_validate(plain(node) or {}))
        except ValidationError as error:
            report = Report()
            for detail in error.errors():
                at, path = _locate(node, child_path(self._kind, name), detail["loc"])
                report.error(detail["msg"], path, at)
            raise ComposeErrors(report.problems) from None


def _locate(node: Node, path: str, steps: Sequence[int | str]) -> tuple[Position, str]:
    """Return the position and dotted path of the value at `steps` below `node`."""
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
