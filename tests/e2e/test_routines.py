"""The short selection of `make routines` and `make failures` that CI runs: the WebSocket app on two servers."""

import pytest

from tests.failures import catalog as failure_catalog
from tests.failures import playing as failure_playing
from tests.failures import stage
from tests.routines.catalog import select
from tests.routines.lab import open_lab
from tests.routines.playing import play

pytestmark = [pytest.mark.e2e, pytest.mark.needs("git", "npm", "docker-registry"), pytest.mark.timeout(1500)]

FAILURES = ["500-release"]


def test_a_team_releases_a_version_without_a_failed_request_and_hears_of_failures():
    with open_lab(["chat"], servers=2, managers=1) as lab:
        for routine in select(["new-version"]):
            result = play(lab, routine)
            assert result.problems == []
        assert result.costs["chat"].restarts == {"web": 1}
        assert [bool(traffic.visits) for traffic in result.costs["chat"].traffic] == [True, True]

        stage.take_over(lab)
        results = failure_playing.play(lab, failure_catalog.select(FAILURES, ["chat"]))
        assert {result.failure.name: result.problems for result in results} == {name: [] for name in FAILURES}
