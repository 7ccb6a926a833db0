"""Turns the cluster's backups on and off."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pyswarm.api import SetUpBackupsRequest, SetUpBackupsResponse
from pyswarm.diagnosis.backup_protection import describe_left_out
from pyswarm.objects import Volume
from pyswarm.operations.backups.directories import announce_new_directories
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.plumbing.clock import SystemClock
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
    entries = await fetch_protection(client, SystemClock().now())
    left_out = describe_left_out(entries, {entry.name for entry in entries if entry.destination})
    return replace(done, warnings=(*done.warnings, *await announce_new_directories(client), *left_out))


async def turn_off_backups(client: Client) -> TurnedOff:
    """Stop backing up to the cluster's destination. Existing backups stay there."""
    cluster = await client.cluster()
    await client.update(cluster, replace(cluster.spec, backup=BackupSpec(to="", secret="")))
    own = [volume for volume in await client.volumes() if volume.spec.own_destination]
    return TurnedOff(cluster.spec.backup.secret if cluster.spec.backup else "", own)
