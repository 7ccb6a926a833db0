"""Turns downloaded windows into the segment files that PostgreSQL replays. All calls block."""

import os
import re
from dataclasses import dataclass
from pathlib import Path

from node_agent.storage import confined
from pyswarm.errors import Invalid
from pyswarm.rules.backups.log_windows import LogSource, Window, format_position
from pyswarm.rules.databases.log_scripts import FETCHED_LOG, SPOOL

_PIECE = re.compile("[0-9A-F]{16}")
_CHUNK = 1 << 20


@dataclass(slots=True)
class Segments:
    directory: Path
    """An empty one, which no container can reach."""
    source: LogSource
    end: int
    """The position up to which the files are written. At first, the start of a segment."""

    def add(self, window: Window, pieces: Path) -> None:
        """Append what a window adds. Raises Invalid if it lacks a part. Any node can have forged its files."""
        for name in sorted(path.name for path in pieces.iterdir() if _PIECE.fullmatch(path.name)):
            if (overlap := self.end - int(name, 16)) < 0:
                break
            with confined.entry(pieces / name) as pinned, confined.open_regular(pinned) as piece:
                piece.seek(overlap)
                while data := piece.read(min(_CHUNK, self._room)):
                    with (self.directory / self.source.segment_name(self.end)).open("ab") as segment:
                        self.end += segment.write(data)
        if self.end != window.end:
            raise Invalid(f"the log at the destination is damaged near {format_position(self.end)}")

    @property
    def _room(self) -> int:
        return self.source.segment_size - self.end % self.source.segment_size

    def hand_over(self, volume: Path, data_directory: str) -> str:
        """Move the files into a data directory, and give them to its owner, whose `UID:GID` is returned."""
        with confined.pinned(volume, f"{data_directory}/.") as data:
            if data is None:
                raise Invalid(f"the backup lacks the database's directory {data_directory}")
            status = data.stat()
            for path in (*self.directory.iterdir(), self.directory):
                os.chown(path, status.st_uid, status.st_gid)
            confined.remove(data / SPOOL)  # root's, in a base copy that was frozen during a round
            confined.remove(data / FETCHED_LOG)
            self.directory.rename(data / FETCHED_LOG)
        return f"{status.st_uid}:{status.st_gid}"
