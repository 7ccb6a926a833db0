"""The nodes' disks and the backup repositories, and the node commands that the leader's real workers send to them."""

import hashlib
import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field

from node_agent.volumes.store import LocalVolume
from pyswarm.api.node_commands import GiveUpVolume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, NotFound, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.volumes import generations
from pyswarm.rules.volumes.kept_data import kept_labels, kept_name
from tests.sim.clock import VirtualClock
from tests.sim.invariants import require
from tests.sim.stacks.ledger import Ledger, Rows
from tests.sim.stacks.local_volumes import MemoryStore, MemoryVolumeUses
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
    deleted: dict[str, set[int | str]] = field(default_factory=lambda: defaultdict(set))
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
        self.store = MemoryStore(self.disk, lambda name, rows: storage.deleted[name].update(rows))
        self.uses = MemoryVolumeUses(self.store, is_mounted)
        self.replicas, self._generations = self.store.replicas, self.store.generations
        self.arriving: dict[str, tuple[str, Rows]] = {}
        self._cloned_from: dict[str, str] = {}

    def _stored(self, name: str) -> generations.StoredData | None:
        stored = generations.StoredData(
            generation=self._generations.get(name), replica_time=self.replicas.get(name)
        )
        return stored if name in self.disk else None

    def mount(self, wanted: LocalVolume, record: Volume | None) -> bool:
        """Give a task a volume for writing. Returns False if the node refuses."""
        name = wanted.name
        if record is not None and record.node_id == self._node:
            if not generations.may_serve(record, self._stored(name)):
                return False
            if self._node not in record.unchecked_nodes:
                self._generations[name] = generations.generation_of(record)
        if copied_at := self.replicas.pop(name, None):
            self._storage.failovers.append((name, self._node, copied_at))
        self.store.create(wanted)
        self.store.written.add(name)
        return True

    def release(self, running: Collection[str]) -> None:
        """Discard the anonymous volumes of all tasks but these."""
        for volume in self.store.list():
            if volume.anonymous and volume.task_id not in running and not self._is_mounted(volume.name):
                self.uses.discard(volume.name, "discarded")

    def create(self, name, labels=None, **_):
        wanted = LocalVolume(name=name, labels=labels or {}, created=VirtualClock().now())
        return self.store.create(wanted) is wanted

    def copies(self, names=(), **_):
        return [
            {
                "Name": name,
                "Size": self.measure(name),
                "Generation": stored.generation and generations.to_json(stored.generation),
                "CopiedAt": rfc3339(stored.replica_time) if stored.replica_time else "",
            }
            for name in names or (each.name for each in self.store.list() if not each.is_anonymous)
            if (stored := self._stored(name))
        ]

    def measure(self, name, **_):
        return 8192 * len(self.disk.get(name, ()))

    def space(self, **_):
        return {}

    def room(self, **_):
        return 1 << 40

    def ls(self, **_):
        return [
            {"Name": volume.name, "Labels": volume.labels, "Anonymous": volume.anonymous, "Tasks": tasks}
            for volume in self.store.list()
            if (tasks := self.uses.users_of(volume.name)) or not volume.is_kept
        ]

    def rm(self, name, moved=False, **_):
        if moved:
            self.uses.discard_moved(name, readers=())
        else:
            self.uses.remove(name)
        return {"Name": name}

    def kept(self):
        return [
            {"name": each.name, "labels": each.labels, "at": each.kept_at} for each in self.uses.kept.list()
        ]

    def trash_removed(self, **fields):
        request = GiveUpVolume(**fields)
        self.uses.give_up(request, request.removed_at)
        return next((kept for kept in self.kept() if kept["name"] == request.kept_as), None)

    def forget(self, stack, volumes=(), keep=(), **_):
        """Answer `preview.forget`."""
        for volume in self.store.list():
            names = {volume.name, volume.labels.get(KEPT_OF)}
            if (stack_of(volume) == stack or not names.isdisjoint(volumes)) and names.isdisjoint(keep):
                self.uses.delete(volume.name)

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
                self._add(kept, kept_labels(name, "checkpoint"), self._read(name))
            self._storage.checkpoints.update(copies.values())

    def seed(self, name, source, emptied=(), **_):
        self._add(name, {}, () if emptied else self._read(source))

    def merge(self, name, source="", **_):
        rows = self._read(source) if source else self.arriving.pop(name)[1]
        require(not _is_database(rows), f"old files of a database are added to {name}")
        self.disk[name] = tuple(dict.fromkeys((*self._read(name), *rows)))

    def survey_files(self, name):
        return {"has_database": _is_database(self._read(name)), "changed_at": VirtualClock().now()}

    def _add(self, name: str, labels: dict[str, str], rows: Rows) -> None:
        self.create(name, labels)
        self.disk[name] = rows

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

    def settle(self, name, copied=0.0, generation=None, labels=None, **_):
        self._check_unused(name)
        kept, incoming = "", generations.from_json(generation)
        if name not in self.arriving and name not in self.disk:
            raise Conflict(f"volume {name}: its data has not arrived on this node")
        self.create(name, labels)
        if name in self.arriving:
            if self.disk[name] and not generations.may_overwrite(self._stored(name), incoming):
                kept = kept_name(name, VirtualClock().now(), f"{self._node}{len(self.disk):02}")
                self._add(kept, kept_labels(name, "replaced"), self.disk[name])
            replaced = self.disk.get(name, ())
            source, rows = self.arriving.pop(name)
            self._storage.store(self._node, name, rows)
            if not source:
                self._storage.superseded |= set(replaced) - set(rows)
                self._storage.swapped[self._cloned_from.pop(name, "")] = rows
            self._storage.check_survival(replaced)
            self._storage.replacements += not copied and ".new-" not in name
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
        return {
            name: self.settle(name, copied, generations.get(name), labels[name])["kept"] for name in labels
        }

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


def _is_database(rows: Rows) -> bool:
    return not all(str(row).startswith("file ") for row in rows)
