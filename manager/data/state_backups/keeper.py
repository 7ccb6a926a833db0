"""Backs up the cluster's state after changes. It runs on every manager; the leader also sends the backups away."""

import asyncio
import json
import logging
import shutil
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path

from manager.data.state_backups import destination, files
from manager.keys.sealer import Sealer
from manager.mounts.backup_series import withholds_state
from manager.store import Batch, Compacted, Put, Records, backup
from manager.store.etcd import EtcdStore
from manager.store.layout import Encoded
from pyswarm.api import StateBackup
from pyswarm.errors import Conflict, Fatal, Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.host import durable, full_disk, manager_findings
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig
from pyswarm.images.access import without_password
from pyswarm.objects import Channel, Cluster, Kind, RestorePoint, Secret, Service, StoredChunk, Verification
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import first_result, within
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups import secret_file
from pyswarm.rules.backups.image_rules import state_tags
from pyswarm.rules.backups.retention import REQUESTED_TAG
from pyswarm.rules.volumes.backup_rules import keeps_all
from pyswarm.rules.volumes.volume_state import BACKUP_GRACE
from pyswarm.specs import BackupSpec
from pyswarm.transport.wire import decode

log = logging.getLogger(__name__)

MIN_DELAY, MAX_DELAY = 3.0, 300.0
BYTES_PER_SECOND = 10_000
"""A backup follows a change after its size divided by this rate, within those delays. This limits disk writes."""
REFRESH_PERIOD = 3600.0
"""Seconds after which an unchanged state is backed up again."""
SEND_PERIOD = 300.0
PRUNE_PERIOD = 86_400.0
RETRY = 30.0
SEND_ATTEMPTS = 2
"""Consecutive failures after which a destination that has worked is reported. A volume's backup may have locked it."""
LAST_SENT = "last-sent.json"
"""The file, beside the automatic backups, with the destination and the time of the last successful send."""


def needs_backup(batch: Batch) -> bool:
    """Return whether a commit does more than record a heartbeat, which even an idle cluster keeps doing."""
    return not all(isinstance(event.obj, Channel) and event.obj.attempted_at for event in batch.events)


@dataclass(frozen=True, slots=True)
class Destination:
    spec: BackupSpec
    series: str
    is_new: bool
    """Whether a missing repository is created."""
    keeps_all: bool = False


def _destination_of(cluster: Cluster) -> Destination | None:
    spec = cluster.spec.backup
    if spec is None or not spec.to:
        return None
    return Destination(spec, cluster.series, cluster.new_backup_repository, keeps_all(cluster.spec))


def _find_newest_backup(records: Iterable[Encoded]) -> float:
    """Return the time of the newest complete backup of any stack, or 0."""
    points = (decode(kind, data) for kind, _, data in records if kind == "moment")
    complete = (
        m.at for m in points if isinstance(m, RestorePoint) and m.kind == "backup" and not m.is_pending
    )
    return max(complete, default=0.0)


