"""Finds the tasks that need a volume, and the nodes that can take it together with them.

Moves, drains, replicas, failovers and restores all ask here, so that no data goes where its services cannot follow."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts import replica_volumes, shared_volumes
from manager.mounts.bound_directories import list_binding
from manager.mounts.volume_affinity import is_standalone_reader, local_volumes
from manager.scheduler.filters import node_reason, reason_against, request_of
from manager.scheduler.usage import Usage, volumes_of
from manager.tasks.records import blank_task
from pyswarm.identity.mentions import about, mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import (
    SLOT_OF_LABEL,
    Node,
    Reason,
    Service,
    Task,
    TaskState,
    Volume,
)
from pyswarm.objects.volume_operations import Restore
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.states import age_order, awaited_disk, holds_resources, live, lost
from pyswarm.rules.volumes.directories import is_recorded, is_writing
from pyswarm.rules.volumes.volume_groups import connected
from pyswarm.status import reasons
from pyswarm.status.codes import Code
from pyswarm.status.phrases import Phrase, phrase


def move_group(view: View, volume: Volume) -> Sequence[Volume]:
    """Return `volume` and all volumes that must move to another node together with it.

    These are its consistency group, and the volumes that a task outside the group mounts with a member: a job, or a
    task with an earlier spec."""

    def mounted_with(member: Volume) -> Iterable[Volume]:
        for membership in member.memberships:
            others = view.volumes_with_membership(membership.service, membership.replica)
            yield from (other for other in others if not other.node_path)
        for task in (*users(view, member.spec.name, volume.node_id), *future_tasks(view, member)):
            yield from local_volumes(view, task)

    return connected(volume, mounted_with)


def future_tasks(view: View, volume: Volume) -> Iterable[Task]:
    """For each service that mounts the volume, yield the task that the service would create when it runs again."""
    if (owner := replica_volumes.owner(view, volume)) and owner[1] and not owner[0].pending_delete:
        yield blank_task(view, owner[0], slot=owner[1], node_id=volume.node_id)
    for sharer in shared_volumes.sharers(view, volume):
        if not sharer.pending_delete:
            yield blank_task(view, sharer, slot=1, node_id=volume.node_id)
    base = volume.spec.labels.get(SLOT_OF_LABEL)
    slot = volume.spec.name.rpartition(".")[2] if base else "1"
    for service in list_binding(view, volume) or view.services_with_volume(base or volume.spec.name):
        spec = service.spec
        movable = spec.mode.kind.startswith("replicated") and not (
            service.pending_delete or workload_of(spec) is RUN
        )
        if movable and (volume.node_path or spec.volumes_per_slot == bool(base)) and slot.isdecimal():
            yield blank_task(view, service, slot=int(slot), node_id=volume.node_id)


def volumes_moving_with(view: View, task: Task) -> Sequence[Volume]:
    """Return the volumes that must move if the task goes to another node."""
    task_volumes = local_volumes(view, task) if view.get(Node, task.node_id) is not None else ()
    return move_group(view, task_volumes[0]) if task_volumes else ()


def users(view: View, name: str, node_id: str) -> Sequence[Task]:
    """Return the tasks on a node that use, or may still use, a volume.

    Tasks of global services and standalone readers are left out: they neither follow the volume nor hold it up."""
    if (volume := view.by_name(Volume, name)) and volume.node_path:
        return [task for task in view.tasks_of_node(node_id) if is_writing(task, volume.node_path)]
    return [
        task
        for task in view.tasks_of_node(node_id)
        if task.slot
        and holds_resources(task)
        and name in volumes_of(task)
        and not is_standalone_reader(task, name)
    ]


def is_in_use(view: View, volume: Volume) -> bool:
    """Return whether a task on the volume's home node may still write to it.

    Data that comes from a backup, or from a replacement on another node, does not wait for a home node that is down."""
    if volume.node_path and volume.move:  # the services may run on the directory's new node already
        return bool(users(view, volume.spec.name, volume.move.to))
    leaves_home = volume.move is not None and volume.move.to != volume.node_id
    is_home_needless = isinstance(volume.operation, Restore) or (volume.gets_new_data and leaves_home)
    if is_home_needless and not view.is_ready(volume.node_id):
        return False
    return bool(users(view, volume.spec.name, volume.node_id))


def about_work(view: View, text: str, volumes: Sequence[Volume]) -> Phrase:
    """Return a node's text about work on these volumes. It may name any of them, or any service that uses one."""
    services = (service for volume in volumes for service in view.services_with_volume(volume.spec.name))
    return about(text, *volumes, *services)


def is_data_missing(view: View, volume: Volume) -> bool:
    """Return whether the home node has refused the last task that it tried, because it lacks the volume's data."""
    missing = reasons.reason(Code.VOLUME_DATA_MISSING, volume=volume.spec.name)
    tasks = (task for task in view.tasks_of_node(volume.node_id) if volume.spec.name in volumes_of(task))
    last = max((t for t in tasks if t.status.reason or t.status.started_at), key=age_order, default=None)
    return last is not None and reasons.same(last.status.reason, missing)


def is_disk_awaited(view: View, volume: Volume) -> bool:
    """Return whether a task waits on the home node for the disk that holds the volume's directory."""
    waits = filter(None, map(awaited_disk, view.tasks_of_node(volume.node_id)))
    return any(volume.spec.name in wait.argument("volumes").split() for wait in waits)


