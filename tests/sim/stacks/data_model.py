"""The rules of the database's data, from the manual.

Every acknowledged write is served, or comes back when the user runs the command that a message gave. Each call of
`Ledger.give_up` is an exception that the manual states."""

import re
from collections.abc import Collection, Iterator, Mapping
from itertools import combinations

from pyswarm.objects import SLOT_OF_LABEL, NodeState
from tests.sim.invariants import World, meets_constraints
from tests.sim.stacks.model import require
from tests.sim.stacks.node import Container, Outside
from tests.sim.stacks.project import DATA, STACK

_MAY_STILL_WORK = re.compile(r"may still|may overlap|still be (running|working|writing)")
_LEAVES_DATA = re.compile(
    r"stays (in|on)|is kept in|is in (a )?restore point|starts? empty|with an empty|without its earlier|lacks newer"
)
_STAYS = re.compile(r"stays in volume (\S+)(?: on \w+)?\. (?:[\w ]+\. )?To use it again, put the \w+ back")
_REPLACES_DATA = re.compile(
    r"^volume (restore|copy|update)|--renew-anon-volumes|^stack (restore|rollback --with-data|rm --volumes)"
)


class DataModel:
    def __init__(self, outside: Outside, features: Collection[str]) -> None:
        self._outside, self._storage, self._ledger = outside, outside.storage, outside.storage.ledger
        self.advice: list[str] = []
        """The commands that messages have given for data, oldest first."""
        self.replaced_at: dict[str, float] = {}
        """When the last restore or copy that was reported as finished began, by volume."""
        self._expects_loss = False
        """Whether the user has asked for other data, or been told of it, since the database last served."""
        self._last_served: set[int | str] = set()
        self._recent = ""
        """What the user has been told since the database last served."""
        self._disposable = {DATA} if "disposable volumes" in features else set()
        """The paths whose anonymous volume does not outlast a task, as the files or a warning say."""
        self._announced: set[str] = set()
        """The kinds of overlap that the user knows of."""
        self._overlaps: dict[str, str] = {}

    def hear(self, text: str) -> None:
        self._recent += f" {text}"
        self._expects_loss |= bool(_LEAVES_DATA.search(text))
        self.advice += re.findall(r"`pyswarm (volume (?:copy|update --node) \S+ [^\s`]+)`", text)
        self.advice += re.findall(r"`pyswarm (volume restore --snapshot \S+ [^\s`]+)`", text)
        left = _STAYS.findall(text)
        self.advice += (f"mount {volume}" for volume in left)
        self._disposable.update(
            re.findall(r"every new task starts with an empty anonymous volume at (/\w+)", text)
        )
        if "volumes_per_slot" in text:
            self._announced.add("second writer")
        if _MAY_STILL_WORK.search(text):
            self._announced |= {"cut-off writer", "migrations"}

    def note_command(self, command: str) -> None:
        self._expects_loss |= bool(_REPLACES_DATA.search(command))

    def note_removal(self, names: Collection[str]) -> None:
        """The database may start anew. The rows stay owed."""
        self._expects_loss |= not set(self._outside.newest_volumes().values()).isdisjoint(names)

    def served(self) -> set[int | str]:
        databases = (c for c in self._outside.containers if c.volumes and c.serves)
        return {row for database in databases for rows in database.content().values() for row in rows}

    def lasting_rows(self) -> set[int]:
        """Return the served rows that must outlast their task."""
        self._give_up_disposable()
        return self._ledger.owed & self.served()

    def missing(self) -> set[int]:
        return self._ledger.owed - self.served()

    # ------------------------------------------------------------------------------------ as it happens

    def note_start(self, container: Container) -> None:
        self._overlaps |= {
            kind: problem for kind, problem, pair in self._find_overlaps() if container in pair
        }

    def _find_overlaps(self) -> Iterator[tuple[str, str, tuple[Container, Container]]]:
        for pair in combinations((c for c in self._outside.containers if c.runs), 2):
            first, second = pair
            nodes = f"on {first.node.node_id} and {second.node.node_id}"
            if shared := sorted({*first.volumes.values()} & {*second.volumes.values()}):
                kind = "second writer" if first.node is second.node else "cut-off writer"
                yield kind, f"two databases write to {shared} {nodes}", pair
            elif first.is_migration and second.is_migration:
                yield "migrations", f"two migrations run at once {nodes}", pair

    def check_commit(self, before: World, after: World) -> None:
        moves = [volume.move for volume in before.volumes.values() if volume.move]
        sources = {name for move in moves for name in (move.source, move.copied_from)}
        for id, old in before.volumes.items():
            name, new = old.spec.name, after.volumes.get(id)
            if new is None:
                require("in use", name not in sources, f"{name} is removed while it is being copied")
            elif new.node_id != old.node_id and new.started_from and not after.reassigning:
                _check_failover(old, new, after)
                for spec in (service.spec for service in after.services.values()):
                    if any(mount.source == name.partition(".")[0] for mount in spec.task.container.mounts):
                        fits = meets_constraints(spec.task.placement.constraints, after.nodes[new.node_id])
                        require("failover", fits, f"{name} goes to a node that may not run {spec.name}")

    # ------------------------------------------------------------------------------------ after each step

    def check(self) -> None:
        self._accept_promised_losses()
        for kind, problem in self._overlaps.items():
            require(kind, kind in self._announced, f"{problem}, and nothing has said so")
        self._announced &= {kind for kind, _, _ in self._find_overlaps()}
        self._overlaps.clear()
        destroyed = self._ledger.owed - self._storage.rows_on(self._storage.disks)
        require("data", not destroyed, f"no disk has {self._ledger.describe(destroyed)}")
        self._ledger.owed |= self.served() & self._ledger.writes.keys()
        self._give_up_disposable()
        self._check_readers()
        if self._outside.database() is not None:
            gone = self.missing() & self._last_served
            problem = f"the database has lost {self._ledger.describe(gone)}, and nothing has said so"
            require("silent loss", self._expects_loss or not gone, problem)
            self._last_served, self._expects_loss, self._recent = self.served(), False, ""

    def _accept_promised_losses(self) -> None:
        self._give_up_disposable()
        while self._storage.failovers:
            volume, node, copied_at = self._storage.failovers.pop()
            undoes = copied_at < self.replaced_at.get(volume, 0.0)
            require("undone", not undoes, f"{volume} continues from before its restore or copy")
            # "The newest replica takes over, without the writes made since."
            if re.search(r"failed over|continues from a copy", self._recent):
                later = self._ledger.written_since(volume, copied_at)
                self._ledger.give_up(row for row in later if self._ledger.writes[row].node != node)

    def _give_up_disposable(self) -> None:
        """With Swarm's rules or `keep_anonymous_volumes: false`, each task gets a new anonymous volume."""
        writes = self._ledger.writes.items()
        self._ledger.give_up(
            row for row, w in writes if w.path in self._disposable and not w.volume.startswith(STACK)
        )

    def _check_readers(self) -> None:
        if (database := self._outside.database()) is not None:
            shared = {path: rows for path, rows in database.content().items() if path not in self._disposable}
            for reader in self._outside.serving(f"{STACK}_dump"):
                is_shared = shared.items() <= reader.content().items()
                require("data", is_shared, "`volumes_from` does not give the database's rows")

    def check_protection(self, statuses: Mapping[str, str]) -> None:
        """The last backup of a protected volume is of the same database, and has its rows up to that time."""
        database = self._outside.database()
        for volume in database.volumes.values() if database else ():
            if statuses.get(volume) == "protected":
                backup = next((s for s in reversed(self._storage.snapshots) if s.volume == volume), None)
                require("protected", backup is not None, f"{volume} has no backup")
                rows, writes = database.node.volumes.disk[volume], self._ledger.writes
                unsaved = {r for r in rows if r in writes and writes[r].time < backup.time} - set(backup.rows)
                problem = f"the backup of {volume} lacks {self._ledger.describe(unsaved)}"
                require("protected", not unsaved, problem)
                require("protected", backup.rows[:1] in ((), rows[:1]), f"{volume} has other data's backup")


def _check_failover(old, new, world: World) -> None:
    """Check that a lost home node has had its time to return, and that its newer data is offered."""
    name, home = old.spec.name, world.nodes.get(old.node_id)
    is_automatic = old.spec.failover and SLOT_OF_LABEL not in old.spec.labels  # not `volumes_move_after`
    if is_automatic and home and home.status.state == NodeState.DOWN:
        waiting_since = max(home.status.since, world.nodes[new.node_id].status.since)
        require(
            "failover", new.replaced_at[-1] >= waiting_since + old.spec.failover, f"{name} fails over early"
        )
        require("failover", new.other_data is not None, f"the newer data of {name} is not offered")
