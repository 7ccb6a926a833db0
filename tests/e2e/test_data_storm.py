"""A short run of the data storm. `make chaos-data` plays 200 random rounds, also with drains and faults."""

import pytest

from tests.chaos.storm.rounds import storm

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(900)]


def test_no_command_loses_acknowledged_data() -> None:
    with storm("n", seed=1) as running:
        for event in ("update", "scale to 0 and prune", "down", "prune during a copy", "leave and join"):
            print(running.play(event))
