"""Turns to this machine's agent when its manager does not answer or its disk is full."""

import os
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
lazy import asyncio

from pyswarm.api import NodeCommand
from pyswarm.client import Client
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.host import full_disk, manager_findings, nodeconfig, supervisor
from pyswarm.host.nodeconfig import AGENT_SOCKET, NodeConfig
from pyswarm.transport.sync_grpc import NotUnderstood
lazy from pyswarm.api.local_agent import BorrowReserve

ELECTION_WAIT = 3.0
"""Seconds to wait for the manager if the agent has lost its session too."""
BUSY_WAIT = 15.0
"""Seconds to wait for the manager if the agent still has a session."""
RESTART_WAIT = 25.0
"""Seconds to wait for the manager once it has the reserve."""
AGENT_WAIT = 20.0
"""Seconds to wait for an agent that is starting on a full disk."""
SETTLE = 1.0
"""Seconds for the manager and the agent to exchange their news, before and after a command that has the reserve."""


def node_config(state: Path, run: Path) -> NodeConfig | None:
    """Return this node's settings if this user can reach its agent, and otherwise None."""
    try:
        config = nodeconfig.load(state)
    except PyswarmError, OSError:
        return None
    deadline = time.monotonic() + AGENT_WAIT
    while not (os.access(run / AGENT_SOCKET, os.W_OK) and supervisor.holder(run / "agent.lock")):
        if time.monotonic() > deadline or not full_disk.is_full(state):
            return None
        time.sleep(0.2)
    return config


def connect(config: NodeConfig, *, synchronous: bool = False) -> Client:
    return Client.local(config.run / AGENT_SOCKET, at_once=synchronous)


async def manager_answers(config: NodeConfig) -> bool:
    """Return whether this machine's manager answers a read. Blocks, and needs no event loop."""
    timeout = BUSY_WAIT if config.session_file.exists() else ELECTION_WAIT
    try:
        async with Client.local(config.socket, at_once=True) as client:
            await client.managers(timeout=timeout)
    except Unavailable, NotUnderstood:
        return False
    return True


def notice(config: NodeConfig) -> str:
    """Return the warning for a command that the agent answers."""
    cause = "no manager answers" if config.role == "manager" else "this node is a worker"
    problem = full_disk.problem(config.state) or manager_findings.damage(config.run)
    return f"{cause}, so this command covers this node only" + (f"; {problem}" if problem else "")


@asynccontextmanager
async def room_for_manager(config: NodeConfig, warn: Callable[[str], None]) -> AsyncGenerator[None]:
    """If this manager's disk is full, borrow the agent's reserve for the block, and wait for the manager first."""

    async def request() -> AsyncIterator[NodeCommand]:
        yield BorrowReserve().command()

    if config.role != "manager" or not full_disk.is_full(config.state):
        yield
        return
    warn(
        f"the disk of {config.state} is full: this node's containers are frozen while this command uses the reserve"
    )
    async with connect(config) as agent, aclosing(agent.command(request())) as replies:
        if (reply := await anext(replies)).kind == "error":
            raise reply.error()
        deadline = time.monotonic() + RESTART_WAIT
        ready = False
        while not ready and time.monotonic() < deadline:
            ready = config.session_file.exists() and await manager_answers(config)
            await asyncio.sleep(SETTLE)
        yield
        await asyncio.sleep(SETTLE)
