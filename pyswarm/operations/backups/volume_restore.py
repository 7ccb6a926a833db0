"""Lists a volume's backups, and restores one."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from pyswarm.api.node_commands import Backup, ListBackups
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.objects import Reason, Volume
from pyswarm.objects.volume_operations import Restore
from pyswarm.operations.backups import events
from pyswarm.operations.backups.events import OnEvent
from pyswarm.operations.backups.progress import follow_group
from pyswarm.operations.backups.serving import wait_until_serving
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import ReplacedData, arrived, replaced_data
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes, read_until
from pyswarm.rules.backups.reference import LATEST, BackupReference, restore_command
from pyswarm.rules.backups.series import is_copy, same_writer
from pyswarm.rules.volumes.backup_rules import (
    choose_backup,
)
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.transport.consent import Consent
lazy from pyswarm.client import Client

LIST_TIMEOUT = 20.0


@dataclass(frozen=True, slots=True)
class ListedBackup:
    backup: Backup
    latest: bool
    """Whether a restore chooses it by default."""
    own: bool
    """False if it is of another volume with the same name, or has no series."""


@dataclass(frozen=True, slots=True)
class RestoredVolume:
    volume: Volume
    backup: Backup | None
    """None if the backups could not be listed in time."""
    group: Sequence[Volume]
    """The other volumes that go back to the same point in time."""
    replaced: Sequence[ReplacedData]
    became_copy: bool
    """Whether the volume's backups now stay apart from those of the volume that it was restored from."""


async def list_backups(
    client: Client, volume: Volume, *, node: str = "", all_stacks: bool = False
) -> list[ListedBackup]:
    """Return the backups under a volume's name, newest first. `node` reads the repository instead of its home node.

    With `all_stacks`, an administrator also gets the backups from outside the volume's stack."""
    backups = await node_client.ask(client, ListBackups(name=volume.spec.name), node=node)
    series, latest = volume.backups.series or volume.id, None
    with suppress(NotFound):  # there is no backup, or the user has to choose
        latest = choose_backup(backups, LATEST, series)
    if all_stacks:
        backups = await node_client.ask(
            client, ListBackups(name=volume.spec.name, all_stacks=True), node=node
        )
    return [
        ListedBackup(backup, backup == latest, same_writer(backup["series"], series))
        for backup in reversed(backups)
    ]


async def restore_volume(
    client: Client,
    volume: Volume,
    on_event: OnEvent = ignore,
    *,
    backup: str = LATEST,
    node: str = "",
    only: bool = False,
    detach: bool = False,
    clock: Clock | None = None,
) -> RestoredVolume:
    """Restore a volume and, unless `only` is set, the others that were written with it. Raises Conflict if that fails.

    `backup` is an id, or the text of a `BackupReference`. This returns when the volumes' services serve again, and
    raises NotConverged if they fail. With `detach`, it returns when the restore has begun."""

    def report(risks: Sequence[Reason]) -> None:
        for risk in risks:
            on_event(events.Notice(risk.text))

    client = client.with_consent(client.consent or Consent(warn=report))
    # The leader judges the risks by the time and group of the backup that is expected.
    expected = await _find_expected(client, volume, backup, node)
    backup_time, backup_group = (expected["time"], expected.get("group", ())) if expected else (0.0, ())
    started = await client.restore(
        volume, backup, node, only=only, backup_time=backup_time, backup_group=backup_group
    )
    volumes = await client.volumes()
    group = [v for v in volumes if v.id != started.id and v.move is not None and v.move.group == started.id]
    for other in group:
        on_event(events.AlsoRestoring(other))
    if chosen := await _find_chosen(client, started, volumes):
        on_event(chosen)
        if not only and (notice := _find_missed_members(started, group, chosen.backup)):
            on_event(notice)
    replaced: Sequence[ReplacedData] = ()
    if not detach:
        try:
            async with run_concurrently(follow_group(client, [started, *group], on_event)):
                await arrived(client, started, lambda phase: on_event(events.RestorePhase(started, phase)))
        except Conflict as error:
            if chosen is None and not _restore_of(started).expected_time:  # it may have no backup at all
                raise
            remedy = older_backup_remedy(
                started, node, only=only, source=BackupReference.parse(backup).volume
            )
            raise Conflict(f"{error}. {remedy}") from error
        replaced = await replaced_data(client, started, volumes)
        await wait_until_serving(client, started, volumes, replaced, on_event, clock or SystemClock())
    restored = await client.get(Volume, started.id)
    became_copy = is_copy(restored.backups.series) and restored.backups.series != started.backups.series
    return RestoredVolume(restored, chosen.backup if chosen else None, group, replaced, became_copy)


