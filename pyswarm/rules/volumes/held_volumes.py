"""Finds the volumes that services need and that would be lost with a node. Does no I/O.

`leave`, `node rm` and `node update --wait` all decide from this list."""

from collections.abc import Iterable, Mapping, Sequence

from pyswarm.api.dispatcher import HeldVolume, HeldVolumesResponse
from pyswarm.errors import Conflict
from pyswarm.identity.workloads import FOLLOWS_AVAILABILITY, keeps_anonymous_volumes
from pyswarm.objects import SLOT_OF_LABEL, Node, NodeState, Service, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, is_anonymous, mounts_of
from pyswarm.rules.tasks.states import holds_resources, wanted
from pyswarm.rules.volumes.left_data import holds_offered_data
from pyswarm.rules.volumes.volume_owners import inherited_at
from pyswarm.rules.volumes.volume_titles import bound_path
from pyswarm.status.wording import ACCEPT_LOST_HOME, MOVE_STEPS


def held_volumes(
    node: Node,
    nodes: Iterable[Node],
    volumes: Iterable[Volume],
    services: Iterable[Service],
    tasks: Iterable[Task],
) -> HeldVolumesResponse:
    """Return the needed volumes whose home is `node`, and those of a lost home node whose last replica it has.

    A replica on a node that is down does not count as a copy, because that machine may be gone."""
    nodes, tasks = list(nodes), list(tasks)
    services = [service for service in services if not service.pending_delete]
    others = {
        other.id: other.hostname_or_id
        for other in nodes
        if other.id != node.id and other.status.state != NodeState.DOWN
    }
    leaving = {volume_name(task, mount) for task in tasks_to_drain(node, tasks) for mount in mounts_of(task)}
    held: list[HeldVolume] = []
    left_data: list[str] = []
    for volume in sorted(volumes, key=lambda volume: volume.spec.name):
        is_home = volume.node_id == node.id
        if not is_home and holds_offered_data(node.id, volume):
            left_data.append(title(volume))
        if not (is_home or _has_last_replica(node, volume, others)):
            continue
        replica_on = next((others[c.node_id] for c in volume.copies if c.node_id in others), "")
        if not (users := services_needing(volume, services, tasks)):
            if not replica_on and any(use.left for use in volume.uses):
                left_data.append(title(volume))
            continue
        move = volume.move if node.status.state != NodeState.DOWN else None
        failed = is_home and volume.is_stranded
        held.append(
            HeldVolume(
                name=volume.spec.name,
                title=title(volume),
                services=users,
                replica_on=replica_on,
                home_lost=not is_home,
                moving=move is not None or (is_home and volume.spec.name in leaving and not failed),
                move_to=others.get(move.to, "") if move else "",
                move_phase=move.step if move else "",
                move_error=volume.trouble if failed else "",
                staying_tasks=_staying_tasks(node, volume, tasks) if failed else (),
            )
        )
    return HeldVolumesResponse(
        volumes=tuple(held),
        hostname=node.hostname_or_id,
        drained=node.spec.availability == "drain",
        last_node=not others,
        left_data=tuple(left_data),
    )


