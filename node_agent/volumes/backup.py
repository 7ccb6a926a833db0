"""Back up, list, verify and restore volumes with restic, or export them as tar archives.

A backup first copies the volumes into a local scratch directory, pausing their containers briefly to get a consistent
snapshot. restic then uploads that copy while the containers run. The restic repository can be on S3, on an SFTP server
or in a directory. Old backups are deleted according to the volume's retention policy (`keep`).
"""

import asyncio
import json
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from node_agent.command_exchange import Exchange
from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.copy import MIRROR, Freeze, VolumeSender, mirror
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.programs import shell
from node_agent.volumes.store import remove_tree
from pyswarm.api.node_commands import Backup, BackupsPruned, BackupsRequest, Transfer, Verified
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid, NotFound
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.restic.meter import Meter
from pyswarm.restic.repository import (
    Repository,
    forget_arguments,
    prepare_repository,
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
from pyswarm.rules.backups.series import descends_from, own_ids, same_writer
from pyswarm.rules.volumes.backup_rules import choose_backup

DUMPS = "dumps"
"""The directory beside a backup's `MIRROR` that has its database dumps, each under its service's name."""
_HOST = ("--host", "pyswarm")
_FULL_ID = re.compile("[0-9a-f]{64}")
_SERIES = "pyswarm:series="
"""Prefix of the restic tag that holds a backup's series. The series identifies the volume that was backed up, which
distinguishes its backups from those of an earlier volume with the same name. The colon in the tag prevents confusion
with a volume name, which never contains one.
"""
_CHECKSUM = "pyswarm:checksum="
"""Prefix of the tag that holds the checksum of the content passed to restic."""
_STACK = "pyswarm:stack="
"""Prefix of the tag that holds the volume's stack, in a repository that all stacks share."""
_MEMBER = "pyswarm:member="
"""Prefix of the tags that each name one volume of `Backup.group`."""
_PROVISIONAL = "pyswarm:provisional"
"""The restic tag that makes a restore of the `latest` backup skip the tagged backup.

When a volume is created with the name of an earlier volume that still has backups in the repository, the new volume's
backups get this tag. Otherwise they would become `latest`, although the user may still want to restore the earlier
volume's data.
"""
_CONTENT = r"""
cd "$1"
{
    find . ! -type s -printf '%y %m %U %G %l %p\0' | sort -z --buffer-size=32M
    find . -type f -print0 | sort -z --buffer-size=32M | xargs -0 -r b2sum -z
} | b2sum --length=128
"""
"""A script that prints a checksum of all names, types, owners, modes, link targets and file contents in a directory."""


_Entry = Mapping[str, Any]  # Any: restic's JSON
_Listing = Mapping[str, Sequence[_Entry]]
"""A repository's snapshots of volumes, under each of their tags."""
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
    listing: _Listing | None = None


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
        meter, pace, timestamp = meter or Meter(), pace or Pace(), datetime.now(UTC)

        @asynccontextmanager
        async def paced_freeze() -> AsyncGenerator[None]:
            nonlocal timestamp
            await pace.report({})
            await pace.wait()
            async with freeze() as saved_at:
                yield
                # The backup has every write before this time, and none after it.
                timestamp = datetime.fromtimestamp(saved_at, UTC) if saved_at else datetime.now(UTC)
            await pace.report({"at": timestamp.timestamp()})

        async with self._scratch(len(jobs)) as directories:
            for job in jobs:
                await self._open(job)  # fail before pausing containers if the repository is unreachable
            for job, directory in zip(jobs, directories, strict=True):
                if job.write_dumps:
                    await in_thread((directory / DUMPS).mkdir)
                    await job.write_dumps(directory / DUMPS, meter)
            await self._mirror(
                [(job.data, each) for job, each in zip(jobs, directories, strict=True)], paced_freeze
            )
            await pace.wait()
            try:
                return [
                    await self._upload(job, each, timestamp, meter)
                    for job, each in zip(jobs, directories, strict=True)
                ]
            except BaseException:  # the repository may be gone or damaged, or have a stale lock
                self._close(jobs)
                raise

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
        return _select_visible(opened.listing, job.repository)

    async def _mirror(self, volumes: Sequence[tuple[Path, Path]], freeze: Freeze) -> None:
        if not await asyncio.to_thread(disk.has_reflinks, self._root):
            need = sum([await disk.usage(data) for data, _ in volumes])
            await disk.make_space(
                self._root, need, "the backup's temporary copy on the home node", self._kept
            )
        await mirror(volumes, freeze)

    async def _upload(self, job: BackupJob, directory: Path, timestamp: datetime, meter: Meter) -> str:
        repository = job.repository
        tags = ["--tag", _CHECKSUM + await _checksum(directory / MIRROR)]
        if repository.stack:
            tags += ["--tag", _STACK + repository.stack]
        if job.generation:
            tags += ["--tag", GENERATION_TAG + job.generation]
        if job.log_mark:
            tags += ["--tag", LOG_TAG + job.log_mark]
        for member in job.group:
            tags += ["--tag", _MEMBER + member]
        if job.requested:
            tags += ["--tag", REQUESTED_TAG]
        if job.provisional and _has_predecessor(await self.list_in_round(job), repository.series):
            tags += ["--tag", _PROVISIONAL]
        # --force reads every file: a write through mmap can leave both size and mtime unchanged.
        options = (
            "--json",
            "--force",
            f"--time={timestamp:%Y-%m-%d %H:%M:%S.%f}",
            *_HOST,
            f"--tag={repository.volume},{_SERIES}{repository.series}",
            *tags,
        )
        meter.phase = "uploading"
        paths = (MIRROR, DUMPS) if job.write_dumps else (MIRROR,)
        output = await self._run(repository, directory, "backup", *options, *paths, meter=meter)
        return str(json.loads(output.strip().splitlines()[-1])["snapshot_id"])

    async def prune(self, *groups: Sequence[Retention], pace: Pace | None = None) -> BackupsPruned:
        """Delete the groups' expired backups, except those that the leader spares through `pace`. restic lists and
        prunes each repository once, and a failure there concerns only the groups that need it.

        A moment that one volume keeps is kept for its whole group, because they are restored together. Backups of other
        volumes with the same names are not touched.
        """
        self._close(volume for group in groups for volume in group)
        pace, now = pace or Pace(), datetime.now(UTC).timestamp()
        listed, errors = await self._list_series([g for g in groups if any(volume.keep for volume in g)])
        kept = [_select_kept(group, now) for group in listed]
        wanted = _list_kept(listed, kept)
        await pace.report({"wanted": wanted})
        spared = {id[:8] for id in await pace.wait()}  # the leader has short ids
        expired: dict[_Access, list[tuple[Repository, str]]] = {}
        for group, times in zip(listed, kept, strict=True):
            times.update(s.time for _, snapshots in group for s in snapshots if s.id[:8] in spared)
            for volume, snapshots in group:
                for snapshot in (s for s in snapshots if s.time not in times):
                    expired.setdefault(_access(volume.repository), []).append(
                        (volume.repository, snapshot.id)
                    )
        for entries in expired.values():
            try:
                await self._run(entries[0][0], self._root, *forget_arguments([id for _, id in entries]))
            except Invalid as error:
                errors |= {repository.volume: str(error) for repository, _ in entries}
        remaining = {name: ids for name, ids in _list_kept(listed, kept).items() if name not in errors}
        return {"wanted": wanted, "remaining": remaining, "errors": errors}

    async def _list_series(
        self, groups: Sequence[Sequence[Retention]]
    ) -> tuple[Sequence[_ListedGroup], dict[str, str]]:
        """Return the groups with their own backups, and by a volume's name why its group is not among them."""
        listings, failures = dict[_Access, _Listing](), dict[_Access, str]()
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
                listed.append(
                    [(v, _select_own(listings[_access(v.repository)], v.repository)) for v in group]
                )
        return listed, errors

    async def _list_snapshots(self, repository: Repository, *selection: str) -> _Listing:
        arguments = ("snapshots", "--no-lock", "--json", *_HOST, *selection)
        listing: dict[str, list[_Entry]] = {}
        for entry in json.loads(await self._run(repository, Path("/"), *arguments) or "[]") or ():
            for tag in set(entry.get("tags") or ()):
                listing.setdefault(tag, []).append(entry)
        return listing

    async def archive(self, volumes: Mapping[str, Path], freeze: Freeze) -> AsyncGenerator[tuple[str, bytes]]:
        """Yield a tar archive of each volume in turn, all from one snapshot, as (volume name, chunk) pairs."""
        async with self._scratch(len(volumes)) as directories:
            await self._mirror(list(zip(volumes.values(), directories, strict=True)), freeze)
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
        async with self._restored(repository, snapshot, meter, f"--exclude=/{DUMPS}") as (backup, tree, _):
            await asyncio.to_thread(remove_tree, target)
            await in_thread(target.parent.mkdir, parents=True, exist_ok=True)
            await in_thread(tree.rename, target)
        return backup["series"]

    async def verify(self, repository: Repository, snapshot: str) -> Verified:
        """Restore a backup to a scratch directory and compare it with the checksum taken when it was made. Raises
        Invalid if it cannot be restored or differs."""
        async with self._restored(repository, snapshot) as (backup, tree, size):
            if backup["checksum"] and backup["checksum"] != await _checksum(tree):
                raise Invalid(
                    f"backup {backup['id'][:8]} is damaged: it restores different content than the volume had"
                )
        return {"backup": backup, "size": size}

    @asynccontextmanager
    async def _restored(
        self, repository: Repository, snapshot: str, meter: Meter | None = None, *options: str
    ) -> AsyncGenerator[tuple[Backup, Path, int]]:
        backup, size = await self._choose_and_measure(repository, snapshot)
        async with self._scratch(1) as (directory,):
            await disk.make_space(directory, size, f"the restore of backup {backup['id'][:8]}", self._kept)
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
                raise NotFound(f"backup {snapshot!r} does not contain volume {repository.volume}")
            yield backup, directory / MIRROR, size

    async def _choose_and_measure(self, repository: Repository, snapshot: str) -> tuple[Backup, int]:
        """Return the backup and its size in bytes. Each restic command first derives the key, which takes about half a
        second, so the two commands run together if `snapshot` is a full id."""
        if not _FULL_ID.fullmatch(snapshot):
            backup = choose_backup(await self.list(repository), snapshot, repository.series)
            return backup, await self._size(repository, backup["id"])
        async with run_concurrently(self._size(repository, snapshot)) as (size,):
            return choose_backup(await self.list(repository), snapshot, repository.series), await size

    async def _size(self, repository: Repository, id: str) -> int:
        stats = await self._run(repository, Path("/"), "stats", "--no-lock", "--json", id)
        return int(json.loads(stats.strip().splitlines()[-1]).get("total_size", 0))

    async def list(self, repository: Repository) -> Sequence[Backup]:
        """Return the backups of the volume named `repository.volume`, oldest first. They include the backups of any
        earlier volume that had the same name, unless it was outside this volume's stack."""
        return _select_visible(await self._list_snapshots(repository, "--tag", repository.volume), repository)

    @asynccontextmanager
    async def _scratch(self, count: int) -> AsyncGenerator[Sequence[Path]]:
        """Provide `count` temporary directories on the volumes' file system.

        If the agent crashes, the next agent removes them.
        """
        async with AsyncExitStack() as stack:
            directories = [self._root / f".{RandomIds().new_id()}.backup" for _ in range(count)]
            for directory in directories:
                stack.push_async_callback(asyncio.to_thread, remove_tree, directory)
                await in_thread(directory.mkdir, mode=0o700, parents=True)
            yield directories

    async def _run(
        self, repository: Repository, directory: Path, *arguments: str, meter: Meter | None = None
    ) -> str:
        return await run_restic(repository, self._root.parent / "restic", directory, *arguments, meter=meter)


def _is_real_directory(path: Path) -> bool:
    """Whoever can write to the repository can put a symlink in the volume's place, which a container would mount."""
    return not path.is_symlink() and path.is_dir()


def _is_visible(snapshot: Mapping[str, Any], repository: Repository) -> bool:
    """A stack's volume reaches that stack's backups, and its own from before it joined a stack."""
    if not repository.stack:
        return True
    if stacks := [tag for tag in snapshot["tags"] if tag.startswith(_STACK)]:
        return stacks == [_STACK + repository.stack]
    own, series = repository.series, _backup(snapshot)["series"]
    return bool(series) and (same_writer(own, series) or descends_from(own, series))


def _access(repository: Repository) -> _Access:
    return repository.to, repository.secret


def _select_visible(listing: _Listing, repository: Repository) -> Sequence[Backup]:
    visible = (entry for entry in listing.get(repository.volume, ()) if _is_visible(entry, repository))
    return sorted(map(_backup, visible), key=lambda backup: backup["time"])


def _select_own(listing: _Listing, repository: Repository) -> Sequence[Snapshot]:
    tags = {_SERIES + id for id in own_ids(repository.series)}
    return [Snapshot.parse(e) for e in listing.get(repository.volume, ()) if not tags.isdisjoint(e["tags"])]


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


def _has_predecessor(backups: Sequence[Backup], series: str) -> bool:
    """Return whether another volume of this name came first. One that came later does not make `series` provisional."""
    own = [each for each in backups if each["series"] == series]
    return len(own) < len(backups) and all(each["provisional"] for each in own)


def _backup(snapshot: Mapping[str, Any]) -> Backup:
    def tag(prefix: str) -> str:
        return next((each.removeprefix(prefix) for each in snapshot["tags"] if each.startswith(prefix)), "")

    return {
        "id": snapshot["id"],
        "time": parse_rfc3339(snapshot["time"]),
        "series": tag(_SERIES),
        "checksum": tag(_CHECKSUM),
        "log_mark": tag(LOG_TAG),
        "provisional": _PROVISIONAL in snapshot["tags"],
        "group": [text.removeprefix(_MEMBER) for text in snapshot["tags"] if text.startswith(_MEMBER)],
    }


async def _checksum(tree: Path) -> str:
    return (await shell(_CONTENT, tree)).split()[0].decode()
