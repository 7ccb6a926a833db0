"""Fencing: a node that has lost contact with the managers stops the tasks that will fail over to another node.

This prevents split brain, in which two nodes write to replicas of one volume during a network partition. Another node
takes over a volume once the node that holds it has been down for the volume's `failover` time. The managers start that
timer when they mark the node down. The node starts its own timer earlier, at its last contact with a manager:

- After half of the `failover` time, the agent stops the tasks gracefully.
- Shortly before the full time, `node_agent.fence_watchdog` kills the remaining containers, so that fencing also
  works when the agent is stopped or hangs.
"""

import asyncio
import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent import fence_watchdog
from node_agent.fence_watchdog import FENCED, LAST_CONTACT, LOCK, Fenced, uptime
from pyswarm.errors import PyswarmError
from pyswarm.host import durable, supervisor
from pyswarm.host.daemons import wait_for
from pyswarm.objects import Task, TaskState, Volume, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.plumbing.clock import in_step
from pyswarm.plumbing.concurrency import within

CHECK_PERIOD = 5.0
STOP_AFTER, GRACE, KILL_AFTER = 0.5, 0.25, 0.9
"""Fractions of a volume's `failover` time. Without contact with a manager, the agent stops the task after
STOP_AFTER, with a grace period of GRACE, and the watchdog kills it after KILL_AFTER.
"""


class Fence:
    """Fences this node: when it loses contact with the managers, stops the tasks that may fail over to another node.

    This class also keeps a watchdog process running and tells it which tasks those are. The watchdog kills their
    containers if the agent fails to stop them.
    """

    def __init__(
        self,
        directory: Path,
        tasks: Callable[[], Mapping[str, Task]],
        volumes: Callable[[], Iterable[Volume]],
        stop: Callable[[str, float], None],
        kill_command: Callable[[Task], list[str]],
    ) -> None:
        """Set up fencing, which stops tasks that may fail over when this node loses contact with the managers.

        A separate watchdog process kills those tasks if the agent cannot stop them. `directory` holds the watchdog's
        files, and survives an agent restart but not a reboot. `stop` stops a task, killing it after the given number of
        seconds.
        """
        self._directory = directory
        self._tasks = tasks
        self._volumes = volumes
        self._stop = stop
        self._kill_command = kill_command
        self._changed = asyncio.Event()
        self._listed: Mapping[str, Fenced] | None = None
        self._watchdog: subprocess.Popen[bytes] | None = None
        self._since = uptime()
        with suppress(OSError, ValueError):
            self._since = float((directory / LAST_CONTACT).read_text())

    def record_contact(self) -> None:
        """Record the current time as the last contact with a manager."""
        self._since = uptime()
        self._write(LAST_CONTACT, str(self._since))

    def task_changed(self) -> None:
        """Trigger a fencing check, so that the fencing watchdog process learns of a new task before the task's
        container starts."""
        self._changed.set()

    async def run(self) -> None:
        while True:
            self._changed.clear()
            self.check()
            await within(in_step(CHECK_PERIOD), self._changed.wait())

    def check(self) -> None:
        """Stop the tasks that may soon fail over to another node, because this node has lost contact with the
        managers.

        Also give the watchdog process the list of all tasks that mount a volume with `failover` set, so that it can
        kill them if the agent fails to stop them.
        """
        volumes = [volume for volume in self._volumes() if volume.spec.failover is not None]
        tasks = self._tasks() if volumes else {}
        for id, failover in to_stop(tasks.values(), volumes, uptime() - self._since):
            self._stop(id, failover * GRACE)
        fenced: dict[str, Fenced] = {}
        for id, failover in failover_times(tasks.values(), volumes):
            with suppress(PyswarmError):  # the task's OCI runtime is not installed, so the task never starts
                fenced[id] = {"limit": failover * KILL_AFTER, "kill": self._kill_command(tasks[id])}
        self._arm(fenced)

    def forbids(self, task_id: str) -> bool:
        """Return whether the task must not run now, because it may soon fail over to another node."""
        return task_id in dict(to_stop(self._tasks().values(), self._volumes(), uptime() - self._since))

    def disarm(self) -> None:
        """Stop the watchdog process. Call this only when no container is left."""
        (self._directory / FENCED).unlink(missing_ok=True)
        if pid := supervisor.holder(self._directory / LOCK):
            supervisor.send_signal(pid, signal.SIGTERM)
            wait_for(lambda: not supervisor.holder(self._directory / LOCK), CHECK_PERIOD)

    def _arm(self, fenced: Mapping[str, Fenced]) -> None:
        if fenced != self._listed:
            self._write(LAST_CONTACT, str(self._since))
            self._write(FENCED, json.dumps(fenced))
            self._listed = fenced
        running = self._watchdog is not None and self._watchdog.poll() is None
        if fenced and not running and not supervisor.holder(self._directory / LOCK):
            self._watchdog = subprocess.Popen(
                [sys.executable, "-m", fence_watchdog.__name__, str(self._directory)],
                stdin=subprocess.DEVNULL,
                start_new_session=True,
                cwd="/",
            )

    def _write(self, name: str, text: str) -> None:
        durable.write(self._directory / name, text.encode())  # on a tmpfs, so it never waits


def failover_times(tasks: Iterable[Task], volumes: Iterable[Volume]) -> Iterable[tuple[str, float]]:
    """Yield (task id, failover time in seconds) for each task that can fail over to another node. The time is the
    shortest `failover` setting among the volumes that the task mounts."""
    limits = {v.spec.name: v.spec.failover for v in volumes if v.spec.failover is not None}
    for task in tasks:
        if not task.slot or task.status.state > TaskState.RUNNING:
            continue
        names = (volume_name(task, mount) for mount in mounts_of(task))
        if task_limits := [limits[name] for name in names if name in limits]:
            yield task.id, min(task_limits)


def to_stop(
    tasks: Iterable[Task], volumes: Iterable[Volume], disconnected_for: float
) -> Iterable[tuple[str, float]]:
    """Return the tasks that must be stopped after `disconnected_for` seconds without contact with a manager, each with
    its failover time.
    """
    return [
        (id, failover)
        for id, failover in failover_times(tasks, volumes)
        if disconnected_for > failover * STOP_AFTER
    ]
