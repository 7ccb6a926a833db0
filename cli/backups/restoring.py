"""Finds the volume for `volume restore`, and says which other volumes a restore or its undoing concerns."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cli.backups.volumes import cluster_view
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import NotFound
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.volume_owners import display_name

if TYPE_CHECKING:
    from pyswarm.client import Client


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


async def check_group_split(client: Client, source: Volume, target: str) -> list[str]:
    """Return warnings if a copy brings back kept data of only one of the volumes that are written together."""
    from manager.orchestrator.volume_replication import restore_group

    if KEPT_OF not in source.spec.labels:
        return []
    volume, view = await client.get(Volume, target), await cluster_view(client)
    with_kept_data = {kept.spec.labels.get(KEPT_OF) for kept in view.volumes()}
    return [
        f"{display_name(volume)} is written together with {display_name(member)}, which this copy does not change. "
        "Keep their services stopped until both have data of the same time: "
        f"`pyswarm why {member.spec.name}` lists its kept volumes"
        for member in restore_group(view, volume)
        if member.id != volume.id and member.spec.name in with_kept_data
    ]
