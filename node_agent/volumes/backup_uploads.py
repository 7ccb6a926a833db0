"""The two ways in which restic gets a volume's state at one moment: from a local copy, or during the pause.

Both let restic skip the files that this node's last backup of the volume has, unless there is any doubt."""

import hashlib
import json
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from decimal import Decimal
from pathlib import Path

from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.backup_listing import CHECKSUM, HOST, SIZE, draft_tag
from node_agent.volumes.checksums import Content, FileHashes
from node_agent.volumes.copy import VolumeSender
from node_agent.volumes.mirror import MIRROR, Mirror
from node_agent.volumes.programs import jailed, wait_for_success
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import SystemClock
from pyswarm.restic.meter import Meter
from pyswarm.restic.repository import Repository, run_restic

HASHES_LIFETIME = 40 * 86_400.0
"""Seconds for which a node keeps the file hashes of a volume that it no longer backs up."""
_EXACT_TIMES = ("ext4", "xfs", "btrfs")
"""The file systems on which the first write to a flushed page is known to change the file's ctime."""
_MAX_DRAFTS, _SHORT_DRAFT = 3, 10.0
"""A draft that takes more seconds is repeated, because its changes would otherwise be uploaded during the pause."""
_INCOMPLETE = "at least one source file could not be read"
_BIND = f"""
mount --no-mtab --bind "$1" {MIRROR}
mount --no-mtab -o remount,bind,ro,nodev,nosymfollow {MIRROR}
shift
exec "$@"
"""
"""Runs a command that sees a volume in the place of its copy. No link or device leads out of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A volume to upload, and the node's directories for that."""

    repository: Repository
    data: Path
    directory: Path
    """A scratch directory, in which restic runs."""
    others: Sequence[str]
    """The directories of files in `directory` that the backup has beside the volume."""
    state: Path
    """The agent's directory."""
    meter: Meter


class Upload(ABC):
    """One volume's backup. Its steps are `prepare`, `capture` and `finish`, which raise Invalid."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._repository = repository = source.repository
        self._hashes = FileHashes(source.directory)
        key = json.dumps([repository.to, repository.volume, repository.series]).encode()
        self._record = source.state / "backup-hashes" / hashlib.sha256(key).hexdigest()
        self._parent: str | None = None
        """The snapshot that has the content which `_hashes` describes."""
        self._began = 0
        """`Pass.began` of the last flush."""

    @abstractmethod
    async def prepare(self) -> None:
        """Do most of the work while the volume's containers run."""

    @abstractmethod
    async def capture(self, moment: datetime, tags: Sequence[str]) -> None:
        """Take the volume's state while they are paused."""

    @abstractmethod
    async def finish(self) -> str:
        """Return the id of the backup, once it is complete."""

    async def _hash_first(self, tree: Path, listing: Path) -> Content:
        """Hash what has changed since the last backup."""
        self._parent = await in_thread(self._hashes.load, self._record)
        is_exact = await in_thread(disk.filesystem_type, self._source.data) in _EXACT_TIMES
        content = await self._hashes.update(tree, listing, self._began, read_all=not is_exact)
        if content.has_hidden_change:
            self._parent = None
        return content

    async def _skipping_unchanged(self, upload: Callable[[str], Awaitable[str]]) -> str:
        if self._parent:
            with suppress(Invalid):  # the parent may have been pruned, or the destination has lost its data
                return await upload(f"--parent={self._parent}")
        return await upload("--force")

    async def _save(self, moment: datetime, tags: Sequence[str], content: Content, *options: str) -> str:
        size = content.size + await in_thread(self._measure_others)
        tags = [*tags, CHECKSUM + content.checksum, f"{SIZE}{size}"]
        at = f"--time={moment:%Y-%m-%d %H:%M:%S.%f}"
        output = await self._back_up(tags, at, *options, MIRROR, *self._source.others)
        return str(json.loads(output.strip().splitlines()[-1])["snapshot_id"])

    def _measure_others(self) -> int:
        directories = (self._source.directory / name for name in self._source.others)
        return sum(file.stat().st_size for directory in directories for file in directory.iterdir())

    async def _back_up(self, tags: Sequence[str], *arguments: str) -> str:
        meter, options = self._source.meter, (f"--tag={tag}" for tag in tags)
        meter.phase, meter.done, meter.total = "uploading", 0, 0
        return await self._run("backup", "--json", *HOST, *options, *arguments, meter=meter)

    async def _run(self, *arguments: str, meter: Meter | None = None) -> str:
        cache, directory = self._source.state / "restic", self._source.directory
        return await run_restic(self._repository, cache, directory, *arguments, meter=meter)

    def _remember(self, snapshot: str) -> None:
        with suppress(OSError):  # the backup is good, and the next one can start from older hashes or none
            self._hashes.save(self._record, snapshot)
            for record in self._record.parent.iterdir():
                if record.stat().st_mtime < SystemClock().now() - HASHES_LIFETIME:
                    record.unlink()


