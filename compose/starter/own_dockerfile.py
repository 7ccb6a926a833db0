"""Reads what a Compose file has to know from a Dockerfile that the project already has."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from compose.starter.source_tree import Evidence, SourceTree
from pyswarm.images.budget import Budget
from pyswarm.images.dockerfiles import global_arguments
from pyswarm.images.dockerignore import DOCKERFILES, dockerfile_text
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import Instruction, exec_form, instructions

_NODE_DEBUGGER = 9229


@dataclass(frozen=True, slots=True)
class OwnDockerfile:
    """The last stage, with what it inherits from earlier ones."""

    name: str
    base: str
    directory: str = "/"
    user: str | None = None
    user_place: Evidence | None = None
    ports: Sequence[int] = ()
    volumes: Sequence[str] = ()
    entrypoint: Sequence[str] = ()
    arguments: Sequence[str] = ()
    """Those of CMD."""
    has_health_check: bool = False
    variables: Mapping[str, str] = field(default_factory=dict[str, str])

    @property
    def command(self) -> Sequence[str]:
        return [*self.entrypoint, *self.arguments]

    @property
    def runs_other_commands(self) -> bool:
        """Whether a service's `command` would run. Most entrypoints that hand over to it say so in their name."""
        hands_over = bool(self.arguments) and bool(
            re.search("entrypoint|tini|dumb-init", " ".join(self.entrypoint))
        )
        return hands_over or not self.entrypoint


def read_own_dockerfile(tree: SourceTree) -> OwnDockerfile | None:
    """Raises Invalid if it cannot be read."""
    name = next(filter(tree.has, DOCKERFILES), None)
    if name is None:
        return None
    parsed, budget = list(instructions(dockerfile_text(tree.root, name))), Budget()
    arguments = global_arguments(parsed, {}, budget)
    stages: dict[str, OwnDockerfile] = {}
    stage, stage_name = OwnDockerfile(name, "scratch"), ""
    for step in parsed:
        if step.onbuild or step.keyword in ("RUN", "COPY", "ADD"):
            continue
        if step.keyword in ("CMD", "ENTRYPOINT"):
            words = exec_form(step.arguments)
            words = ["/bin/sh", "-c", step.arguments] if words is None else words
            stage = (
                replace(stage, arguments=words) if step.keyword == "CMD" else replace(stage, entrypoint=words)
            )
        elif step.keyword == "HEALTHCHECK":
            stage = replace(stage, has_health_check=step.arguments.upper() != "NONE")
        elif words := [
            expand(word, {**arguments, **stage.variables}, step.escape, budget) for word in step.words
        ]:
            if step.keyword == "FROM":
                stage, stage_name = (
                    stages.get(words[0].lower(), OwnDockerfile(name, words[0])),
                    " ".join(words[2:]).lower(),
                )
            stage = _apply(stage, step, words)
        stages[stage_name] = stage
    return stage


def _apply(stage: OwnDockerfile, step: Instruction, words: Sequence[str]) -> OwnDockerfile:
    match step.keyword:
        case "WORKDIR":
            return replace(stage, directory=posixpath.join(stage.directory, " ".join(words)))
        case "USER":
            is_root = words[0].partition(":")[0] in ("root", "0")
            return replace(
                stage, user=None if is_root else words[0], user_place=Evidence(stage.name, step.line)
            )
        case "EXPOSE":
            ports = (int(port[1]) for word in words if (port := re.fullmatch(r"(\d{1,5})(/tcp)?", word)))
            return replace(stage, ports=[*stage.ports, *(port for port in ports if port != _NODE_DEBUGGER)])
        case "VOLUME":
            paths = [path for path in exec_form(step.arguments) or words if path.startswith("/")]
            return replace(stage, volumes=[*stage.volumes, *paths])
        case "ENV" | "ARG":
            is_old_form = "=" not in words[0] and len(words) > 1
            pairs = (
                [(words[0], words[1])]
                if is_old_form
                else [word.split("=", 1) for word in words if "=" in word]
            )
            return replace(stage, variables={**stage.variables, **{pair[0]: pair[1] for pair in pairs}})
        case _:
            return stage
