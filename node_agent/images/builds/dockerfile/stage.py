"""Tracks one build stage while a Dockerfile is rewritten for buildah: the stage's current state and the instructions
generated so far."""

from __future__ import annotations

import hashlib
import re
import shlex
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from node_agent.images.builds.dockerfile.inputs import BaseImage
from node_agent.images.builds.dockerfile.output import Step
from pyswarm.errors import Invalid
from pyswarm.images.budget import Budget
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import Instruction, instructions

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(slots=True, kw_only=True)
class Stage:
    name: str
    """The stage's name in lower case, or its number if it has no name."""
    budget: Budget
    """The budget of the whole Dockerfile."""
    escape: str = "\\"
    env: dict[str, str] = field(default_factory=dict[str, str])
    """The environment of the image."""
    arguments: dict[str, str] = field(default_factory=dict[str, str])
    """The build arguments (ARG) that are declared and have a value. An argument is removed when a later ENV sets the
    same name.
    """
    working_dir: str = "/"
    user: str = ""
    shell: Sequence[str] = ()
    volumes: list[str] = field(default_factory=list[str])
    ports: list[str] = field(default_factory=list[str])
    triggers: list[Instruction] = field(default_factory=list[Instruction])
    steps: list[Step] = field(default_factory=list[Step])

    @classmethod
    def from_image(cls, name: str, image: BaseImage, budget: Budget) -> Stage:
        pairs = (each.partition("=") for each in (f"PATH={_DEFAULT_PATH}", *image.env))
        return cls(
            name=name,
            budget=budget,
            env={key: value for key, _, value in pairs},
            working_dir=image.working_dir or "/",
            user=image.user,
            shell=image.shell,
            volumes=list(image.volumes),
            triggers=list(instructions("\n".join(image.triggers))),
        )

    def child(self, name: str) -> Stage:
        """Return a new stage that uses this stage as its base (`FROM`). It inherits the build arguments, except those
        whose name is also set by ENV.
        """
        inherited = (self.env, self.arguments, self.volumes, self.ports)
        self.budget.spend(sum(map(len, inherited)))
        return Stage(
            name=name,
            budget=self.budget,
            env=dict(self.env),
            arguments={key: value for key, value in self.arguments.items() if key not in self.env},
            working_dir=self.working_dir,
            user=self.user,
            shell=self.shell,
            volumes=list(self.volumes),
            ports=list(self.ports),
            triggers=list(self.triggers),
        )

    @property
    def variables(self) -> Mapping[str, str]:
        return ChainMap(self.arguments, self.env)

    def expand(self, word: str) -> str:
        return expand(word, self.variables, self.escape, self.budget)

    def quote(self, value: str) -> str:
        """Quote `value` for a Dockerfile instruction, so that buildah expands the result to exactly `value`.

        An instruction cannot contain a line break. A multi-line value is therefore written as a reference to the ARG or
        ENV variable that holds it, such as `"${NAME}"`.

        buildah uses an instruction's text as its cache key, so the text must change when the value does. To ensure
        this, `${PYSWARM_<digest>}` is appended to the reference, with a digest of the value. That variable is never
        set, so it expands to nothing.
        """
        self.budget.spend(len(value))
        if "\n" not in value:
            return shlex.quote(value)
        names = {text: name for name, text in {**self.arguments, **self.env}.items() if "\n" in text}
        pattern = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
        self.budget.spend(
            len(self.arguments) + len(self.env) + len(pattern) + len(pattern) * len(value) // 1024
        )
        parts = re.split(f"({pattern})", value) if names else [value]
        word = "".join(
            f'"${{{names[part]}}}"' if part in names else shlex.quote(part) for part in parts if part
        )
        if "\n" in word:
            raise Invalid(
                "a variable with a multi-line value cannot be modified (as in ${NAME#prefix}) outside of RUN: "
                "use plain ${NAME}, or modify the value in a RUN step"
            )
        return f"{word}${{PYSWARM_{short_digest(value)}}}"


def short_digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="surrogateescape")).hexdigest()[:16]
