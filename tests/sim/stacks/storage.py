"""The nodes' disks and the backup repositories, and the node commands that the leader's real workers send to them."""

import hashlib
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, NotFound, Unavailable
from pyswarm.objects import Generation, Volume
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.volumes import generations
from pyswarm.rules.volumes.kept_data import kept_labels, kept_name
from tests.sim.clock import VirtualClock
from tests.sim.invariants import require
from tests.sim.stacks.ledger import Ledger, Rows
from tests.sim.stacks.project import STACK, STAGING


@dataclass(frozen=True, slots=True)
class Snapshot:
    id: str
    repository: str
    volume: str
    time: float
    series: str
    provisional: bool
    rows: Rows
    group: tuple[str, ...] = ()

    def listed(self) -> dict:
        return {key: getattr(self, key) for key in ("id", "time", "series", "provisional", "group")} | {
            "checksum": "1"
        }


@dataclass
class Storage:
    on_move: Callable[[str, str, str], None]
    """Called with a volume, its old node and its new one, when the last pass of a move has arrived."""
    lost_nodes: Callable[[], list[str]]
    ledger: Ledger = field(default_factory=Ledger)
    failovers: list[tuple[str, str, float]] = field(default_factory=list)
    """The volume, the node and the time of each replica on which a database has started since the last check."""
    removed: dict[str, set[int | str]] = field(default_factory=lambda: defaultdict(set))
    """The rows that nodes have deleted for good since the last check, by volume."""
    replacements: int = 0
    """How often a move, a copy or a restore has put data in place."""
    disks: dict[str, dict[str, Rows]] = field(default_factory=lambda: defaultdict(dict))
    """The volumes by node and name."""
    snapshots: list[Snapshot] = field(default_factory=list)
    reachable: bool = True
    """Whether the repositories answer."""
    in_transit: dict[tuple[str, str], Rows] = field(default_factory=dict)
    """By volume and transfer."""
    states: dict[tuple[str, str], list[tuple[float, Rows]]] = field(default_factory=lambda: defaultdict(list))
    """What each volume has had on each node, and since when."""
    swapped: dict[str, Rows] = field(default_factory=dict)
    """The rows that a copy has put in place, by the name of its source."""
    superseded: set[int | str] = field(default_factory=set)
    """The rows that a copy or a restore has taken out of a volume."""
    checkpoints: set[str] = field(default_factory=set)
    """The names of the checkpoints' volumes."""

    def store(self, node: str, name: str, rows: Rows) -> None:
        self.disks[node][name] = rows
        self.states[node, name].append((VirtualClock().now(), rows))

    def states_around(self, name: str, time: float) -> Iterator[Rows]:
        """Yield what a volume has had within a second of this time."""
        for states in (self.states[node, name] for node in self.disks):
            yield next((rows for since, rows in reversed(states) if since < time - 1.0), ())
            yield from (rows for since, rows in states if abs(since - time) <= 1.0)

    def places_of(self, rows: set[int]) -> list[tuple[str, str]]:
        """Return the nodes and volumes that have some of these rows."""
        return [(node, name) for node, disk in self.disks.items() for name in disk if rows & set(disk[name])]

    def check_survival(self, replaced: Rows) -> None:
        """Rows that a node has overwritten are still on a node that is up, because a lost one may never return."""
        gone = self.ledger.owed.intersection(replaced) - self.rows_on(self.disks.keys() - self.lost_nodes())
        require(not gone, f"overwritten: the last reachable copy of {self.ledger.describe(gone)}")

    def rows_on(self, nodes: Iterable[str]) -> set[int | str]:
        """Return the rows in these nodes' volumes."""
        rows = set()
        for node in nodes:
            rows.update(*self.disks[node].values())
        return rows


