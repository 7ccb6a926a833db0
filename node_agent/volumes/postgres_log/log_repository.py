"""The restic repository with one volume's log. No other volume uses it, so no backup or pruning holds the log up.

A window's snapshot has a file for each upload, whose name is the position of its first byte."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode

from node_agent.volumes.backup import backups_of
from pyswarm.api.node_commands import LogRequest
from pyswarm.errors import Invalid
from pyswarm.restic.repository import (
    Repository,
    check_repository,
    forget_arguments,
    is_missing,
    repair_index,
    run_restic,
)
from pyswarm.rules.backups.log_windows import LogSource, Window

_HOST = "--host=pyswarm-log"
_KNOWN_LAYOUT = "--option=s3.layout=default"
"""Saves restic 0.14 two listings, for which object stores charge."""
_FRUGAL = "GOMAXPROCS=1\nGOGC=20\n"
"""restic runs beside the database all day. The user's own lines come later, and so win."""


def piece_name(position: int) -> str:
    return f"{position:016X}"


@dataclass(frozen=True, slots=True)
class LogRepository:
    request: LogRequest[Any]
    cache: Path

    @property
    def _repository(self) -> Repository:
        return Repository(
            to=self.request.log_to, secret=_FRUGAL + self.request.secret, volume=self.request.name
        )

    async def open(self) -> None:
        """Remove stale locks, or create the repository. Raises Invalid."""
        try:
            await self._run("unlock")
        except Invalid as error:
            if not is_missing(error):
                raise
            # Without this, a new repository would hide a share that is not mounted.
            await check_repository(backups_of(self.request), read_only=True)
            await self._run("init")
        else:
            await repair_index(self._repository, self.cache)

    async def list(self) -> Sequence[Window]:
        entries = json.loads(await self._run("snapshots", "--no-lock", "--json", _HOST) or "[]") or ()
        return [window for entry in entries if (window := _parse(entry))]

    async def save(self, window: Window, directory: Path) -> Window:
        """Upload a window's files. Those that its earlier snapshot has are not read again."""
        fields = asdict(window)
        del fields["snapshot"]
        tag = urlencode({**fields.pop("source"), **fields})
        parent = f"--parent={window.snapshot}" if window.snapshot else "--force"
        options = ("--json", _HOST, _KNOWN_LAYOUT, f"--tag={tag}", parent)
        output = await self._run("backup", *options, ".", directory=directory)
        return replace(window, snapshot=json.loads(output.strip().splitlines()[-1])["snapshot_id"])

    async def load(self, window: Window, directory: Path) -> None:
        arguments = ("restore", "--no-lock", "--target=.", "--", window.snapshot)
        await run_restic(
            replace(self._repository, secret=self.request.secret), self.cache, directory, *arguments
        )

    async def delete(self, windows: Sequence[Window]) -> None:
        if windows:
            await self._run(*forget_arguments([window.snapshot for window in windows]))

    async def _run(self, *arguments: str, directory: Path = Path("/")) -> str:
        return await run_restic(self._repository, self.cache, directory, *arguments, retry=False)


def _parse(entry: Mapping[str, Any]) -> Window | None:  # Any: restic's JSON
    """Returns None for a snapshot that `save` has not made."""
    try:
        fields = dict(parse_qsl(entry["tags"][0], keep_blank_values=True))
        source = LogSource(
            system=int(fields["system"]),
            timeline=int(fields["timeline"]),
            segment_size=max(int(fields["segment_size"]), 1 << 20),
        )
        return Window(
            **{name: fields[name] for name in ("history", "series", "generation", "directory", "tail")},
            source=source,
            start=int(fields["start"]),
            end=int(fields["end"]),
            at=float(fields["at"]),
            snapshot=entry["id"],
        )
    except LookupError, ValueError:
        return None
