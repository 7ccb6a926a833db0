"""A fixture with one deployed project in a simulated cluster."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sim import process
from tests.sim.clock import VirtualLoop
from tests.sim.stacks import cluster as simulated
from tests.sim.stacks.terminal import Terminal

PROJECT = """
name: shop
services:
  web:
    build: {context: "https://git.invalid/w.git", args: {CODE: v1, STAGE: "", SECONDS: "1"}}
    image: app-web
    environment: [COLOUR=red]
    volumes: ["data:/data"]
volumes:
  data:
"""


@pytest.fixture
def terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Terminal]:
    """A terminal in the directory of a deployed project."""
    (tmp_path / "compose.yml").write_text(PROJECT)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        terminal = Terminal(simulated.StackCluster(0, tmp_path), runner.get_loop())
        for target, fake in process.fakes(terminal.loop, None, terminal.cluster.client).items():
            monkeypatch.setattr(target, fake)
        runner.run(terminal.cluster.start())
        try:
            terminal.wait(2.0)
            result = terminal.run("stack deploy")
            assert result.code == 0, result.text
            yield terminal
        finally:
            runner.run(terminal.cluster.stop())
