"""Back up, list, verify and restore volumes with restic, or export them as tar archives.

A backup pauses the volumes' containers once, to get a consistent snapshot (see `backup_uploads`). The restic repository
can be on S3, on an SFTP server or in a directory. Old backups are deleted according to the volume's `keep`.
"""

import asyncio
import json
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from node_agent.command_exchange import Exchange
from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.backup_listing import (
    HOST,
    MEMBER,
    PROVISIONAL,
    SERIES,
    STACK,
    Entry,
    Listing,
    draft_tag,
    find_size,
    has_predecessor,
    select_own,
    select_visible,
)
from node_agent.volumes.backup_uploads import CopyUpload, LiveUpload, Source, Upload
from node_agent.volumes.checksums import compute_checksum
from node_agent.volumes.copy import Freeze, VolumeSender
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.mirror import MIRROR, mirror
from node_agent.volumes.store import remove_tree
from pyswarm.api.node_commands import Backup, BackupsPruned, BackupsRequest, Transfer, Verified
from pyswarm.errors import Invalid, NoSpace, NotFound
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import Background, both, run_all, run_concurrently, unbroken
from pyswarm.plumbing.grouping import group_by
from pyswarm.restic.meter import Meter
from pyswarm.restic.repository import (
    Repository,
    forget_arguments,
    prepare_repository,
    read_snapshot,
    run_restic,
)
from pyswarm.rules.backups.retention import (
    GENERATION_TAG,
    LOG_TAG,
    REQUESTED_TAG,
    Snapshot,
    select_kept_times,
    select_log_bases,
)
from pyswarm.rules.volumes.backup_rules import choose_backup

DUMPS = "dumps"
"""The directory beside a backup's `MIRROR` that has its database dumps, each under its service's name."""
_MAX_UPLOADS = 2
"""How many restics of a node write to one repository at once. Each holds its index in memory."""
_Access = tuple[str, str]
"""A repository's location and secret."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Retention:
    """The settings for pruning one volume's backups."""

    repository: Repository
    keep: Mapping[str, str] = field(default_factory=dict[str, str])
    log_retention: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupJob(Retention):
    """The settings for backing up one volume. Volumes that are backed up together each have their own job."""

    data: Path
    round: str = ""
    """See `BackUpVolumes.round`. Without an id, each call of `save` is a round."""
    provisional: bool = False
    """Whether to mark this backup so that a restore of `latest` skips it. The mark is set only if the repository has
    backups of an earlier volume with the same name.
    """
    expects_repository: bool
    """Whether a missing repository is an error. Otherwise it is created."""
    shared: bool = False
    """Whether the repository is the cluster's data repository, which only an administrator can create again."""
    generation: str = ""
    group: Sequence[str] = ()
    requested: bool = False
    write_dumps: Callable[[Path, Meter], Awaitable[None]] | None = None
    """Fills a directory with the backup's database dumps."""
    log_mark: str = ""


_ListedGroup = Sequence[tuple[Retention, Sequence[Snapshot]]]
"""The volumes of a group, each with the backups of its own series."""


@dataclass(slots=True)
class _Opened:
    """A repository that this node has unlocked and checked in a round."""

    round: str
    listing: Listing | None = None


def backups_of(request: BackupsRequest[Any]) -> Repository:
    return Repository(
        to=request.to, secret=request.secret, volume=request.name, series=request.series, stack=request.stack
    )


class Pace:
    """Lets the leader decide when each step of a backup starts. Without an exchange, nothing waits."""

    def __init__(self, exchange: Exchange | None = None) -> None:
        self._exchange = exchange

    async def report(self, outcome: Mapping[str, object]) -> None:
        if self._exchange is not None:
            await self._exchange.send(json.dumps(outcome).encode())

    async def wait(self) -> Sequence[str]:
        """Return the argument of the next step."""
        if self._exchange is None:
            return ()
        async with aclosing(self._exchange.messages()) as messages:
            return json.loads(await anext(messages))


