"""A short fault injection run on five machines; `make chaos` runs longer ones."""

from pathlib import Path

import pytest

from tests.chaos.run import run

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.alone, pytest.mark.extended]

SEED = 35
"""With this seed, among other faults, the leader is demoted, killed and partitioned, one machine loses power, and
another is lost permanently."""


@pytest.mark.timeout(600)
def test_nothing_is_lost_or_left_behind_under_random_faults(tmp_path: Path) -> None:
    outcome = run(seed=SEED, duration=40.0, logs=tmp_path)
    print(outcome.report())
    if outcome.error is not None:
        raise outcome.error
    assert outcome.record.acknowledged > 50, "too few writes were acknowledged for a meaningful run"
    assert outcome.effects.total() > 5, "too few faults had an effect for a meaningful run"
