"""The short selection of `make routines` that CI runs: the WebSocket app on two servers."""

from __future__ import annotations

import pytest

from tests.routines.catalog import select
from tests.routines.lab import open_lab
from tests.routines.playing import play

pytestmark = [pytest.mark.e2e, pytest.mark.needs("git", "npm", "docker-registry"), pytest.mark.timeout(1500)]


def test_a_team_sets_up_servers_and_releases_a_version_without_a_failed_request():
    with open_lab(["chat"], servers=2, managers=1) as lab:
        for routine in select(["new-version"]):
            result = play(lab, routine)
            assert result.problems == []
    assert result.costs["chat"].restarts == {"web": 1}
    assert [bool(traffic.visits) for traffic in result.costs["chat"].traffic] == [True, True]
