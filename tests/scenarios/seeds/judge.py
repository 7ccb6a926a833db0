"""Records a case on Docker, and replays it on pyswarm.

Nothing announces that Docker has finished reacting to a step, so a recording waits until the facts stop changing. A
replay knows the facts to wait for, and so a slow machine only delays it.
"""

import time
from collections.abc import Iterator

from tests.scenarios.seeds.cases import Case
from tests.scenarios.seeds.comparison import Difference, differing_facts
from tests.scenarios.seeds.facts import Facts
from tests.scenarios.seeds.recordings import Outcome, Recording
from tests.scenarios.seeds.stage import Stage, staged
from tests.scenarios.shell import Shell

MARGIN = 20.0
"""The seconds that pyswarm may take for a step beyond Docker's time."""

_POLL = 0.3
_QUIET = 2.0
"""Longer than a health check's interval."""
_QUIET_WHILE_WAITING = 5.0
"""Longer than a service lingers after SIGTERM."""
_QUIET_IN_REPLAY = 1.0
_DOCKER_LIMIT = 40.0


class _Unsettled(Exception):
    """A command hangs, or the facts keep changing."""


def record(case: Case, docker: Shell) -> Recording:
    """Play the case twice, and discard it if the runs disagree or do not settle."""
    try:
        first, second = list(_play(case, docker)), list(_play(case, docker))
    except _Unsettled as error:
        return Recording(case, (), str(error))
    outcomes: list[Outcome] = []
    for number, (one, other) in enumerate(zip(first, second, strict=True), 1):
        # A disturbed command fails with varying errors, so only a culprit that both name is expected.
        common = {subject: value for subject, value in one.facts.items() if other.facts.get(subject) == value}
        for subject in differing_facts(common, one.facts) | differing_facts(common, other.facts):
            values = f"{one.facts.get(subject)} or {other.facts.get(subject)}"
            return Recording(case, (), f"Docker's runs disagree after step {number}, {subject}: {values}")
        outcomes.append(Outcome(common, max(one.seconds, other.seconds)))
    return Recording(case, tuple(outcomes))


def _play(case: Case, docker: Shell) -> Iterator[Outcome]:
    with staged(case, docker) as stage:
        for number, step in enumerate(case.steps, 1):
            stage.take(number, step)
            yield _await_quiet(stage, number)


def _await_quiet(stage: Stage, number: int) -> Outcome:
    start = changed = time.monotonic()
    facts = stage.facts()
    while time.monotonic() < start + _DOCKER_LIMIT:
        time.sleep(_POLL)
        quiet = _quiet_period(stage, facts)  # first, so that the facts include the end of a command
        previous, facts = facts, stage.facts()
        if facts != previous:
            changed = time.monotonic()
        elif time.monotonic() - changed > quiet:
            return Outcome(facts, round(changed - start, 1))
    running = [str(command.step) for command in stage.running_commands()]
    raise _Unsettled(f"Docker does not settle after step {number}, with these commands running: {running}")


def _quiet_period(stage: Stage, facts: Facts) -> float:
    commands = stage.running_commands()
    if not commands:
        return _QUIET
    # Only these commands wait for later steps, and only while a container runs.
    may_wait = all(command.step.arguments[0] in ("up", "start", "logs") for command in commands)
    prefixes = tuple(f"{command.step.project}/" for command in commands)
    states = [value for subject, value in facts.items() if subject.startswith(prefixes)]
    has_container = any("running" in state or "crash loop" in state for state in states)
    return _QUIET_WHILE_WAITING if may_wait and has_container else _DOCKER_LIMIT


def replay(recording: Recording, pyswarm: Shell, margin: float = MARGIN) -> Difference | None:
    """Play the case, and return its first difference from the recording."""
    assert not recording.discarded
    steps = recording.case.steps
    with staged(recording.case, pyswarm) as stage:
        for number, (step, outcome) in enumerate(zip(steps, recording.outcomes, strict=True), 1):
            stage.take(number, step)
            quiet = _QUIET if number == len(steps) else _QUIET_IN_REPLAY
            facts = _await_facts(stage, outcome.facts, outcome.seconds + margin, quiet)
            if differing := differing_facts(outcome.facts, facts):
                return Difference(number, differing, stage.errors())
    return None


def _await_facts(stage: Stage, expected: Facts, seconds: float, quiet: float) -> Facts:
    """Return the facts once they have been the expected ones for `quiet` seconds, or differ after `seconds`."""
    start = differed = time.monotonic()
    while True:
        facts = stage.facts()
        if differing_facts(expected, facts):
            differed = time.monotonic()
            if differed > start + seconds:
                return facts
        elif time.monotonic() > differed + quiet:
            return facts
        time.sleep(_POLL)