class CopyUpload(Upload):
    """Uploads a local copy, so that the pause does not depend on the destination."""

    def __init__(self, source: Source) -> None:
        super().__init__(source)
        self._mirror = Mirror(source.data, source.directory)
        self._labels: tuple[datetime, Sequence[str]] | None = None

    async def prepare(self) -> None:
        self._began = await self._mirror.copy_all()

    async def capture(self, moment: datetime, tags: Sequence[str]) -> None:
        await self._mirror.copy_changes()
        self._labels = moment, tags

    async def finish(self) -> str:
        assert self._labels is not None, "`capture` comes first"
        moment, tags = self._labels
        content = await self._hash_first(self._mirror.tree, self._mirror.listing)
        # Each copy has new inodes and ctimes.
        snapshot = await self._skipping_unchanged(
            lambda parent: self._save(moment, tags, content, parent, "--ignore-inode", "--ignore-ctime")
        )
        await in_thread(self._remember, snapshot)
        return snapshot


class LiveUpload(Upload):
    """Needs no room for a copy. restic first uploads the running volume as a draft, which no listing shows and pruning
    deletes. During the pause it makes the backup, for which it reads only the files that changed since."""

    def __init__(self, source: Source) -> None:
        super().__init__(source)
        unshared = ("unshare", "--mount", "--propagation", "slave", "--")
        launcher = (*unshared, "sh", "-e", "-c", _BIND, "sh", str(source.data))
        self._repository = replace(source.repository, launcher=launcher)
        self._sender = VolumeSender(source.data, source.directory / "sent")
        self._listing = self._sender.list_of("1")
        self._snapshot: str | None = None

    async def prepare(self) -> None:
        await in_thread((self._source.directory / MIRROR).mkdir)
        for number in range(_MAX_DRAFTS):
            started = time.monotonic()
            if number:
                await self._mark_changed_files()
            async with self._sender.prepare_pass("1") as prepared:
                assert prepared.began is not None, "it is no snapshot"
                self._began = prepared.began
            if number:
                await self._hashes.update(self._source.data, self._listing, self._began)
            else:
                await self._hash_first(self._source.data, self._listing)
            self._parent = await self._skipping_unchanged(self._draft)
            if time.monotonic() - started < _SHORT_DRAFT:
                return

    async def _draft(self, parent: str) -> str:
        tags = (draft_tag(self._repository), self._source.directory.name)
        try:
            await self._back_up(tags, parent, MIRROR)
        except Invalid as error:
            if _INCOMPLETE not in str(error):  # files may vanish meanwhile
                raise
        drafts = json.loads(await self._run("snapshots", "--no-lock", "--json", f"--tag={tags[1]}"))
        return max(drafts, key=lambda draft: parse_rfc3339(draft["time"]))["id"]

    async def _mark_changed_files(self) -> None:
        """Give a new ctime to each file that was written during the last draft, so that restic reads it again. A second
        write through mmap may have left its times as they are in the draft."""
        since = f"@{Decimal(self._began - 1).scaleb(-9)}"
        find = ("find", ".", "-ignore_readdir_race", "-type", "f", "-newerct", since)
        touch = ("-exec", "touch", "-a", "--no-create", "--no-dereference", "{}", "+")
        async with jailed(self._source.data, self._source.directory, *find, *touch) as process:
            await wait_for_success(process)

    async def capture(self, moment: datetime, tags: Sequence[str]) -> None:
        await self._mark_changed_files()
        async with self._sender.prepare_pass("1", in_use=False):
            content = await self._hashes.update(self._source.data, self._listing, self._began)
        self._snapshot = await self._save(moment, tags, content, f"--parent={self._parent}")

    async def finish(self) -> str:
        assert self._snapshot is not None, "`capture` comes first"
        await in_thread(self._remember, self._snapshot)
        return self._snapshot

    async def withdraw(self) -> None:
        """Delete the backup, if it was made, because the pause has failed and it may not be from one moment."""
        if self._snapshot is not None:
            with suppress(Invalid):  # the pause's error is the one to report
                await self._run("forget", self._snapshot)
