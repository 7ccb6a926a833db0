"""Records the anonymous volumes and shipped files that replicas have written to, and finds those volumes again for the
replicas' next tasks. See `pyswarm.anonymous_volumes` and `pyswarm.changed_files`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.state import View
from pyswarm.anonymous_volumes import (
    OWNER_REPLICA_LABEL,
    OWNER_SERVICE_LABEL,
    PATH_LABEL,
    RENEWED_LABEL,
    clean_path,
    generated_name,
    is_anonymous,
    mounts_of,
    renewal_count,
)
from pyswarm.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.objects import Service, Task, Volume
from pyswarm.specs import STACK_LABEL, Driver, VolumeSpec
from pyswarm.status.tasks import ended_at, holds_resources, live, lost, slot_key
from pyswarm.workloads import keeps_anonymous_volumes


def new_records(view: View, task: Task) -> Iterator[Volume]:
    """Yield a record for each volume that the task has reported as written, unless it has one."""
    for path in task.status.written_volumes:
        name = generated_name(task.id, path)
        if not keeps_anonymous_volumes(task) or view.by_name(Volume, name) is not None:
            continue
        labels = {
            STACK_LABEL: task.service_labels.get(STACK_LABEL, ""),
            OWNER_SERVICE_LABEL: task.service_name,
            OWNER_REPLICA_LABEL: str(task.slot or task.node_id),
            PATH_LABEL: path,
        }
        if renewed := task.spec.container.labels.get(RENEWED_LABEL):
            labels[RENEWED_LABEL] = renewed
        spec = VolumeSpec(name=name, labels=labels, driver=Driver(name="local"))
        yield Volume(id=view.new_id(), spec=spec, node_id=task.node_id)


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
    return [
        volume
        for volume in view.inherited_volumes(spec.name, replica)
        if (labels := volume.spec.labels).get(STACK_LABEL) == spec.labels.get(STACK_LABEL)
        and renewal_count(labels) >= renewal_count(container.labels)
        and labels.get(PATH_LABEL, "/") not in {"/", *covered}
    ]


def of_replica(view: View, service: Service, slot: int, node_id: str) -> dict[str, str]:
    """Return the names of the volumes that a replica's next task mounts, by path.

    Tasks that overlapped may each have written a volume for the same path. The one that was used last wins. A task
    that is stopping still uses its volume, unless its node is lost."""
    replica = str(slot or node_id)
    volumes = of_service(view, service, replica) if replica else []
    if not volumes:
        return {}
    last_use: dict[str, tuple[bool, bool, float]] = {}
    never = False, False, 0.0
    for task in view.tasks_in_slot(slot_key(Task(id="", service_id=service.id, slot=slot, node_id=node_id))):
        for mount in mounts_of(task) if task.status.started_at else ():
            mounted = holds_resources(task) and not lost(view.node(task.node_id))
            until = live(task), mounted, 0.0 if mounted else ended_at(task)
            last_use[mount.source] = max(until, last_use.get(mount.source, never))

    def rank(volume: Volume) -> tuple[int, tuple[bool, bool, float], float, str]:
        renewed = renewal_count(volume.spec.labels)
        return renewed, last_use.get(volume.spec.name, never), volume.meta.created_at, volume.id

    return {volume.spec.labels[PATH_LABEL]: volume.spec.name for volume in sorted(volumes, key=rank)}


def owner(view: View, volume: Volume) -> tuple[Service, int] | None:
    """Return the service and the slot number (0 in a global service) whose next task would mount the volume."""
    if (replica := labelled_replica(view, volume)) is None:
        return None
    service, slot, node_id = replica
    return (service, slot) if volume.spec.name in of_replica(view, service, slot, node_id).values() else None


def labelled_replica(view: View, volume: Volume) -> tuple[Service, int, str] | None:
    """Return the service, slot number and (in a global service) node id that an inherited volume's labels name."""
    labels = volume.spec.labels
    service = view.by_name(Service, labels[OWNER_SERVICE_LABEL]) if OWNER_SERVICE_LABEL in labels else None
    if service is None:
        return None
    replica = labels.get(OWNER_REPLICA_LABEL, "")
    return (service, int(replica), "") if replica.isdecimal() else (service, 0, replica)
