"""Recognizes a project's language and framework."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from compose.starter.clues import Clue, Code, fill, select
from compose.starter.commands import Command, read_procfile
from compose.starter.own_dockerfile import OwnDockerfile, read_own_dockerfile
from compose.starter.plan import Choice
from compose.starter.rows import Framework, Runtime
from compose.starter.runtimes import RUNTIMES
from compose.starter.source_tree import Evidence, SourceTree
from compose.starter.variables import find_read_names
from pyswarm.errors import Invalid


@dataclass(frozen=True)
class App:
    """A project, read as one of a language."""

    runtime: Runtime
    code: Code
    framework: Framework | None
    evidence: Evidence
    """Where the framework was recognized, or else the language."""
    procfile: Mapping[str, Command]
    dockerfile: OwnDockerfile | None
    choices: list[Choice] = field(default_factory=list[Choice])
    """What has been decided so far, for the user to read."""

    @property
    def tree(self) -> SourceTree:
        return self.code.tree

    @cached_property
    def read_variables(self) -> set[str]:
        return find_read_names(self.code)

    def note(self, subject: str, value: str, source: Evidence | str | None) -> None:
        self.choices.append(Choice(subject, value, str(source) if source else None))

    def find(self, clues: Iterable[Clue]) -> Evidence | None:
        """Return where the first of the clues holds that holds at all."""
        return next((place for clue in clues for place in clue.find(self.code)), None)

    def fill(self, template: str, evidence: Evidence | None = None) -> str:
        return fill(template, evidence or self.evidence, self.tree)


def recognize(tree: SourceTree) -> App:
    """Raises Invalid unless it is known how to build and start the project."""
    procfile, dockerfile = read_procfile(tree), read_own_dockerfile(tree)
    readings: list[App] = []
    for runtime in RUNTIMES:
        if marker := next(filter(tree.has, runtime.markers), None):
            code = Code(tree, runtime.read_manifest(tree), runtime.sources)
            framework, evidence = next(select(runtime.frameworks, code), (None, Evidence(marker)))
            readings.append(App(runtime, code, framework, evidence, procfile, dockerfile))
    if not readings:
        markers = ", ".join(runtime.markers[0] for runtime in RUNTIMES if runtime.template)
        raise Invalid(
            f"cannot tell what kind of project {tree.root} is: it has none of {markers}, requirements.txt or Dockerfile"
        )
    web = procfile["web"].line if "web" in procfile else ""
    named = [app for app in readings if app.runtime.programs and re.search(app.runtime.programs, web)]
    app = (named or [app for app in readings if app.framework] or readings)[0]
    if dockerfile is None:
        _require_known(app)
    return app


def _require_known(app: App) -> None:
    found = f"{app.tree.root} has {app.evidence.file}"
    if app.runtime.template is None:
        raise Invalid(
            f"{found}, and pyswarm writes no Dockerfile for {app.runtime.name}: add one, and try again"
        )
    if app.framework is None and not (app.runtime.installers and app.procfile.keys() - {"release"}):
        known = ", ".join(dict.fromkeys(framework.name for framework in app.runtime.frameworks))
        raise Invalid(
            f"{found}, but pyswarm cannot tell how to start it. It looked for {known}. "
            "Add a Dockerfile, or for Node.js, Python or Go a Procfile with the line `web: COMMAND`"
        )
