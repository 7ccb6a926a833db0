"""Turns the cluster's backups on and off."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pyswarm.api import SetUpBackupsRequest, SetUpBackupsResponse
from pyswarm.objects import Volume
from pyswarm.rules.volumes.backup_rules import (
    Exclusion,
    as_used_by,
    backup_settings,
    exclusion,
)
from pyswarm.rules.volumes.changed_files import holds_unchanged_file
from pyswarm.rules.volumes.volume_groups import users_by_volume
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import BackupSpec
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class TurnedOff:
    secret: str
    """The secret that stays because it opens the existing backups; "" if there is none."""
    still_backed_up: Sequence[Volume]
    """The volumes that have their own destination."""


async def set_up_backups(client: Client, request: SetUpBackupsRequest) -> SetUpBackupsResponse:
    """Check a destination from every node, and back everything up to it from now on."""
    done = await client.set_up_backups(request)
    return replace(done, warnings=(*done.warnings, *await left_out_warnings(client)))


async def turn_off_backups(client: Client) -> TurnedOff:
    """Stop backing up to the cluster's destination. Existing backups stay there."""
    cluster = await client.cluster()
    await client.update(cluster, replace(cluster.spec, backup=BackupSpec(to="", secret="")))
    own = [volume for volume in await client.volumes() if volume.spec.own_destination]
    return TurnedOff(cluster.spec.backup.secret if cluster.spec.backup else "", own)


async def left_out_warnings(client: Client) -> list[str]:
    """Return warnings about the volumes that cannot be backed up."""
    cluster = (await client.cluster()).spec
    users = users_by_volume([service.spec for service in await client.services()])

    def kind_of(volume: Volume) -> Exclusion | None:
        if holds_unchanged_file(volume):  # the state's backup has the project's files
            return None
        volume = as_used_by(volume, users.get(volume.spec.name, ()))
        return exclusion(volume) if backup_settings(volume, cluster) is None else None

    volumes, warnings = await client.volumes(), list[str]()
    for kind, cause in (
        ("per-node", "each node has its own data"),
        ("external", "they name a type or device"),
    ):
        if names := ", ".join(display_name(volume) for volume in volumes if kind_of(volume) == kind):
            warnings.append(f"these volumes are not backed up, because {cause}: {names}")
    return warnings
