"""The schema of a whole Compose file, and its conversion to canonical form."""

from typing import Any

from compose import model
from compose.attributes import of
from compose.errors import Report
from compose.forms import NAME, NAME_DESCRIPTION, STRING_OR_LIST, TEXT, maybe_external
from compose.shapes import Custom, ListOf, MapOf, Obj, Shape, ShortOrObj
from compose.tree import Node, child_path, mapping
from pyswarm.status.note_codes import NoteCode

INCLUDE = Obj[Any](
    {"path": STRING_OR_LIST, "env_file": STRING_OR_LIST, "project_directory": TEXT},
    extensions=False,
)


def _short_include(node: Node, _text: str, _path: str, _report: Report) -> Node:
    return Node({"path": Node([node], node.pos)}, node.pos, {"path": node.pos})


_SERVICES = MapOf(of(model.Service), NAME, NAME_DESCRIPTION)
_SECTIONS = ("networks", "volumes", "secrets", "configs")


def _read_services(node: Node, path: str, report: Report) -> Node:
    """Read the services, and report a top-level section that was indented into `services` by mistake."""
    entries = dict(mapping(node))
    for name in _SECTIONS:
        child = entries.get(name)
        if child is None or any(key in model.Service.shape.fields for key in mapping(child)):
            continue
        if child.value is None or isinstance(child.value, dict):
            message = (
                f'"{name}" is not a service: to define the project\'s {name}, write it without indentation'
            )
            report.error(message, child_path(path, name), node.key_position(name))
            del entries[name]
    return _SERVICES.read(node.replaced(entries) if isinstance(node.value, dict) else node, path, report)


def _named(part: type[model.Part], kind: str) -> Shape[Any]:
    return MapOf(maybe_external(of(part), kind), NAME, NAME_DESCRIPTION)


PROJECT = Obj[Any](
    {
        "version": TEXT,
        "name": TEXT,
        "include": ListOf(ShortOrObj("a path or a mapping", _short_include, INCLUDE), nullable=True),
        "services": Custom("a mapping", _read_services, _SERVICES),
        "models": MapOf(of(model.LanguageModel), NAME, NAME_DESCRIPTION),
        "networks": _named(model.Network, "network"),
        "volumes": _named(model.Volume, "volume"),
        "secrets": _named(model.FileObject, "secret"),
        "configs": _named(model.ConfigObject, "config"),
    },
    deprecated={
        "jobs": 'write each job under "services:", with `x-pyswarm: {schedule: "0 3 * * *"}` for a schedule, or with '
        "`profiles: [manual]` to start it only with `pyswarm compose run`"
    },
)
"""The parser for the top-level mapping of a Compose file."""


def canonical(root: Node, report: Report) -> Node:
    """Validate one Compose file's tree and convert it to canonical form, with all short syntaxes expanded."""
    if not isinstance(root.value, dict):
        report.error("the file must contain a mapping with services", "", root.pos)
        return root.replaced({})
    done = PROJECT.read(root, "", report)
    if done.get("version") is not None:
        report.warn(
            '"version" is obsolete and ignored: remove it',
            "version",
            root.key_position("version"),
            note_code=NoteCode.SYNTAX_OUTDATED,
        )
    return done.without("version")
