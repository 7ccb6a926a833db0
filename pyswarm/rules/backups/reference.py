"""Parses and formats the text by which a request names a backup. Does no I/O.

[VOLUME:]ID
[VOLUME:]latest[@UNIX_TIME]
"""

import re
import shlex
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.next_steps import step
from pyswarm.plumbing.clock import rfc3339

LATEST = "latest"
END_OF_TIME = 99_999_999_999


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


def restore_command(name: str, backup: BackupReference, *, node: str = "", only: bool = False) -> str:
    """Return the command that restores this backup into the volume `name`, for advice that keeps a user's choices."""
    words = ["pyswarm volume restore"]
    if node:
        words += ["--node", node]
    if backup.volume:
        words += ["--from-volume", backup.volume]
    if backup.snapshot != LATEST:
        words += ["--snapshot", backup.snapshot]
    if backup.at is not None:
        words += ["--at", f"{rfc3339(backup.at)[:19]}Z"]
    if only:
        words.append("--only")
    return step(" ".join([*words, shlex.quote(name)]))