def tasks_to_drain(node: Node, tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks that the node's drain has yet to stop. A node that is down or not drained has none."""
    if node.spec.availability != "drain" or node.status.state == NodeState.DOWN:
        return []
    return [
        task
        for task in tasks
        if task.node_id == node.id and holds_resources(task) and FOLLOWS_AVAILABILITY.holds(task)
    ]


def _staying_tasks(node: Node, volume: Volume, tasks: Iterable[Task]) -> tuple[str, ...]:
    return tuple(
        task.id
        for task in tasks_to_drain(node, tasks)
        if wanted(task) and any(volume_name(task, mount) == volume.spec.name for mount in mounts_of(task))
    )


def _has_last_replica(node: Node, volume: Volume, others: Mapping[str, str]) -> bool:
    replicas = {copy.node_id for copy in volume.copies or volume.replaced_copies}
    return node.id in replicas and others.keys().isdisjoint({volume.node_id, *replicas})


def services_needing(volume: Volume, services: Sequence[Service], tasks: Sequence[Task]) -> tuple[str, ...]:
    """Return the names of the services that mount the volume, now or when their tasks start again."""
    name, labels = volume.spec.name, volume.spec.labels
    source = labels.get(SLOT_OF_LABEL, name)
    return tuple(
        sorted(
            service.spec.name
            for service in services
            if any(mount.source == source for mount in service.spec.task.container.mounts)
            or _inherits(service, volume, tasks)
        )
    )


def _inherits(service: Service, volume: Volume, tasks: Sequence[Task]) -> bool:
    """Return whether a replica of the service still needs its anonymous volume. It does not once its task mounts
    another one. The volume of a global service belongs to its node, and is of no use elsewhere."""
    owner = volume.owner
    if not (
        owner and owner.slot and owner.service == service.spec.name and keeps_anonymous_volumes(service.spec)
    ):
        return False
    in_slot = [task for task in tasks if task.service_id == service.id and task.slot == owner.slot]
    if not any(map(wanted, in_slot)):
        mounts = service.spec.task.container.mounts
        return owner.path not in (clean_path(m.target) for m in mounts if not is_anonymous(m))
    current = (task for task in in_slot if wanted(task) or holds_resources(task))
    return any(mount.source == volume.spec.name for task in current for mount in mounts_of(task))


# ---------------------------------------------------------------------------------------------- messages


def title(volume: Volume) -> str:
    """Return `volume NAME`, with a relative bind's path, or the service, path and short name of an anonymous one."""
    if path := bound_path(volume):
        return f"volume {volume.spec.name} ({path})"
    anonymous = inherited_at(volume)
    return f"{anonymous} ({volume.spec.name[:12]})" if anonymous else f"volume {volume.spec.name}"


def move_progress(held: HeldVolumesResponse) -> str:
    """Return the current step of the volumes that are moving off the node, or "" if there are none."""
    moving = [volume for volume in held.volumes if volume.moving]
    if not moving:
        return ""
    first = moving[0]
    more = f", and {len(moving) - 1} more" if len(moving) > 1 else ""
    target = f" to {first.move_to}" if first.move_to else ""
    return f"Moving {first.title}{target}{more}: {MOVE_STEPS.get(first.move_phase, 'waiting to start')}"


def describe(volume: HeldVolume, hostname: str) -> str:
    """Return one sentence on the data that the node has, and the services that need it."""
    what = "newest data" if volume.replica_on else "last replica" if volume.home_lost else "only copy"
    text = f"{hostname} has the {what} of {volume.title}, needed by {', '.join(volume.services)}"
    if volume.replica_on:
        text += f"; {volume.replica_on} has an older replica"
    if volume.moving:
        text += "; its move is not complete"
    elif volume.move_error:
        text += f"; its move failed: {volume.move_error}"
        text += f"; its tasks still run on {hostname}" if volume.staying_tasks else "; its tasks are stopped"
    return text


def move_remedy(held: HeldVolumesResponse) -> str:
    """Return how to get the volumes off a node that is up."""
    update = "pyswarm node update --availability"
    if lost := next((volume for volume in held.volumes if volume.home_lost), None):
        return (
            f"Bring the home node of {lost.title} back, or turn it off, run `pyswarm volume update --node "
            f"{held.hostname} {ACCEPT_LOST_HOME} {lost.name}` and then `{update} drain --wait {held.hostname}`"
        )
    if not held.drained:
        return f"Move the data first: run `{update} drain --wait {held.hostname}` on a manager"
    if failed := next((volume for volume in held.volumes if volume.move_error), None):
        return (
            f"Fix the cause, then run `pyswarm volume move {failed.name} NODE` on a manager. "
            f"To cancel the drain, run `{update} active {held.hostname}`"
        )
    return (
        "The drain cannot move the data. `pyswarm why` shows the cause; fix it, or run "
        f"`pyswarm volume move {held.volumes[0].name} NODE` on a manager"
    )


def refusal(held: HeldVolumesResponse, volumes: Iterable[HeldVolume], remedy: str) -> Conflict:
    """Return an error with one line for each volume, followed by the remedy."""
    return Conflict("\n".join((*(describe(volume, held.hostname) for volume in volumes), remedy)))


def check_removal(held: HeldVolumesResponse) -> None:
    """Raise Conflict if the node, which is down, has the only copy of a needed volume."""
    if only_copies := [volume for volume in held.volumes if not volume.replica_on]:
        raise refusal(
            held,
            only_copies,
            f"Start {held.hostname} or let it join again with its disk, or run `pyswarm volume restore`. "
            "If the data is lost or not needed, remove the node with --force",
        )
