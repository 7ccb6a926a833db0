"""Decides from a series of samples whether disk use and the daemons' memory have leveled off."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import mean

from tests.chaos.soak.project import LAYER_MIB

DISK = "disk"
MIN_SAMPLES = 6
DISK_TOLERANCE_MIB = 1.25 * LAYER_MIB
"""Allows for one layer that awaits collection, or for one more segment of etcd's log."""
MEMORY_TOLERANCE_MIB = 10.0
WARM_UP_MIB = 10.0
"""What a daemon may gain besides in its first releases after a boot, while its threads' heaps fill."""


@dataclass(frozen=True)
class Sample:
    operations: int
    """The releases, scheduled runs and container crashes so far."""
    mib: Mapping[str, float]
    """Disk use without volumes and kept logs under `DISK`, and each daemon's anonymous memory under its name."""


@dataclass(frozen=True)
class Trend:
    name: str
    levels: Sequence[float]
    """The lowest MiB in each third of the samples. A leak raises these; garbage that awaits collection does not."""
    operations: float
    """The distance between the last two thirds. The first is not judged, because caches fill after a boot."""

    @property
    def growth(self) -> float:
        return self.levels[2] - self.levels[1]

    @property
    def per_thousand(self) -> float:
        return 1000 * self.growth / self.operations

    def is_level(self, *, warm: bool = True) -> bool:
        if self.name == DISK:
            return self.growth <= DISK_TOLERANCE_MIB
        return self.growth <= MEMORY_TOLERANCE_MIB + (0 if warm else WARM_UP_MIB)


def trends(samples: Sequence[Sample]) -> list[Trend]:
    size = len(samples) // 3
    thirds = samples[: -2 * size], samples[-2 * size : -size], samples[-size:]
    _, middle, last = (mean(sample.operations for sample in third) for third in thirds)
    return [
        Trend(name, [min(sample.mib[name] for sample in third) for third in thirds], last - middle)
        for name in samples[0].mib
    ]


def table(rows: Sequence[Trend]) -> str:
    lines = [
        f"{'MiB':28}{'early':>9}{'middle':>9}{'late':>9}  per 1,000 operations (from {rows[0].operations:.0f})"
    ]
    for row in rows:
        levels = "".join(f"{level:9.1f}" for level in row.levels)
        lines.append(f"{row.name:28}{levels}{row.per_thousand:+10.1f}")
    return "\n".join(lines)
