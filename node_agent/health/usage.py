"""Measure the whole machine's CPU, memory and disk usage, including processes outside containers."""

import shutil
from pathlib import Path

from node_agent.health.facts import meminfo
from pyswarm.api import MachineStats


class MachineUsage:
    def __init__(self, state_dir: Path, stat: Path = Path("/proc/stat")) -> None:
        """Create the sampler. The reported disk is the one that holds `state_dir`."""
        self._state_dir, self._stat = state_dir, stat
        self._previous = (0, 0)

    def sample(self) -> MachineStats | None:
        """Return the usage, with CPU averaged since the previous call or since boot; None if it cannot be read."""
        try:
            busy, total = self._cpu_ticks()
            memory, disk = meminfo(), shutil.disk_usage(self._state_dir)
        except OSError:  # for example, the agent is out of file descriptors
            return None
        (busy_before, total_before), self._previous = self._previous, (busy, total)
        return MachineStats(
            cpu_share=(busy - busy_before) / max(1, total - total_before),
            memory=memory["MemTotal"] - memory["MemAvailable"],
            disk=disk.used,
            disk_size=disk.used + disk.free,  # like df, without the blocks reserved for root
        )

    def _cpu_ticks(self) -> tuple[int, int]:
        """Return the machine's busy and total CPU time, in ticks. The guest columns of /proc/stat are skipped, because
        user time already includes them (see proc(5))."""
        with self._stat.open() as lines:
            ticks = [int(each) for each in next(lines).split()[1:9]]
        idle, iowait = ticks[3:5]
        return sum(ticks) - idle - iowait, sum(ticks)