class VolumeCommands:
    """One node's commands. The method `settle_group` answers `volume.settle-group`."""

    def __init__(self, node: str, storage: Storage, is_mounted: Callable[[str], bool]) -> None:
        self._node, self._storage, self._is_mounted = node, storage, is_mounted
        self.disk = storage.disks[node]
        self._kept: dict[str, dict] = {}
        self.replicas: dict[str, float] = {}
        """The time of each volume that is a replica, and that no task has written to."""
        self._generations: dict[str, Generation | None] = {}
        self.stacks: dict[str, str] = {}
        """The stack in the label of each volume that a preview's task has created."""
        self.arriving: dict[str, tuple[str, Rows]] = {}
        self._cloned_from: dict[str, str] = {}

    def _stored(self, name: str) -> generations.StoredData | None:
        stored = generations.StoredData(
            generation=self._generations.get(name), replica_time=self.replicas.get(name)
        )
        return stored if name in self.disk else None

    def mount(self, name: str, record: Volume | None) -> bool:
        """Give a task a volume for writing. Returns False if the node refuses."""
        if record is not None and record.node_id == self._node:
            if not generations.may_serve(record, self._stored(name)):
                return False
            if self._node not in record.unchecked_nodes:
                self._generations[name] = generations.generation_of(record)
        if copied_at := self.replicas.pop(name, None):
            self._storage.failovers.append((name, self._node, copied_at))
        self.create(name)
        return True

    def create(self, name, **_):
        is_new = name not in self.disk
        self.disk.setdefault(name, ())
        return is_new

    def copies(self, names=(), **_):
        return [
            {
                "Name": name,
                "Size": self.measure(name),
                "Generation": stored.generation and generations.to_json(stored.generation),
                "CopiedAt": rfc3339(stored.replica_time) if stored.replica_time else "",
            }
            for name in names or self.disk
            if (stored := self._stored(name))
        ]

    def measure(self, name, **_):
        return 8192 * len(self.disk.get(name, ()))

    def space(self, **_):
        return {}

    def ls(self, **_):
        return [
            {
                "Name": name,
                "Labels": {},
                "Anonymous": len(name) == 64,
                "Tasks": ["a task"] * self._is_mounted(name),
            }
            for name in self.disk
            if name not in self._kept
        ]

    def rm(self, name, moved=False, **_):
        if name not in self.disk:
            raise NotFound(f"volume {name} is not on this node")
        if rows := self._take(name):
            now = VirtualClock().now()
            if moved and name not in self._kept:
                self._keep(kept_name(name, now, self._node[-4:]), kept_labels(name, "moved"), rows)
            elif not moved:
                self._storage.removed[name].update(rows)
                self._keep(kept_name(name, now, self._node[-4:]), kept_labels(name, "removed"), rows)
        return {"Name": name}

    def _take(self, name: str) -> Rows:
        self._check_unused(name)
        self.replicas.pop(name, None)
        self._generations.pop(name, None)
        return self.disk.pop(name, ())

    def _keep(self, name, labels, rows):
        self.disk[name], self._kept[name] = rows, {"name": name, "labels": labels, "at": VirtualClock().now()}

    def kept(self):
        return [kept for name, kept in self._kept.items() if name in self.disk]

    def trash_removed(self, name, volume_id, kept_as="", labels=None, **_):
        generation = self._generations.get(name)
        if name in self.disk and (
            generation is None or generation.volume_id == volume_id or name in self._kept
        ):
            rows = self._take(name)
            self._storage.removed[name].update(rows)
            if rows and kept_as:
                self._keep(kept_as, labels, rows)
        return self._kept.get(kept_as)

    def forget(self, stack, volumes=(), keep=(), **_):
        """Answer `preview.forget`."""
        labelled = (name for name, labelled_as in self.stacks.items() if labelled_as == stack)
        for name in sorted({*volumes, *labelled} - set(keep)):
            self._storage.removed[name].update(self._take(name))
        for name in [name for name in self._kept if stack in self.disk.get(name, ())]:
            self._take(name)

    def snapshot(self, number, since, **_):
        for name in since:
            self.send(name, number)

    def send(self, name, number, staged=False, **_):
        if not staged:
            self._storage.in_transit[name, number] = self.disk.get(name, ())

    def receive(self, name, number, source, **_):
        sent = name.replace(STAGING, STACK).partition(".new-")[0] if ".new-" in name else name  # by a refresh
        if (sent, number) not in self._storage.in_transit:
            raise Unavailable("the connection between the nodes was lost")
        self.arriving[name] = source, self._storage.in_transit[sent, number]

    def clone(self, name, source, **_):
        self.arriving[name], self._cloned_from[name] = ("", self._read(source)), source

    def _read(self, name: str) -> Rows:
        if name not in self.disk:
            raise NotFound(f"volume {name} is not on this node")
        return self.disk[name]

    def checkpoint(self, copies, dry_run=False, **_):
        if not dry_run:
            for name, kept in copies.items():
                self._keep(kept, kept_labels(name, "checkpoint"), self._read(name))
            self._storage.checkpoints.update(copies.values())

    def seed(self, name, source, **_):
        self.disk[name] = self._read(source)

    def swap_obstacle(self, name):
        return ""

    def digest(self, name, arriving=False, of="", **_):
        if arriving:
            return {"digest": self.arriving.get(name, (None, None))[1]}
        return {"digest": self._storage.in_transit[name, of] if of else self.disk.get(name, ())}

    def discard(self, name, **_):
        self.arriving.pop(name, None)

    def keep_replica(self, name, unless_marked=False, **_):
        if not (unless_marked and self._generations.get(name)):
            self.replicas.pop(name, None)

    def settle(self, name, copied=0.0, generation=None, labels=(), **_):
        self._check_unused(name)
        if KEPT_OF in labels:
            self._kept[name] = {"name": name, "labels": labels, "at": VirtualClock().now()}
        kept, incoming = "", generations.from_json(generation)
        if name not in self.arriving and name not in self.disk:
            raise Conflict(f"volume {name}: its data has not arrived on this node")
        if name in self.arriving:
            if self.disk.get(name) and not generations.may_overwrite(self._stored(name), incoming):
                kept = f"{name}.kept-{VirtualClock().now():.0f}-{self._node}"
                self._keep(kept, kept_labels(name, "replaced"), self.disk[name])
            replaced = self.disk.get(name, ())
            source, rows = self.arriving.pop(name)
            self._storage.store(self._node, name, rows)
            if not source:
                self._storage.superseded |= set(replaced) - set(rows)
                self._storage.swapped[self._cloned_from.pop(name, "")] = rows
            self._storage.check_survival(replaced)
            self._storage.replacements += not copied
            if source and not copied:
                self._storage.on_move(name, source, self._node)
        self.replicas.pop(name, None)
        self._generations[name] = incoming
        if copied:
            self.replicas[name] = copied
        return {"kept": kept}

    def settle_group(self, labels, copied, generations, **_):
        for name in labels:
            self._check_unused(name)
        return {name: self.settle(name, copied, generations.get(name))["kept"] for name in labels}

    def _check_unused(self, name: str) -> None:
        if self._is_mounted(name):
            raise Conflict(f"volume {name} is in use on this node")

    def backup_group(self, volumes, **_):
        ids = [self._back_up(**json.loads(volume)) for volume in volumes]
        return {"snapshots": ids, "freeze": 0.1, "at": VirtualClock().now()}

    def backup_prune(self, groups):
        """Simulated repositories keep every backup."""
        return {"wanted": {}, "remaining": {}, "errors": {}}

    def _back_up(self, name, to, series="", provisional=False, group=(), **_) -> str:
        self._snapshots(name, to)
        snapshots, rows = self._storage.snapshots, self.disk.get(name, ())
        id = hashlib.sha256(bytes(len(snapshots))).hexdigest()
        snapshots.append(
            Snapshot(id, to, name, VirtualClock().now(), series, provisional, rows, tuple(group))
        )
        return id

    def backups(self, name, to, **_):
        return [snapshot.listed() for snapshot in self._snapshots(name, to)]

    def progress(self, name: str) -> None:
        """Simulated transfers have no size to report."""

    def restore(self, name, to, snapshot, source="", **_):
        for stored in reversed(self._snapshots(source or name, to)):
            if snapshot == "latest" or stored.id.startswith(snapshot):
                self.arriving[name] = "", stored.rows
                return {"series": stored.series}
        raise NotFound(f"volume {name} has no backup {snapshot}")

    def _snapshots(self, name: str, repository: str) -> list[Snapshot]:
        if not self._storage.reachable:
            raise Conflict("restic: connection refused")
        return [s for s in self._storage.snapshots if (s.volume, s.repository) == (name, repository)]
