"""Tells the user of `volume restore` which backup is restored, or how to reach those of a removed volume."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cli.app import current_app, warn
from pyswarm.api.node_commands import ListBackups
from pyswarm.docker import human
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Volume
from pyswarm.remote import node_client
from pyswarm.status.backup_reference import BackupReference
from pyswarm.status.backups import choose_group
from pyswarm.status.domains import utc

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
        warn(f"Restoring backup {backup['id'][:8]} of {source}, from {utc(backup['time'])} ({age})")


def _source_name(volume: Volume) -> str:
    """Return the name of the volume whose backup is being restored into this one."""
    return BackupReference.parse(volume.move.snapshot if volume.move else "").volume or volume.spec.name
