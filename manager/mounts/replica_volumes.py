"""Records the anonymous volumes and shipped files that replicas have written to, and finds those volumes again for the
replicas' next tasks. See `pyswarm.objects.anonymous_volumes` and `pyswarm.rules.volumes.changed_files`."""

import shlex
from collections.abc import Collection, Iterator
from dataclasses import replace

from manager.core.state import View
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import is_project_service, keeps_anonymous_volumes, successor_of
from pyswarm.objects import Service, Task, Volume, VolumeOwner, volume_name
from pyswarm.objects.anonymous_volumes import (
    clean_path,
    generated_name,
    is_anonymous,
    may_declare,
    mounts_of,
    renewal_count,
)
from pyswarm.rules.tasks.node_paths import pinned_node
from pyswarm.rules.tasks.states import age_order, ended_at, holds_resources, live, lost, slot_key
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.rules.volumes.volume_owners import answers_to, display_name, inherited_volume, with_owner


def new_records(view: View, task: Task, known: Collection[str]) -> Iterator[Volume]:
    """Yield a record for each volume that the task has reported as written, unless it has one.

    The `known` paths were reported earlier. If their records are gone, a user has removed them with the stack."""
    if (successor := successor_of(task)) is None:
        return
    service_name, replica = successor
    service = view.service_named(service_name)
    if service is not None and stack_of(service) != stack_of(task):  # a user can set a one-off job's labels
        return
    for path in task.status.written_volumes:
        name = generated_name(task.id, path)
        if path in known or view.by_name(Volume, name) is not None:
            continue
        owner = VolumeOwner(
            service=service_name,
            replica=replica,
            path=path,
            renewed=renewal_count(task.spec.container.labels),
        )
        volume = inherited_volume(name, stack_of(task), owner)
        yield replace(
            volume, id=view.new_id(), node_id=task.node_id, awaits_replica=service_name != task.service_name
        )


def taken_over(view: View, task: Task) -> Iterator[Volume]:
    """Yield the volumes of a `pre_deploy` command on which a replica's task has started, as that replica's own."""
    for name in task.inherited_volumes.values():
        if (volume := view.by_name(Volume, name)) and volume.awaits_replica:
            yield replace(volume, awaits_replica=False)


def project_records(view: View, service: Service) -> list[Volume]:
    """Return the records that a Compose project's service lacks for its anonymous volumes, for a stack to inherit."""
    if not is_project_service(service.spec):
        return []
    nodes = dict.fromkeys(range(1, service.replicas + 1), pinned_node(service.spec))
    for task in sorted(view.tasks_of_service(service.id), key=age_order):
        if task.status.started_at:
            nodes[task.slot] = task.node_id
    # They hold newer data than the volumes of an earlier stack of this name, so they must not rank below those.
    renewed = max((v.owner.renewed for v in view.inherited_volumes(service.spec.name) if v.owner), default=0)
    return [
        with_owner(replace(volume, id=view.new_id(), node_id=node_id), replace(volume.owner, renewed=renewed))
        for slot, node_id in sorted(nodes.items())
        for volume in project_volumes(service.spec, slot)
        if volume.owner and view.by_name(Volume, volume.spec.name) is None
    ]


def changed_files(view: View, task: Task) -> Iterator[Volume]:
    """Yield the volumes whose file the task has reported as changed, with its node as their home node.

    Only the sole user of a volume gives it a home node: other tasks may have changed their copies too."""
    for name in dict.fromkeys(task.status.changed_files):
        volume, users = view.by_name(Volume, name), view.services_with_volume(name)
        if volume is None or volume.node_id or UNTIL_CHANGED_LABEL not in volume.spec.labels:
            continue
        if task.slot and [(user.id, user.replicas) for user in users] == [(task.service_id, 1)]:
            yield replace(volume, node_id=task.node_id, anywhere=False)


