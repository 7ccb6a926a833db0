"""Fixtures for the tests of `pyswarm compose`."""

import threading
from pathlib import Path

import pytest

from tests.unit.cli.compose.shop_project import COMPOSE, act_as_agent
from tests.unit.cli_manager import live_manager


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    Path("compose.yml").write_text(COMPOSE)
    Path("key").write_text("old")
    with live_manager(tmp_path) as manager:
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
