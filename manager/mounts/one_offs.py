"""Relates a one-off command to the service whose settings it has: its anonymous volumes, and its nodes."""

from manager.core.state import View
from manager.mounts import replica_volumes, shared_volumes
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import Service, Task
from pyswarm.objects.anonymous_volumes import (
    HAND_OVER_LABEL,
    RENEWED_LABEL,
    clean_path,
    is_anonymous,
    renewal_count,
)
from pyswarm.rules.tasks.states import live
from pyswarm.specs import Mount, ServiceSpec, with_container


def origin_of(view: View, spec: ServiceSpec) -> Service | None:
    """Return the service that a one-off job is based on. A user sets the label, so it counts only within the stack."""
    service = view.service_named(spec.labels.get(ONE_OFF_LABEL, ""))
    return service if service is not None and stack_of(service) == stack_of(spec) else None


def with_inherited_volumes(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec of a one-off job with the anonymous volumes that its service's first replica keeps or shares.

    They are mounted by name, so that permissions, placement and moves treat them like the job's other volumes."""
    service = origin_of(view, spec)
    return spec if service is None else with_volumes_of(view, service, spec)


def with_volumes_of(view: View, service: Service, spec: ServiceSpec) -> ServiceSpec:
    """Like `with_inherited_volumes`, for a service that may not have this spec yet, or may not exist yet."""
    slot = min((task.slot for task in view.tasks_of_service(service.id) if live(task)), default=1)
    declared = spec.task.container.mounts
    covered = {clean_path(mount.target) for mount in declared if not is_anonymous(mount)}
    read_only = {clean_path(mount.target) for mount in declared if mount.read_only}
    own = [
        Mount(source=name, target=path, read_only=path in read_only, volume_no_copy=True)
        for path, name in sorted(replica_volumes.of_replica(view, service, slot, "").items())
    ]
    shared = shared_volumes.mounts(view, service, slot)
    inherited = {mount.target: mount for mount in (*own, *shared) if mount.target not in covered}
    others = [mount for mount in declared if clean_path(mount.target) not in inherited]
    return with_container(spec, mounts=(*others, *inherited.values()))


def with_hand_over(service: ServiceSpec, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec of a one-off job whose new anonymous volumes go to the service, as on its first deploy."""
    if not keeps_anonymous_volumes(service) or service.mode.kind != "replicated":
        return spec
    renewed = str(renewal_count(service.task.container.labels))
    return with_container(
        spec, labels={**spec.task.container.labels, HAND_OVER_LABEL: "true", RENEWED_LABEL: renewed}
    )


def nodes_with_image(view: View, task: Task) -> set[str]:
    """Return the ids of the nodes on which the service of a one-off task has run that task's image."""
    job = view.get(Service, task.service_id)
    service = origin_of(view, job.spec) if job else None
    if service is None:
        return set()
    return {
        other.node_id
        for other in view.tasks_of_service(service.id)
        if other.status.started_at and other.spec.container.image == task.spec.container.image
    }
