"""A short soak with each fault once; `make soak` runs a long one."""

import pytest

from manager.images.keeper import COLLECT_DELAY
from tests.chaos.soak import growth
from tests.chaos.soak.rounds import soak

pytestmark = [pytest.mark.e2e, pytest.mark.extended]


@pytest.mark.timeout(900)
def test_a_small_server_recovers_unattended_and_stops_growing() -> None:
    with soak(seed=1, revisions=2) as server:
        for fault in ("power cut during a boot", "daemon crash during a release", "database crash"):
            server.play(fault)
        server.fill_history()
        # Releases without a pause defer the removal of images, for longer than these few rounds take.
        samples = [server.play_calm_round(pause=COLLECT_DELAY + 2) for _ in range(growth.MIN_SAMPLES)]
        server.check_growth(samples, warm=False)
