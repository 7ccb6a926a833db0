"""Random histories of releases, and a check that each invariant finds faults. `make sim` runs more."""

import pytest

from tests.sim.releases.history import play
from tests.sim.releases.mutants import MUTANTS
from tests.suites import parameters

BATCHES = range(0, 200, 20)
REGRESSION_SEEDS = {
    191: "a rollout is cancelled while a commit is being built",
    202: "a hung migration is cancelled while a commit waits",
    225: "an automatic rollback keeps part of a later deploy",
    1450: "an automatic rollback keeps part of an earlier failed deploy",
    293: "a rollback names a revision during which an unchanged service was still starting",
    704: "a commit follows a cancelled build",
    69: "a commit with a new warning is superseded",
    739: "a new task crashes while the cluster has no leader",
}


@pytest.mark.parametrize("seed", REGRESSION_SEEDS)
def test_histories_that_once_failed(seed: int) -> None:
    outcome = play(seed)
    assert outcome.error is None, f"{REGRESSION_SEEDS[seed]}\n{outcome.failure_report()}"


@pytest.mark.parametrize("name", MUTANTS)
def test_a_restored_fault_violates_its_invariant(name: str) -> None:
    mutant = MUTANTS[name]
    assert mutant.find_seed(play, [mutant.seed]) is not None, (
        "`python -m tests.sim.releases.mutants` prints new seeds"
    )


def test_a_seed_determines_its_history() -> None:
    first, second = play(3), play(3)
    assert first.commits > 10
    assert (first.log, first.commits) == (second.log, second.commits)


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(BATCHES, extended=BATCHES[1:]))
def test_many_histories(first: int) -> None:
    for seed in range(first, first + BATCHES.step):
        outcome = play(seed)
        assert outcome.error is None, outcome.failure_report()
