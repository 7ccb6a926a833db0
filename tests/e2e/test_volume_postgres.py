"""Drains and then partitions the node of a real PostgreSQL under write load. `make chaos-postgres` does more."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.postgres import Trial
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.timeout(600)]


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    with LabCluster("r", 1, 2) as cluster:
        cluster.init()
        cluster.lab.join_all()
        yield cluster


def test_a_postgres_outlives_its_node(swarm: LabCluster, tmp_path: Path) -> None:
    """In a drain, it moves with its data and loses nothing. After a partition, it resumes from its replica and loses
    only newer writes."""
    trial = Trial(swarm, tmp_path, random.Random(1))
    with trial.under_load():
        print(trial.play("drained"))
        print(trial.play("cut off"))
    causes = ("volume", "backups", "--format", "{{.Cause}}", "pg_data")
    until(lambda: "failover" in swarm.cli(*causes).split(), "the lost node's last writes are kept")
