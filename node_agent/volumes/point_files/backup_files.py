"""Reads single files and directories of a volume's backups."""

import json
import re
import stat
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from node_agent.volumes.backup import DUMPS, VolumeBackups
from node_agent.volumes.mirror import MIRROR
from node_agent.volumes.point_files.names import journals_of, relative_name
from pyswarm.api.node_commands import Backup, Extracted, SavedFile
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid, NoSuchFile
from pyswarm.restic.repository import Repository, run_restic, stream_restic
from pyswarm.rules.volumes.backup_rules import choose_backup

_TYPES = {"file": stat.S_IFREG, "dir": stat.S_IFDIR, "symlink": stat.S_IFLNK, "fifo": stat.S_IFIFO}
_FOUND_IN = re.compile(rb'"hits":\d+,"snapshot":"([0-9a-f]{64})"')
"""Matches the end of one snapshot's results in the output of `restic find`. In a name, the quotes would be escaped."""
_FOUND_IN_SIZE = 128


@dataclass(frozen=True, slots=True)
class BackupFiles:
    _backups: VolumeBackups
    _cache: Path

    async def list(
        self, repository: Repository, snapshot: str, path: str
    ) -> AsyncGenerator[Sequence[SavedFile]]:
        """Yield a backup's `path` and all that is below it, in batches. Raises NoSuchFile."""
        backup, is_found = await self._choose(repository, snapshot), False
        async with aclosing(self._list(repository, backup, _inside(MIRROR, path))) as batches:
            async for batch in batches:
                is_found = True
                yield batch
        if not is_found:
            raise _missing(repository, backup, path)

    async def find(self, repository: Repository, path: str, top: str = MIRROR) -> Sequence[Backup]:
        """Return the backups that have `path`, oldest first."""
        arguments = (
            "find",
            "--no-lock",
            "--json",
            f"--tag={repository.volume}",
            _pattern(_inside(top, path)),
        )
        ids, text = set[bytes](), b""
        # The output is one line, which also has all that is below a directory.
        async with aclosing(stream_restic(repository, self._cache, *arguments)) as chunks:
            async for chunk in chunks:
                text = text[-_FOUND_IN_SIZE:] + chunk
                ids.update(_FOUND_IN.findall(text))
        return [backup for backup in await self._backups.list(repository) if backup["id"].encode() in ids]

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
        NoSuchFile, and Invalid if `path` is of another kind. With `dump`, it names a service."""
        inside, backup = _inside(DUMPS if dump else MIRROR, path), await self._choose(repository, snapshot)
        async with aclosing(self._list(repository, backup, inside)) as batches:
            file = next(iter(await anext(batches, ())), None)
        if file is None:
            raise _missing(
                repository, backup, await self._describe_dump(repository, backup, path) if dump else path
            )
        check_extractable(path, file["mode"])
        arguments = ("dump", "--no-lock", backup["id"], inside)
        async with aclosing(stream_restic(repository, self._cache, *arguments)) as chunks:
            async for chunk in chunks:
                await send(chunk)
        return {
            "backup": backup,
            "directory": stat.S_ISDIR(file["mode"]),
            "mode": file["mode"] & 0o777,
            "modified": file["modified"],
        }

    async def download(self, repository: Repository, snapshot: str, name: str, directory: Path) -> None:
        """Restore `name` with its parents and any journals to `MIRROR` in an empty directory."""
        backup = await self._choose(repository, snapshot)
        selection = [f"--include={_pattern(_inside(MIRROR, path))}" for path in (name, *journals_of(name))]
        arguments = ("restore", "--no-lock", backup["id"], "--target=.", "--verify", *selection)
        await run_restic(repository, self._cache, directory, *arguments)

    async def _choose(self, repository: Repository, snapshot: str) -> Backup:
        return choose_backup(await self._backups.list(repository), snapshot, repository.series)

    async def _describe_dump(self, repository: Repository, backup: Backup, service: str) -> str:
        for other in reversed(await self.find(repository, service, DUMPS)):
            if other["series"] == backup["series"] and other["time"] < backup["time"]:
                return (
                    f"a dump of {service}: the last one before it that does is `--snapshot {other['id'][:8]}`"
                )
        return f"a dump of {service}"

    async def _list(
        self, repository: Repository, backup: Backup, inside: str
    ) -> AsyncGenerator[Sequence[SavedFile]]:
        """Yield batches that are not empty. The first file is `inside` itself."""
        arguments, rest = ("ls", "--no-lock", "--json", "--recursive", backup["id"], inside), b""
        async with aclosing(stream_restic(repository, self._cache, *arguments)) as chunks:
            async for chunk in chunks:
                *lines, rest = (rest + chunk).split(b"\n")
                if files := [_describe(entry) for entry in map(json.loads, lines) if "path" in entry]:
                    yield files


def check_extractable(path: str, mode: int) -> None:
    if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
        kind = "symlink" if stat.S_ISLNK(mode) else "special file"
        raise Invalid(f"{path} is a {kind}: name a file, or the directory that contains it")


def _inside(top: str, path: str) -> str:
    return str(PurePosixPath("/", top, relative_name(path)))


def _pattern(path: str) -> str:
    """Return the pattern of restic that matches only this path, and what is below it."""
    return re.sub(r"[\\*?\[]", r"\\\g<0>", path)


def _missing(repository: Repository, backup: Backup, wanted: str) -> NoSuchFile:
    return NoSuchFile(f"backup {backup['id'][:8]} of volume {repository.volume} does not contain {wanted}")


def _describe(entry: Mapping[str, Any]) -> SavedFile:  # Any: restic's JSON
    return {
        "path": entry["path"][1:].partition("/")[2],
        "mode": _TYPES.get(entry["type"], 0) | (entry.get("mode", 0) & 0o777),
        "uid": entry["uid"],
        "gid": entry["gid"],
        "size": entry.get("size", 0),
        "modified": parse_rfc3339(entry["mtime"]),
    }
