"""Handles the requests that begin, renew, commit and abandon a replacement. See `manager.data.replacements.states`."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from manager import query
from manager.core.closing import close_as_copy
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.replacements import deliveries
from manager.data.replacements.basis import read_basis, require_unchanged
from manager.data.replacements.partners import assign_owners
from manager.data.replacements.refreshes import describe_scrub, hold_for_migration, repeat_steps
from manager.data.replacements.states import (
    abandoned,
    is_intact,
    list_writers,
    new_scratch,
    stopped_tasks,
    volumes_of_replacement,
    with_replacement,
)
from manager.data.replacements.swaps import give_up_if_stuck
from manager.data.replacements.targets import choose_nodes, is_on_one_node
from manager.data.restore_points.replaced import begin_replaced_point
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.groups import staged_group
from manager.mounts import replica_volumes
from manager.mounts.bound_directories import require_stoppable
from manager.services.desired import update_service
from pyswarm.api import LEASE, ReplacementRequest
from pyswarm.api.replacements import scratch_name
from pyswarm.docker.labels import BACKUP_LABEL, KEPT_PATH, KEPT_SOURCE
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import DatabaseUpgrade, Replacement, Service, Volume, VolumeMove
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.plumbing.printable import plain
from pyswarm.rules import validate
from pyswarm.rules.stacks.previews import restricted_volume
from pyswarm.rules.tasks.states import live, lost
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import is_committed
from pyswarm.specs import VolumeSpec

_ID = re.compile(r"[0-9a-z]{8,32}")
_MAX_CAUSE = 40


@dataclass(frozen=True, slots=True)
class Subject:
    """The service or the whole stack whose data a replacement replaces."""

    stack: str
    service: Service | None = None
    apply_definition: Callable[[], object] = tuple
    """Stages the specs that a stack gets with its new data. `begin` tries this out, and `commit` keeps it."""
    source_stack: str = ""

    @property
    def name(self) -> str:
        return self.service.spec.name if self.service else self.stack

    @property
    def key(self) -> tuple[str, str]:
        """Return `Replacement.service_id` and `Replacement.stack`."""
        return (self.service.id, "") if self.service else ("", self.stack)


def stage_replacement(
    tx: Transaction, subject: Subject, request: ReplacementRequest, *, is_trial: bool = False
) -> Sequence[Volume]:
    """Apply a request about a replacement, and return that replacement's volumes. Raises Invalid or Conflict.

    A trial, which the caller undoes, may commit without waiting for the services to stop."""
    volumes = volumes_of_replacement(tx.view, request.id)
    replacement = volumes[0].replacement if volumes else None
    if replacement is not None and (replacement.service_id, replacement.stack) != subject.key:
        raise Conflict(f"replacement {request.id} is not of {subject.name}")
    basis = replacement.basis if replacement else request.basis
    if basis and request.action != "abandon" and not any(map(is_committed, volumes)):
        require_unchanged(tx.view, subject.stack, basis, tx.sees)  # each renewal too, so that it fails early
    if replacement is None and request.action == "begin":
        volumes = _begin(tx, subject, request)
    elif replacement is not None and replacement.state == "committed":
        return volumes  # it is too late to abandon it, and it needs no lease
    elif request.action == "abandon":
        volumes = with_replacement(volumes, abandoned(replacement)) if replacement else []
    elif (
        replacement is None
        or replacement.state == "abandoned"
        or not is_intact(tx.view, replacement, volumes)
    ):
        raise Conflict(
            f"the managers have given up the new data of {subject.name}, because this command did not reach "
            f"them for {LEASE:g} s, or because one of its volumes has lost or changed its node"
        )
    elif request.action == "commit":
        volumes = _commit(
            tx, subject, replace(replacement, state="open") if is_trial else replacement, request
        )
    else:
        state = "pausing" if (request.action, replacement.state) == ("stop", "filling") else replacement.state
        volumes = with_replacement(volumes, replace(replacement, state=state, expires_at=tx.now + LEASE))
    for volume in volumes:
        tx.put(volume)
    return volumes


def _begin(tx: Transaction, subject: Subject, request: ReplacementRequest) -> list[Volume]:
    if not _ID.fullmatch(request.id) or not request.volumes:
        raise Invalid("a replacement needs a volume, and an id of 8 to 32 lower-case letters and digits")
    names = sorted(set(request.volumes))
    _refuse_during_delivery(tx.view, subject)
    may_create = subject.service is None or request.node
    created = tuple(name for name in names if may_create and tx.view.by_name(Volume, name) is None)
    for name in created:
        _create_volume(tx, subject, name, request)
    volumes = [_find_volume(tx, subject, name, is_new=name in created) for name in names]
    nodes = _choose_nodes(tx, subject, volumes, created)
    service_id, stack = subject.key
    is_loan = bool(stack and request.node) and len(created) == len(names)
    used = [*names, *(request.basis.generations if request.basis else ())]
    replacement = Replacement(
        id=request.id,
        service_id=service_id,
        stack=stack,
        state="filling" if request.fills_first else "pausing",
        fills_first=request.fills_first,
        expires_at=tx.now + LEASE,
        volumes=tuple(volume.spec.name for volume in volumes),
        created=created,
        source_stack=subject.source_stack,
        is_loan=is_loan,
        basis=None if is_loan else read_basis(tx.view, subject.stack, used, tx.sees),
    )
    paused = {_find_neighbour(tx, subject, name).id for name in request.paused}
    started: list[Volume] = []
    for volume in volumes:
        node_id = nodes[volume.spec.name]
        require_stoppable(tx.view, volume)
        if problem := _find_obstacle(tx.view, volume, node_id):
            raise Conflict(f"volume {display_name(volume)} cannot get new data: {problem}")
        name = scratch_name(volume.spec.name, request.id)
        if tx.view.by_name(Volume, name) or tx.view.services_with_volume(name):
            raise Conflict(f"volume {name} already exists")
        tx.put(new_scratch(tx.view, name, subject.stack, node_id))
        move = VolumeMove(to=node_id, group=volumes[0].id, since=tx.now).with_scratch(name, replacement)
        homed = replace(volume, node_id=volume.node_id or node_id, anywhere=False)
        started.append(replace(homed, move=move, trouble="", move_reason=None))
    return with_replacement(started, replace(replacement, paused=tuple(sorted(paused - {service_id}))))


def _refuse_during_delivery(view: View, subject: Subject) -> None:
    """Replacements of one volume exclude each other by its record, which a directory lacks."""
    for volume in view.volumes_being_replaced():
        replacement = volume.replacement
        if not (
            replacement
            and replacement.service_id
            and replacement.created
            and replacement.state != "abandoned"
        ):
            continue
        if (
            replacement.service_id == subject.service.id
            if subject.service
            else stack_of(volume) == subject.stack
        ):
            raise Conflict(t"{subject.name} is getting new files: see `pyswarm why {volume.spec.name}`")


def _create_volume(tx: Transaction, subject: Subject, name: str, request: ReplacementRequest) -> None:
    """Record a volume that has been removed, or one that is to keep the files in a node's directory."""
    labels, node = dict(stack_labels(subject.stack)), request.node
    if node:
        origin = {key: text for key, text in request.labels.items() if key in (KEPT_SOURCE, KEPT_PATH)}
        labels |= {BACKUP_LABEL: "false", **origin}
    spec = VolumeSpec(name=name, labels=labels)
    if tx.view.stack(subject.stack).preview:
        spec = restricted_volume(spec)
    validate.volume(spec)
    tx.put(Volume(id=tx.view.new_id(), spec=spec, node_id=node and query.find(tx.view, "node", node).id))


