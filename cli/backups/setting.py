"""Sets the cluster's backup destination, turns it off, and backs everything up on request."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.app import current_app, show_warning
from cli.backups import volumes as volume_backup
from compose.units import format_duration
from pyswarm.api import SetUpBackupsRequest
from pyswarm.api.node_commands import ListBackups
from pyswarm.backups.image_rules import pending_images
from pyswarm.backups.reference import LATEST
from pyswarm.backups.series import same_writer
from pyswarm.backups.volume_rules import (
    KEEP_ALL,
    Exclusion,
    as_used_by,
    backup_settings,
    choose_backup,
    exclusion,
)
from pyswarm.compatibility import Feature
from pyswarm.errors import Conflict, Invalid, PyswarmError
from pyswarm.remote import node_client
from pyswarm.specs import KEEP, BackupSpec, ClusterSpec, DataBackupSpec
from pyswarm.status.domains import utc
from pyswarm.validation.volume_groups import users_by_volume
from pyswarm.volume_owners import display_name

if TYPE_CHECKING:
    from pyswarm.client import Client
    from pyswarm.objects import ImageBackup, Volume

IMAGE_POLL = 0.5


def request_of(
    to: str,
    secret: str,
    secret_file: Path | None,
    every: float | None,
    keep: Sequence[str],
    *,
    new_repository: bool,
) -> SetUpBackupsRequest:
    """Convert the options of `backup --to` to a request."""
    if bool(secret) == (secret_file is not None):
        raise click.UsageError("--to needs either --secret or --secret-file")
    if not to or every == 0:
        raise click.UsageError(
            "--to and --every cannot be empty or 0: `pyswarm backup --off` stops the backups"
        )
    try:
        data = secret_file.read_bytes() if secret_file is not None else b""
    except OSError as error:
        raise Invalid(f"--secret-file: cannot read {secret_file}: {error.strerror}") from None
    if secret_file is not None and not data:
        raise Invalid(f"--secret-file: {secret_file} is empty: it needs a line RESTIC_PASSWORD=...")
    schedule = DataBackupSpec(every=every or 0.0, keep=_retention(keep))
    return SetUpBackupsRequest(
        to=to, secret=secret, secret_data=data, schedule=schedule, new_repository=new_repository
    )


def _retention(values: Sequence[str]) -> Mapping[str, str]:
    if list(values) == ["all"]:
        return KEEP_ALL
    rules = [rule.strip().partition("=") for value in values for rule in value.split(",")]
    if not all(equals for _, equals, _ in rules):
        raise click.UsageError("--keep takes PERIOD=COUNT, such as daily=7,weekly=4, or `all`")
    return {period: count for period, _, count in rules}


async def turn_on(client: Client, request: SetUpBackupsRequest) -> None:
    try:
        done = await client.set_up_backups(request)
    except Feature.BACKUP_SETUP.refusal:
        raise Conflict("the managers are too old for `backup --to`: run `pyswarm upgrade` first") from None
    keep = ",".join(
        f"{period}={done.schedule.keep[period]}" for period in KEEP if period in done.schedule.keep
    )
    every = re.sub(r"(?<=[hm])(0m)?0s$", "", format_duration(round(done.schedule.every * 1e9)))
    click.echo(
        "Backups are on. The state is backed up after each change, and built images when services use them.\n"
        f"Volumes are backed up every {every}, keeping {keep or 'all'}.\n\n"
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
    await _warn_of_left_out(client, (await client.cluster()).spec)


async def _warn_of_left_out(client: Client, cluster: ClusterSpec) -> None:
    users = users_by_volume([service.spec for service in await client.services()])

    def kind_of(volume: Volume) -> Exclusion | None:
        volume = as_used_by(volume, users.get(volume.spec.name, ()))
        return exclusion(volume) if backup_settings(volume, cluster) is None else None

    volumes = await client.volumes()
    for kind, cause in (
        ("per-node", "each node has its own data"),
        ("external", "they name a type or device"),
    ):
        if names := ", ".join(display_name(volume) for volume in volumes if kind_of(volume) == kind):
            show_warning(f"these volumes are not backed up, because {cause}: {names}")


async def turn_off(client: Client) -> None:
    cluster = await client.cluster()
    await client.update(cluster, replace(cluster.spec, backup=BackupSpec(to="", secret="")))
    click.echo("The cluster's backups are off. Existing backups stay at the destination.")
    if (backup := cluster.spec.backup) is not None and backup.secret:
        click.echo(f"The secret {backup.secret} stays too, because its password opens them.")
    if own := ", ".join(v.spec.name for v in await client.volumes() if v.spec.backup is not None):
        click.echo(f"These volumes keep their own settings: {own}")


async def recreate_data_repository(client: Client) -> None:
    """Create the data repository again if the cluster uses one, and it has vanished."""
    if (await client.cluster()).spec.data_backup is not None:
        await client.set_up_backups(SetUpBackupsRequest(new_repository=True))
        click.echo("The repository for volumes and images is ready.")


async def _image_backups(client: Client) -> Sequence[ImageBackup]:
    """Wait until the leader, which uploads images as soon as services use them, has reported on each of them."""
    while (cluster := await client.cluster()).spec.data_backup is not None:
        if not pending_images(cluster, await client.services()):
            return cluster.image_backups
        await asyncio.sleep(IMAGE_POLL)
    return ()


async def _warn_of_predecessor(client: Client, before: Volume) -> None:
    """Warn if the requested backup of a new volume, which may be empty, has displaced an earlier volume's as `latest`.
    `before` is the volume's record from before that backup."""
    name, series = before.spec.name, before.backups.series or before.id
    if before.backups.series and before.backups.provisional_until <= current_app().now():
        return
    with suppress(PyswarmError):
        listed = await node_client.ask(client, ListBackups(name=name))
        earlier = takewhile(lambda backup: not same_writer(backup["series"], series), listed)
        last = choose_backup(list(earlier), LATEST)
        show_warning(
            f"volume {name} is new, and `latest` is now its own backup. An earlier volume of this name has one from "
            f"{utc(last['time'])}: `pyswarm volume restore --snapshot {last['id'][:8]} {name}` restores that"
        )


async def back_up_now(client: Client) -> None:
    """Back up the protected volumes, wait for the images, and then back up the state, which records both. Raises
    Conflict at the end if anything failed."""
    cluster, failures = (await client.cluster()).spec, list[str]()
    if cluster.data_backup is not None:
        await client.back_up_images()
    for group in await volume_backup.groups(client):
        if protected := [volume for volume in group if backup_settings(volume, cluster) is not None]:
            try:
                await volume_backup.backed_up(client, protected[0])
            except PyswarmError as error:
                others = ", ".join(display_name(volume) for volume in protected[1:])
                failures.append(f"{error}. The same applies to {others}" if others else str(error))
            else:
                click.echo(f"Backed up {', '.join(display_name(volume) for volume in protected)}.")
                await _warn_of_predecessor(client, protected[0])
    for image in await _image_backups(client):
        if image.reason is not None:
            failures.append(f"image {image.reference} was not backed up: {image.reason.text}")
        elif image.snapshot:
            click.echo(f"Backed up image {image.reference.partition('@')[0]}.")
    try:
        await client.send_state()
        click.echo("Backed up the cluster's state.")
        if cluster.data_backup is None:
            show_warning("the destination gets only the state: `pyswarm backup --to` adds volumes and images")
    except PyswarmError as error:
        failures.append(f"the cluster's state was not backed up: {error}")
    await _warn_of_left_out(client, cluster)
    if failures:
        raise Conflict("\n  ".join(["the backup is incomplete:", *failures]))
