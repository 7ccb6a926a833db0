"""Lists the history's records, and decides which to drop. Does no I/O."""

import heapq
from bisect import insort
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import quote, unquote

from pyswarm.api import HISTORY_SECONDS

MIB = 1 << 20
OVERHEAD = 256
"""The bytes that a record costs in addition to its data."""
NEWEST_KEPT = 10
"""The number of an owner's latest records that thinning spares."""


@dataclass(frozen=True, slots=True)
class Budget:
    total: int
    per_owner: int
    thin_above: int = 0
    """If set, the most records of one owner. Bursts are then thinned before old records are dropped."""


BUDGETS: Mapping[str, Budget] = {
    "actions": Budget(6 * MIB, 2 * MIB),
    "events": Budget(6 * MIB, MIB // 2),
    "failures": Budget(8 * MIB, 2 * MIB, thin_above=100),
    "releases": Budget(4 * MIB, 2 * MIB),
    "usage": Budget(8 * MIB, 8 * MIB),
}


class Record(NamedTuple):
    """Describes stored data. All fields are in its key, so listing the keys rebuilds the index."""

    series: str
    time: float
    owner: str
    """The service, user or stack whose share of the budget the record uses."""
    name: str
    size: int

    @property
    def key(self) -> str:
        return "/".join(quote(str(part), safe="") for part in self)

    @classmethod
    def parse(cls, key: str) -> Record:
        """Reverse `key`. Raises ValueError."""
        series, time, owner, name, size = map(unquote, key.split("/"))
        return cls(series, float(time), owner, name, int(size))


class Series:
    """The records that share a budget. The owner that uses the most loses records first."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._records: dict[str, list[Record]] = {}
        self._sizes = Counter[str]()
        self._total = 0

    def __iter__(self) -> Iterator[Record]:
        return (record for records in self._records.values() for record in records)

    def add(self, record: Record) -> list[Record]:
        """Add a record, and return those that were dropped to make room."""
        owner, budget = record.owner, self._budget
        records = self._records.setdefault(owner, [])
        insort(records, record)
        self._sizes[owner] += record.size
        self._total += record.size
        dropped: list[Record] = []
        while self._sizes[owner] > budget.per_owner or 0 < budget.thin_above < len(records):
            dropped.append(self._drop_one(owner))
        return dropped + self._shrink() if self._total > budget.total else dropped

    def _shrink(self) -> list[Record]:
        """Drop a little more than needed, so that the owners are not ranked again for every new record."""
        largest = sorted((-size, owner) for owner, size in self._sizes.items())
        dropped: list[Record] = []
        while self._total > 0.99 * self._budget.total:
            _, owner = largest[0]
            dropped.append(self._drop_one(owner))
            heapq.heapreplace(largest, (-self._sizes[owner], owner))
        return dropped

    def discard(self, record: Record) -> None:
        records = self._records.get(record.owner, [])
        if record in records:
            records.remove(record)
            self._sizes[record.owner] -= record.size
            self._total -= record.size
            if not records:
                del self._records[record.owner], self._sizes[record.owner]

    def expired(self, now: float) -> list[Record]:
        return [record for record in self if record.time < now - HISTORY_SECONDS]

    def _drop_one(self, owner: str) -> Record:
        records = self._records[owner]
        candidates = range(1, len(records) - NEWEST_KEPT) if self._budget.thin_above else ()
        record = records[min(candidates, key=lambda i: records[i].time - records[i - 1].time, default=0)]
        self.discard(record)
        return record
