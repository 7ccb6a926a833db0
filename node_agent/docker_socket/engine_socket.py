"""Containers that have Docker's socket keep it when the manager behind it starts anew.

A bind mount holds the socket that was there when the container started. The next process (of a worker's agent, too)
listens on another one of the same name, so a proxy that follows the cluster would hear nothing more, without a word.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.storage import mounts
from pyswarm.objects import Task, TaskState
from pyswarm.specs import Mount
from pyswarm.status import docker_socket

log = logging.getLogger(__name__)


def mounted(task: Task) -> tuple[Mount, ...]:
    """The binds of Docker's socket of a task that runs."""
    if task.status.state != TaskState.RUNNING or not task.status.pid:
        return ()
    return docker_socket.mounted(task.spec.container)


def renew(paths: Paths, tasks: Iterable[Task]) -> None:
    """Give these tasks the socket that is there now, if they have a former one. Blocks for some milliseconds."""
    own = paths.docker_socket
    if own is None:
        return
    for task in tasks:
        for mount in mounted(task):
            try:
                if not _same(own, task.status.pid, mount.target):
                    mounts.bind_anew(own, task.status.pid, mount.target, read_only=mount.read_only)
                    log.info("%s has the manager's new socket", task.name)
            except OSError as error:
                log.warning("%s keeps the socket of a manager that has ended: %s", task.name, error)


def _same(own: Path, pid: int, target: str) -> bool:
    """Whether this is what the process sees there; also when it is about to end."""
    root = Path(f"/proc/{pid}/root")
    with suppress(FileNotFoundError, ProcessLookupError), mounts.path_in_root(root, target) as seen:
        return seen.samefile(own)
    return True
