"""Keeps the Docker socket working in containers when the process that serves it restarts.

A bind mount refers to the socket file that existed when the container started. After a restart, the serving process
(the manager, or the agent on a worker) listens on a new socket file with the same name. Without a remount, a
container that watches the cluster through the socket, such as a reverse proxy, would silently stop receiving
events.
"""

import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.storage import confined, mounts
from pyswarm.objects import Task, TaskState
from pyswarm.rules.containers import docker_socket
from pyswarm.specs import Mount

log = logging.getLogger(__name__)


def mounted(task: Task) -> tuple[Mount, ...]:
    """Return a running task's bind mounts of the Docker socket."""
    if task.status.state != TaskState.RUNNING or not task.status.pid:
        return ()
    return docker_socket.mounted(task.spec.container)


def renew(paths: Paths, tasks: Iterable[Task]) -> None:
    """Remount the Docker socket in containers that still see the socket file from before its server restarted. Blocks
    for a few milliseconds."""
    engine_socket = paths.docker_socket
    if engine_socket is None:
        return
    for task in tasks:
        for mount in mounted(task):
            try:
                if not _same(engine_socket, task.status.pid, mount.target):
                    mounts.rebind(engine_socket, task.status.pid, mount.target, read_only=mount.read_only)
                    log.info(
                        "remounted the Docker socket in container %s after its server restarted", task.name
                    )
            except OSError as error:
                log.warning(
                    "cannot remount the Docker socket in container %s after its server restarted: %s",
                    task.name,
                    error,
                )


def _same(engine_socket: Path, pid: int, target: str) -> bool:
    """Return whether the process `pid` sees the current socket file, `engine_socket`, at the path `target`.

    Also returns True if the process is exiting.
    """
    root = Path(f"/proc/{pid}/root")
    with suppress(FileNotFoundError, ProcessLookupError), confined.path_in_root(root, target) as seen:
        return seen.samefile(engine_socket)
    return True
