"""A volume's backups, made and read by restic: encrypted, each one with what is new alone. Or all of it in an archive.

What is backed up is the volume as it is at one moment, which is put aside first: nobody stands still for the network.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from node_agent.volumes.copy import Still, VolumeReceiver, VolumeSender
from node_agent.volumes.store import remove_tree
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid, MissingProgram, NotFound
from pyswarm.specs import KEEP

_VARIABLE = re.compile(r"((RESTIC|AWS|B2|AZURE|GOOGLE|OS|ST|RCLONE)_[A-Z0-9_]+|GOGC|GOMEMLIMIT|GOMAXPROCS)\Z")
"""Those that restic reads, and those of Go's that bound its memory."""
_TREE = "volume"
"""The directory under which each backup has the volume."""
_SERIES = "pyswarm:series="
"""Prefix of the tag that names a backup's series. No volume name contains a colon."""
_PROVISIONAL = "pyswarm:provisional"
"""Tag of a backup that `latest` skips: a new volume made it while older backups were waiting to be restored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repository:
    """Where a volume's backups are."""

    to: str
    secret: str = field(repr=False)
    """Lines NAME=value for restic's environment."""
    volume: str
    series: str = ""
    """See `pyswarm.objects.VolumeBackups.series`."""

    @property
    def own(self) -> tuple[str, ...]:
        """restic's flags that mark this volume's backups, and choose them among others."""
        return ("--host", "pyswarm", "--tag", self.volume)

    def environment(self, cache: Path) -> Mapping[str, str]:
        """Raises Invalid for a line that is none of restic's variables."""
        found = {"PATH": os.environ.get("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"), "HOME": "/root"}
        for number, line in enumerate(map(str.strip, self.secret.removeprefix("\ufeff").splitlines()), 1):
            if not line or line.startswith("#"):
                continue
            name, equals, value = line.partition("=")
            if not equals or not _VARIABLE.match(name):
                raise Invalid(
                    f"line {number} of the backup's secret is not NAME=value with a variable of restic's"
                )
            found[name] = value
        if not any(name.startswith("RESTIC_PASSWORD") for name in found):
            raise Invalid("the backup's secret has no RESTIC_PASSWORD, under which the backups are encrypted")
        return {**found, "RESTIC_REPOSITORY": self.to, "RESTIC_CACHE_DIR": str(cache)}


