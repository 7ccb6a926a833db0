"""The rules of a stack's restores and kept data, from the manual."""

import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import NodeState, RestorePoint, StackRevision, Volume
from pyswarm.objects.volume_operations import Load
from pyswarm.specs import STACK_LABEL
from tests.sim.invariants import World
from tests.sim.stacks.cluster import StackCluster
from tests.sim.stacks.model import REPORT, require
from tests.sim.stacks.node import Container, version_of
from tests.sim.stacks.project import DATA, STACK, UPLOADS

_EXCUSES_FILES = re.compile(r"^volume (restore|copy|update|rm)|files-older-than-database|--only|--except")
"""The user changes a single volume, or accepts the risk."""
_NARROWS = re.compile("--only|--except")

Code = dict[str, str]
"""The version of each service, by name."""


@dataclass(frozen=True, slots=True)
class Restore:
    at: float
    """The time that the stack returns to."""
    scratch: dict[str, str]
    """The volume with the new data, by the name of the volume that gets it."""
    point: RestorePoint | None
    code: Code
    asked_at: float
    """The time of the command. No intact volume may get older data."""
    is_undo: bool


class RecoveryModel:
    def __init__(self, cluster: StackCluster, now: Callable[[], float]) -> None:
        self._cluster, self._now, self._exercised = cluster, now, cluster.rules.exercised
        self._outside, self._storage = cluster.outside, cluster.outside.storage
        self.restores: list[Restore] = []
        self.command = ""
        """The restore that is running."""
        self._names_gap = False
        self.is_purging = False
        """Whether a user is deleting restore points."""
        self._codes: list[tuple[float, Code]] = [(0.0, {})]
        """What the stack's specs have been, and since when."""
        self._may_lack_files = False
        self._deleted: set[int] = set()
        self._excused_in_undo: set[int] = set()
        self._excused: set[int] = set()
        """The rows whose files a user has given up."""

    def note_command(self, command: str, output: str) -> None:
        # Code from before a database's volume was renamed runs on the old volume, and takes the files back to its own
        # rows. The other database is not part of that stack, until the user deploys the newer files again.
        leaves_database = re.search(
            r"_(?!uploads)\S+ +stays as it is: the restored services do not use it", output
        )
        self._names_gap |= bool(re.search("no backup has the files|_uploads +stays .* no backup", output))
        self._may_lack_files |= bool(_EXCUSES_FILES.search(command) or leaves_database)
        if "writes-lost" in command:  # an undo then brings back the rows without their files
            self._excused_in_undo |= self._storage.ledger.with_files

    def delete_order(self) -> None:
        """Have the app delete its oldest row with that row's file. Not during a backup, which takes the two in turn."""
        database, servers = self._outside.database(), self._outside.serving(f"{STACK}_files")
        if database and servers and not any(point.is_pending for point in self._records(RestorePoint)):
            files, name = servers[0].content()[UPLOADS], f"{STACK}_uploads"
            if rows := [row for row in _list_undeleted(database) if f"file {row}" in files]:
                self._storage.store(
                    servers[0].node.node_id, name, tuple(f for f in files if f != f"file {rows[0]}")
                )
                content = (*database.content()[DATA], f"deleted {rows[0]}")
                self._storage.store(database.node.node_id, database.volumes[DATA], content)
                self._deleted.add(rows[0])

    def code_at(self, time: float) -> Code:
        """A replaced restore point has the time of the commit that ends its code. The data that a removed stack has
        left belongs with its last code."""
        return next((code for since, code in reversed(self._codes) if since < time and code), {})

    def _find_newest_revision(self) -> StackRevision | None:
        return max(self._records(StackRevision), key=lambda revision: revision.number, default=None)

    def _records(self, kind: type) -> list:
        objects = self._cluster.server.read(None).objects
        return [obj for obj in objects if isinstance(obj, kind) and obj.stack == STACK]

    # ------------------------------------------------------------------------------------ as it happens

    def check_commit(self, before: World, after: World) -> None:
        code = _read_code(after)
        if code != self._codes[-1][1]:
            self._codes.append((self._now(), code))
        if (scratch := _list_switching(after)) and not _list_switching(before):
            self._note_restore(scratch, code, before)
        elif not scratch and _list_switching(before):
            self._check_data(self.restores[-1], before)
        for job in (service for id, service in after.services.items() if id not in before.services):
            if re.search(rf"^{STACK}_.*-pre-deploy-\d+-\d+$", job.spec.name):
                self._check_way_back(after)
        for id, old in before.volumes.items():
            if id not in after.volumes and 0 < old.expires_at <= self._now() and not self.is_purging:
                self._check_expiry(old, after)

    def _check_way_back(self, world: World) -> None:
        """No deploy's `pre_deploy` runs on written data without a restore point, unless a user has accepted that."""
        revision = self._find_newest_revision()
        if revision.stack != STACK or "migration-without-checkpoint" in revision.accepted_risks:
            return
        points = (p for p in self._records(RestorePoint) if p.cause == f"before revision {revision.number}")
        saved = {entry.name for point in points for entry in point.volumes if entry.at >= revision.started_at}
        own = {volume.spec.name for volume in world.volumes.values() if stack_of(volume) == STACK}
        for container in self._outside.containers:
            # A database that this deploy has started for its command had no rows before.
            if container.runs and container.stack == STACK and container.started_at < revision.started_at:
                written = {
                    name for name in container.volumes.values() if container.node.volumes.disk.get(name)
                }
                unsaved = sorted(written & own - saved)
                require(
                    "way back",
                    not unsaved,
                    f"revision {revision.number} migrates without a copy of {unsaved}",
                )

    def _note_restore(self, scratch: dict[str, str], code: Code, before: World) -> None:
        revision = self._find_newest_revision()
        is_new = revision and revision.restored_to and revision.started_at > self._now() - 1.0
        require("mix", is_new, "the data is switched without its code")
        at = revision.restored_to
        moves = (volume for volume in before.volumes.values() if volume.spec.name in scratch)
        is_repair = any(volume.move.to != volume.node_id for volume in moves)
        named = re.search(r"--at (\d+)", self.command)
        is_plain = self.command.split() == ["stack", "restore", STACK]
        asked_at = int(named[1]) if named else math.inf if is_plain and is_repair else at
        keeps_code = (is_plain or asked_at > at or _NARROWS.search(self.command)) and code == _read_code(
            before
        )
        is_right = code == self.code_at(at) or keeps_code
        require("mix", is_right, f"the data of {self.code_at(at)} gets the code {code}")
        point = next((point for point in self._records(RestorePoint) if point.at == at), None)
        if point and point.kind == "replaced":
            self._excused |= self._excused_in_undo
        self.restores.append(Restore(at, scratch, point, code, asked_at, "--undo" in self.command))
        self._exercised.add(f"restore: to a moment of the kind {point and point.kind}")

    def _check_data(self, restore: Restore, before: World) -> None:
        entries = {entry.name: entry for entry in restore.point.volumes} if restore.point else {}
        omitted = (
            {omission.name: omission.cause for omission in restore.point.omitted} if restore.point else {}
        )
        for volume in before.volumes.values():
            name = volume.spec.name
            if (rows := self._storage.swapped.get(restore.scratch.get(name))) is None:
                continue
            states = self._storage.states[volume.move.to, name]
            old = set(states[-2][1] if len(states) > 1 and volume.node_id == volume.move.to else ())
            keeps_all = bool(old) and old <= set(rows) and not restore.is_undo
            if restore.is_undo and name not in entries and not restore.point.is_removal:
                require("undo", omitted.get(name) == "empty" and not rows, f"an undo changes {name} too")
            if name in entries and not keeps_all:
                is_right = rows in self._storage.states_around(name, entries[name].at)
                require("moment", is_right, f"{name} gets {rows}, which it did not have at that time")
            is_new = volume.meta.created_at > restore.at or (
                volume.generation and volume.generation.origin == "empty"
            )
            if old and not is_new and restore.asked_at > restore.at:
                require(
                    "intact", keeps_all, f"{name} is intact, and gets a copy from before the requested time"
                )

    def note_start(self, container: Container) -> None:
        if not self.restores or container.is_stopping or not container.serves:
            return
        restore = self.restores[-1]
        old = sorted(
            name for name, scratch in restore.scratch.items() if scratch not in self._storage.swapped
        )
        require("mix", not old, f"{container.service} starts while {old} still have their old data")
        if (revision := self._find_newest_revision()) and revision.restored_to == restore.at:
            code = restore.code
            is_whole = restore.point and all(omission.cause != "failed" for omission in restore.point.omitted)
            is_repeated = (
                restore.is_undo and is_whole and not restore.point.is_removal and container.is_migration
            )
            require("undo", not (is_repeated and self.command), "an undo migrates the data again")
            for other in (c for c in self._outside.containers if c.serves and c.service in code):
                # A scheduled run that has begun may finish.
                is_restored = other.version == code[other.service] or (
                    other.service == REPORT and other is not container
                )
                require("mix", is_restored, f"{other.service} runs {other.version} on the data of {code}")

    def _check_expiry(self, kept: Volume, world: World) -> None:
        """If its volume has gone on, that has data on a node that is up, and only rows that a user has replaced or
        given up are lost."""
        name, disks, ledger = kept.spec.name, self._storage.disks, self._storage.ledger
        volumes = {volume.spec.name: volume for volume in world.volumes.values()}
        original = volumes.get(kept.spec.labels[KEPT_OF])
        has_gone_on = original and original.meta.created_at <= kept.meta.created_at
        is_earlier_state = has_gone_on and kept.spec.labels[KEPT_CAUSE] in (
            "checkpoint",
            "replaced",
            "failover",
        )
        if not (is_earlier_state and kept.kept_at and name in disks[kept.node_id]):
            return
        home = world.nodes.get(original.node_id)
        is_spare = home and home.status.state == NodeState.READY and original.spec.name in disks[home.id]
        require("only copy", is_spare, f"{name} expires, although its original is out of reach")
        others = (rows for disk in disks.values() for other, rows in disk.items() if other in volumes)
        lost = ledger.owed & set(disks[kept.node_id].get(name, ())).difference(*others)
        unasked = lost - self._storage.superseded
        require("only copy", not unasked, f"{name} expires with {ledger.describe(unasked)}")
        self._exercised.add(f"expiry: {'a checkpoint' if kept.is_checkpoint else 'replaced data'}")

    # ------------------------------------------------------------------------------------ after each step

    def check_files(self) -> None:
        database = self._outside.database()
        for server in self._outside.serving(f"{STACK}_files") if database else ():
            ledger, files = self._storage.ledger, server.content()[UPLOADS]
            rows = ledger.with_files.intersection(_list_undeleted(database)) - self._excused
            lacking = {row for row in rows if f"file {row}" not in files}
            if self._names_gap:
                saved = {file for snapshot in self._storage.snapshots for file in snapshot.rows}
                self._excused |= {row for row in lacking & self._deleted if f"file {row}" not in saved}
                lacking -= self._excused
            problem = f"{ledger.describe(lacking)} refer to missing files"
            require("older files", self._may_lack_files or not lacking, problem)
            self._excused |= lacking
            self._may_lack_files = self._names_gap = False

    def list_leftovers(self) -> Iterator[str]:
        """Yield what an unfinished checkpoint or restore holds."""
        volumes = {volume.spec.name: volume for volume in self._cluster.server.world.volumes.values()}
        for name, volume in volumes.items():
            if volume.replacement or volume.is_scratch or (volume.is_checkpoint and not volume.kept_at):
                yield f"the record of {name}"
        for node, disk in self._storage.disks.items():
            unknown = {n for n in disk if n in self._storage.checkpoints or ".new-" in n} - volumes.keys()
            yield from (f"{name} on {node}" for name in sorted(unknown))
        yield from (
            f"a pending moment of the kind {m.kind}" for m in self._records(RestorePoint) if m.is_pending
        )


def _list_undeleted(database: Container) -> list[int]:
    rows = database.content()[DATA]
    return [row for row in rows if isinstance(row, int) and f"deleted {row}" not in rows]


def _read_code(world: World) -> Code:
    return {
        service.spec.name: version_of(service.spec.task.container.image)
        for service in world.services.values()
        if re.fullmatch(rf"{STACK}_[a-z]+", service.spec.name) and not service.pending_delete
    }


def _list_switching(world: World) -> dict[str, str]:
    return {
        volume.spec.name: volume.move.scratch
        for volume in world.volumes.values()
        if volume.operation == Load()
        and volume.replacement.state == "committed"
        and volume.spec.labels[STACK_LABEL] == STACK
    }
