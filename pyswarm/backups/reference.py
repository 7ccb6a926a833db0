"""Parses and formats the text by which a request names a backup. Does no I/O.

    [VOLUME:]ID
    [VOLUME:]latest[@UNIX_TIME]

A manager or agent before 0.5.0 takes the longer forms for an id that matches nothing. It would ignore a field of their
own, and restore the wrong backup."""

from __future__ import annotations

import re
from dataclasses import dataclass

from pyswarm.errors import Invalid

LATEST = "latest"


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupReference:
    snapshot: str = LATEST
    """The start of a backup's id, or `latest`."""
    at: int | None = None
    """For `latest`: ignore the backups that were made after this second, in Unix time."""
    volume: str = ""
    """The name of the volume that was backed up, if it is not the one that is restored."""

    def __str__(self) -> str:
        volume, at = f"{self.volume}:" if self.volume else "", "" if self.at is None else f"@{self.at}"
        return f"{volume}{self.snapshot}{at}"

    @classmethod
    def parse(cls, text: str) -> BackupReference:
        """Raises Invalid if the volume's name is malformed."""
        volume, _, snapshot = text.rpartition(":")
        if volume and not re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}", volume):
            raise Invalid(f"{volume[:80]!r} is not the name of a volume")
        if timed := re.fullmatch(rf"{LATEST}@([0-9]{{1,11}})", snapshot):
            return cls(at=int(timed[1]), volume=volume)
        return cls(snapshot=snapshot or LATEST, volume=volume)
