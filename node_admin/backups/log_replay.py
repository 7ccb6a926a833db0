"""Brings each PostgreSQL of a restored cluster from its backup to the end of its log, before its service starts."""

from node_admin.backups.recovery import VolumeRecovery
from node_admin.backups.restore_events import OnEvent, Step
from pyswarm.api.node_commands import FetchLog, ListBackups, SeedVolume
from pyswarm.client import Client
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import Service, Volume
from pyswarm.operations.backups.events import Notice
from pyswarm.operations.backups.replay import replay_log
from pyswarm.operations.volumes.replacing import ReplacementPlan, Scratch, replace_data, wait_for_replacements
from pyswarm.remote import node_client
from pyswarm.rules.data.contents import contents_of_service
from pyswarm.rules.databases.database_versions import find_opening_image
from pyswarm.rules.volumes.backup_rules import log_retention
from pyswarm.rules.volumes.generations import generation_of


async def replay_logs(
    client: Client, recovery: VolumeRecovery, until: float | None, on_event: OnEvent
) -> None:
    """Replay up to the Unix time `until`, if one is given, and note each database's new time in `recovery`.

    A database whose replay fails keeps the data of its backup."""
    cluster = await client.cluster()
    held = [service for service in await client.services() if service.id in cluster.unrestored_services]
    for volume in await client.volumes():
        name = volume.spec.name
        # After an earlier attempt's replay, the data no longer comes from a restore.
        is_plain_backup = name in recovery.restored and generation_of(volume).origin == "restore"
        if not (is_plain_backup and log_retention(volume, cluster.spec)):
            continue
        if (service := _find_server(volume, held)) is None:
            continue
        on_event(Step.REPLAYING_LOGS)
        try:
            recovery.restored |= await _replay(client, service, volume, recovery, until)
        except Unavailable:  # the outcome is unknown, and a repeated command finds it out
            raise
        except PyswarmError as error:
            on_event(
                Notice(
                    f"volume {recovery.shown(name)} has only the data of its backup, because its log was not "
                    f"replayed: {error}\n`pyswarm stack backups` shows the times that `stack restore --at` can reach"
                )
            )


def _find_server(volume: Volume, services: list[Service]) -> Service | None:
    """Other services may mount the files too, so one with the database's image and settings comes first."""
    users = [
        (not find_opening_image(service.spec.task, content), index)
        for index, service in enumerate(services)
        for content in contents_of_service(service)
        if content.database and content.source == volume.spec.name
    ]
    return services[min(users)[1]] if users else None


async def _replay(
    client: Client, service: Service, volume: Volume, recovery: VolumeRecovery, until: float | None
) -> dict[str, float]:
    """Return the time of the last commit by volume name, or nothing if the log has none to add."""
    name, backed_up_at = volume.spec.name, recovery.restored[volume.spec.name]
    backups = await node_client.ask(client, ListBackups(name=name))
    base = next(
        (backup for backup in backups if backup["time"] == backed_up_at and backup.get("log_mark")), None
    )
    if base is None or (until is not None and until < backed_up_at):
        return {}
    mounted = {mount.source for mount in service.spec.task.container.mounts if not mount.read_only}
    members = sorted(member for member in mounted if recovery.restored.get(member) == backed_up_at)
    times: dict[str, float] = {}

    async def fill(scratch: Scratch) -> None:
        for member in members:
            request = SeedVolume(name=scratch.names[member], source=member)
            await node_client.ask(client, request, node=volume.node_id)
        fetch = FetchLog(name=name, scratch=scratch.names[name], snapshot=base["id"], until=until)
        fetched = await node_client.ask(client, fetch, node=volume.node_id)
        last_commit = await replay_log(
            client, service.spec, name, scratch.names, fetched, node_id=volume.node_id, until=until
        )
        times[name] = max(backed_up_at, last_commit or 0.0)

    await wait_for_replacements(client, service)
    replacement = ReplacementPlan(
        subject=service,
        volumes=members,
        paused=(),
        cause="restore",
        was_serving=False,
        awaits_start=False,
    )
    await replace_data(client, replacement, fill)
    return times