def of_service(view: View, service: Service, replica: str = "") -> list[Volume]:
    """Return the volumes that the service's replicas, or one of them, may inherit under its current spec."""
    spec, container = service.spec, service.spec.task.container
    if not keeps_anonymous_volumes(spec):
        return []
    covered = {clean_path(mount.target) for mount in container.mounts if not is_anonymous(mount)}
    renewed = renewal_count(container.labels)
    return [
        volume
        for volume in view.inherited_volumes(spec.name, replica)
        if volume.owner is not None
        and stack_of(volume) == stack_of(spec)
        # The command of a renewing deploy that has failed must not replace the data.
        and (volume.owner.renewed == renewed if volume.awaits_replica else volume.owner.renewed >= renewed)
        and volume.owner.path not in {"/", *covered}
    ]


def tasks_of(view: View, service: Service, slot: int, node_id: str) -> list[Task]:
    """Return a replica's tasks, including those that have ended."""
    return list(view.tasks_in_slot(slot_key(Task(id="", service_id=service.id, slot=slot, node_id=node_id))))


def of_replica(view: View, service: Service, slot: int, node_id: str) -> dict[str, str]:
    """Return the names of the volumes that a replica's next task mounts, by path.

    Tasks that overlapped may each have written a volume for the same path. The one that was used last wins. A task
    that is stopping still uses its volume, unless its node is lost.

    Only a node knows which paths an image declares. Until a task has started with the current spec, the result may
    therefore have other paths, which the node does not mount."""
    replica = str(slot or node_id)
    volumes = of_service(view, service, replica) if replica else []
    if not volumes:
        return {}
    last_use: dict[str, tuple[bool, bool, float]] = {}
    never = False, False, 0.0
    started = [task for task in tasks_of(view, service, slot, node_id) if task.status.started_at]
    for task in started:
        for mount in mounts_of(task):
            mounted = holds_resources(task) and not lost(view.node(task.node_id))
            until = live(task), mounted, 0.0 if mounted else ended_at(task)
            name = volume_name(task, mount)
            last_use[name] = max(until, last_use.get(name, never))

    def rank(volume: Volume) -> tuple[int, tuple[bool, bool, float], float, str]:
        renewed = volume.owner.renewed if volume.owner else 0
        return renewed, last_use.get(volume.spec.name, never), volume.meta.created_at, volume.id

    names = {volume.owner.path: volume.spec.name for volume in sorted(volumes, key=rank) if volume.owner}
    current = [task for task in started if task.spec == service.spec.task]
    return {
        path: name
        for path, name in names.items()
        if not current or any(may_declare(task, path) for task in current)
    }


def owner(view: View, volume: Volume) -> tuple[Service, int] | None:
    """Return the service and the slot number (0 in a global service) whose next task would mount the volume."""
    if (replica := recorded_replica(view, volume)) is None:
        return None
    service, slot, node_id = replica
    named = (record.spec.name for record in project_volumes(service.spec, slot))
    mounted = {*of_replica(view, service, slot, node_id).values(), *named}
    return (service, slot) if volume.spec.name in mounted else None


def recorded_replica(view: View, volume: Volume) -> tuple[Service, int, str] | None:
    """Return the service, slot number and (in a global service) node id of an inherited volume's owner."""
    if volume.owner is None or (service := view.by_name(Service, volume.owner.service)) is None:
        return None
    return service, volume.owner.slot, volume.owner.node_id


def alias(view: View, name: str) -> str:
    """Return a volume's `SERVICE[.REPLICA]:PATH` as a shell word, or "" unless that names exactly this volume."""
    volume = view.by_name(Volume, name)
    if volume is None or volume.owner is None or named(view, display_name(volume)) != [volume]:
        return ""
    return shlex.quote(display_name(volume))


def named(view: View, ref: str) -> list[Volume]:
    """Return the volumes that `SERVICE[.REPLICA]:PATH` may mean. One that is in use hides those that it superseded."""
    volumes = [volume for volume in view.volumes() if answers_to(volume, ref)]
    return [v for v in volumes if (not v.is_unused if v.node_path else owner(view, v))] or volumes
