"""Compares pyswarm's facts with Docker's, and knows the differences that the manual lists."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.scenarios.seeds.cases import Case, Step
from tests.scenarios.seeds.facts import NAMED, Facts


@dataclass(frozen=True)
class Difference:
    """The first step after which the engines differ. Later steps would start from different states."""

    number: int
    facts: dict[str, tuple[str | None, str | None]]
    """Docker's value and pyswarm's, by subject."""
    errors: str
    """The standard error of pyswarm's commands."""

    def describe(self) -> Iterator[str]:
        yield f"after step {self.number}:"
        for subject, (theirs, ours) in self.facts.items():
            yield f"  {subject}"
            yield f"    Docker:  {theirs or '-'}"
            yield f"    pyswarm: {ours or '-'}"
        yield from (f"  {line}" for line in self.errors.splitlines())


def differing_facts(docker: Facts, pyswarm: Facts) -> dict[str, tuple[str | None, str | None]]:
    pairs = {subject: (docker.get(subject), pyswarm.get(subject)) for subject in docker | pyswarm}
    # An error may name more than Docker's does.
    return {subject: pair for subject, pair in pairs.items() if pair[0] != pair[1] and pair != (None, NAMED)}


@dataclass(frozen=True)
class ListedDifference:
    """A sentence of docs/reference/compose-commands.md that describes a difference from Docker Compose."""

    place: str
    """The start of its table row, or its heading."""
    sentence: str
    explains: Callable[[Case, Difference], bool]


def _stops_dependencies(case: Case, difference: Difference) -> bool:
    """Return whether an `up` of a named service was aborted, and only the other services differ."""
    last = case.steps[difference.number - 1]
    name = case.projects[last.project][-1].name  # the generator names no other service in `up`
    aborting = any(_aborts_named(step, name) for step in case.steps[: difference.number])
    others = [f"{last.project}/{service.name} " for service in case.projects[last.project][:-1]]
    only_others = all(subject.startswith(tuple(others)) for subject in difference.facts)
    return last.action == "exit" and aborting and only_others


def _aborts_named(step: Step, name: str) -> bool:
    if step.arguments[:1] != ("up",) or step.arguments[-1] != name:
        return False
    is_value = step.arguments[-2] in ("--exit-code-from", "--attach", "--no-attach")
    return not is_value and any(word.startswith(("--abort", "--exit-code")) for word in step.arguments)


def _refuses_taken_name(case: Case, difference: Difference) -> bool:
    """Return whether an `up` with a colliding name failed, created nothing, and left the other project alone."""
    step, command = case.steps[difference.number - 1], f"`up` of step {difference.number}"
    names = [f"{title}_{service.name}" for title, services in case.projects.items() for service in services]
    if step.arguments[:1] != ("up",) or len(set(names)) == len(names):
        return False
    ours = {subject: value for subject, (_, value) in difference.facts.items()}
    failed = ours.get(command, "exited with 1") == "exited with 1"  # absent if Docker's failed too
    states = {value for subject, value in ours.items() if subject.endswith(" containers")}
    only_own = all(subject.startswith((command, f"{step.project}/")) for subject in ours)
    return failed and states == {"none"} and only_own


LISTED = (
    ListedDifference(
        "| `up` |",
        "`--abort-on-container-exit` also stops the dependencies of named services.",
        _stops_dependencies,
    ),
    ListedDifference(
        "## Services with the same full name",
        "second `up` or deploy is refused and changes nothing",
        _refuses_taken_name,
    ),
)


def find_listed(case: Case, difference: Difference) -> ListedDifference | None:
    return next((listed for listed in LISTED if listed.explains(case, difference)), None)
