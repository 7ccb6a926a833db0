"""Lists the times to which a stack can return. The destinations say which backups exist, whatever the records say."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from manager.auth.permissions import Permissions
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.data.backups.log_ranges import UPLOAD_WAIT, list_log_ranges
from manager.data.backups.runs import list_uncovered
from manager.data.restore_points.derived import derive_restore_points
from manager.data.restore_points.places import locate
from manager.data.restore_points.recording import find_backed_up_volume, list_unrecorded_binds
from manager.data.restore_points.retention import list_backups
from manager.data.transfers.transfer import ask_node, list_request
from pyswarm.api import LogRange, RestorePointsRequest, RestorePointsResponse
from pyswarm.api.node_commands import Backup
from pyswarm.errors import NoSuchObject, NotFound, PyswarmError, Unavailable
from pyswarm.objects import RestorePoint, Volume
from pyswarm.rules.backups.choice import find_last_removal
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.transport.rpc import Peer

LIST_TIMEOUT = 20.0
"""Seconds for which a listing waits for the destinations."""
AT_ONCE = 4
"""The number of volumes whose backups are listed concurrently. Each takes a run of restic."""


@dataclass
class _Answer:
    """What a destination has of one volume."""

    name: str
    backups: Sequence[Backup] | None = None
    """None if they are unknown."""
    ranges: Sequence[LogRange] = ()
    warning: str = ""


@dataclass(frozen=True)
class RestorePointCatalog:
    controller: Controller
    permissions: Permissions
    factory: ObjectFactory
    broker: LogBroker

    async def restore_points(self, request: RestorePointsRequest, peer: Peer) -> RestorePointsResponse:
        """Raises NoSuchObject if the caller may not view the stack."""
        access = await self.controller.read_latest(lambda view: self.permissions.access(view, peer))
        if not request.stack:
            removals = filter(access.sees, await self.controller.read(_list_removals))
            return RestorePointsResponse(restore_points=tuple(removals))
        if not access.may("viewer", request.stack):
            raise NoSuchObject("stack", request.stack)
        response = await self.list(request.stack, only_recorded=request.only_recorded)
        # restic's errors name the destination.
        is_operator = access.may("operator", request.stack)
        if response.warnings and not is_operator:
            response = replace(response, warnings=("some backups cannot be listed: an operator can see why",))
        return replace(
            response,
            restore_points=tuple(_for_clients(point, is_operator) for point in response.restore_points),
        )

    async def list(self, stack: str, *, only_recorded: bool = False) -> RestorePointsResponse:
        volumes = [] if only_recorded else await self.controller.read(lambda view: _list_sources(view, stack))
        # A backup that ends during the listing is in the records, but may be missing from the answers.
        known = await self.controller.read(lambda view: {point.id for point in list_backups(view, stack)})
        turns, deadline = asyncio.Semaphore(AT_ONCE), asyncio.get_running_loop().time() + LIST_TIMEOUT
        answers = await asyncio.gather(*(self._ask(volume, turns, deadline) for volume in volumes))
        listed = {answer.name: answer.backups for answer in answers if answer.backups is not None}

        def read(view: View) -> RestorePointsResponse:
            stored = view.stack(stack).restore_points
            whole = [m for m in stored if not m.is_pending and (m.id not in known or _exists(m, listed))]
            derived = derive_restore_points(view, stack, listed)
            points = sorted((_with_provisional(m, listed) for m in (*whole, *derived)), key=lambda m: m.at)
            return RestorePointsResponse(
                restore_points=tuple(locate(view, point) for point in points),
                ranges=tuple(span for answer in answers for span in answer.ranges),
                uncovered=(*list_uncovered(view, stack), *list_unrecorded_binds(view, stack)),
                warnings=tuple(answer.warning for answer in answers if answer.warning),
            )

        return await self.controller.read(read)

    async def _ask(self, volume: Volume, turns: asyncio.Semaphore, deadline: float) -> _Answer:
        answer, unseal = _Answer(volume.spec.name), self.factory.unseal
        try:
            node_id, request = await self.controller.read(
                lambda view: (choose_reader(view, volume), list_request(view, volume, unseal))
            )
            async with asyncio.timeout_at(deadline), turns:
                answer.backups = await ask_node(self.broker, node_id, request)
            if any(backup.get("log_mark") for backup in answer.backups):
                async with asyncio.timeout(UPLOAD_WAIT + LIST_TIMEOUT):
                    answer.ranges = await list_log_ranges(
                        self.controller, self.broker, unseal, volume, node_id
                    )
        except (PyswarmError, TimeoutError) as error:
            # The first backup creates the repository.
            if volume.backups.snapshot or not isinstance(error, NotFound):
                subject = "backups" if answer.backups is None else "database log"
                cause = error if isinstance(error, PyswarmError) else "the destination did not answer in time"
                answer.warning = f"the {subject} of volume {display_name(volume)} cannot be listed: {cause}"
        return answer


def choose_reader(view: View, volume: Volume) -> str:
    """Return the node that reads a volume's backups: its home, which is known to reach them, or else a manager."""
    ready = [node for node in view.nodes() if view.is_ready(node.id)]
    ready.sort(key=lambda node: (node.id != volume.node_id, node.role != "manager", node.id))
    if not ready:
        raise Unavailable("no node is ready")
    return ready[0].id


def _list_removals(view: View) -> list[RestorePoint]:
    stacks = map(view.stack, sorted({point.stack for point in view.all(RestorePoint)}))
    return [point for stack in stacks if (point := find_last_removal(stack.restore_points, stack.revisions))]


def _list_sources(view: View, stack: str) -> list[Volume]:
    """Return the stack's volumes that may have backups, with stand-ins for those that were removed."""
    volumes = {
        entry.name: find_backed_up_volume(view, stack, entry)
        for point in list_backups(view, stack)
        for entry in point.volumes
    }
    for volume in view.stack(stack).members(Volume):
        if backup_settings(volume, view.settings) and not volume.is_scratch:
            volumes[volume.spec.name] = volume
    return [volumes[name] for name in sorted(volumes)]


def _exists(point: RestorePoint, listed: Mapping[str, Sequence[Backup]]) -> bool:
    """Return whether no destination has answered that it lacks one of the restore point's backups."""
    return all(
        entry.is_among(backup["id"] for backup in listed[entry.name])
        for entry in point.volumes
        if entry.name in listed
    )


def _with_provisional(point: RestorePoint, listed: Mapping[str, Sequence[Backup]]) -> RestorePoint:
    is_provisional = any(
        entry.is_among(backup["id"] for backup in listed.get(entry.name, ()) if backup["provisional"])
        for entry in point.volumes
    )
    return replace(point, is_provisional=is_provisional)


def _for_clients(point: RestorePoint, is_operator: bool) -> RestorePoint:
    """Drop the volumes' destinations, whose addresses may have a password."""
    place = point.place if is_operator or point.kind != "backup" else "the backup destination"
    volumes = tuple(replace(entry, destination="", secret="") for entry in point.volumes)
    return replace(point, place=place, volumes=volumes)