class VolumeBackups:
    """Creates, verifies and restores volume backups from this node."""

    def __init__(self, root: Path, kept: KeptVolumes | None = None) -> None:
        """Create the backup service. `root` is the directory of the node's volumes."""
        self._root = root
        self._kept = kept
        self._meters: dict[str, Meter] = {}
        self._opened: dict[_Access, _Opened] = {}
        self._turns = defaultdict[_Access, asyncio.Semaphore](lambda: asyncio.Semaphore(_MAX_UPLOADS))
        self.deletions = Background()
        self._copied = Counter[str]()
        """The bytes that the temporary copies of each round take."""

    def progress(self, name: str) -> Transfer | None:
        return meter.read() if (meter := self._meters.get(name)) else None

    @contextmanager
    def metering(self, *names: str) -> Generator[Meter]:
        """Provide a meter that `progress` reads for these volumes."""
        meter = Meter()
        self._meters |= dict.fromkeys(names, meter)
        try:
            yield meter
        finally:
            self._meters = {name: other for name, other in self._meters.items() if other is not meter}

    async def save(
        self, jobs: Sequence[BackupJob], freeze: Freeze, meter: Meter | None = None, pace: Pace | None = None
    ) -> Sequence[str]:
        """Back up the volumes from one snapshot, and return the backup ids.

        The backups get the same timestamp, which identifies them as a group.
        """
        round = RandomIds().new_id()
        jobs = [replace(job, round=job.round or round) for job in jobs]
        meter, pace = meter or Meter(), pace or Pace()

        async with (
            self._scratch(len(jobs)) as directories,
            self._choosing(jobs, directories, meter) as uploads,
        ):
            live = [upload for upload in uploads if isinstance(upload, LiveUpload)]
            copies = [upload for upload in uploads if upload not in live]
            tags: dict[Upload, Sequence[str]] = {}

            async def open_repositories() -> None:
                for job, upload in zip(jobs, uploads, strict=True):
                    await self._open(job)
                    tags[upload] = await self._make_tags(job)

            async def copy() -> None:
                for job, directory in zip(jobs, directories, strict=True):
                    if job.write_dumps:
                        await in_thread((directory / DUMPS).mkdir)
                        await job.write_dumps(directory / DUMPS, meter)
                await run_all(upload.prepare() for upload in copies)

            try:
                if live:  # first, because a draft may take hours, during which a copy would grow old
                    await open_repositories()
                    await run_all(upload.prepare() for upload in live)
                await both(open_repositories(), copy())  # nothing is paused for an unreachable repository
                await pace.report({})
                await pace.wait()
                moment = await _capture(tags, freeze)
                await pace.report({"at": moment.timestamp()})
                await pace.wait()
                async with run_concurrently(*map(self._finish, jobs, uploads, strict=True)) as snapshots:
                    return [await snapshot for snapshot in snapshots]
            except BaseException:  # the repository may be gone or damaged, or have a stale lock
                self._close(jobs)
                raise

    @asynccontextmanager
    async def _choosing(
        self, jobs: Sequence[BackupJob], directories: Sequence[Path], meter: Meter
    ) -> AsyncGenerator[Sequence[Upload]]:
        """Provide each job's upload. The smallest volumes get copies, as far as the disk has room.

        Raises NoSpace if only the round's other copies are in the way, so that the leader has them made in turn."""
        sizes = [await self._measure_copy(job.data) for job in jobs]
        round, held, copied = jobs[0].round, 0, set[int]()
        for index in sorted(range(len(jobs)), key=sizes.__getitem__):
            need = held + sizes[index]
            try:
                await self._make_room(need)
            except NoSpace:
                if need <= self._copied[round] + await in_thread(disk.available, self._root):
                    raise
                break
            held = need
            copied.add(index)
        sources = (
            Source(
                repository=job.repository,
                data=job.data,
                directory=directory,
                others=(DUMPS,) if job.write_dumps else (),
                state=self._root.parent,
                meter=meter.add_part(),
            )
            for job, directory in zip(jobs, directories, strict=True)
        )
        self._copied += Counter({round: held})
        try:
            yield [CopyUpload(s) if index in copied else LiveUpload(s) for index, s in enumerate(sources)]
        finally:
            self._copied -= Counter({round: held})

    async def _measure_copy(self, data: Path) -> int:
        return 0 if await asyncio.to_thread(disk.can_clone, data, self._root) else await disk.usage(data)

    async def _make_room(
        self, need: int, purpose: str = "the backup's temporary copy on the home node"
    ) -> None:
        if need > await in_thread(disk.available, self._root):
            await self.deletions.wait()
        if need:
            await disk.make_space(self._root, need, purpose, self._kept)

    async def _finish(self, job: BackupJob, upload: Upload) -> str:
        async with self._turns[_access(job.repository)]:
            return await upload.finish()

    async def _open(self, job: BackupJob) -> _Opened:
        """Unlock and check the repository, or create it, unless the job's round has done so."""
        opened = self._opened.get(_access(job.repository))
        if opened is None or opened.round != job.round:
            await prepare_repository(
                job.repository,
                expected=job.expects_repository,
                cache=self._root.parent / "restic",
                command="pyswarm backup --new-repository"
                if job.shared
                else f"pyswarm volume backup --new-repository {job.repository.volume}",
            )
            opened = self._opened[_access(job.repository)] = _Opened(job.round)
        return opened

    def _close(self, volumes: Iterable[Retention]) -> None:
        for volume in volumes:
            self._opened.pop(_access(volume.repository), None)

    async def list_in_round(self, job: BackupJob) -> Sequence[Backup]:
        """Like `list`, but the backups that were made in the job's round may be missing."""
        opened = await self._open(job)
        if opened.listing is None:
            opened.listing = await self._list_snapshots(job.repository)
        return select_visible(opened.listing, job.repository)

    async def _make_tags(self, job: BackupJob) -> Sequence[str]:
        repository = job.repository
        tags = [repository.volume, SERIES + repository.series, *(MEMBER + member for member in job.group)]
        if repository.stack:
            tags.append(STACK + repository.stack)
        if job.generation:
            tags.append(GENERATION_TAG + job.generation)
        if job.log_mark:
            tags.append(LOG_TAG + job.log_mark)
        if job.requested:
            tags.append(REQUESTED_TAG)
        if job.provisional and has_predecessor(await self.list_in_round(job), repository.series):
            tags.append(PROVISIONAL)
        return tags

    async def prune(self, *groups: Sequence[Retention], pace: Pace | None = None) -> BackupsPruned:
        """Delete the groups' expired backups, except those that the leader spares through `pace`. restic lists and
        prunes each repository once, and a failure there concerns only the groups that need it.

        A moment that one volume keeps is kept for its whole group, because they are restored together. Backups of other
        volumes with the same names are not touched.
        """
        self._close(volume for group in groups for volume in group)
        pace, now = pace or Pace(), datetime.now(UTC).timestamp()
        listed, expired, errors = await self._list_series(
            [g for g in groups if any(volume.keep for volume in g)]
        )
        kept = [_select_kept(group, now) for group in listed]
        wanted = _list_kept(listed, kept)
        await pace.report({"wanted": wanted})
        spared = {id[:8] for id in await pace.wait()}  # the leader has short ids
        for group, times in zip(listed, kept, strict=True):
            times.update(s.time for _, snapshots in group for s in snapshots if s.id[:8] in spared)
            for volume, snapshots in group:
                expired += [(volume.repository, s.id) for s in snapshots if s.time not in times]
        for entries in group_by(expired, lambda entry: _access(entry[0])).values():
            try:
                await self._run(entries[0][0], self._root, *forget_arguments([id for _, id in entries]))
            except Invalid as error:
                errors |= {repository.volume: str(error) for repository, _ in entries}
        remaining = {name: ids for name, ids in _list_kept(listed, kept).items() if name not in errors}
        return {"wanted": wanted, "remaining": remaining, "errors": errors}

    async def _list_series(
        self, groups: Sequence[Sequence[Retention]]
    ) -> tuple[Sequence[_ListedGroup], list[tuple[Repository, str]], dict[str, str]]:
        """Return the groups with their own backups, the ids of their drafts, and by a volume's name why its group is
        not among them."""
        listings, failures = dict[_Access, Listing](), dict[_Access, str]()
        for access, repository in {_access(v.repository): v.repository for g in groups for v in g}.items():
            try:
                listings[access] = await self._list_snapshots(repository)
            except Invalid as error:
                failures[access] = str(error)
        listed, errors = list[_ListedGroup](), dict[str, str]()
        for group in groups:
            if cause := next(filter(None, (failures.get(_access(v.repository)) for v in group)), ""):
                errors |= {volume.repository.volume: cause for volume in group}
            else:
                listed.append([(v, select_own(listings[_access(v.repository)], v.repository)) for v in group])
        repositories = [volume.repository for group in listed for volume, _ in group]
        drafts = [
            (r, draft["id"]) for r in repositories for draft in listings[_access(r)].get(draft_tag(r), ())
        ]
        return listed, drafts, errors

    async def _list_snapshots(self, repository: Repository, *selection: str) -> Listing:
        arguments = ("snapshots", "--no-lock", "--json", *HOST, *selection)
        listing: dict[str, list[Entry]] = {}
        for entry in json.loads(await self._run(repository, Path("/"), *arguments) or "[]") or ():
            for tag in set(entry.get("tags") or ()):
                listing.setdefault(tag, []).append(entry)
        return listing

    async def archive(self, volumes: Mapping[str, Path], freeze: Freeze) -> AsyncGenerator[tuple[str, bytes]]:
        """Yield a tar archive of each volume in turn, all from one snapshot, as (volume name, chunk) pairs."""
        async with self._scratch(len(volumes)) as directories:
            await self._make_room(sum([await self._measure_copy(data) for data in volumes.values()]))
            await mirror(list(zip(volumes.values(), directories, strict=True)), freeze)
            for name, directory in zip(volumes, directories, strict=True):
                async with aclosing(
                    VolumeSender(directory / MIRROR, directory / "archive").send("1")
                ) as pieces:
                    async for _, piece in pieces:
                        yield name, piece

    async def load(
        self, repository: Repository, snapshot: str, target: Path, meter: Meter | None = None
    ) -> str:
        """Restore the backup `snapshot`, which may be `latest`, to the directory `target`. Raises NotFound if there is
        no such backup.

        Returns the backup's series id. All backups of one volume share this id, which tells them apart from those of an
        earlier volume with the same name.
        """
        backup, size = await self._choose_and_measure(repository, snapshot)
        async with self._restored(repository, backup, size, meter, f"--exclude=/{DUMPS}") as tree:
            await asyncio.to_thread(remove_tree, target)
            await in_thread(target.parent.mkdir, parents=True, exist_ok=True)
            await in_thread(tree.rename, target)
        return backup["series"]

    async def verify(self, repository: Repository, snapshot: str) -> Verified:
        """Restore a backup to a scratch directory and compare it with the checksum taken when it was made. Raises
        Invalid if it cannot be restored or differs. Without room for that, all its data is read and discarded."""
        backup, size = await self._choose_and_measure(repository, snapshot)
        try:
            async with self._restored(repository, backup, size) as tree:
                if backup["checksum"] and backup["checksum"] != await compute_checksum(tree):
                    raise Invalid(
                        f"backup {backup['id'][:8]} is damaged: it restores different content than the volume had"
                    )
        except NoSpace:
            await read_snapshot(repository, backup["id"])
        return {"backup": backup, "size": size}

    @asynccontextmanager
    async def _restored(
        self, repository: Repository, backup: Backup, size: int, meter: Meter | None = None, *options: str
    ) -> AsyncGenerator[Path]:
        async with self._scratch(1) as (directory,):
            await self._make_room(size, f"the restore of backup {backup['id'][:8]}")
            if meter:
                meter.phase, meter.total = "downloading", size
            await self._run(
                repository,
                directory,
                "restore",
                "--no-lock",
                backup["id"],
                "--target",
                ".",
                "--verify",
                *options,
                meter=meter,
            )
            if not await in_thread(_is_real_directory, directory / MIRROR):
                raise NotFound(f"backup {backup['id'][:8]} does not contain volume {repository.volume}")
            yield directory / MIRROR

    async def _choose_and_measure(self, repository: Repository, snapshot: str) -> tuple[Backup, int]:
        """Return the backup and its size in bytes."""
        listing = await self._list_snapshots(repository, "--tag", repository.volume)
        backup = choose_backup(select_visible(listing, repository), snapshot, repository.series)
        size = find_size(listing, repository.volume, backup["id"])
        return backup, await self._size(repository, backup["id"]) if size is None else size

    async def _size(self, repository: Repository, id: str) -> int:
        stats = await self._run(repository, Path("/"), "stats", "--no-lock", "--json", id)
        return int(json.loads(stats.strip().splitlines()[-1]).get("total_size", 0))

    async def list(self, repository: Repository) -> Sequence[Backup]:
        """Return the backups of the volume named `repository.volume`, oldest first. They include the backups of any
        earlier volume that had the same name, unless it was outside this volume's stack."""
        return select_visible(await self._list_snapshots(repository, "--tag", repository.volume), repository)

    @asynccontextmanager
    async def _scratch(self, count: int) -> AsyncGenerator[Sequence[Path]]:
        """Provide `count` temporary directories on the volumes' file system.

        They are deleted in the background, which takes seconds for many files. If the agent crashes, the next agent
        removes them.
        """
        directories = [self._root / f".{RandomIds().new_id()}.backup" for _ in range(count)]
        try:
            for directory in directories:
                await in_thread(directory.mkdir, mode=0o700, parents=True)
            yield directories
        finally:
            for directory in directories:
                self.deletions.start(_delete_scratch(directory))

    async def _run(
        self, repository: Repository, directory: Path, *arguments: str, meter: Meter | None = None
    ) -> str:
        return await run_restic(repository, self._root.parent / "restic", directory, *arguments, meter=meter)


