"""Reads single files and directories of a volume's backups."""

import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from node_agent.volumes.backup import DUMPS, VolumeBackups
from node_agent.volumes.mirror import MIRROR
from pyswarm.api.node_commands import Backup, Extracted
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid, NotFound
from pyswarm.restic.repository import Repository, stream_restic
from pyswarm.rules.volumes.backup_rules import choose_backup

_SEARCHED_BACKUPS = 20
"""How far back a missing dump is looked for. Each backup takes a run of restic."""


@dataclass(frozen=True, slots=True)
class BackupFiles:
    _backups: VolumeBackups
    _cache: Path

    async def extract(
        self,
        repository: Repository,
        snapshot: str,
        path: str,
        send: Callable[[bytes], Awaitable[None]],
        *,
        dump: bool = False,
    ) -> Extracted:
        """Pass a file of a backup to `send`, or a directory as a tar archive. Nothing is stored on this node. Raises
        NotFound if the backup lacks `path`, and Invalid if it is of another kind. With `dump`, it names a service."""
        if "\0" in path or ".." in path.split("/"):
            raise Invalid(f"invalid path {path!r}: name a file or directory within the volume, without `..`")
        backups = await self._backups.list(repository)
        backup = choose_backup(backups, snapshot, repository.series)
        inside = str(PurePosixPath("/", DUMPS if dump else MIRROR, path.lstrip("/")))
        entry = await self._entry(repository, backup["id"], inside)
        if entry is None:
            wanted = f"a dump of {path}" if dump else path
            older = [
                each
                for each in backups
                if each["series"] == backup["series"] and each["time"] < backup["time"]
            ]
            if dump and (other := await self._find_newest_with(repository, older, inside)):
                wanted += f": the last one before it that does is `--snapshot {other['id'][:8]}`"
            raise NotFound(
                f"backup {backup['id'][:8]} of volume {repository.volume} does not contain {wanted}"
            )
        if entry["type"] not in ("file", "dir"):
            raise Invalid(f"{path} is a {entry['type']}: name a file, or the directory that contains it")
        async with aclosing(self._stream(repository, "dump", "--no-lock", backup["id"], inside)) as chunks:
            async for chunk in chunks:
                await send(chunk)
        return {
            "backup": backup,
            "directory": entry["type"] == "dir",
            "mode": entry.get("mode", 0) & 0o777,
            "modified": parse_rfc3339(entry["mtime"]),
        }

    async def _find_newest_with(
        self, repository: Repository, backups: Sequence[Backup], path: str
    ) -> Backup | None:
        for backup in reversed(backups[-_SEARCHED_BACKUPS:]):
            if await self._entry(repository, backup["id"], path) is not None:
                return backup
        return None

    async def _entry(self, repository: Repository, id: str, path: str) -> Mapping[str, Any] | None:
        """Return restic's JSON for a path. restic goes on to list a directory's entries, which may be millions."""
        rest = b""
        async with aclosing(self._stream(repository, "ls", "--no-lock", "--json", id, path)) as chunks:
            async for chunk in chunks:
                *lines, rest = (rest + chunk).split(b"\n")
                for entry in map(json.loads, lines):
                    if entry.get("path") == path:
                        return entry
        return None

    def _stream(self, repository: Repository, *arguments: str) -> AsyncGenerator[bytes]:
        return stream_restic(repository, self._cache, *arguments)
