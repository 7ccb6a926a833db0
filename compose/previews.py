"""Reads the top-level `x-pyswarm.previews`, and gives a preview's objects names of their own."""

from dataclasses import replace
from typing import Literal, cast

from compose import model
from compose.convert_domains import list_ended_guards
from compose.errors import Report
from compose.project import Project
from compose.tree import Node, below, mapping, place
from compose.typed import Typed
from pyswarm.objects import PreviewSettings
from pyswarm.rules.domains.syntax import canonical_host
from pyswarm.rules.stacks.preview_settings import settings_problems

_PATH = ("x-pyswarm", "previews")


def read_settings(root: Node, report: Report) -> PreviewSettings | None:
    """Validate and return the merged files' settings for previews."""
    node = below(root, *_PATH)
    if node is None or node.value is None:
        return None
    known_problems = len(report.problems)
    node = model.PyswarmProject.shape.fields["previews"].read(node, ".".join(_PATH), report)
    if len(report.problems) > known_problems:
        return None
    written, default = (
        Typed(Node({"previews": node}), model.Previews, "x-pyswarm")["previews"],
        PreviewSettings(),
    )
    if written.basic_auth and written.basic_auth not in mapping(root.get("secrets")):
        message = f'undefined secret "{written.basic_auth}": declare it under the top-level "secrets"'
        report.error(message, *place(root, *_PATH, "basic_auth"))
    settings = PreviewSettings(
        domain=canonical_host(written.domain),
        expire_after=default.expire_after if written.expire_after is None else written.expire_after,
        limit=written.limit or default.limit,
        # Validated against the schema's enum.
        tls=cast(Literal["auto", "acme", "cluster", "off"], written.tls or default.tls),
        basic_auth=written.basic_auth if isinstance(written.basic_auth, str) else "",
        allow=tuple(written.allow or ()),
        sign_in=tuple(written.sign_in or ()),
        ended=list_ended_guards(written),
    )
    for problem in settings_problems(settings):
        report.error(problem.text, *place(root, *_PATH, *problem.path))
    return settings


def without_fixed_names(project: Project) -> Project:
    """Return the project as if no network, volume, secret or config had a `name`, except the external ones."""

    def section(kind: str) -> Node:
        return Node({key: _unnamed(entry) for key, entry in mapping(project.tree.get(kind)).items()})

    return replace(
        project,
        networks=Typed(section("networks"), model.Network, "networks"),
        volumes=Typed(section("volumes"), model.Volume, "volumes"),
        secrets=Typed(section("secrets"), model.FileObject, "secrets"),
        configs=Typed(section("configs"), model.FileObject, "configs"),
    )


def _unnamed(entry: Node) -> Node:
    keys = mapping(entry)
    if "external" in keys and keys["external"].value:
        return entry
    return entry.replaced({key: value for key, value in keys.items() if key != "name"})
