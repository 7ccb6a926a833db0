"""The file that is being imported, as plain data that the conversions edit, and their notes for the user."""

import re
from dataclasses import dataclass
from typing import Any

from compose.errors import Position, Source, refusal
from compose.read import MAX_DEPTH, documents
from compose.tree import Node

Data = dict[str, Any]
"""A YAML mapping. Its values have any type, because the file has not been validated."""


@dataclass(frozen=True, slots=True)
class Note:
    """A remark on the value at `path`, such as `services.web.labels`."""

    path: str
    message: str
    lost: bool
    """Whether the value was not converted."""

    def __str__(self) -> str:
        return f"{'not converted' if self.lost else 'note'}: {self.path}: {self.message}"


class Document:
    """A Compose file whose variables are not interpolated.

    Aliases and merge keys are expanded in `data`, so an edit changes one place only. Raises ComposeErrors if the
    file is invalid YAML, exceeds the loader's limits, or has no services."""

    def __init__(self, source: Source) -> None:
        roots = documents(source)
        if len(roots) > 1:
            raise refusal("the file has several YAML documents: import one at a time", roots[1].pos)
        if not roots or not isinstance(roots[0].value, dict) or not roots[0].get("services"):
            raise refusal("the file has no services: import a Compose file", Position(source))
        self.source = source
        self.original: Data = plain(roots[0])
        self.data: Data = plain(roots[0])
        self.notes: list[Note] = []

    @property
    def services(self) -> dict[str, Data]:
        """The services by name. To remove one, delete it from `data["services"]`."""
        services = self.mapping(self.data, "services")
        return {name: service for name, service in services.items() if isinstance(service, dict)}

    def mapping(self, parent: Data, key: str) -> Data:
        """Return the mapping under `key`, and add it if it is missing. Raises ComposeErrors for another type."""
        if parent.get(key) is None:
            parent[key] = {}
        if not isinstance(parent[key], dict):
            raise refusal(f'"{key}" must be a mapping', Position(self.source))
        return parent[key]

    def append(self, parent: Data, key: str, item: object) -> None:
        """Add `item` to the list under `key`, unless the list has it."""
        items = as_list(parent.get(key))
        if item not in items:
            parent[key] = [*items, item]

    def add_domain(self, service: str, domain: Data) -> None:
        """Add an entry to a service's `x-pyswarm.domains`."""
        self.append(self.mapping(self.data["services"][service], "x-pyswarm"), "domains", domain)

    def not_converted(self, path: str, message: str) -> None:
        """Tell the user that the value at `path` has no effect in the imported file."""
        self.notes.append(Note(path, message, lost=True))

    def note(self, path: str, message: str) -> None:
        """Tell the user about a change, or about a step that remains."""
        self.notes.append(Note(path, message, lost=False))


def plain(node: Node, depth: int = 0) -> Any:  # any YAML value
    """Return a copy of a tree that consists of dicts, lists and scalars."""
    if depth > MAX_DEPTH:
        raise refusal(f"aliases nest the YAML more than {MAX_DEPTH} levels deep", node.pos)
    if isinstance(node.value, dict):
        return {key: plain(child, depth + 1) for key, child in node.value.items()}
    return [plain(child, depth + 1) for child in node.value] if isinstance(node.value, list) else node.value


def as_list(value: object) -> list[Any]:  # any YAML values
    """Return the items of a value that may be a list, a single item or missing."""
    return value if isinstance(value, list) else [] if value is None else [value]


def pairs(value: object) -> Data:
    """Return a copy of `labels` or `environment`, in either form, as a mapping. A bare name has the value None."""
    if isinstance(value, dict):
        return dict(value)
    parts = (str(item).partition("=") for item in as_list(value))
    return {name: text if equals else None for name, equals, text in parts}


def read_variable_names(env_file: str | None) -> set[str]:
    """Return the variables to which an env file's text gives a value, even if some of its lines are invalid."""
    return set(re.findall(r"(?m)^[ \t]*(?:export +)?(\w+) *[=:] *\S", env_file or ""))
