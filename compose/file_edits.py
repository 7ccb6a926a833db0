"""Writes a service's replicas, image and domains into the Compose files that define it. Does no I/O."""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from compose.convert_domains import entry_of
from compose.errors import ComposeErrors
from compose.importing.document import Data, Document, as_list
from compose.importing.writing import write
from compose.read import decode_yaml
from pyswarm.api import StackSources
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key
from pyswarm.rules.domains.syntax import split_address
from pyswarm.rules.services.spec_diff import FieldChange
from pyswarm.rules.stacks.outside_changes import tag
from pyswarm.specs import IMAGE_LABEL, Route, ServiceSpec


class Editor:
    """Edits a stack's files, and keeps their comments. A value with a variable in it is never replaced."""

    def __init__(self, stack: str, sources: StackSources) -> None:
        self._stack, self._sources = stack, sources
        self._documents: dict[str, Document] = {}
        data = {file.name: file.data for file in sources.files}
        for name in sources.compose_files:
            with suppress(ComposeErrors):  # such as a file without services
                self._documents[name] = Document(decode_yaml(data.get(name, b""), name))

    def _definitions(self, service: str) -> list[Data]:
        key = member_key(self._stack, service)
        return [each.services[key] for each in self._documents.values() if key in each.services]

    def leaves_out(self, service: str, *path: str) -> bool:
        """Return whether the files define the service, and certainly do not set this value."""
        definitions = self._definitions(service)
        return bool(definitions) and all(
            _value(each, path) is None and "extends" not in each for each in definitions
        )

    def apply(self, running: ServiceSpec, change: FieldChange) -> bool:
        """Write a change that led to `running`. Returns whether the files can hold it."""
        definitions = self._definitions(running.name)
        if not definitions:
            return False
        if change.path == "mode.replicas":
            has_scale = any("scale" in each for each in definitions)
            return _set(
                definitions, ("scale",) if has_scale else ("deploy", "replicas"), running.mode.replicas
            )
        if change.path == "task.container.image" and not any("build" in each for each in definitions):
            written = running.labels.get(IMAGE_LABEL, "")
            is_current = tag(running) in (written.partition("@")[0], f"{written}:latest")
            return _set(definitions, ("image",), written if is_current else tag(running))
        if change.parts[0] == "domains":
            route = next((each for each in running.domains if each.address == change.parts[1]), None)
            return _set_domain(
                definitions, change.parts[1], route, is_new=change.old is None and not change.parts[2:]
            )
        return False

    def sources(self) -> StackSources:
        """Return the files with the edits. One that would lose its comments or tags raises Invalid."""
        edited: dict[str, bytes] = {}
        for name, document in self._documents.items():
            if document.data != document.original:
                text = _as_json(document) or write(document)
                if document.notes:
                    raise Invalid(f"{name} cannot be edited without losing its layout")
                edited[name] = (
                    text.replace("\n", "\r\n") if "\r\n" in document.source.text else text
                ).encode()
        files = (replace(file, data=edited.get(file.name, file.data)) for file in self._sources.files)
        return replace(self._sources, files=tuple(files))


def _as_json(document: Document) -> str:
    """Return the edited text if the file is JSON, and otherwise ""."""
    try:
        json.loads(document.source.text)
    except ValueError:
        return ""
    return json.dumps(document.data, indent=2, ensure_ascii=False) + "\n"


def _value(definition: Data, path: Sequence[str]) -> object:
    found: object = definition
    for key in path:
        found = found.get(key) if isinstance(found, dict) else None
    return found


def _deciding(definitions: Sequence[Data], path: Sequence[str]) -> Data:
    """Return the last definition that has the value, or else the first."""
    return next((each for each in reversed(definitions) if _value(each, path) is not None), definitions[0])


def _put(definition: Data, path: Sequence[str], value: object) -> None:
    for key in path[:-1]:
        definition[key] = definition.get(key) or {}
        definition = definition[key]
    definition[path[-1]] = value


def _set(definitions: Sequence[Data], path: Sequence[str], value: object) -> bool:
    definition = _deciding(definitions, path)
    if "$" in str(_value(definition, path)):
        return False
    _put(definition, path, value)
    return True


def _set_domain(definitions: Sequence[Data], address: str, route: Route | None, *, is_new: bool) -> bool:
    path = ("x-pyswarm", "domains")
    entry = route and entry_of(route)
    if route and (route.secrets or "$" in str(entry)):
        return False
    wanted = [] if entry is None else [address if entry.keys() <= {"host", "path"} else entry]
    for definition in [_deciding(definitions, path)] if is_new else reversed(definitions):
        items = as_list(_value(definition, path))
        index = next((index for index, item in enumerate(items) if _address(item) == address), len(items))
        if is_new or (index < len(items) and "$" not in str(items[index])):
            _put(definition, path, [*items[:index], *wanted, *items[index + 1 :]])
            return True
    return False


def _address(item: Data | str) -> str:
    with suppress(Invalid):
        host, path = (
            split_address(item.get("host", ""), item.get("path", ""))
            if isinstance(item, dict)
            else split_address(item)
        )
        return Route(host=host, path=path).address
    return ""
