"""A rolling upgrade from 0.2.0. `test_week.py` starts from the latest release."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e import versions
from tests.e2e.rolling_upgrade import check_rolling_upgrade, released_cluster

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(600)]


def test_an_upgrade_fails_no_request_and_restarts_no_task(tmp_path: Path) -> None:
    with released_cluster(versions.CODE_0_2) as swarm:
        check_rolling_upgrade(swarm, tmp_path)
