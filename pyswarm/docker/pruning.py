"""Selects the unused objects that a `prune` removes, by Docker's filters (label, label!, until). Does no I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pyswarm.docker.filters import by_key
from pyswarm.docker.labels import carries
from pyswarm.docker.time_parsing import moment


@dataclass(frozen=True, slots=True)
class Chosen:
    """The parsed filters of a prune command.

    They select the objects that were created before the time `before`, have all of `labels`, and have none of the
    labels in `without`. Each label is given as `key` or `key=value`.
    """

    before: float | None = None
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()

    def takes(self, labels: Mapping[str, str], created: float) -> bool:
        """Return whether the prune filters select an object with these labels and this creation time."""
        if self.before is not None and created >= self.before:
            return False
        return all(carries(labels, each) for each in self.labels) and not any(
            carries(labels, each) for each in self.without
        )


def chosen(filters: Iterable[tuple[str, str]], now: float, *, until: bool = True) -> Chosen:
    """Parse prune filters. Raises Invalid for filters that Docker does not have. `until` enables the age filter."""
    given = by_key(filters, ("label", "label!", *(("until",) if until else ())))
    return Chosen(
        before=min((moment(value, now) for value in given.get("until", ())), default=None),
        labels=tuple(given.get("label", ())),
        without=tuple(given.get("label!", ())),
    )
