"""The options by which a command selects a volume's backup."""

from __future__ import annotations

import click

from cli.app import current_app
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import Invalid
from pyswarm.rules.backups.reference import LATEST, BackupReference

at_option = click.option(
    "--at",
    metavar="TIME",
    help="Use the newest backup at or before this time, such as 2026-01-02T15:04:05Z (UTC) or 36h (ago).",
)


def parse_time(text: str) -> int:
    """Return the Unix time that --at names. Raises Invalid."""
    now = current_app().now()
    at = moment(text, now)
    if not 0 < at < now + 86_400:
        raise Invalid(f"--at: {text!r} is not a time in the past")
    return int(at)


def selected_backup(snapshot: str, at: str | None, volume: str = "") -> str:
    """Return the `BackupReference` for the options --snapshot, --at and --from-volume."""
    if at is not None and snapshot != LATEST:
        raise click.UsageError("specify either --snapshot or --at")
    if ":" in snapshot:
        raise Invalid(f"--snapshot: {snapshot!r} is not a backup's id")
    return str(BackupReference(snapshot=snapshot, at=None if at is None else parse_time(at), volume=volume))
