"""Random histories of DNS records, and a check that each invariant finds faults. `make sim` runs more."""

import pytest

from tests.sim.dns.history import play
from tests.sim.dns.mutants import MUTANTS
from tests.suites import parameters


@pytest.mark.parametrize("name", MUTANTS)
def test_a_fault_violates_its_invariant(name: str) -> None:
    mutant = MUTANTS[name]
    assert mutant.find_seed(play, [mutant.seed]) is not None, (
        "`python -m tests.sim.dns.mutants` prints new seeds"
    )


def test_an_original_that_yields_leaves_its_addresses_to_the_restored_cluster() -> None:
    outcome = play(306)
    assert outcome.error is None, outcome.failure_report()
    assert "a restored cluster took over" in outcome.exercised


def test_changes_are_sent_together_where_the_provider_allows_it() -> None:
    assert "changes were sent together" in play(4).exercised


def test_a_seed_determines_its_history() -> None:
    first, second = play(3), play(3)
    assert first.commits > 10
    assert (first.log, first.commits) == (second.log, second.commits)


@pytest.mark.sim
@pytest.mark.parametrize(
    "seeds", parameters((range(10), range(10, 200)), extended=(range(10, 200),)), ids=str
)
def test_many_histories(seeds: range) -> None:
    for seed in seeds:
        outcome = play(seed)
        assert outcome.error is None, outcome.failure_report()