class VolumeBackups:
    """restic on this node."""

    def __init__(self, root: Path) -> None:
        """`root` is the directory of the node's volumes."""
        self._root = root

    async def save(
        self,
        repository: Repository,
        data: Path,
        still: Still,
        keep: Mapping[str, str],
        *,
        provisional: bool = False,
    ) -> str:
        """Back the volume up as it is at one moment, apply `keep` to its own series, and return the backup's id.

        A `provisional` backup does not become the `latest` if another series has backups under the volume's name.
        """
        async with self._room(repository.volume) as room:
            await _put_aside(data, room, still)
            await self._begin(repository, room)
            tags = f"{repository.volume},{_SERIES}{repository.series}"
            own = ("--host", "pyswarm", "--tag", tags)
            if provisional and any(
                _series(each) != repository.series for each in await self.list(repository)
            ):
                marks = ("--tag", _PROVISIONAL)
            else:
                marks = ()
            # --force reads every file: a write through mmap can leave both size and mtime unchanged.
            said = await self._run(repository, room, "backup", "--json", "--force", *own, *marks, _TREE)
            last = json.loads(said.strip().splitlines()[-1])
            if keep:
                spans = [f"--keep-{span}={keep[span]}" for span in KEEP if span in keep]
                await self._run(repository, room, "forget", *own, "--group-by", "host", *spans, "--prune")
        return str(last["snapshot_id"])

    async def archive(self, name: str, data: Path, still: Still) -> AsyncGenerator[bytes]:
        """The volume as it is at one moment, as a tar archive."""
        async with self._room(name) as room:
            await _put_aside(data, room, still)
            async with aclosing(VolumeSender(room / _TREE, room / "archive").send("1")) as pieces:
                async for _, piece in pieces:
                    yield piece

    async def load(self, repository: Repository, snapshot: str, target: Path) -> str:
        """Restore a backup, or the `latest`, to `target` and return its series. Raises NotFound when there is none."""
        async with self._room(repository.volume) as room:
            chosen = await self._named(repository, snapshot)
            await self._run(
                repository, room, "restore", "--no-lock", chosen["id"], "--target", str(room), "--verify"
            )
            if not (room / _TREE).is_dir():
                raise NotFound(f"volume {repository.volume}: the backup {snapshot!r} has nothing of it")
            await asyncio.to_thread(remove_tree, target)
            target.parent.mkdir(parents=True, exist_ok=True)
            (room / _TREE).rename(target)
        return _series(chosen)

    async def _named(self, repository: Repository, snapshot: str) -> Mapping[str, Any]:
        """Find one of this volume's backups: restic would take that of any volume's. Raises NotFound."""
        all_ = sorted(await self.list(repository), key=lambda each: parse_rfc3339(each["time"]))
        confirmed = [each for each in all_ if _PROVISIONAL not in each["tags"]] or all_
        found = (
            confirmed[-1:]
            if snapshot in ("", "latest")
            else [s for s in all_ if s["id"].startswith(snapshot)]
        )
        if len(found) != 1:
            last = ", ".join(f"{each['short_id']} ({each['time'][:16]})" for each in all_[-5:]) or "none"
            raise NotFound(
                f"{len(found) or 'none'} of its backups are called {snapshot!r}; the last ones: {last}"
            )
        return found[0]

    async def list(self, repository: Repository) -> Sequence[Mapping[str, Any]]:
        """The volume's backups, as restic tells of them."""
        said = await self._run(repository, self._root, "snapshots", "--no-lock", "--json", *repository.own)
        return json.loads(said or "[]")

    @asynccontextmanager
    async def _room(self, name: str) -> AsyncGenerator[Path]:
        """A directory beside the volume's data, on their file system."""
        room = self._root / f".{name}.backup"
        await asyncio.to_thread(remove_tree, room)
        room.mkdir(mode=0o700, parents=True)
        try:
            yield room
        finally:
            await asyncio.to_thread(remove_tree, room)

    async def _begin(self, repository: Repository, directory: Path) -> None:
        """Have a repository there, without the locks that a node left there when it died."""
        try:
            await self._run(repository, directory, "cat", "--no-lock", "config")
            await self._run(repository, directory, "unlock")
        except Invalid as error:
            if "Is there a repository" not in str(error):  # its exit codes differ from release to release
                raise
            await self._run(repository, directory, "init")

    async def _run(self, repository: Repository, directory: Path, *words: str) -> str:
        """What restic says. Raises Invalid with its reason."""
        program = shutil.which("restic")
        if program is None:
            raise MissingProgram("restic", "restic", "it makes the backups of volumes")
        process = await asyncio.create_subprocess_exec(
            *(program, "--quiet", *words),
            cwd=directory,
            env=repository.environment(self._root.parent / "restic"),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            output, complaint = await process.communicate()
        finally:
            if process.returncode is None:
                process.terminate()
                await process.wait()
        if process.returncode:
            lines = complaint.decode(errors="replace").strip().splitlines()
            raise Invalid("restic: " + ("; ".join(lines[-3:]) or f"ended with code {process.returncode}"))
        return output.decode(errors="replace")


def _series(snapshot: Mapping[str, Any]) -> str:
    """Return the series of a restic snapshot; "" for one made before 0.3.0."""
    return next((tag.removeprefix(_SERIES) for tag in snapshot["tags"] if tag.startswith(_SERIES)), "")


async def _put_aside(data: Path, room: Path, still: Still) -> None:
    """The volume of one moment: in two passes, of which the second is short."""
    sender, receiver = VolumeSender(data, room / "sent"), VolumeReceiver(room / _TREE, room / "receiving")
    if await sender.clone(room / _TREE, still):
        return
    await receiver.receive(sender.send("1"), whole=True)
    await receiver.receive(sender.send("2", "1", still), whole=False)
