"""Extracts the information from a Dockerfile and its `.dockerignore` that both clients and the builder need. Does no
I/O."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from itertools import takewhile

from pyswarm.images.budget import Budget
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import Instruction, instructions, naming_line
from pyswarm.plumbing import user_text

_MOUNT = re.compile(r"--mount=([^\s\\]+)")
_PREDEFINED = re.compile(r"(BUILD|TARGET)(PLATFORM|OS|OSVERSION|ARCH|VARIANT)|TARGETSTAGE")
_SYNONYMS = {"dst": "target", "destination": "target", "src": "source", "readwrite": "rw", "readonly": "ro"}
PACKED = ".pyswarm-contexts"
"""The directory, inside the archive of a build context, that holds the additional build contexts. A build request
refers to each of them by its path in the archive, such as `.pyswarm-contexts/0`.
"""


def global_arguments(
    dockerfile: Sequence[Instruction],
    given: Mapping[str, str],
    budget: Budget | None = None,
    predefined: Mapping[str, str] | None = None,
) -> Mapping[str, str]:
    """Return the values of the arguments that are declared before the first FROM, or predefined.

    A default in the Dockerfile overrides a `predefined` value, but not a `given` one.
    """
    budget = budget or Budget()
    values = dict(predefined or {})
    values.update((name, value) for name, value in given.items() if _PREDEFINED.fullmatch(name))
    for each in takewhile(lambda each: each.keyword == "ARG", dockerfile):
        for name, equals, default in (word.partition("=") for word in each.words):
            if name in given:
                values[name] = given[name]
            elif equals:
                with naming_line(each.line):
                    values[name] = expand(default, values, each.escape, budget)
    return values


def sources(instruction: Instruction) -> Sequence[str]:
    """Return the unexpanded names of the stages, images or contexts that an instruction reads from."""
    if instruction.keyword == "FROM":
        return instruction.words[:1]
    pairs = [flag.partition("=") for flag in instruction.flags]
    names = [text for flag, _, text in pairs if flag == "--from"]
    names += [mount_fields(text).get("from", "") for flag, _, text in pairs if flag == "--mount"]
    return [name for name in names if name]


def bases(dockerfile: str, arguments: Mapping[str, str]) -> Sequence[str]:
    """Return the images that a Dockerfile reads from, with build arguments and their defaults expanded."""
    parsed, budget = list(instructions(dockerfile)), Budget()
    values = global_arguments(parsed, arguments, budget)
    images, stages = list[str](), set[str]()
    for step in parsed:
        names = (expand(name, values, step.escape, budget) for name in sources(step))
        images += (name for name in names if name not in stages)
        stages.update(step.words[2:] if step.keyword == "FROM" else ())
    return images


def mount_fields(text: str) -> dict[str, str]:
    """Parse the value of `RUN --mount=` into its fields. Synonymous field names are normalized, and a field without a
    value is ""."""
    pairs = (field.partition("=") for field in re.sub("[\"']", "", text).split(","))
    return {_SYNONYMS.get(name.lower(), name.lower()): value for name, _, value in pairs}


def _mounts(dockerfile: str, kind: str) -> Sequence[Mapping[str, str]]:
    return [each for each in map(mount_fields, _MOUNT.findall(dockerfile)) if each.get("type") == kind]


def secrets(dockerfile: str) -> Sequence[str]:
    """Return the names of the secrets that the Dockerfile's steps mount."""
    names = (
        each.get("id") or each.get("source") or each.get("target", "").rpartition("/")[2]
        for each in _mounts(dockerfile, "secret")
    )
    return [name for name in dict.fromkeys(names) if name]


def agents(dockerfile: str) -> Sequence[str]:
    """Return the names of the SSH agents that the Dockerfile's steps mount."""
    return list(dict.fromkeys(each.get("id") or "default" for each in _mounts(dockerfile, "ssh")))


def decode(data: bytes, name: str) -> str:
    """Return a Dockerfile or ignore file as lossless text: like Docker, a build passes any bytes on to its commands
    and paths. Raises Invalid."""
    text = data.decode("utf-8-sig", "surrogateescape")
    user_text.refuse_nul(text, name)
    return text


def ignored(text: str) -> Sequence[tuple[str, bool]]:
    """Return the patterns of a `.dockerignore`, each with whether it is an exception (`!pattern`). Later patterns
    win."""
    found: list[tuple[str, bool]] = []
    for line in text.split("\n"):
        pattern = "" if line.startswith("#") else line.strip()
        exception, pattern = pattern.startswith("!"), pattern.removeprefix("!").strip()
        if pattern and (clean := posixpath.normpath(pattern).lstrip("/")) not in ("", "."):
            found.append((clean, exception))
    return found
