"""Handles the requests that begin, renew, commit and abandon a refill. See `manager.databases.refills`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from manager import query
from manager.core.planner import Transaction
from manager.core.state import View
from manager.databases.refills import stopped_tasks, volumes_of_refill, with_refill
from manager.mounts import replica_volumes
from manager.services.desired import update_service
from manager.volumes import copies as volume_copies
from manager.volumes.groups import staged_group
from pyswarm.api import LEASE, RefillRequest
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import DatabaseUpgrade, Refill, Service, Volume, VolumeMove
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import VolumeSpec

_ID = re.compile(r"[0-9a-z]{8,32}")


def stage_refill(
    tx: Transaction, service: Service, request: RefillRequest, *, is_trial: bool = False
) -> Sequence[Volume]:
    """Apply a request about the service's refill, and return that refill's volumes. Raises Invalid or Conflict.

    A trial, which the caller undoes, may commit without waiting for the services to stop."""
    volumes = volumes_of_refill(tx.view, request.id)
    refill = volumes[0].refill if volumes else None
    if refill is not None and refill.service_id != service.id:
        raise Conflict(f"refill {request.id} is not of service {service.spec.name}")
    if refill is None and request.action == "begin":
        volumes = _begin(tx, service, request)
    elif refill is not None and refill.state == "committed":
        return volumes  # it is too late to abandon it, and it needs no lease
    elif request.action == "abandon":
        volumes = with_refill(volumes, replace(refill, state="abandoned")) if refill else []
    elif refill is None or refill.state == "abandoned":
        raise Conflict(
            f"the managers have given up the new data of {service.spec.name}, because this command did not reach "
            f"them for {LEASE:g} s, or because its volume has changed nodes"
        )
    elif request.action == "commit":
        volumes = _commit(
            tx, service, replace(refill, state="open") if is_trial else refill, volumes, request
        )
    else:
        volumes = with_refill(volumes, replace(refill, expires_at=tx.now + LEASE))
    for volume in volumes:
        tx.put(volume)
    return volumes


def _begin(tx: Transaction, service: Service, request: RefillRequest) -> list[Volume]:
    if not _ID.fullmatch(request.id) or not request.volumes:
        raise Invalid("a refill needs a volume, and an id of 8 to 32 lower-case letters and digits")
    volumes = [_find_volume(tx, service, name) for name in sorted(set(request.volumes))]
    for volume in volumes:
        if problem := _find_obstacle(tx.view, volume, volumes[0].node_id):
            raise Conflict(f"volume {display_name(volume)} cannot get new data: {problem}")
    paused = tuple(sorted({_find_neighbour(tx, service, name).id for name in request.paused} - {service.id}))
    refill = Refill(id=request.id, service_id=service.id, paused=paused, expires_at=tx.now + LEASE)
    started: list[Volume] = []
    for volume in volumes:
        name = f"{volume.spec.name[:200]}.new-{request.id[:8]}"
        if tx.view.by_name(Volume, name) or tx.view.services_with_volume(name):
            raise Conflict(f"volume {name} already exists")
        spec = VolumeSpec(name=name, labels={**stack_labels(stack_of(service)), BACKUP_LABEL: "false"})
        tx.put(Volume(id=tx.view.new_id(), spec=spec, node_id=volume.node_id, is_scratch=True))
        move = VolumeMove(to=volume.node_id, group=volumes[0].id, since=tx.now, source=name)
        started.append(replace(volume, move=move, trouble="", move_reason=None))
    return with_refill(started, refill)


def _find_volume(tx: Transaction, service: Service, name: str) -> Volume:
    volume = query.find(tx.view, "volume", name, tx.sees)
    assert isinstance(volume, Volume), "a lookup of kind volume returns a Volume"
    if service.spec.name not in volume_copies.writing_services(tx.view, volume):
        raise Invalid(f"service {service.spec.name} does not write to volume {display_name(volume)}")
    return volume


def _find_neighbour(tx: Transaction, service: Service, name: str) -> Service:
    neighbour = query.find(tx.view, "service", name, tx.sees)
    assert isinstance(neighbour, Service), "a lookup of kind service returns a Service"
    if stack_of(neighbour) != stack_of(service):
        raise Invalid(
            f"service {name} cannot be paused, because it is not in the stack of {service.spec.name}"
        )
    return neighbour


def _find_obstacle(view: View, volume: Volume, node_id: str) -> str | None:
    if not node_id or volume.node_id != node_id or volume.spec.per_node or volume.spec.driver.options:
        return "its data is not stored on a single node"
    if any(member.move for member in staged_group(view, volume)):
        return "it is being moved, restored or copied: wait for that to finish"
    if not view.is_ready(node_id):
        return f"node {view.hostname(node_id)} is unreachable"
    return None


def _commit(
    tx: Transaction, service: Service, refill: Refill, volumes: Sequence[Volume], request: RefillRequest
) -> list[Volume]:
    """Change the spec now, while no task can start, so that each image only ever opens its own data."""
    if refill.state != "open" or request.spec is None:
        raise Invalid(
            f"the refill of {service.spec.name} cannot be committed before it is open, or without a spec"
        )
    for volume in volumes:
        # The new spec would otherwise open data that was not made for it.
        if service.spec.name not in volume_copies.writing_services(tx.view, volume):
            raise Conflict(f"service {service.spec.name} no longer writes to volume {display_name(volume)}")
    assert volumes[0].move is not None, "it is being refilled"
    previous = request.upgraded_from
    upgrade = previous and DatabaseUpgrade(
        previous=replace(previous, task=replace(previous.task, registry_auth="")),
        volumes=tuple(volume.spec.name for volume in volumes),
        kept_moment=volumes[0].move.since,
        at=tx.now,
    )
    # With an unchanged spec, the tasks that failed on the old data would count against the next.
    is_unchanged = request.spec.task.container == service.spec.task.container
    changed = update_service(tx, service, request.spec, force=is_unchanged)
    tx.put(replace(changed, last_upgrade=None if request.is_revert else upgrade or service.last_upgrade))
    for task in stopped_tasks(tx.view, refill):
        tx.put(task)
    for id in refill.paused:  # they may have been crashing for lack of the database
        for task in list(filter(live, tx.view.tasks_of_service(id))):
            tx.put(replace(task, not_before=0.0, backoff=0))

    # A new image may want the volume at another path, which leaves no data behind.
    targets = {clean_path(mount.target) for mount in changed.spec.task.container.mounts if mount.source}
    for covered in replica_volumes.of_service(tx.view, service):
        if covered.owner and covered.owner.path in targets and not covered.contents:
            tx.put(volume_copies.settled(covered))
    return with_refill(map(volume_copies.settled, volumes), replace(refill, state="committed"))
