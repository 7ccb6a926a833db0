"""Graceful shutdown of the machine: stops each container as its service specifies, and notifies the managers.

An agent that exits for any other reason leaves its containers running. During a machine shutdown, systemd would
stop such containers itself: with SIGTERM regardless of their stop signal, and with SIGKILL after systemd's own
timeout. To prevent that, the agent asks systemd to wait (see `sd_notify(3)`) while it stops the containers. This
works because systemd stops the agent before the remaining processes (`node_agent.runtime.cgroups`).
"""

import asyncio
import os
import socket
from contextlib import suppress

from node_agent.proxy.service import Proxy
from node_agent.session.lifecycle import Session
from node_agent.worker import Worker
from pyswarm.plumbing.concurrency import run_concurrently

_TIMEOUT_EXTENSION = 60
"""Seconds by which each of the repeated requests extends systemd's stop timeout."""


async def stop_containers(worker: Worker, session: Session, proxy: Proxy) -> None:
    """Ask the managers to reschedule this node's tasks, stop all containers and the proxy, and report that."""
    async with run_concurrently(_extend_stop_timeout()):
        worker.begin_shutdown()
        await session.announce_shutdown()
        await worker.shut_down()
        await proxy.close()  # last, because it also serves the tasks on other nodes
        await session.leave()


async def _extend_stop_timeout() -> None:
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    socket_path = "\0" + address[1:] if address.startswith("@") else address
    while True:
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as stream:
            stream.sendto(f"EXTEND_TIMEOUT_USEC={_TIMEOUT_EXTENSION * 1_000_000}".encode(), socket_path)
        await asyncio.sleep(_TIMEOUT_EXTENSION / 3)
