"""Enforces the fence when the agent does not: `python -m node_agent.fence_watchdog DIRECTORY`.

The agent may be stopped, hung or crashing while its containers keep running. So it lists the containers that must not
outlive its contact with the managers in `fenced.json`, and starts this process, which kills each one at its deadline
and exits when none is left. It imports almost nothing, because it runs as long as such a container does.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

from pyswarm.host import supervisor

HEARD, FENCED, LOCK = "heard", "fenced.json", "fence.lock"
"""Files in the agent's run directory: the time of the last contact, the containers by task id, this process's lock."""
POLL = 1.0
KILL_TIMEOUT = 10.0


class Fenced(TypedDict):
    """A container that the watchdog guards."""

    limit: float
    """Seconds without contact after which it is killed."""
    kill: list[str]
    """The command that kills it."""


def uptime() -> float:
    """Read the clock that cannot be set and that keeps counting while the machine sleeps."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def watch(directory: Path) -> None:
    """Kill overdue containers. Returns when no listed container is left."""
    killed: set[str] = set()
    while True:
        try:
            fenced: dict[str, Fenced] = json.loads((directory / FENCED).read_bytes())
            silence = uptime() - float((directory / HEARD).read_text())
        except FileNotFoundError:  # the node has left its cluster
            return
        if fenced.keys() <= killed:
            return
        for task_id, container in fenced.items():
            if task_id not in killed and silence > container["limit"] and _kill(container):
                sys.stderr.write(f"killed task {task_id}: no contact with a manager for {silence:.0f} s\n")
                killed.add(task_id)
        time.sleep(POLL)


def _kill(container: Fenced) -> bool:
    with suppress(OSError, subprocess.TimeoutExpired):
        done = subprocess.run(container["kill"], capture_output=True, check=False, timeout=KILL_TIMEOUT)
        return done.returncode == 0
    return False


def main() -> None:
    directory = Path(sys.argv[1])
    if supervisor.hold(directory / LOCK) is not None:
        watch(directory)


if __name__ == "__main__":
    main()
