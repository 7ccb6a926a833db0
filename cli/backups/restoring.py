"""Tells the user of `volume restore` which backup is restored and whose data goes back with it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cli.app import current_app, warn
from cli.backups.volumes import cluster_view
from pyswarm.api.node_commands import ListBackups
from pyswarm.backups.reference import BackupReference
from pyswarm.backups.volume_rules import choose_group
from pyswarm.docker import human
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.remote import node_client
from pyswarm.status.domains import utc
from pyswarm.volume_owners import display_name

if TYPE_CHECKING:
    from pyswarm.client import Client

LIST_TIMEOUT = 20.0


async def volume_to_restore(client: Client, ref: str) -> Volume:
    """Return the volume. Raises NotFound, with the way to a removed volume's backups."""
    try:
        return await client.get(Volume, ref)
    except NotFound as error:
        raise NotFound(
            f"{error}\nTo restore a removed volume, create it again, for example by deploying its stack. "
            f"`pyswarm volume backups {ref}` then lists any backups that it had"
        ) from None


async def other_services_data(client: Client, volume: Volume) -> list[str]:
    """Return a warning for each volume that is restored with this one, and has the data of a service that does not
    write to this one."""
    from manager.orchestrator.volume_replication import restore_group
    from manager.scheduler.volume_affinity import writers

    view = await cluster_view(client)

    def services(member: Volume) -> set[str]:
        source = member.spec.labels.get(SLOT_OF_LABEL, member.spec.name)
        return (
            {member.owner.service}
            if member.owner
            else {service.spec.name for service in writers(view, source)}
        )

    return [
        f"this also takes the data of {', '.join(sorted(others))} in {display_name(member)} back, because services "
        f"use these volumes together; --only restores just {display_name(volume)}"
        for member in restore_group(view, volume)
        if (member.backups.at or member.spec.backup) and (others := services(member) - services(volume))
    ]


async def announce_backup(client: Client, restoring: Volume, volumes: Sequence[Volume]) -> None:
    """Print the id and age of the backup that a volume's restore uses, chosen by the same rule as on the leader.

    Prints nothing if the backups cannot be listed, because the restore reports its own errors."""
    move = restoring.move
    if move is None:
        return
    source = _source_name(restoring)
    others = (v for v in volumes if v.move is not None and v.move.group == restoring.id)
    series = next((v.backups.series or v.id for v in volumes if v.spec.name == source), "")
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(LIST_TIMEOUT):
            backups = {
                name: await node_client.ask(client, ListBackups(name=name), node=move.to)
                for name in sorted({source, *map(_source_name, others)})
            }
        backup = choose_group(backups, source, move.snapshot, series)[source]
        age = human.ago(backup["time"], current_app().now()).lower()
        shown = next((display_name(v) for v in volumes if v.spec.name == source), source)
        warn(f"Restoring backup {backup['id'][:8]} of {shown}, from {utc(backup['time'])} ({age})")


def _source_name(volume: Volume) -> str:
    """Return the name of the volume whose backup is being restored into this one."""
    return BackupReference.parse(volume.move.snapshot if volume.move else "").volume or volume.spec.name