def _find_volume(tx: Transaction, subject: Subject, name: str, *, is_new: bool) -> Volume:
    volume = query.find(tx.view, "volume", name, tx.sees)
    assert isinstance(volume, Volume), "a lookup of kind volume returns a Volume"
    if subject.service is None:
        if stack_of(volume) != subject.stack:
            raise Invalid(f"volume {display_name(volume)} is not in stack {subject.stack}")
    elif not is_new and subject.name not in volume_copies.writing_services(tx.view, volume):
        raise Invalid(f"service {subject.name} does not write to volume {display_name(volume)}")
    return give_up_if_stuck(tx, volume)


def _choose_nodes(
    tx: Transaction, subject: Subject, volumes: Sequence[Volume], created: Sequence[str]
) -> dict[str, str]:
    """A stack's volumes go where the services can run that they will have. A service's stay with their old data."""
    if subject.service:
        return {volume.spec.name: volume.node_id for volume in volumes}
    mark = len(tx.changes)
    subject.apply_definition()
    if subject.source_stack:
        assign_owners(tx, subject.stack, subject.source_stack, created)
    nodes = choose_nodes(tx.view, [tx.view.get(Volume, volume.id) or volume for volume in volumes])
    tx.undo(mark)
    return nodes


def _find_neighbour(tx: Transaction, subject: Subject, name: str) -> Service:
    neighbour = query.find(tx.view, "service", name, tx.sees)
    assert isinstance(neighbour, Service), "a lookup of kind service returns a Service"
    if stack_of(neighbour) != subject.stack:
        raise Invalid(f"service {name} cannot be paused, because it is not in the stack of {subject.name}")
    return neighbour


def _find_obstacle(view: View, volume: Volume, node_id: str) -> str | None:
    if not node_id or not is_on_one_node(volume):
        return "its data is not stored on a single node"
    for member in staged_group(view, volume):
        # What waits for a lost node cannot finish.
        if member.move and (is_committed(member) or not lost(view.node(member.move.to))):
            return "it is being moved, restored or copied: wait for that to finish"
    if not view.is_ready(node_id):
        return f"node {view.hostname(node_id)} is unreachable"
    return None


