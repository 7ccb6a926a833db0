"""Saves and restores the nodes' directories in a cluster's backup. See `pyswarm.rules.volumes.directories`."""

from collections.abc import Sequence
from dataclasses import replace

from pyswarm.api.node_commands import ProbePaths
from pyswarm.errors import Invalid
from pyswarm.objects import Node, Volume
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.operations.backups.events import Notice, OnNotice
from pyswarm.remote import node_client
from pyswarm.rules.volumes.backup_rules import attach_request
lazy from node_admin.backups.recovery import VolumeRecovery
lazy from pyswarm.client import Client


async def select_savable(client: Client, group: Sequence[Volume], on_notice: OnNotice) -> list[Volume]:
    """Return the group without the directories that their node refuses to save."""
    cluster, savable = (await client.cluster()).spec, list[Volume]()
    for volume in group:
        try:
            if volume.node_path:
                await node_client.ask(client, attach_request(volume, cluster), node=volume.node_id)
            savable.append(volume)
        except Invalid as error:
            on_notice(Notice(str(error)))
    return savable


async def prepare_load(client: Client, volume: Volume) -> None:
    """Let the archive that follows go into the directory on this machine."""
    request = attach_request(volume, (await client.cluster()).spec)
    await node_client.ask(client, replace(request, must_exist=False))


async def spare_present_files(client: Client, recovery: VolumeRecovery, on_notice: OnNotice) -> None:
    """Take the directories out of `recovery.needed` whose restore would replace files on this machine."""
    local, taken = await client.get(Node, "self"), list[str]()
    for volume in sorted((v for v in recovery.needed.values() if v.node_path), key=lambda v: v.node_path):
        name, path = volume.spec.name, volume.node_path
        command = f"`pyswarm volume restore --only --node {local.id} {name}`"
        status = (await node_client.ask(client, ProbePaths(paths=(path,)))).get(path)
        if any(is_within(path, other) for other in taken):
            recovery.lost[name] = (
                f"another node or stack has the same path. To use this one's files, run {command}"
            )
            del recovery.needed[name]
        elif status and status["has_content"]:
            await client.bind(volume, local.id, loaded=True)
            on_notice(Notice(f"{path} has files on this machine, which stay. To replace them, run {command}"))
            del recovery.needed[name]
        taken.append(path)
