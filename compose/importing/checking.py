"""Checks an import's result: how it differs from the original, and what remains to be done before a deploy."""

import os
from collections.abc import Callable
from pathlib import Path

from compose.convert import convert_stack
from compose.errors import ComposeErrors, Problem
from compose.importing.coolify_variables import uses
from compose.importing.document import Data, Document, pairs
from compose.load import load_project

ReadBytes = Callable[[str], bytes | None]
"""Reads a file by its path relative to the imported one. Returns None if it cannot be read."""
_KINDS = {"networks": "", "volumes": "", "secrets": " FILE", "configs": " FILE"}
"""The objects that may be external, and the further arguments of their `create` command."""
_MAPPINGS = ("environment", "labels", "networks", "depends_on", "deploy", "deploy.labels")
_ROUTES = ("x-pyswarm", "labels.traefik.", "deploy.labels.traefik.")
"""The settings that the conversions exist to change, and report themselves."""


def report_changes(document: Document) -> None:
    """Name each setting and each variable's default that differs from the original."""
    for kind in ("services", *_KINDS):
        before, after = pairs(document.original.get(kind)), pairs(document.data.get(kind))
        _report_differences(document, kind, dict.fromkeys(before), dict.fromkeys(after))
        for name in sorted(before.keys() & after.keys()):
            _report_differences(document, f"{kind}.{name}", _flatten(before[name]), _flatten(after[name]))
            defaults = {use.name for use in uses(after[name]) if "-" in use.operator}
            kept = {(use.name, use.operand) for use in uses(after[name])}
            for use in uses(before[name]):
                if use.name in defaults and (use.name, use.operand) not in kept:
                    document.note(f"{kind}.{name}", f"{use.name} now has another default")


def _flatten(definition: object, prefix: str = "") -> Data:
    settings: Data = {}
    for key, value in pairs(definition).items():
        if not (path := prefix + key).lower().startswith(_ROUTES):
            settings |= _flatten(value, f"{path}.") if path in _MAPPINGS else {path: value}
    return settings


def _report_differences(document: Document, path: str, before: Data, after: Data) -> None:
    changed = {key for key in before.keys() & after.keys() if before[key] != after[key]}
    by_verb = {"added": after.keys() - before, "changed": changed, "removed": before.keys() - after}
    if parts := [f"{verb} {', '.join(sorted(keys))}" for verb, keys in by_verb.items() if keys]:
        document.note(path, "; ".join(parts))


def report_remaining_steps(document: Document, text: str, read_bytes: ReadBytes, supplied: set[str]) -> None:
    """Load the result `text`, and name what a deploy would lack. `supplied` are the variables that `.env` sets."""
    for kind, arguments in _KINDS.items():
        for key, definition in pairs(document.data.get(kind)).items():
            if external := pairs(definition).get("external"):
                name = pairs(definition).get("name") or pairs(external).get("name") or key
                command = f"pyswarm {kind[:-1]} create {name}{arguments}"
                document.note(f"{kind}.{key}", f"external: run `{command}` if it is missing, or remove it")
    result = _Result(document, text, read_bytes)
    unset = {variable.name for problem in result.find_problems(set()) for variable in problem.variables}
    if missing := ", ".join(sorted(unset - supplied)):
        document.note(missing, "no value or default: set with `pyswarm stack env set` before the deploy")
    for problem in result.find_problems(unknown := unset | supplied):
        # The real value may be valid where its stand-in is not.
        if any(use.name in unknown for use in uses(problem.position.source.line(problem.position.line))):
            document.note("result", "checked only in part, without the variables: run `pyswarm stack plan`")
        elif not problem.variables:
            message = problem.message.replace(f"{result.path.parent}/", "")
            document.not_converted(problem.path or "services", f"the result does not load: {message}")


class _Result:
    """The result in the original's place, and the files around it, as the loader's `Files`."""

    def __init__(self, document: Document, text: str, read_bytes: ReadBytes) -> None:
        self.path = Path(os.path.normpath(Path(document.source.name).absolute()))
        self._text, self._read_bytes = text, read_bytes
        secrets = pairs(document.data.get("secrets")).values()
        self._secrets = {Path(str(pairs(secret).get("file"))).name for secret in secrets} - {".env"}

    def find_problems(self, stand_ins: set[str]) -> list[Problem]:
        """Return the errors and the unset variables of a load in which these variables have a stand-in value."""
        environ = dict.fromkeys(stand_ins - {"COMPOSE_ENV_FILES"}, "1") | {"HOME": "/root"}
        try:
            project = load_project([self.path], project_name="app", environ=environ, disk=self)
            # An unset variable is reported first, because its empty value would cause errors in the specs.
            if not (unset := [warning for warning in project.warnings if warning.variables]):
                convert_stack(project, project.name)
        except ComposeErrors as errors:
            return [*errors.problems, *(warning for warning in errors.warnings if warning.variables)]
        return unset

    def read(self, path: str, limit: int) -> bytes:
        if Path(path) == self.path:
            return self._text.encode()
        if (data := self._read_bytes(os.path.relpath(path, self.path.parent))) is None:
            raise FileNotFoundError("no such file")
        # Any other file may be an env file. The loader does not see its values, so no message can quote one.
        is_checked = path.endswith((".yml", ".yaml", ".json")) or Path(path).name in self._secrets
        return data[:limit] if is_checked else b"#"

    def has(self, path: str) -> bool:
        return self._read_bytes(os.path.relpath(path, self.path.parent)) is not None

    is_file = has
