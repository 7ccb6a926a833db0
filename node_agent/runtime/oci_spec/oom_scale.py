"""Converts memory reservations to values of `oom_score_adj`.

The kernel kills the process with the highest sum of that value and its memory, in thousandths of the node's. With the
reservation subtracted, a process within its reservation ranks below every process that has none."""

import math
from dataclasses import dataclass

from pyswarm.specs import ResourceRequirements

LOWEST, HIGHEST = -499, 999
"""Tasks rank between the daemons and builds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OomScale:
    memory: int = 0
    """The node's memory in bytes; 0 if unknown."""
    minimum: int = LOWEST
    """The lowest value that the agent may set."""
    largest_reservation: int = 0
    """If this does not fit between 0 and the minimum, the scores of all tasks are raised instead."""

    def score(self, reservation: int) -> int:
        floor = max(self.minimum, LOWEST)
        unreserved = min(max(0, floor + self._share(self.largest_reservation)), HIGHEST)
        return max(floor, unreserved - self._share(reservation))

    def _share(self, size: int) -> int:
        return math.ceil(1000 * size / self.memory) if self.memory else 0


def reservation_of(resources: ResourceRequirements) -> int:
    return resources.memory_low or resources.reservations.memory