async def _capture(tags: Mapping[Upload, Sequence[str]], freeze: Freeze) -> datetime:
    """Capture the uploads in one pause. They have every write before the time that is returned, and none after it."""
    try:
        async with freeze() as saved_at:
            moment = datetime.fromtimestamp(saved_at, UTC) if saved_at else datetime.now(UTC)
            await run_all(upload.capture(moment, own) for upload, own in tags.items())
    except BaseException:
        await unbroken(run_all(upload.withdraw() for upload in tags if isinstance(upload, LiveUpload)))
        raise
    return moment


async def _delete_scratch(directory: Path) -> None:
    with suppress(OSError):  # the new name only tells it from a backup that still runs
        directory = await in_thread(directory.rename, directory.with_suffix(".removed"))
    await asyncio.to_thread(remove_tree, directory)


def _is_real_directory(path: Path) -> bool:
    """Whoever can write to the repository can put a symlink in the volume's place, which a container would mount."""
    return not path.is_symlink() and path.is_dir()


def _access(repository: Repository) -> _Access:
    return repository.to, repository.secret


def _select_kept(group: _ListedGroup, now: float) -> set[float]:
    """Return the times of the moments that any of the group's volumes keeps."""
    kept: set[float] = set()
    for volume, snapshots in group:
        kept |= select_kept_times(snapshots, volume.keep, now)
        kept |= select_log_bases(snapshots, volume.log_retention, now)
    return kept


def _list_kept(groups: Sequence[_ListedGroup], kept: Sequence[set[float]]) -> Mapping[str, Sequence[str]]:
    return {
        volume.repository.volume: [snapshot.id for snapshot in snapshots if snapshot.time in times]
        for group, times in zip(groups, kept, strict=True)
        for volume, snapshots in group
    }