def older_backup_remedy(volume: Volume, node: str, *, only: bool, source: str = "") -> str:
    """Return how to repeat a failed restore with another backup. `source` is the volume of `--from-volume`."""
    name = volume.spec.name
    command = restore_command(name, BackupReference(snapshot="ID", volume=source), node=node, only=only)
    return (
        f"If the backup is damaged, choose an older one from `pyswarm volume backups {source or name}` "
        f"and run `{command}`"
    )


def _find_missed_members(restoring: Volume, others: Sequence[Volume], backup: Backup) -> events.Notice | None:
    """Return a warning if the restore lacks members of the backup's group of which the leader has not heard.

    That happens if the first listing has failed, or if a newer, incomplete backup had a smaller group."""
    reported = _restore_of(restoring).expected_group
    restored = map(_source_name, [restoring, *others])
    names = set(backup.get("group", ())).difference(reported, restored)
    if not names:
        return None
    reference = BackupReference(snapshot=backup["id"][:8], volume=_reference_of(restoring).volume)
    return events.Notice(
        f"this restore leaves out {', '.join(sorted(names))} of the backup's group. To restore the whole group, "
        f"run `{restore_command(restoring.spec.name, reference)}` afterwards"
    )


async def _find_expected(client: Client, volume: Volume, backup: str, node: str) -> Backup | None:
    """Return the backup, whose time and group the leader cannot know. Returns None if it cannot be looked up, because
    the restore reports its own errors."""
    with suppress(PyswarmError, TimeoutError):
        name = BackupReference.parse(backup).volume
        source = await client.get(Volume, name) if name else volume
        async with asyncio.timeout(LIST_TIMEOUT):
            backups = await node_client.ask(client, ListBackups(name=source.spec.name), node=node)
        return choose_backup(backups, backup, source.backups.series or source.id)
    return None


async def _find_chosen(
    client: Client, restoring: Volume, volumes: Sequence[Volume]
) -> events.BackupChosen | None:
    """Return the backup that the leader has chosen, or None if that is not known in time."""
    source, node_id = _source_name(restoring), restoring.move.to if restoring.move else ""
    shown = next((display_name(v) for v in volumes if v.spec.name == source), source)
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(LIST_TIMEOUT):
            backups = await node_client.ask(client, ListBackups(name=source), node=node_id)
            chosen_id = await _await_choice(client, restoring) if backups else None
        return next((events.BackupChosen(b, shown) for b in backups if b["id"] == chosen_id), None)
    return None


async def _await_choice(client: Client, restoring: Volume) -> str | None:
    current = await read_until(
        changes(client, partial(client.get, Volume, restoring.id), ("type", "volume")),
        lambda volume: not isinstance(volume.operation, Restore) or volume.operation.backup_id,
    )
    if isinstance(current.operation, Restore):
        return current.operation.backup_id
    return generation_of(current).source if current.generation != restoring.generation else None


def _source_name(volume: Volume) -> str:
    """Return the name of the volume whose backup is being restored into this one."""
    return _reference_of(volume).volume or volume.spec.name


def _reference_of(volume: Volume) -> BackupReference:
    return BackupReference.parse(_restore_of(volume).reference)


def _restore_of(volume: Volume) -> Restore:
    """A restore that has failed at once is in no record."""
    return volume.operation if isinstance(volume.operation, Restore) else Restore(reference=LATEST)
