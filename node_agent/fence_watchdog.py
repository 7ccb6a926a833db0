"""A watchdog process that enforces fencing when the agent cannot: `python -m node_agent.fence_watchdog DIRECTORY`.

The agent may be stopped, hung or crashing while its containers keep running. So the agent lists in `fenced.json`
the containers that must stop when contact with the managers is lost, and starts the watchdog. The watchdog kills
each listed container at its deadline, and exits when none is left. This module imports almost nothing, because the
watchdog stays in memory for as long as a listed container runs.
"""

import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

from pyswarm.host import supervisor

LAST_CONTACT, FENCED, LOCK = "heard", "fenced.json", "fence.lock"
"""Files in the agent's run directory: the time of the last contact with a manager, the containers to watch by
task id, and the watchdog's lock.
"""
POLL = 1.0
KILL_TIMEOUT = 10.0


class Fenced(TypedDict):
    """A container that the watchdog must kill if contact with the managers is lost."""

    limit: float
    """Seconds without contact with a manager after which the container is killed."""
    kill: list[str]
    """The command line that kills the container."""


def uptime() -> float:
    """Return the seconds since boot (CLOCK_BOOTTIME).

    This clock cannot be set, and keeps counting while the machine is suspended.
    """
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def watch(directory: Path) -> None:
    """Watch the containers that are listed in `fenced.json` in `directory`, each with a time limit. Kill a container
    once the managers have been unreachable for longer than that container's limit.

    Returns when no listed container is left.
    """
    killed: set[str] = set()
    while True:
        try:
            fenced: dict[str, Fenced] = json.loads((directory / FENCED).read_bytes())
            since_contact = uptime() - float((directory / LAST_CONTACT).read_text())
        except FileNotFoundError:  # the node has left its cluster
            return
        if fenced.keys() <= killed:
            return
        for task_id, container in fenced.items():
            if task_id not in killed and since_contact > container["limit"] and _kill(container):
                sys.stderr.write(
                    f"killed task {task_id}: no contact with a manager for {since_contact:.0f} s\n"
                )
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
