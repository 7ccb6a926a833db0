"""Parses the options of `backup --to`, and prints the outcome of `--to`, `--off` and `--now`."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from cli.app import show_warning
from cli.backups.rendering import rendering
from cli.parsing import text_input
from pyswarm.api import SetUpBackupsRequest
from pyswarm.docker import human
from pyswarm.docker.time_parsing import seconds_text
from pyswarm.errors import Invalid
from pyswarm.operations.backups.on_request import back_up_cluster
from pyswarm.operations.backups.setup import set_up_backups, turn_off_backups
from pyswarm.rules.backups.retention import describe_keep
from pyswarm.rules.volumes.backup_rules import KEEP_ALL
from pyswarm.specs import DataBackupSpec
lazy from pyswarm.client import Client


def request_of(
    to: str,
    secret: str,
    secret_file: Path | None,
    every: float | None,
    keep: Sequence[str],
    *,
    point_in_time: float | None = None,
    new_repository: bool,
) -> SetUpBackupsRequest:
    """Convert the options of `backup --to` to a request."""
    if secret and secret_file is not None:
        raise click.UsageError("specify either --secret or --secret-file")
    if not to or every == 0:
        raise click.UsageError(
            "--to and --every cannot be empty or 0: `pyswarm backup --off` stops the backups"
        )
    data = text_input.read_bytes(secret_file, "--secret-file") if secret_file is not None else b""
    if secret_file is not None and not data:
        raise Invalid(f"--secret-file: {secret_file} is empty: it needs a line RESTIC_PASSWORD=...")
    schedule = DataBackupSpec(every=every or 0.0, keep=_retention(keep), point_in_time=point_in_time or 0.0)
    return SetUpBackupsRequest(
        to=to,
        secret=secret,
        secret_data=data,
        schedule=schedule,
        new_repository=new_repository,
        ends_point_in_time=point_in_time == 0,
    )


def _retention(values: Sequence[str]) -> Mapping[str, str]:
    if list(values) == ["all"]:
        return KEEP_ALL
    rules = [rule.strip().partition("=") for value in values for rule in value.split(",")]
    if not all(equals for _, equals, _ in rules):
        raise click.UsageError("--keep takes PERIOD=COUNT, such as daily=7,weekly=4, or `all`")
    return {period: count for period, _, count in rules}


async def turn_on(client: Client, request: SetUpBackupsRequest) -> None:
    done = await set_up_backups(client, request)
    every = re.sub(r"(?<=[hm])(0m)?0s$", "", seconds_text(done.schedule.every))
    span = human.duration(done.schedule.point_in_time).lower()
    log = (
        f"PostgreSQL's log is sent continuously if its data is in a volume, and kept for {span}.\n"
        if done.schedule.point_in_time
        else ""
    )
    click.echo(
        "Backups are on. The state is backed up after each change, and built images when services use them.\n"
        f"Volumes are backed up every {every}, keeping {describe_keep(done.schedule.keep)}.\n{log}\n"
        "Keep these outside the cluster, because nothing can be restored without them:\n"
        f"  - the destination, {request.to}\n"
        f"  - the content of the secret {done.secret}, with its RESTIC_PASSWORD"
    )
    if request.to.startswith("sftp:"):
        click.echo("  - an SSH key for the server")
    click.echo(
        f"\nTo restore on a new machine: pyswarm restore --from {request.to} --secret-file FILE --take-over\n"
        "To wait for a complete backup: pyswarm backup --now"
    )
    for warning in done.warnings:
        show_warning(warning)


async def turn_off(client: Client) -> None:
    done = await turn_off_backups(client)
    click.echo("The cluster's backups are off. Existing backups stay at the destination.")
    if done.secret:
        click.echo(f"The secret {done.secret} stays too, because its password opens them.")
    if own := ", ".join(volume.spec.name for volume in done.still_backed_up):
        click.echo(f"These volumes keep their own settings: {own}")


async def recreate_data_repository(client: Client) -> None:
    """Create the data repository again if the cluster uses one, and it has vanished."""
    if (await client.cluster()).spec.data_backup is not None:
        await client.set_up_backups(SetUpBackupsRequest(new_repository=True))
        click.echo("The repository for volumes and images is ready.")


async def back_up_now(client: Client) -> None:
    async with rendering() as render:
        await back_up_cluster(client, render)
