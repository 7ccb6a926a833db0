"""Every acknowledged write is live or in a listed restore point, until that expires, gives way to a full disk, or is
purged. This is promised for the commands that need no acceptance, and holds for the team's others too.

The commands say which restore points there are. The simulated disks and repositories say what those hold."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from node_agent.volumes.store import LocalVolume
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.objects import RestorePoint
from pyswarm.rules.volumes.earlier_states import left_id
from pyswarm.transport.rpc import Peer
from tests.sim.stacks.ledger import Rows
from tests.sim.stacks.model import require
from tests.sim.stacks.project import STACK
from tests.sim.stacks.terminal import Terminal

LISTING_DELAY = 20.0
"""Seconds within which the listing shows what a node has kept or deleted by itself."""
PROMISED_DAYS = {"replaced": 14}
"""By the cause that the node knows, which is `replaced` after a failover too. The others stay for seven days."""


@dataclass(frozen=True, slots=True)
class Point:
    """A listed restore point."""

    id: str
    volume: str
    rows: Rows
    is_phantom: bool = False
    """Whether its node is up, and does not have it."""


class UndoModel:
    def __init__(self, terminal: Terminal) -> None:
        self._terminal, self._cluster, self._outside = terminal, terminal.cluster, terminal.cluster.outside
        self._storage, self._ledger = self._outside.storage, self._outside.storage.ledger
        self._lost: set[int] = set()
        """The rows whose loss the rule has allowed."""
        self._days = Counter[str]()
        self._may_go: dict[str, str] = {}
        """The age of each restore point, and why it may be deleted, by its name on the disk."""
        self._short_nodes: set[str] = set()
        """The nodes that have to report that restore points gave way."""

    # ------------------------------------------------------------------------------------ what ends a restore point

    def note_purge(self, names: Iterable[str]) -> None:
        self._may_go |= dict.fromkeys(names, "is purged")

    def note_giving_way(self, node: str, points: Iterable[LocalVolume]) -> None:
        for point in points:
            self._may_go[point.name] = "gives way"
            if point.labels[KEPT_CAUSE] not in ("moved", "replica"):
                self._short_nodes.add(node)

    def note_days(self, names: Iterable[str], days: int) -> None:
        stores = [agent.volumes.store for agent in self._cluster.agents.values()]
        causes = {each.name: each.labels.get(KEPT_CAUSE) for store in stores for each in store.list()}
        for name in names:
            self._days[name] += days
            if self._days[name] >= PROMISED_DAYS.get(causes.get(name), 7):
                self._may_go[name] = "expires"

    # ------------------------------------------------------------------------------------ after each step

    def check(self, user: Peer) -> None:
        self._lost -= self._read_live()
        rows = self._ledger.writes.keys() - self._lost
        missing, problem = self._judge(rows, user)
        if problem:
            self._terminal.wait(LISTING_DELAY)
            missing, problem = self._judge(rows, user)
        require("restore point", not problem, problem)
        excused = self._read_excused()
        self._lost |= missing & excused
        self._ledger.give_up(missing & excused)
        self._ledger.give_up(
            excused - self._storage.rows_on(self._storage.disks)
        )  # a backup is all that is left
        ends = (self._may_go[name] for name in self._storage.deleted.keys() & self._may_go)
        self._cluster.rules.exercised.update(f"restore point: it {end}" for end in ends)
        self._storage.deleted.clear()
        for node in sorted(self._short_nodes.difference(self._cluster.lost_nodes())):
            why = self._terminal.run(f"why {node}").text
            require("gave way", "before their expiry" in why, f"nobody learns of the loss on {node}: {why}")
        self._short_nodes.clear()

    def _judge(self, rows: set[int], user: Peer) -> tuple[set[int], str]:
        """Return those of the rows that are neither live nor listed, and how the rule is broken, if it is."""
        rows = rows - self._read_live()
        points = self.list_points(rows, user) if rows else []
        missing = rows.difference(*(point.rows for point in points))
        # What a node that is down has is judged when it is back.
        if lost := missing - self._read_excused() - self._storage.rows_on(self._cluster.lost_nodes()):
            places = f"the disks have them in {self._storage.places_of(lost)}"
            return (
                missing,
                f"{self._ledger.describe(lost)} are neither live nor in a listed restore point; {places}",
            )
        phantoms = [f"{point.id} of {point.volume}" for point in points if point.is_phantom]
        return missing, f"{phantoms} are listed, but their nodes lack them" if phantoms else ""

    def _read_excused(self) -> set[int | str]:
        return {row for name, rows in self._storage.deleted.items() if name in self._may_go for row in rows}

    def _read_live(self) -> set[int | str]:
        """Return the rows that a container has mounted, or that the next one to mount a volume would get."""
        running = (container for container in self._outside.containers if container.runs)
        rows = {row for container in running for rows in container.content().values() for row in rows}
        for volume in self._cluster.server.world.volumes.values():
            if KEPT_OF not in volume.spec.labels and not volume.is_scratch:
                for node in [volume.node_id] if volume.node_id else self._cluster.agents:
                    rows.update(self._storage.disks[node].get(volume.spec.name, ()))
        return rows

    # ------------------------------------------------------------------------------------ the listings

    def list_points(self, wanted: set[int], user: Peer) -> list[Point]:
        """Return the restore points on the nodes and, if those lack some of these rows, the backups that have them."""
        points = list(self._list_on_nodes(user))
        return [*points, *self._list_backups(wanted.difference(*(point.rows for point in points)), user)]

    def _read_ids(self, command: str, user: Peer) -> list[str]:
        return self._terminal.run(f"{command} --format '{{{{.ID}}}}'", user).stdout.split()

    def _list_on_nodes(self, user: Peer) -> Iterator[Point]:
        listed = self._read_ids("volume backups", user)
        for volume in self._cluster.server.world.volumes.values():
            name, places = volume.spec.name, {volume.id: volume.node_id}
            places |= {left_id(volume, node): node for node in self._cluster.agents}
            for id, node in places.items():
                if id[:8] in listed:
                    disk = self._storage.disks[node]
                    is_phantom = name not in disk and node not in self._cluster.lost_nodes()
                    yield Point(id[:8], volume.spec.labels.get(KEPT_OF, name), disk.get(name, ()), is_phantom)

    def _list_backups(self, wanted: set[int], user: Peer) -> list[Point]:
        if not (useful := [snapshot for snapshot in self._storage.snapshots if wanted & set(snapshot.rows)]):
            return []
        names = sorted({snapshot.volume for snapshot in useful})
        listed = {id for name in names for id in self._read_ids(f"volume backups {name}", user)}
        of_stack = self._read_ids(f"stack backups {STACK}", user)
        for point in self._cluster.server.read(None).objects:
            if isinstance(point, RestorePoint) and point.id in of_stack:
                listed.update(entry.snapshot[:8] for entry in point.volumes)
        return [Point(each.id[:8], each.volume, each.rows) for each in useful if each.id[:8] in listed]
