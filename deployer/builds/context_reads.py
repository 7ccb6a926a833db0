"""Finds the paths that a Dockerfile reads from its contexts. In doubt, a path counts as read. Does no I/O."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import takewhile

from pyswarm.images.budget import Budget
from pyswarm.images.dockerfiles import global_arguments, mount_fields, sources
from pyswarm.images.dockerignore import Pattern
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import HEREDOC, Instruction, exec_form, instructions
from pyswarm.plumbing.grouping import group_by

_pattern = lru_cache(Pattern)


class ContextReads:
    """The sources that a build takes from one context."""

    def __init__(self, paths: Sequence[str]) -> None:
        self._sources = [_split(path) for path in paths]

    def includes(self, name: str) -> bool:
        """Return whether the build reads this path, which is relative to the context."""
        return any(not parts or _pattern("/".join(parts)).match(name) for parts in self._sources)

    def enters(self, directory: str) -> bool:
        """Return whether the build reads the directory, or anything in it."""
        depth = directory.count("/") + 1
        return any(not parts or _pattern("/".join(parts[:depth])).match(directory) for parts in self._sources)


def _split(source: str) -> list[str]:
    """Return a source's components, up to the first that has a variable."""
    parts = posixpath.normpath("/" + re.sub("[\"']", "", source)).split("/")
    return list(takewhile(lambda part: "$" not in part, filter(None, parts)))


def context_reads(dockerfile: str, arguments: Mapping[str, str], target: str) -> dict[str, ContextReads]:
    """Return what the target's stages read, by the name of the context, stage or image; "" is the main context."""
    parsed, budget = list(instructions(dockerfile)), Budget()
    values = global_arguments(parsed, arguments, budget)

    def expand_name(name: str, step: Instruction) -> str:
        return expand(name, values, step.escape, budget)

    stages: list[list[Instruction]] = []
    numbers: dict[str, int] = {}
    for step in parsed:
        if step.keyword == "FROM":
            numbers |= {name.lower(): len(stages) for name in (str(len(stages)), *step.words[2:])}
            stages.append([])
        if stages:
            stages[-1].append(step)
    needed = {numbers.get(target.lower(), len(stages) - 1)}
    reads: list[tuple[str, str]] = []
    for number in reversed(range(len(stages))):
        for step in stages[number] if number in needed else ():
            for name in sources(step):
                if (used := numbers.get(expand_name(name, step).lower())) is not None:
                    needed.add(used)
                elif "$" in name and step.keyword != "FROM":  # the variable may be the stage's own
                    needed.update(range(number))
            reads += ((expand_name(name, step), path) for name, path in _reads_of(step))
    by_name = group_by(reads, lambda read: read[0])
    return {name: ContextReads([path for _, path in group]) for name, group in by_name.items()}


def _reads_of(step: Instruction) -> Iterator[tuple[str, str]]:
    """Yield the unexpanded name of each context that the instruction reads, with the path in it."""
    if step.keyword == "FROM":
        yield from ((name, "/") for name in sources(step))
    elif step.keyword in ("COPY", "ADD"):
        paths = (exec_form(step.arguments) or step.words)[:-1]
        origin = next(iter(sources(step)), "")
        yield from ((origin, path) for path in paths if "://" not in path and not HEREDOC.match(path))
    elif step.keyword == "RUN":
        mounts = (
            mount_fields(flag.removeprefix("--mount=")) for flag in step.flags if flag.startswith("--mount=")
        )
        for mount in mounts:
            if mount.get("type", "bind") == "bind":
                yield mount.get("from", ""), mount.get("source", "/")
