"""Fetches a volume's restore points, wherever they are, and returns the volume to one of them."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.images.access import without_password
from pyswarm.next_steps import fill
from pyswarm.objects import Node, NodeState, Volume, VolumeCopy
from pyswarm.operations.backups.events import Notice, OnEvent, RestorePhase
from pyswarm.operations.backups.serving import wait_until_serving
from pyswarm.operations.backups.volume_restore import LIST_TIMEOUT, list_backups, restore_volume
from pyswarm.operations.volumes.copies import ReplacedData, arrived, replaced_data
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.backups.retention import describe_keep
from pyswarm.rules.volumes.backup_rules import backup_settings, choose_backup
from pyswarm.rules.volumes.earlier_states import VolumePoint, choose_point, find_point, left_id, list_points
from pyswarm.rules.volumes.kept_data import find_expiries, find_removed, is_kept, select_kept
from pyswarm.rules.volumes.left_data import format_moment
from pyswarm.rules.volumes.volume_owners import answers_to, display_name
from pyswarm.specs import BackupSpec
lazy from pyswarm.client import Client

_BECAME_COPY = (
    "volume {name} is a copy, whose backups stay apart from the original's. If the original is lost, run "
    "`pyswarm volume backup --take-over {name}`"
)


@dataclass(frozen=True, slots=True)
class History:
    """The restore points under one name, newest first."""

    volume: Volume | None
    """A removed volume is as `find_removed` returns it. None if only its data is left."""
    is_removed: bool
    points: Sequence[VolumePoint]
    nodes: Mapping[str, Node]
    expiries: Mapping[str, float]
    settings: BackupSpec | None = None
    warning: str | None = None
    """Why the backups are missing."""

    def place(self, point: VolumePoint) -> str:
        if point.node_id is None:
            return without_password(self.settings.to) if self.settings else "the destination"
        return self.nodes[point.node_id].hostname_or_id if point.node_id in self.nodes else "a removed node"

    def expiry(self, point: VolumePoint) -> str:
        if isinstance(point.source, Volume | VolumeCopy):
            at = isinstance(point.source, Volume) and self.expiries.get(point.source.spec.name)
            return format_moment(at)[:10] if at else "held"
        keep = self.settings.keep if self.settings and point.is_own and not self.is_removed else {}
        return f"keep {describe_keep(keep)}" if keep else "never"


async def fetch_history(client: Client, ref: str | None) -> History:
    """Return the restore points that the nodes have of a volume, or with None of all. Raises NotFound."""
    volumes, nodes = await client.volumes(), {node.id: node for node in await client.nodes()}
    expiries = find_expiries(volumes, await client.services(), nodes.values())
    if ref is None:
        left = (point for volume in volumes for point in list_points(volume, ()))
        points = sorted((*list_points(None, select_kept(volumes)), *left), key=lambda point: -point.at)
        return History(None, False, points, nodes, expiries)
    volume = None
    # A removed volume's name comes before an id that merely starts with it.
    if not select_kept(volumes, ref) or any(v.spec.name == ref or answers_to(v, ref) for v in volumes):
        volume = await client.get(Volume, ref)
        if is_kept(volume):
            return await fetch_history(client, volume.spec.labels[KEPT_OF])
    kept = (
        select_kept(volumes, volume.spec.name, display_name(volume)) if volume else select_kept(volumes, ref)
    )
    subject = volume or find_removed(kept)
    return History(subject, volume is None, list_points(subject, kept), nodes, expiries)


async def add_backups(
    client: Client, history: History, *, node: str = "", all_stacks: bool = False, at: int | None = None
) -> History:
    """Return the history with what the destination has. With `at`, the latest backup is that until this time."""
    if (volume := history.volume) is None:
        return history
    settings, latest = backup_settings(volume, (await client.cluster()).spec), None
    try:
        async with asyncio.timeout(LIST_TIMEOUT):
            listed = await list_backups(client, volume, node=node, all_stacks=all_stacks)
    except (PyswarmError, TimeoutError) as error:
        # The first backup creates the repository.
        if not (all_stacks or volume.backups.snapshot) and (settings is None or isinstance(error, NotFound)):
            return history
        cause = str(error) or "the destination did not answer in time"
        return replace(history, warning=f"the backups of {display_name(volume)} cannot be listed: {cause}")
    backups = [entry.backup for entry in reversed(listed)]
    with suppress(NotFound):
        latest = choose_backup(backups, str(BackupReference(at=at)), volume.backups.series or volume.id)
    kept = [point.source for point in history.points if isinstance(point.source, Volume)]
    return replace(history, points=list_points(volume, kept, backups, latest), settings=settings)


class Returned(NamedTuple):
    volume: Volume
    point: VolumePoint | None
    """None for a backup that the node has looked up itself."""
    replaced: Sequence[ReplacedData]


async def return_to_point(
    client: Client,
    ref: str,
    wanted: BackupReference,
    on_event: OnEvent,
    clock: Clock,
    *,
    node: str = "",
    only: bool = False,
    detach: bool = False,
) -> Returned:
    """Return a volume, which may have been removed, to any restore point. The options are as for `restore_volume`."""
    try:
        target = source = await fetch_history(client, ref)
    except NotFound as error:
        raise NotFound(
            f"{error}\nTo reach any backups of it, create it again, as by deploying its stack"
        ) from None
    if wanted.volume:
        try:
            source = await fetch_history(client, wanted.volume)
        except NotFound:  # it may be another cluster's, or long gone
            source = replace(target, volume=None, is_removed=False, points=())
    point = await locate_point(client, source, wanted, node, on_event)
    if point and isinstance(point.source, Volume | VolumeCopy):
        text = f"Restoring {point.id[:8]} of {point.title} ({point.cause}), from {format_moment(point.at)}"
        on_event(Notice(text, "note"))
    match point and point.source:
        case Volume() as kept:
            name = target.volume.spec.name if target.volume else _name_to_create(target.points[0], kept)
            volume = await client.copy_volume(kept, name, only=only)
            replaced = () if detach else await _await_copy(client, volume, on_event, clock)
        case VolumeCopy(node_id=node_id) if target.volume and source.volume == target.volume:
            volume = await client.bind(target.volume, node_id)
            home = target.nodes.get(target.volume.node_id)
            replaced = (
                [ReplacedData(volume, "", home.hostname_or_id, left_id(volume, home.id))] if home else []
            )
        case VolumeCopy():
            raise Invalid(
                f"only {wanted.volume} itself can return to what its former home node was left with"
            )
        case _ if target.volume is None or (point is None and source.is_removed):
            raise NotFound(t"no such restore point: see `pyswarm volume backups {wanted.volume or ref}`")
        case _:
            # For the latest backup, the leader looks for one that the whole group has.
            backup = BackupReference(snapshot=point.id) if point and not point.is_latest else wanted
            if wanted.volume and source.volume:
                backup = replace(backup, volume=source.volume.spec.name)
            restored = await restore_volume(
                client,
                target.volume,
                on_event,
                backup=str(backup),
                node=node,
                only=only,
                detach=detach,
                clock=clock,
            )
            volume, replaced = restored.volume, restored.replaced
            if restored.became_copy:
                on_event(Notice(fill(_BECAME_COPY, {"name": volume.spec.name}), "note"))
    for data in replaced:
        on_event(Notice(data.with_undo(), "note"))
    return Returned(volume, point, replaced)


async def locate_point(
    client: Client, history: History, wanted: BackupReference, node: str, on_event: OnEvent
) -> VolumePoint | None:
    """Return the restore point that is `wanted`, or None if only the destination can have it. Raises Conflict if its
    node is down."""
    point = await _choose(client, history, wanted, node, on_event)
    if point and isinstance(point.source, Volume | VolumeCopy):
        _check_place(history, point, node)
    return point


async def _choose(
    client: Client, history: History, wanted: BackupReference, node: str, on_event: OnEvent
) -> VolumePoint | None:
    if wanted.snapshot == LATEST or (history.is_removed and not find_point(history.points, wanted.snapshot)):
        history = await add_backups(client, history, node=node, at=wanted.at)
    if history.warning and not history.is_removed:
        # A backup may be the better choice, so only a restore point's own time selects it.
        return next((point for point in history.points if int(point.at) == wanted.at), None)
    if history.warning:
        on_event(Notice(history.warning))
    is_unchosen = history.is_removed or (history.volume is not None and history.volume.backups.is_unchosen)
    return choose_point(history.points, wanted, is_unchosen=is_unchosen)


def _check_place(history: History, point: VolumePoint, wanted_node: str) -> None:
    host, problem = (
        history.nodes.get(point.node_id or ""),
        f"restore point {point.id[:8]} is on {history.place(point)}",
    )
    advice = f"choose a backup from `pyswarm volume backups {point.title}` with --snapshot"
    if host is None or host.status.state != NodeState.READY:
        raise Conflict(f"{problem}, which is down: bring it back, or {advice}")
    if wanted_node:
        raise Invalid(f"{problem}: leave out --node, or {advice}")


def _name_to_create(newest: VolumePoint, kept: Volume) -> str:
    if kept.spec.labels[KEPT_OF] != newest.title:
        raise Invalid(
            f"{newest.title} is an anonymous volume of a task. To get its data, run `pyswarm volume create NAME` and "
            f"`pyswarm volume restore --from-volume {newest.title} --snapshot {kept.id[:8]} NAME`"
        )
    return newest.title


async def _await_copy(
    client: Client, volume: Volume, on_event: OnEvent, clock: Clock
) -> Sequence[ReplacedData]:
    before = await client.volumes()
    await arrived(client, volume, lambda phase: on_event(RestorePhase(volume, phase)))
    replaced = await replaced_data(client, volume, before)
    await wait_until_serving(client, volume, before, replaced, on_event, clock)
    return replaced
