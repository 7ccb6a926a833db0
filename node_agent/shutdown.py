"""The machine goes down, in order: each container is stopped as its service says, and the managers know of it.

An agent that ends otherwise leaves its containers running. systemd would end them all itself: with SIGTERM whatever
their stop signal is, and with SIGKILL after a time of its own. So it is asked to wait (see `sd_notify(3)`), and ends
the agent before it looks at what is left (`node_agent.runtime.cgroups`).
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
from contextlib import suppress

from node_agent.session import Session
from node_agent.worker import Worker
from pyswarm.concurrency import run_concurrently
from pyswarm.host.daemons import systemd_runs

_PROMISE = 60
"""Seconds for which systemd is asked to wait, again and again."""


async def machine_stops() -> bool:
    """Whether it is the machine that stops, and not the agent alone: as systemd, its init, says."""
    if not systemd_runs():
        return False
    asked = await asyncio.to_thread(
        subprocess.run, ["systemctl", "is-system-running"], capture_output=True, text=True, check=False
    )
    return asked.stdout.strip() == "stopping"


async def end_containers(worker: Worker, session: Session) -> None:
    """Have the managers give this node's tasks to others, stop all that runs here, and say that it has ended."""
    async with run_concurrently(_have_systemd_wait()):
        await session.go_down()
        await worker.shut_down()
        await session.leave()


async def _have_systemd_wait() -> None:
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    place = "\0" + address[1:] if address.startswith("@") else address
    while True:
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as stream:
            stream.sendto(f"EXTEND_TIMEOUT_USEC={_PROMISE * 1_000_000}".encode(), place)
        await asyncio.sleep(_PROMISE / 3)
