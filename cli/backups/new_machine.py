"""Restores a cluster on a machine that is in none: its state, then its images and volumes, then its services."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import click

from cli.app import App, warn
from cli.backups import images, recovery, services, state, survivors, volumes
from cli.backups.recovery import VolumeRecovery
from cli.commands.backup import request_state_backup
from cli.machine import initializing
from manager.store.backup import Backup, is_encrypted
from manager.store.backup_images import archives
from pyswarm.backups.restic import Repository
from pyswarm.client import Client
from pyswarm.clock import SystemClock
from pyswarm.errors import Conflict
from pyswarm.objects import Node, NodeState
from pyswarm.status import rehearsal


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore:
    """`pyswarm restore`'s arguments."""

    file: Path
    passphrase: str
    destination: Repository | None
    """The repository from which `file` was fetched."""
    at: int | None
    """The Unix time after which backups of volumes are ignored."""
    take_over: bool
    lost: tuple[str, ...]
    alive: tuple[str, ...]
    timeout: float
    """Seconds to wait for the services."""


def restore_cluster(app: App, request: Restore, options: initializing.InitOptions) -> None:
    initializing.check_machine()
    backup = state.load(request.file, request.passphrase)
    survey = asyncio.run(survivors.survey(backup.objects, request.lost, request.alive))
    if survey.original_runs and request.take_over:
        raise Conflict(
            "the original cluster is still running: omit --take-over to restore a copy, or add `--lost all` to "
            "replace it"
        )
    # The node is paused, so that no task starts before its image and the file's volumes are there.
    result = initializing.create_cluster(
        replace(options, restore=request.file, passphrase=request.passphrase, availability="pause")
    )
    click.echo(f"Swarm restored: current node ({result.node_id}) is now its manager.")
    click.echo(f"Its state is from {recovery.age(backup.created_at, app.now())}.")
    if survey.original_runs:
        click.echo(
            "The original cluster is still running and keeps its nodes, so all data comes from backups."
        )
    app.run(lambda client: _restore_services(client, request, survey, backup))


async def _restore_services(
    client: Client, request: Restore, survey: survivors.Survey, backup: Backup
) -> None:
    clock, local = SystemClock(), await client.get(Node, "self")
    try:
        settings = await recovery.use_destination(client, request.destination, recovery.stored_secret(backup))
        groups = await volumes.groups(client)
        plan = recovery.plan(groups, local, survey)
        lost_images = await _load(client, request, plan, backup.created_at)
    finally:
        await recovery.activate(client)
    for group in groups:
        await recovery.fetch(client, plan, group, settings, request.at)
    for line in recovery.restored_lines(plan, clock.now()):
        click.echo(line)
    if request.take_over:
        await request_state_backup(client, take_over=True, new_repository=False)

    local = await client.get(Node, "self")
    cluster = await services.wait(client, clock, local, request.timeout)
    ready = {node.id for node in cluster.known.nodes.values() if node.status.state == NodeState.READY}
    for line in (*services.status_lines(cluster), *recovery.survivor_lines(plan, survey, local, ready)):
        click.echo(line)
    missing = {**services.missing_images(cluster, local.id), **lost_images}
    problems = [
        *recovery.lost_lines(plan, local, cluster),
        *services.problems(cluster, local, survey.survivors, missing),
    ]
    if per_node := await volumes.per_node_volumes(client):
        problems.append(f"volumes {per_node}: per-node volumes are not backed up, so they start empty")
    if problems:
        warn("\n  - ".join(["Not restored:", *problems]))
    if not request.take_over:
        warn(f"warning: {rehearsal.WARNING}")


async def _load(client: Client, request: Restore, plan: VolumeRecovery, saved_at: float) -> Mapping[str, str]:
    """Load the images, and the needed volumes that are in the file. Returns why each missing image is missing."""
    loaded: list[str] = []
    for archive in archives(request.file, request.passphrase if is_encrypted(request.file) else ""):
        if not archive.volume:
            loaded += await images.load(client, archive.pieces)
        elif archive.volume in plan.local or plan.is_held(archive.volume):
            for _ in archive.pieces:  # the next archive follows it in the file
                pass
        else:
            await volumes.load(client, archive.volume, archive.pieces)
            plan.restored[archive.volume] = saved_at
    lost: Mapping[str, str] = {}
    if request.destination is not None:
        fetched = await images.fetch(client, request.destination)
        loaded += (image.partition("@")[0] for image in fetched.loaded)
        lost = fetched.lost
    if loaded:
        click.echo(f"Loaded images: {', '.join(loaded)}")
    return lost
