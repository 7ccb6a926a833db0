"""Fixtures for the tests of `pyswarm compose`."""

import threading
from pathlib import Path

import pytest

from pyswarm.objects import Cluster, Node
from tests.unit import docker_engine
from tests.unit.cli.compose.shop_project import COMPOSE, act_as_agent
from tests.unit.cli_manager import CliManager


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    Path("compose.yml").write_text(COMPOSE)
    Path("key").write_text("old")
    objects = [Cluster(id="c" * 25), *(node for node in docker_engine.world(0.0) if isinstance(node, Node))]
    with CliManager(tmp_path, live=True, node_id=docker_engine.NODE1, objects=objects) as manager:
        manager.played.answers |= {
            "image.inspect": {"Id": "sha256:a", "Config": {}},
            "task.stopping": {},
            "task.restart": {},
        }
        manager.stopping, done = [], threading.Event()
        manager.exit_code = None
        manager.statuses = {}
        agent = threading.Thread(target=act_as_agent, args=(manager, done))
        agent.start()
        try:
            manager("compose", "--profile", "tools", "up", "-d")
            yield manager
        finally:
            done.set()
            agent.join()
