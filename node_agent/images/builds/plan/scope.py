"""The configuration and variables that are in effect at one instruction of a stage."""

import posixpath
from collections.abc import Mapping, Sequence
from copy import deepcopy
from typing import Any

from node_agent.images.builds.plan.outline import Block, Outline
from node_agent.images.builds.plan.steps import ImageConfig, Origin
from pyswarm.errors import Invalid
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import Instruction, exec_form

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_DEFAULT_SHELL = ("/bin/sh", "-c")


class Scope:
    """Starts with the configuration of a stage's base, and is changed by each instruction."""

    def __init__(self, outline: Outline, block: Block, platform: str, base: ImageConfig) -> None:
        outline.budget.spend(len(str(base)))
        self.outline = outline
        self.block = block
        self.platform = platform
        # Any: see ImageConfig
        self.config: dict[str, Any] = {key: deepcopy(value) for key, value in base.items() if value}
        self.config.pop("OnBuild", None)
        assignments = (entry.partition("=") for entry in self.config.pop("Env", ()))
        self.env: dict[str, str] = {name: value for name, _, value in assignments}
        """The environment of the image."""
        self.env.setdefault("PATH", _DEFAULT_PATH)
        self.variables = dict(self.env)
        """The values of ENV and ARG. The later instruction wins."""
        self.author: str | None = None
        self.has_own_cmd = False

    def child(self, block: Block) -> Scope:
        """Return the scope of a stage that is based on this one. It inherits arguments, but ENV now wins."""
        self.spend_on(self.variables)
        child = Scope(self.outline, block, self.platform, self.image_config())
        child.variables = {**self.variables, **self.env}
        child.author = self.author
        return child

    def image_config(self) -> ImageConfig:
        return {**self.config, "Env": [f"{name}={value}" for name, value in self.env.items()]}

    @property
    def user(self) -> str:
        return self.config.get("User", "")

    def absolute(self, path: str) -> str:
        """Resolve a path against the working directory."""
        joined = posixpath.join(self.config.get("WorkingDir", "/"), path)
        self.outline.budget.spend(len(joined))
        return rooted(joined)

    def expand(self, word: str) -> str:
        expanded = expand(word, self.variables, self.block.start.escape, self.outline.budget)
        if "\0" in expanded:
            raise Invalid(f"{word!r} contains a NUL character: remove it")
        return expanded

    def source(self, name: str) -> Origin:
        return self.outline.source(name, self.block)

    def with_shell(self, command: str) -> Sequence[str]:
        return [*self.config.get("Shell", _DEFAULT_SHELL), command]

    def argv(self, command: str) -> Sequence[str]:
        """Return the arguments of a command in exec form or in shell form."""
        words = exec_form(command)
        return self.with_shell(command) if words is None else words

    def spend_on(self, variables: Mapping[str, str]) -> None:
        """Charge the Dockerfile's budget for a copy of `variables`."""
        self.outline.budget.spend(sum(len(name) + len(value) + 8 for name, value in variables.items()))


def rooted(path: str) -> str:
    """Return a path as an absolute one without `.` and `..`."""
    return posixpath.normpath("/" + path.lstrip("/"))


def written_paths(instruction: Instruction) -> Sequence[str]:
    """Return the unexpanded paths of COPY, ADD or VOLUME, which may be a JSON list."""
    paths = exec_form(instruction.arguments)
    return instruction.words if paths is None else paths