class BackupKeeper:
    def __init__(self, config: NodeConfig, store: EtcdStore, sealer: Sealer, clock: Clock) -> None:
        self._config = config
        self._store = store
        self._sealer = sealer
        self._clock = clock
        self._directory = config.state / files.DIRECTORY
        self._rotating = asyncio.Lock()
        """Held while files are added or deleted, so that a backup is staged with its chunks."""
        self._sending = asyncio.Lock()
        self._destination: Destination | None = None
        self._destination_changed = asyncio.Event()
        self._unsent = True
        self._newest_backup, self._has_new_point = 0.0, asyncio.Event()
        self._image_users: Sequence[tuple[Kind, bytes]] = ()
        """The encoded services and cluster of the newest backup, by kind. They say which images it needs."""
        self._prune_at, self._prune_error = 0.0, ""
        self._created: BackupSpec | None = None
        """The new destination that has received its first backup."""
        self._created_changed = asyncio.Event()
        self._sent_to, self._sent_at = "", 0.0
        with suppress(OSError, ValueError, TypeError):
            self._sent_to, self._sent_at = json.loads((self._directory / LAST_SENT).read_bytes())
        self._responsible_since = 0.0
        """When this manager got the destination, or became the leader."""
        self._send_error = ""

    def follow(self, cluster: Cluster) -> None:
        """Use the destination from the cluster's record."""
        target = None if withholds_state(cluster) else _destination_of(cluster)
        if target != self._destination:
            self._destination, self._unsent = target, True
            self._prune_error = ""
            self._start_sending()

    def _start_sending(self) -> None:
        self._responsible_since, self._send_error = self._clock.now(), ""
        self._destination_changed.set()

    def status(self) -> StateBackup | None:
        """Report on the destination, if there is one. Only the leader's report is current."""
        if self._destination is None:
            return None
        spec = self._destination.spec
        to = without_password(spec.to)
        sent_at = self._sent_at if self._sent_to == to else 0.0
        allowed = REFRESH_PERIOD + 1.5 * (spec.every or SEND_PERIOD) + BACKUP_GRACE
        late_at = max(sent_at, self._responsible_since) + allowed
        return StateBackup(
            destination=to,
            sent_at=sent_at,
            late_at=late_at,
            error=self._send_error,
            prune_error=self._prune_error,
        )

    async def keep_saving(self) -> None:
        while True:
            delay = MIN_DELAY
            try:
                revision, size = await self.save()
                delay = min(max(MIN_DELAY, size / BYTES_PER_SECOND), MAX_DELAY)
                await within(REFRESH_PERIOD, self._until_changed(revision))
            except (Unavailable, Compacted) as error:
                log.debug("cannot read the cluster's state for a backup: %s", error)
            except (PyswarmError, OSError) as error:
                text = f"the cluster's state cannot be backed up: {error}"
                if not await asyncio.to_thread(full_disk.is_full, self._config.state):  # reported already
                    self._report("state-backup", text, f"check the disk of {self._directory}")
                delay = RETRY
            await asyncio.sleep(delay)

    async def _until_changed(self, revision: int) -> None:
        async with self._store.watch(revision) as batches:
            async for batch in batches:
                if needs_backup(batch):
                    return

    async def save(self) -> tuple[int, int]:
        """Write one backup, and return its revision and size."""
        async with self._rotating:
            revision, records = await self._store.encoded()
            if not any(kind == "cluster" for kind, _, _ in records):  # it must not displace usable backups
                raise NotFound("the store has no readable cluster record")
            now = self._clock.now()
            await asyncio.to_thread(files.prepare, self._directory)
            bundles = (decode(kind, data) for kind, _, data in records if kind == "bundle")
            await self._save_chunks(files.chunk_sizes(bundles))
            packed = await asyncio.to_thread(backup.pack_encoded, records, now, revision)
            await asyncio.to_thread(files.add, self._directory, packed, self._sealer, now)
            self._image_users = [(kind, data) for kind, _, data in records if kind in ("cluster", "service")]
        self._unsent = True
        newest = await asyncio.to_thread(_find_newest_backup, records)
        if newest > self._newest_backup:  # the volumes' backups are of little use without their code
            self._newest_backup = newest
            self._has_new_point.set()
        return revision, len(packed)

    async def _save_chunks(self, sizes: Mapping[str, int]) -> None:
        budget = await asyncio.to_thread(files.chunk_budget, self._directory)
        wanted = [
            key for key, total in zip(sizes, accumulate(sizes.values()), strict=True) if total <= budget
        ]
        spare = budget - sum(sizes[key] for key in wanted)
        for key in await asyncio.to_thread(files.rotate_chunks, self._directory, wanted, spare):
            if isinstance(chunk := await self._store.get("chunk", key), StoredChunk):
                await asyncio.to_thread(durable.write, files.chunk_path(self._directory, key), chunk.data)
        if len(wanted) == len(sizes):
            manager_findings.clear(self._config.run, "state-backup")
            return
        self._report(
            "state-backup",
            "the automatic backups lack the oldest project files: they do not fit on the disk",
            "free disk space, or keep fewer revisions with `pyswarm swarm update --stack-history-limit`",
        )

    async def keep_sending(self) -> None:
        attempts_left = 1
        while True:
            self._destination_changed.clear()
            self._has_new_point.clear()
            target = self._destination
            pause = None if target is None else target.spec.every or SEND_PERIOD
            try:
                if target is not None and self._unsent and await self._is_leader():
                    async with self._sending:
                        await self.send(target)
                    attempts_left = SEND_ATTEMPTS
                manager_findings.clear(self._config.run, "backup-destination")
            except Unavailable, Compacted:
                pause = MIN_DELAY
            except (PyswarmError, OSError) as error:
                self._unsent, pause, attempts_left = True, RETRY, attempts_left - 1
                if attempts_left <= 0:
                    self._send_error = (
                        f"the cluster's state cannot be sent to its backup destination: {error}"
                    )
                    self._report(
                        "backup-destination",
                        self._send_error,
                        "check the destination, or change it with `pyswarm backup --to`",
                    )
            await within(pause, first_result(self._destination_changed.wait(), self._has_new_point.wait()))
            if self._destination_changed.is_set():
                attempts_left = 1

    async def send_now(self, cluster: Cluster) -> None:
        """Send the state at a user's request. Raises Conflict if the cluster has no destination."""
        if (target := _destination_of(cluster)) is None:
            raise Conflict("the cluster has no backup destination: set one with `pyswarm backup --to`")
        try:
            async with self._sending:
                await self.send(target, requested=True)
        except (PyswarmError, OSError) as error:
            self._unsent = True
            self._destination_changed.set()  # `keep_sending` retries, and reports the failure
            if isinstance(error, OSError):
                raise Conflict(f"the cluster's state cannot be backed up: {error}") from None
            raise

    async def verify(self, cluster: Cluster) -> None:
        """Verify the newest backup at the cluster's destination. Raises Fatal if this machine cannot do that."""
        if (target := _destination_of(cluster)) is None:
            raise Unavailable("the cluster has no backup destination")
        repository = replace(await self._repository(target.spec), series=target.series)
        scratch = (self._config.run / SEAL_KEY).with_name("verification")  # on a tmpfs, for autolock
        async with self._sending:  # a send would prune what is being read
            try:
                shutil.rmtree(scratch, ignore_errors=True)
                scratch.mkdir(mode=0o700)
                await destination.verify(repository, scratch)
            except OSError as error:
                raise Fatal(str(error)) from None
            finally:
                shutil.rmtree(scratch, ignore_errors=True)

    async def _is_leader(self) -> bool:
        if (leader := await self._store.leader()) is None:
            raise Unavailable("the managers have no leader")
        return leader == self._config.api_address

    async def send(self, target: Destination, *, requested: bool = False) -> None:
        """Send the current state to a destination, and delete its expired snapshots once a day."""
        repository = replace(await self._repository(target.spec), series=target.series)
        staging = self._directory / "outgoing"
        key = self._config.run / SEAL_KEY  # on a tmpfs, for autolock
        await self.save()
        self._unsent = False
        try:
            async with self._rotating:
                await asyncio.to_thread(self._stage, staging, key)
                tags = await asyncio.to_thread(self._image_tags)
            if requested:
                tags = [*tags, REQUESTED_TAG]
            await destination.send(repository, staging, key, create=target.is_new, tags=tags)
        finally:
            key.unlink(missing_ok=True)
            await asyncio.to_thread(shutil.rmtree, staging, ignore_errors=True)
        await self._note_sent(target.spec.to)
        if target.is_new:
            self._created = target.spec
            self._created_changed.set()
        if not target.keeps_all and self._clock.monotonic() >= self._prune_at:
            self._prune_at, self._prune_error = self._clock.monotonic() + PRUNE_PERIOD, ""
            try:
                await destination.prune(repository, target.spec.keep, self._clock.now())
            except Invalid as error:
                log.warning("old backups of the cluster's state were not removed: %s", error)
                self._prune_error = str(error)

    async def _note_sent(self, to: str) -> None:
        self._sent_to, self._sent_at, self._send_error = without_password(to), self._clock.now(), ""
        record = json.dumps([self._sent_to, self._sent_at]).encode()
        with suppress(OSError):  # the backup has arrived, even if this disk is full
            await asyncio.to_thread(durable.write, self._directory / LAST_SENT, record)

    async def keep_recording(self, records: Records) -> None:
        """Record when a new repository exists, so that no manager creates it again. This runs on the leader, which
        alone may write `records`."""
        self._start_sending()  # a new leader does not know when its predecessor last sent the state
        while True:
            await self._created_changed.wait()
            self._created_changed.clear()
            try:
                cluster = await records.get("cluster", self._config.cluster_id)
                if isinstance(cluster, Cluster) and cluster.spec.backup == self._created:
                    cluster = replace(cluster, new_backup_repository=False, state_verification=Verification())
                    await records.commit([Put(cluster)])
            except Conflict, Unavailable:
                self._created_changed.set()
                await asyncio.sleep(MIN_DELAY)

    def _stage(self, staging: Path, key: Path) -> None:
        destination.stage(files.listed(self._directory)[0].path, staging)
        self._sealer.save(key)

    def _image_tags(self) -> Sequence[str]:
        objects = [decode(kind, data) for kind, data in self._image_users]
        cluster = next(obj for obj in objects if isinstance(obj, Cluster))
        return state_tags(cluster, (obj for obj in objects if isinstance(obj, Service)))

    async def _repository(self, spec: BackupSpec) -> Repository:
        for secret in (await self._store.list("secret")).objects:
            if isinstance(secret, Secret) and secret.spec.name == spec.secret:
                return Repository(to=spec.to, secret=secret_file.decode(self._sealer.open(secret.spec.data)))
        raise NotFound(f"secret {spec.secret} does not exist")

    def _report(self, check: manager_findings.Check, text: str, remedy: str) -> None:
        if manager_findings.read(self._config.run, check) is None:
            log.warning("%s", text)
        with suppress(OSError):
            manager_findings.report(self._config.run, check, text, remedy)
