"""After any command that needed no acceptance, every acknowledged write is live or in a listed restore point, until
that expires, gives way to a full disk, or is purged.

The commands say which restore points there are, and the simulated disks and repositories say what those hold."""

from collections import Counter
from collections.abc import Iterable

from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.objects import Volume
from tests.sim.stacks.model import require
from tests.sim.stacks.terminal import Terminal

LISTING_DELAY = 20.0
"""Seconds within which a restore point is listed that a node has made by itself."""
PROMISED_DAYS = {"replaced": 14}
"""By the cause that the node knows, which is `replaced` after a failover too. The others stay for a week."""


class UndoModel:
    def __init__(self, terminal: Terminal) -> None:
        self._terminal, self._cluster, self._outside = terminal, terminal.cluster, terminal.cluster.outside
        self._storage, self._ledger = self._outside.storage, self._outside.storage.ledger
        self._exercised = self._cluster.rules.exercised
        self._lost: set[int] = set()
        """The rows whose loss the rule has allowed."""
        self._days = Counter[str]()
        """The age of each restore point."""
        self._may_go: dict[str, str] = {}
        """Why each of these restore points may be deleted."""

    def allow_deletion(self, names: Iterable[str], reason: str) -> None:
        self._may_go |= dict.fromkeys(names, reason)

    def note_days(self, names: Iterable[str], days: int) -> None:
        """These restore points have become older."""
        stores = [agent.volumes.store for agent in self._cluster.agents.values()]
        causes = {each.name: each.labels.get(KEPT_CAUSE) for store in stores for each in store.list()}
        for name in names:
            self._days[name] += days
            if self._days[name] >= PROMISED_DAYS.get(causes.get(name), 7):
                self._may_go[name] = "expires"

    def check(self) -> None:
        storage, rows = self._storage, set(self._ledger.writes)
        self._lost -= self._read_live()
        if self._find_missing(rows - self._lost) - self._read_excused():
            self._terminal.wait(LISTING_DELAY)
        missing, excused = self._find_missing(rows - self._lost), self._read_excused()
        # What a node that is down has, is judged when it is back.
        unexcused = missing - excused - storage.rows_on(self._cluster.lost_nodes())
        problem = f"{self._ledger.describe(unexcused)} are neither live nor in a listed restore point"
        require(
            "restore point",
            not unexcused,
            f"{problem}. The disks have them in {storage.places_of(unexcused)}",
        )
        self._lost |= missing & excused
        self._ledger.give_up(missing & excused)
        self._ledger.give_up(
            excused - storage.rows_on(storage.disks)
        )  # a backup may have them, but no message says so
        self._exercised.update(
            f"restore point: it {self._may_go[n]}" for n in storage.deleted.keys() & self._may_go
        )
        storage.deleted.clear()

    def _read_excused(self) -> set[int | str]:
        return {row for name, rows in self._storage.deleted.items() if name in self._may_go for row in rows}

    def _find_missing(self, rows: set[int]) -> set[int]:
        rows = rows - self._read_live()
        return rows.difference(*self.read_listed(rows).values()) if rows else rows

    def _read_live(self) -> set[int | str]:
        """Return the rows that a container has mounted, or that the next one to mount a volume would get."""
        running = (container for container in self._outside.containers if container.runs)
        rows = {row for container in running for rows in container.content().values() for row in rows}
        for volume in self._cluster.server.world.volumes.values():
            if KEPT_OF not in volume.spec.labels and not volume.is_scratch:
                rows.update(self._read(volume))
                for left in (copy for copy in volume.replaced_copies if copy.was_home):
                    rows.update(self._storage.disks[left.node_id].get(volume.spec.name, ()))
        return rows

    def _read(self, volume: Volume) -> set[int | str]:
        nodes = [volume.node_id] if volume.node_id else list(self._storage.disks)
        return {row for node in nodes for row in self._storage.disks[node].get(volume.spec.name, ())}

    def read_listed(self, wanted: set[int]) -> dict[str, set[int | str]]:
        volumes = self._cluster.server.world.volumes.values()
        return {v.spec.name: self._read(v) for v in volumes if KEPT_OF in v.spec.labels and v.kept_at}