def eligible_nodes(view: View, volumes: Sequence[Volume]) -> list[Node]:
    return [node for node in view.nodes() if not stranded_service(view, volumes, node)]


def eligible_targets(
    view: View, volumes: Sequence[Volume], arriving: Mapping[str, Sequence[Task]] | None = None
) -> list[Node]:
    """Return the nodes other than the volumes' home that can run their services, those with the fewest tasks first.

    `arriving` has the tasks for which each node must keep room too."""
    home = view.node(volumes[0].node_id)
    nodes = sorted(
        (n for n in view.nodes() if n is not home), key=lambda n: (len(view.tasks_of_node(n.id)), n.id)
    )

    def can_run(node: Node, tasks: Sequence[Task]) -> bool:
        return not _refusal(view, node, [*(arriving or {}).get(node.id, ()), *tasks])

    present = _tasks_to_run(view, volumes)
    following = [_successor(view, task) for task in present]
    targets = [node for node in nodes if can_run(node, following)]
    if targets or following == present or (home is not None and not _refusal(view, home, following)):
        return targets
    # An update that fits on no node will be rolled back.
    return [node for node in nodes if can_run(node, present)]


def arriving_tasks(view: View, volumes: Iterable[Volume]) -> dict[str, list[Task]]:
    """Return the tasks that will follow these volumes' moves, by the id of their new node."""
    following = {
        task.id: replace(task, node_id=volume.move.to)
        for volume in volumes
        if volume.move and volume.move.to != volume.node_id
        for task in users(view, volume.spec.name, volume.node_id)
    }
    return group_by(following.values(), lambda task: task.node_id)


def lack_of_room(view: View, volumes: Sequence[Volume], to: Node) -> str | None:
    """Like `stranded_service`, unless the present tasks fit there, so that a rollback could run."""
    return _refusal(view, to, _tasks_to_run(view, volumes)) and stranded_service(view, volumes, to)


def stranded_service(view: View, volumes: Sequence[Volume], to: Node) -> str | None:
    """Return which of the volumes' services could not run on the node `to`, and why."""
    return _refusal(view, to, [_successor(view, task) for task in _tasks_to_run(view, volumes)])


def _tasks_to_run(view: View, volumes: Sequence[Volume]) -> list[Task]:
    """Return the tasks that a node must be able to run if it takes these volumes."""
    home = view.node(volumes[0].node_id)
    present = {
        t.id: t for v in volumes for t in users(view, v.spec.name, v.node_id) if live(t) and not lost(home)
    }
    running_services = {task.service_id for task in present.values()}
    absent = {
        (task.service_id, task.slot): task
        for volume in volumes
        for task in future_tasks(view, volume)
        if task.service_id not in running_services
    }
    awaited = [task for task in absent.values() if _would_run_at_home(view, task, home)]
    # A finished job, or a service that is stopped or excluded from the home node too, does not hold back the others.
    return [*present.values(), *awaited] or list(absent.values())


def _would_run_at_home(view: View, task: Task, home: Node | None) -> bool:
    service = view.get(Service, task.service_id)
    if service is None or service.spec.mode.kind != "replicated" or not service.replicas:
        return False
    return home is None or meets_placement(task.spec.placement, home)


def _successor(view: View, task: Task) -> Task:
    """Return the task that would replace `task` after its volumes have moved to another node. The replacement has the
    service's current spec, so it may need more resources than `task`."""
    service = view.get(Service, task.service_id)
    if service is None or task.spec_version == service.spec_version:
        return task
    new = blank_task(view, service, slot=task.slot, node_id="")
    return replace(task, spec=new.spec, endpoint=new.endpoint)


def _quote_refusal(task: Task, refusal: Reason) -> Phrase:
    """Return why a node refuses the task. The arguments are its settings, such as a constraint."""
    settings = {argument.name: mention(task, argument.value) for argument in refusal.arguments}
    return reasons.quote(reasons.reason(Code(refusal.code), **settings))


def _refusal(view: View, node: Node, tasks: Sequence[Task]) -> str | None:
    """Return why the node cannot run all of these tasks."""
    if not tasks:
        return f"the node is {state}" if (state := node_reason((), node)) else None
    slots = {(task.service_id, task.slot) for task in tasks}
    usage = Usage.of(t for t in view.tasks_of_node(node.id) if (t.service_id, t.slot) not in slots)
    for number, task in enumerate(tasks):
        unassigned = replace(task, node_id="")
        request = request_of(unassigned, view)
        remaining = tuple(
            each for each in request.namespace_owners if all(each[0] != t.service_name for t in tasks)
        )
        # A lost node's directory is restored where the volumes go.
        paths = tuple(
            (path, node_id)
            for path, node_id in request.paths
            if not (lost(view.node(node_id)) and is_recorded(view.directories(), stack_of(task), path))
        )
        request = replace(request, volumes=(), paths=paths, stopping=frozenset(), namespace_owners=remaining)
        if refusal := reason_against(request, node, usage):
            cause = _quote_refusal(task, refusal)
            return phrase(
                "service {} could not run on that node ({})", mention(task, task.service_name), cause
            )
        placed = replace(task, node_id=node.id, status=replace(task.status, state=TaskState.ASSIGNED))
        usage.replace(f"{task.id}/{number}", placed)
    return None
