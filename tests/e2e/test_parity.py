"""A container's environment matches the one recorded under dockerd by `make compare-docker ARGS=--record`."""

import json

import pytest

from tests.e2e.cluster import Cluster
from tests.parity import engines
from tests.parity.__main__ import RECORDED
from tests.parity.compare import differences, portable

pytestmark = pytest.mark.e2e


@pytest.mark.parametrize("kind", engines.KINDS)
def test_a_container_is_as_confined_as_dockers(shared: Cluster, kind: str) -> None:
    there = json.loads(RECORDED.read_text())[kind]
    here = engines.facts(f"unix://{shared.config.docker_socket}", **engines.KINDS[kind])
    assert [each for each in differences(portable(here), portable(there)) if not each.reason] == []