def _commit(
    tx: Transaction, subject: Subject, replacement: Replacement, request: ReplacementRequest
) -> list[Volume]:
    """Change the specs now, while no task can start, so that each image only ever opens its own data."""
    if replacement.state != "open":
        raise Invalid(f"the replacement of {subject.name} cannot be committed before it is open")
    if replacement.source_stack:
        assign_owners(tx, replacement.stack, replacement.source_stack, replacement.created)
    # The undo of a refresh empties the volumes that it has created.
    new = () if replacement.source_stack else replacement.created
    replaced = [v for v in volumes_of_replacement(tx.view, replacement.id) if v.spec.name not in new]
    begin_replaced_point(tx.view, tx.put, replaced, plain(request.cause)[:_MAX_CAUSE], tx.now)
    if replacement.source_stack:
        close_as_copy(tx, replacement.stack, replacement.source_stack)
        hold_for_migration(tx, replacement.stack)
        replacement = replace(replacement, scrub=describe_scrub(tx.view, replacement.stack))
        replacement = replace(replacement, paused=(*replacement.paused, *repeat_steps(tx, replacement.stack)))
    replacement = replace(replacement, is_in_copy=bool(tx.view.stack(subject.stack).copy_setting.original))
    mark = len(tx.changes)
    if subject.service:
        if bool(replacement.created) != bool(request.job) or (request.job and len(replacement.volumes) > 1):
            raise Invalid(
                f"the replacement of {subject.name} needs a job if, and only if, its one volume is new"
            )
        _change_service(tx, subject.service, replaced, request, kept_in=next(iter(replacement.created), ""))
        if request.job:
            job = deliveries.create_job(tx, subject.service, request.job)
            replacement = replace(
                replacement, job_id=job.id, paused=(*replacement.paused, subject.service.id, job.id)
            )
    subject.apply_definition()
    if request.code and request.code.is_migrated:
        replacement = replace(replacement, is_migrated=True)
        # A command that is still due was so for the data that is being replaced.
        for service in [s for s in tx.view.stack(subject.stack).members(Service) if s.data_replaced_at]:
            tx.put(replace(service, data_replaced_at=0.0, pre_deploy_job=""))
    volumes = volumes_of_replacement(tx.view, replacement.id)
    if not is_intact(tx.view, replacement, volumes):
        raise Conflict(f"the new specs of {subject.name} do not store each of its volumes on a single node")
    # New code must not start on old data, even if it is a new service's.
    changed = {
        change.obj.id for change in tx.changes[mark:] if replacement.stack and isinstance(change.obj, Service)
    }
    writers = list_writers(tx.view, replacement, volumes)
    # A run that becomes due during the switch would find only a part of the data.
    members = (
        tx.view.stack(replacement.stack).members(Service)
        if replacement.stack and not replacement.is_loan
        else ()
    )
    scheduled = (service.id for service in members if service.spec.cron)
    paused = tuple(sorted({*replacement.paused, *changed, *writers, *scheduled}))
    for task in stopped_tasks(tx.view, writers):
        tx.put(task)
    for id in paused:  # they may have been crashing for lack of the database
        for task in list(filter(live, tx.view.tasks_of_service(id))):
            tx.put(replace(task, not_before=0.0, backoff=0))
    return with_replacement(
        map(volume_copies.settled, volumes), replace(replacement, state="committed", paused=paused)
    )


def _change_service(
    tx: Transaction, service: Service, volumes: Sequence[Volume], request: ReplacementRequest, *, kept_in: str
) -> None:
    if request.spec is None:
        raise Invalid(f"the replacement of {service.spec.name} cannot be committed without a spec")
    for volume in volumes:
        # The new spec would otherwise open data that was not made for it.
        if service.spec.name not in volume_copies.writing_services(tx.view, volume):
            raise Conflict(f"service {service.spec.name} no longer writes to volume {display_name(volume)}")
    previous = request.upgraded_from
    upgrade = previous and DatabaseUpgrade(
        previous=replace(previous, task=replace(previous.task, registry_auth="")),
        volumes=tuple(volume.spec.name for volume in volumes),
        kept_at=next((volume.move.since for volume in volumes if volume.move), 0.0),
        at=tx.now,
        kept_in=kept_in,
    )
    # With an unchanged spec, the tasks that failed on the old data would count against the next.
    is_unchanged = request.spec.task.container == service.spec.task.container
    changed = update_service(tx, service, request.spec, force=is_unchanged and not request.spec.stopped)
    tx.put(replace(changed, last_upgrade=None if request.is_revert else upgrade or service.last_upgrade))

    # A new image may want the volume at another path, which leaves no data behind.
    targets = {clean_path(mount.target) for mount in changed.spec.task.container.mounts if mount.source}
    for covered in replica_volumes.of_service(tx.view, service):
        if covered.owner and covered.owner.path in targets and not covered.contents:
            tx.put(volume_copies.settled(covered))
