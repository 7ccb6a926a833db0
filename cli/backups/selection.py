"""The options by which a command selects a volume's backup."""

import click

from cli.app import current_app
from pyswarm.errors import Invalid
from pyswarm.rules.backups import times
from pyswarm.rules.backups.reference import LATEST, BackupReference

snapshot_option = click.option(
    "--snapshot", default=LATEST, show_default=True, help="ID of the restore point."
)
at_option = click.option(
    "--at",
    metavar="TIME",
    help="Use the newest data at or before this time, such as 14:32, 'yesterday 18:00' or 36h (ago).",
)


def parse_time(text: str) -> float:
    """Return the Unix time that --at names. Raises Invalid."""
    try:
        return times.parse_time(text, current_app().now())
    except Invalid as error:
        raise Invalid(f"--at: {error}") from None


def selected_backup(snapshot: str, at: str | None) -> str:
    """Return the `BackupReference` for the options --snapshot and --at."""
    if at is not None and snapshot != LATEST:
        raise click.UsageError("specify either --snapshot or --at")
    if ":" in snapshot:
        raise Invalid(f"--snapshot: {snapshot!r} is not a backup's id")
    return str(BackupReference(snapshot=snapshot, at=None if at is None else int(parse_time(at))))
