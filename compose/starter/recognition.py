"""Recognizes a project's language and framework."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from compose.starter.clues import Code, select
from compose.starter.commands import Command
from compose.starter.rows import Framework, Runtime
from compose.starter.runtimes import RUNTIMES
from compose.starter.source_tree import Evidence, SourceTree
from pyswarm.errors import Invalid


@dataclass(frozen=True, slots=True)
class Kind:
    runtime: Runtime
    code: Code
    framework: Framework | None
    evidence: Evidence
    """Where the framework was recognized, or else the language."""


def recognize(tree: SourceTree, procfile: Mapping[str, Command], *, has_dockerfile: bool) -> Kind:
    """Raises Invalid unless it is known how to build and start the project."""
    kinds = [_read_as(runtime, tree) for runtime in RUNTIMES if any(map(tree.has, runtime.markers))]
    if not kinds:
        raise Invalid(f"cannot tell what kind of project {tree.root} is: it has none of {_list_markers()}")
    web = procfile["web"].line if "web" in procfile else ""
    named = [kind for kind in kinds if kind.runtime.programs and re.search(kind.runtime.programs, web)]
    kind = next(iter(named or [kind for kind in kinds if kind.framework] or kinds))
    if has_dockerfile:
        return kind
    found = f"{tree.root} has {next(filter(tree.has, kind.runtime.markers))}"
    if kind.runtime.template is None:
        raise Invalid(
            f"{found}, and pyswarm writes no Dockerfile for {kind.runtime.name}: add one, and try again"
        )
    if kind.framework is None and not (kind.runtime.installers and procfile.keys() - {"release"}):
        known = ", ".join(dict.fromkeys(framework.name for framework in kind.runtime.frameworks))
        raise Invalid(
            f"{found}, but pyswarm cannot tell how to start it. It looked for {known}. "
            "Add a Dockerfile, or for Node.js, Python or Go a Procfile with the line `web: COMMAND`"
        )
    return kind


def _read_as(runtime: Runtime, tree: SourceTree) -> Kind:
    code = Code(tree, runtime.read_manifest(tree), runtime.sources)
    marker = Evidence(next(filter(tree.has, runtime.markers)))
    framework, evidence = next(select(runtime.frameworks, code), (None, marker))
    return Kind(runtime, code, framework, evidence)


def _list_markers() -> str:
    return (
        ", ".join(runtime.markers[0] for runtime in RUNTIMES if runtime.template)
        + ", requirements.txt or Dockerfile"
    )
