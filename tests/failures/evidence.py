"""The three views of one failure: the visits, the readings of `status`, and the channel's mails. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from tests.routines.alarms import Mail
from tests.routines.visitors import Visit

_IN_A_ROW = 3
"""The number of equal outcomes after which a visitor counts as served, or as not served."""


@dataclass(frozen=True)
class Finding:
    """A problem that `status` shows."""

    stack: str | None
    about: str
    text: str

    def __str__(self) -> str:
        return f"{self.about}: {self.text}"


@dataclass(frozen=True)
class Reading:
    """One answer of `status`."""

    at: float
    findings: Sequence[Finding] = ()


@dataclass(frozen=True)
class Visits:
    """What one app's visitors got, in the order of the answers."""

    pages: Sequence[Visit]
    writes: Sequence[Visit]

    @property
    def failed(self) -> list[Visit]:
        return [visit for visit in (*self.pages, *self.writes) if visit.error]


@dataclass(frozen=True)
class Evidence:
    caused_at: float
    """When the steps that cause the failure had ended."""
    repaired_at: float
    """When the repair began."""
    visits: Mapping[str, Visits]
    """By app."""
    readings: Sequence[Reading]
    mails: Sequence[Mail]

    def apps_down(self) -> list[str]:
        """Return the apps whose pages failed until the repair."""
        return [app for app, visits in self.visits.items() if fail_at(visits.pages, self.repaired_at)]

    def failed_visits(self) -> list[Visit]:
        return [visit for visits in self.visits.values() for visit in visits.failed]

    def readings_before_repair(self) -> list[Reading]:
        return [reading for reading in self.readings if reading.at <= self.repaired_at]

    def is_served_again(self) -> bool:
        all_visits = (each for visits in self.visits.values() for each in (visits.pages, visits.writes))
        return all(_succeed_since(visits, self.repaired_at) for visits in all_visits)


def fail_at(visits: Sequence[Visit], moment: float) -> bool:
    """Return whether the last answers before the moment were all failures."""
    last = [visit for visit in visits if visit.ended <= moment][-_IN_A_ROW:]
    return len(last) == _IN_A_ROW and all(visit.error for visit in last)


def _succeed_since(visits: Sequence[Visit], moment: float) -> bool:
    last = [visit for visit in visits if visit.started > moment][-_IN_A_ROW:]
    return len(last) == _IN_A_ROW and not any(visit.error for visit in last)
