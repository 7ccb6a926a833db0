"""Parses the options of `backup --to`, and carries out `--to`, `--off` and `--now`."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TypedDict

import click

from cli.app import show_warning
from cli.backups.rehearsal import warn_if_rehearsal
from cli.backups.rendering import rendering
from cli.backups.results import BackedUp, describe_backups
from cli.output.results import Result
from cli.parsing import text_input
from pyswarm.api import SetUpBackupsRequest
from pyswarm.docker import human
from pyswarm.docker.time_parsing import seconds_text
from pyswarm.errors import Invalid
from pyswarm.next_steps import step
from pyswarm.operations.backups.on_request import BackupIncomplete, back_up_cluster
from pyswarm.operations.backups.setup import set_up_backups, turn_off_backups
from pyswarm.plumbing.url_passwords import mask_passwords
from pyswarm.rules.backups.retention import describe_keep
from pyswarm.rules.volumes.backup_rules import KEEP_ALL
from pyswarm.specs import DataBackupSpec
lazy from pyswarm.client import Client


class BackupsOn(TypedDict):
    destination: str
    secret: str


class BackupsOff(TypedDict):
    still_backed_up: Sequence[str]


class ClusterBackup(BackedUp):
    images: Sequence[str]
    state_saved: bool
    failures: Sequence[str]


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


async def turn_on(client: Client, request: SetUpBackupsRequest) -> Result[BackupsOn]:
    done = await set_up_backups(client, request)
    every = re.sub(r"(?<=[hm])(0m)?0s$", "", seconds_text(done.schedule.every))
    span = human.duration(done.schedule.point_in_time).lower()
    log = (
        f"PostgreSQL's log is sent continuously if its data is in a volume, and kept for {span}.\n"
        if done.schedule.point_in_time
        else ""
    )
    text = (
        "Backups are on. The state is backed up after each change, and built images when services use them.\n"
        f"Volumes are backed up every {every}, keeping {describe_keep(done.schedule.keep)}.\n{log}\n"
        "Keep these outside the cluster, because nothing can be restored without them:\n"
        f"  - the destination, {request.to}\n"
        f"  - the content of the secret {done.secret}, with its RESTIC_PASSWORD"
    )
    if request.to.startswith("sftp:"):
        text += "\n  - an SSH key for the server"
    back_up = step("pyswarm backup --now")
    text += (
        f"\n\nTo restore on a new machine: pyswarm restore --from {request.to} --secret-file FILE --take-over\n"
        f"To wait for a complete backup: {back_up}"
    )
    for warning in done.warnings:
        show_warning(warning)
    data = BackupsOn(destination=mask_passwords(request.to), secret=done.secret)
    return Result(mask_passwords(text), data, text=text, advice=[back_up])


async def turn_off(client: Client) -> Result[BackupsOff]:
    done = await turn_off_backups(client)
    lines = ["The cluster's backups are off. Existing backups stay at the destination."]
    if done.secret:
        lines.append(f"The secret {done.secret} stays too, because its password opens them.")
    if own := [volume.spec.name for volume in done.still_backed_up]:
        lines.append(f"These volumes keep their own settings: {', '.join(own)}")
    return Result("\n".join(lines), BackupsOff(still_backed_up=own))


async def repair(client: Client, take_over: bool, new_repository: bool) -> Result:
    cluster, lines = await client.cluster(), list[str]()
    await client.back_up_state(cluster.id, take_over=take_over, new_repository=new_repository)
    if take_over:
        lines.append(
            "Took over the backups: a further recovery uses those that this cluster makes from now on."
        )
        await warn_if_rehearsal(client)  # the cluster that it succeeds may have been a copy too
    if new_repository:
        lines.append("The state's next backup creates its repository if it is missing.")
        if cluster.spec.data_backup is not None:
            await client.set_up_backups(SetUpBackupsRequest(new_repository=True))
            lines.append("The repository for volumes and images is ready.")
    return Result("\n".join(lines))


async def back_up_now(client: Client) -> Result[ClusterBackup]:
    try:
        async with rendering() as render:
            report, error = await back_up_cluster(client, render), None
    except BackupIncomplete as incomplete:
        report, error = incomplete.report, incomplete
    data = ClusterBackup(
        **describe_backups(report.volumes),
        images=[image.reference for image in report.images],
        state_saved=report.state_saved,
        failures=report.failures,
    )
    return Result(data=data, error=error)
