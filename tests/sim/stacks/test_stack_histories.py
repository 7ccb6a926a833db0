"""Random histories of a Compose-style stack, and a check that each rule's invariant finds a bug."""

from __future__ import annotations

import pytest

from tests.sim.stacks.history import play
from tests.sim.stacks.mutants import MUTANTS
from tests.suites import parameters

BATCHES = range(0, 200, 20)


def test_a_seed_determines_its_history() -> None:
    first, second = play(3), play(3)
    assert first.error is None, first.failure_report()
    assert first.exercised
    assert (first.log, first.commits, first.exercised) == (second.log, second.commits, second.exercised)


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(BATCHES, extended=BATCHES[1:]))
def test_many_histories(first: int) -> None:
    for seed in range(first, first + BATCHES.step):
        outcome = play(seed)
        assert outcome.error is None, outcome.failure_report()


@pytest.mark.sim
@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", MUTANTS)
def test_a_bug_violates_its_rule(name: str) -> None:
    mutant = MUTANTS[name]
    assert mutant.find_seed((mutant.seed, *range(200))) is not None
