"""What holds at a line of a Dockerfile: its stage, variables and working directory.

Some of that comes from outside of the file. It is asked for as a `Question` only when a line depends on it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial

from node_agent.images.dockerfile.reading import WORD, Instruction, split_flags

_VARIABLE = re.compile(r"\\(\$)|\$(?:(\w+)|\{(\w+)(?::([-+])([^}]*))?\})")
_SOURCE = re.compile(r"(?:\A--|[=,])from=([^,]+)")
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True, slots=True)
class Settings:
    """Answered by an image's working directory, and after it its variables as `NAME=value`."""

    image: str


@dataclass(frozen=True, slots=True)
class Contents:
    """Answered by words that change whenever what is at a path does."""

    origin: str
    """A stage, a further context or an image; "" is the build's context."""
    path: str = ""
    stage: bool = False


@dataclass(frozen=True, slots=True)
class Knows:
    """Answered by any word if `buildah config` has this option."""

    option: str


Question = Settings | Contents | Knows
Answer = Sequence[str]
Value = Callable[[], str]
"""Worked out when it is needed."""


@dataclass(slots=True, kw_only=True)
class Stage:
    name: str = ""
    image: str = "scratch"
    """That it goes back to, through other stages too."""
    arguments: Mapping[str, Value] = field(default_factory=dict[str, Value])
    environment: Mapping[str, Value] = field(default_factory=dict[str, Value])
    directories: Sequence[Value] = ()
    """What each WORKDIR has said."""
    shell: str = ""
    """What SHELL has said, in this Dockerfile."""
    sources: set[str] = field(default_factory=set[str])
    """Names of the stages that it is made of."""
    mounted: bool = False
    """Whether a later step mounts it."""
    questions: list[Question] = field(default_factory=list[Question])


class Stages:
    """Follows a Dockerfile from line to line."""

    def __init__(self, arguments: Mapping[str, str], answers: Mapping[Question, Answer]) -> None:
        self._given = arguments
        self._answers = answers
        self._now = self._before = Stage()
        """What stands before the first stage."""
        self.all: list[Stage] = []

    def see(self, each: Instruction) -> None:
        now = self._now
        flags, rest = split_flags(each.rest)
        words = WORD.findall(rest)
        if each.word == "FROM" and words:
            self._begin(words)
        elif each.word == "ARG":
            for word in words:
                self._declare(*word.partition("="))
        elif each.word == "ENV":
            if words and "=" not in words[0]:
                words = [f"{words[0]}={rest[len(words[0]) :].strip()}"]
            pairs = [word.partition("=") for word in words]
            now.environment = {**now.environment, **{name: self.value(value) for name, _, value in pairs}}
        elif each.word == "WORKDIR":
            now.directories = (*now.directories, self.value(rest))
        elif each.word == "SHELL" and "ONBUILD" not in each.head.upper():
            now.shell = rest
        named = (self.named(self.value(name)()) for flag in flags for name in _SOURCE.findall(flag))
        now.sources |= {stage.name for stage in named if stage is not None}

    def _begin(self, words: Sequence[str]) -> None:
        self._now = self._before
        base = self.value(words[0])()
        parent = self.named(base) or Stage(image=base)
        self._now = Stage(
            name=words[2] if len(words) > 2 else str(len(self.all)),
            image=parent.image,
            arguments=parent.arguments,
            environment=parent.environment,
            directories=parent.directories,
            shell=parent.shell,
            sources={parent.name},
        )
        self.all.append(self._now)

    def _declare(self, name: str, equals: str, default: str) -> None:
        value = self.value(default) if equals else self._before.arguments.get(name)
        if name in self._given:
            value = partial(str, self._given[name])
        if value is not None:
            self._now.arguments = {**self._now.arguments, name: value}

    @property
    def shell(self) -> str:
        """Of the present stage; "" for the usual one."""
        return self._now.shell

    def named(self, name: str) -> Stage | None:
        """The stage of that name or number."""
        found = (each for n, each in enumerate(self.all) if name.lower() in (each.name.lower(), str(n)))
        return next(found, None)

    def ask(self, question: Question) -> Answer:
        """Its answer; nothing while there is none."""
        if question not in self._answers:
            self._now.questions.append(question)
        return self._answers.get(question, ())

    def questions(self, target: str) -> Sequence[Question]:
        """What is open in the stages that `target` ("" is the last) is made of, in the order of the file."""
        needed = {(self.named(target) or self._now).name}
        for stage in reversed(self.all):
            if stage.name in needed:
                needed |= stage.sources
        return [each for stage in self.all if stage.name in needed for each in stage.questions]

    def absolute(self, path: str) -> str:
        """A path as it is from the working directory."""
        for directory in (*reversed(self._now.directories), lambda: self._settings()[0], lambda: "/"):
            if not path.startswith("/"):
                path = posixpath.join(directory(), path)
        return posixpath.normpath(path)

    def value(self, word: str) -> Value:
        """A word without its quotes, with the variables of this line."""
        bare = re.sub(r"""(?<!\\)["']""", "", word)
        if word.startswith("'"):
            return lambda: bare
        known = self._known()

        @cache
        def within(stage: str) -> str:
            """Once for each stage, so that each that needs an answer asks for it."""
            del stage
            return self._filled(bare, known)

        return lambda: within(self._now.name)

    def put_in(self, text: str) -> str:
        """The text with its variables' values; an unknown one is empty."""
        return self._filled(text, self._known())

    def _known(self) -> Mapping[str, Value]:
        return {**self._now.arguments, **self._now.environment}

    def _settings(self) -> Answer:
        return (self.ask(Settings(self._now.image)) if self._now.image != "scratch" else ()) or ("",)

    def _inherited(self, name: str) -> str:
        pairs = (each.partition("=") for each in (f"PATH={_PATH}", *self._settings()[1:]))
        return {key: value for key, _, value in pairs}.get(name, "")

    def _filled(self, text: str, known: Mapping[str, Value]) -> str:
        def value(found: re.Match[str]) -> str:
            if found[1]:
                return "$"
            name = found[2] or found[3]
            said = known[name]() if name in known else self._inherited(name)
            if found[4] == "-":
                return said or found[5]
            if found[4] == "+":
                return found[5] if said else ""
            return said

        return _VARIABLE.sub(value, text)
