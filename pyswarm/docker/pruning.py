"""Which of the unused objects a `prune` takes, by docker's filters (label, label!, until); pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pyswarm.docker.filters import by_key
from pyswarm.docker.labels import carries
from pyswarm.docker.time_parsing import moment


@dataclass(frozen=True, slots=True)
class Chosen:
    """Which of the unused objects go: those made before a time, with all `labels` and none of `without`; labels
    are `key` or `key=value`."""

    before: float | None = None
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()

    def takes(self, labels: Mapping[str, str], created: float) -> bool:
        """Whether an object with these labels, made at that Unix time, is meant."""
        if self.before is not None and created >= self.before:
            return False
        return all(carries(labels, each) for each in self.labels) and not any(
            carries(labels, each) for each in self.without
        )


def chosen(filters: Iterable[tuple[str, str]], now: float, *, until: bool = True) -> Chosen:
    """Read the filters. Raises Invalid for others than docker's; `until` where the age of an object counts."""
    given = by_key(filters, ("label", "label!", *(("until",) if until else ())))
    return Chosen(
        before=min((moment(value, now) for value in given.get("until", ())), default=None),
        labels=tuple(given.get("label", ())),
        without=tuple(given.get("label!", ())),
    )
