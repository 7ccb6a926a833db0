"""Runs the real command line against the simulated cluster. The cluster's time passes while a command waits."""

from __future__ import annotations

import asyncio
import shlex
from contextlib import asynccontextmanager
from dataclasses import dataclass
from unittest.mock import patch

from click.testing import CliRunner

from cli.app import App
from cli.main import run
from pyswarm.transport.rpc import Peer
from pyswarm.transport.sync_grpc import NotUnderstood
from tests.sim.stacks.cluster import ADMIN, StackCluster

PATIENCE = 900.0
"""Seconds after which the user presses Ctrl-C."""
INTERRUPTED = 130


@dataclass(frozen=True, slots=True)
class Result:
    code: int
    stdout: str
    text: str
    """Both streams, without line breaks."""


class _App(App):
    def __init__(self, terminal: Terminal, peer: Peer) -> None:
        super().__init__(host="unix:///simulated", state_dir=terminal.cluster.directory)
        self._terminal, self._peer = terminal, peer

    @asynccontextmanager
    async def connection(self, *, synchronous=False):
        if synchronous:
            raise NotUnderstood("the command has to use the event loop")
        async with self._terminal.cluster.client(self._peer) as client:
            yield client


@dataclass(frozen=True, slots=True)
class Terminal:
    cluster: StackCluster
    loop: asyncio.AbstractEventLoop

    def run(self, command: str, peer: Peer = ADMIN, input: str = "") -> Result:
        environment = {"HOME": str(self.cluster.directory), "COLUMNS": "400"}
        with (
            patch("asyncio.run", self._complete),
            CliRunner().isolation(input=input, env=environment) as (stdout, _, both),
        ):
            code = run(["-H", "unix:///simulated", *shlex.split(command)], _App(self, peer))
            result = Result(code, stdout.getvalue().decode(), " ".join(both.getvalue().decode().split()))
        self.cluster.raise_errors()
        assert code != 2 and "a bug in pyswarm" not in result.text, f"{command}: {result.text}"
        return result

    def _complete(self, command):
        try:
            return self.loop.run_until_complete(asyncio.wait_for(command, PATIENCE))
        except TimeoutError:
            raise KeyboardInterrupt from None

    def wait(self, seconds: float) -> None:
        self.loop.run_until_complete(asyncio.sleep(seconds))
        self.cluster.raise_errors()
