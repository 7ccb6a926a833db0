"""Random histories of the simulated cluster, and a check that they find bugs.

To run more: `python -m tests.sim --seeds 100000`, `python -m tests.sim.mutants`.
"""

import os
from collections.abc import Iterator

import pytest

from tests.sim import drains, uploads
from tests.sim.history import play
from tests.sim.mutants import KNOWN_SEEDS, MUTANTS, find_failure
from tests.sim.pool import Pool

BATCHES = (*range(100, 500, 50), drains.SEEDS[100], uploads.SEEDS[100])
"""The first seeds of batches of 50 histories, in addition to the few in the fast tests. `make sim` runs more."""
MUTANTS_PER_TEST = 6
"""The number of bugs that one test searches for. All at once would exceed a test's time limit on a busy machine."""


@pytest.mark.parametrize("first", [*range(0, 9, 3), drains.SEEDS[0], uploads.SEEDS[0]])
def test_histories_keep_the_invariants(first: int) -> None:
    for seed in range(first, first + 3):
        outcome = play(seed)
        assert outcome.error is None, outcome.failure_report()
        assert outcome.commits > 10


REGRESSION_SEEDS = {
    346: "a volume gets its record after the last change of the task that wrote to it",
    729: "the only node for a stop-first successor is paused while the successor is being prepared",
    1358: "a user creates a volume that a global service has already written to",
    506199: "a slot has waited long enough to leave its volume, which is on its way",
    509421: "a paused update stops a task to make room for its successor",
    605949: "a lost node has completed a job's slot whose history is full",
    611771: "another task takes the place that a paused update was waiting for",
    635842: "an update's task fails on a node that has just been paused",
    710508: "a start-first task gets running on the only node that fits, which has just been paused",
    718694: "a paused rollback has empty slots, which are no reason to go on",
    730211: "a volume that was only read is to be written to, during an update that starts first",
    2000517: "another slot starts while successors that the update gave up on are in their preflight",
    5002168: "constraints change while an earlier update's successor waits on a node that is cut off",
    5004721: "a service is scaled during a start-first update that has to stop first because of its volume",
    5006085: "a user assigns a moving volume to a drained node, so that its next move begins at once",
    5006596: "a cron job that is a dependency completes, and its next run begins in the same commit",
    6008717: "an update returns to an image whose task crashed long ago, and its successor misses the deadline",
    6009466: "a node loses the label that an update requires, and the update is rolled back in the same commit",
    6015403: "a volume's first copy completes while the managers consider its target node down",
    6017425: "a service with a volume is scaled to one while a start-first successor is still being prepared",
    6019772: "a volume arrives on a node that was drained meanwhile, so that its next move begins at once",
}


@pytest.mark.parametrize("seed", REGRESSION_SEEDS)
def test_rare_histories(seed: int) -> None:
    outcome = play(seed)
    assert outcome.error is None, f"{REGRESSION_SEEDS[seed]}\n{outcome.failure_report()}"


def test_a_seed_determines_its_history() -> None:
    one, other = play(3), play(3)
    assert one.log == other.log
    assert (one.commits, one.seconds) == (other.commits, other.seconds)


def test_a_bug_is_found_and_replays() -> None:
    bug = "running tasks are reaped"
    found = find_failure(bug, range(10))
    assert found is not None
    again = find_failure(bug, [found.seed])
    assert again is not None
    assert str(again.error) == str(found.error)
    assert f"--seed {found.seed}" in found.failure_report()


def test_every_bug_has_a_known_seed() -> None:
    assert KNOWN_SEEDS.keys() == MUTANTS.keys(), "`python -m tests.sim.mutants` prints the seeds"


@pytest.fixture(scope="module")
def pool() -> Iterator[Pool]:
    """This worker's share of the cores: real clusters run beside it."""
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    with Pool(max(1, (os.cpu_count() or 1) // workers)) as pool:
        yield pool


@pytest.mark.sim
@pytest.mark.extended
@pytest.mark.parametrize("first", BATCHES)
def test_many_histories(pool: Pool, first: int) -> None:
    for outcome in pool.play(range(first, first + 50)):
        assert outcome.error is None, outcome.failure_report()


@pytest.mark.sim
@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("first", range(0, len(MUTANTS), MUTANTS_PER_TEST))
def test_every_bug_is_found(pool: Pool, first: int) -> None:
    """None of the bugs of `tests.sim.mutants`, patched in one at a time, survives 300 histories."""
    searches = pool.find_failures(list(MUTANTS)[first : first + MUTANTS_PER_TEST], range(300))
    assert [name for name, found in searches.items() if found.result() is None] == []
