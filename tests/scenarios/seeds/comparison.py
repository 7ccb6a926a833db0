"""Compares pyswarm's facts with Docker's, and knows the differences that the manual lists."""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.scenarios.seeds.cases import Case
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


def _creates_nothing_without_bind(case: Case, difference: Difference) -> bool:
    """Return whether an `up` failed on a bind source as Docker's did, and only lacks Docker's created containers."""
    step = case.steps[difference.number - 1]
    lacks_source = any(service.obstacle == "bind" for service in case.projects[step.project])
    is_repaired = any(earlier.action == "repair" for earlier in case.steps[: difference.number])
    states = {
        state for pair in difference.facts.values() for value in pair for state in (value or "").split(", ")
    }
    return (
        step.arguments[:1] == ("up",) and lacks_source and not is_repaired and states == {"created", "none"}
    )


def _hides_only_service(case: Case, difference: Difference) -> bool:
    """Return whether Docker only shows output despite `--no-attach`, as it does if no other service is attached."""
    step = case.steps[difference.number - 1]
    subject = f"`up` of step {difference.number}, shows the output of"
    return (
        "--no-attach" in step.arguments
        and list(difference.facts) == [subject]
        and not difference.facts[subject][1]
    )


def _abort_cancels_starts(case: Case, difference: Difference) -> bool:
    """Return whether Ctrl-C or an abort has left containers created that Docker has gone on to start."""
    step = case.steps[difference.number - 1]
    states = [ours for subject, (_, ours) in difference.facts.items() if subject.endswith(" containers")]
    has_aborted = "Aborting on container exit" in difference.errors
    return (step.action == "interrupt" or (step.action == "exit" and has_aborted)) and set(states) == {
        "created"
    }


def _watches_unattached_source(case: Case, difference: Difference) -> bool:
    """Return whether only the end of an `up` differs that takes its exit code from a service that is not attached."""
    for number, step in enumerate(case.steps[: difference.number], 1):
        options = dict(itertools.pairwise(step.arguments))
        source = options.get("--exit-code-from")
        is_unattached = source and (
            options.get("--no-attach") == source or options.get("--attach", source) != source
        )
        if is_unattached and all(
            subject.startswith(f"`up` of step {number}") for subject in difference.facts
        ):
            return True
    return False


def _ends_without_abort_after_down(case: Case, difference: Difference) -> bool:
    """Return whether a `down` has ended an aborting `up`, and only its exit code or its second SIGTERMs are lacking."""
    *earlier, last = case.steps[: difference.number]
    ups = [step for step in earlier if step.arguments[:1] == ("up",) and step.project == last.project]
    aborts = ups and any(word.startswith(("--abort", "--exit-code")) for word in ups[-1].arguments)
    has_ended = all(
        (subject.startswith("`up`") and ours == "exited with 143")
        or (subject.endswith(" history") and str(theirs).split(", ")[:2] == str(ours).split(", ")[:2])
        for subject, (theirs, ours) in difference.facts.items()
    )
    return last.arguments == ("down",) and bool(aborts) and has_ended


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
        "Without a bind source, nothing is created.",
        _creates_nothing_without_bind,
    ),
    ListedDifference("| `up`, attached |", "`--no-attach` also hides the only service.", _hides_only_service),
    ListedDifference("| `up`, attached |", "Ctrl-C and aborts cancel waiting starts.", _abort_cancels_starts),
    ListedDifference(
        "| `up`, attached |",
        "`--exit-code-from` works for an unattached service.",
        _watches_unattached_source,
    ),
    ListedDifference(
        "| `up`, attached |", "A `down` ends it without an abort", _ends_without_abort_after_down
    ),
    ListedDifference(
        "## Services with the same full name",
        "second `up` or deploy is refused and changes nothing",
        _refuses_taken_name,
    ),
)


def find_listed(case: Case, difference: Difference) -> ListedDifference | None:
    return next((listed for listed in LISTED if listed.explains(case, difference)), None)
