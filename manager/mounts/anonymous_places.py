"""Names the anonymous volumes in which a stack gets another's data. Does no I/O."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from pyswarm.identity.stack_names import member_key, member_name, stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import (
    clean_path,
    generated_name,
    is_anonymous,
    may_declare,
    renewal_count,
)
from pyswarm.rules.volumes.volume_owners import inherited_volume


def list_anonymous_places(view: View, stack: str, source: str) -> Iterator[Volume]:
    """Yield a record, without an id, for each anonymous volume of the source that the stack's services would mount.

    A service's own gets a record only once it has written there, which a Redis may never have done."""
    for owner in filter(None, (volume.owner for volume in view.stack(source).members(Volume))):
        service = view.service_named(member_name(stack, member_key(source, owner.service)))
        if service is None or stack_of(service) != stack or not keeps_anonymous_volumes(service.spec):
            continue
        container, tasks = service.spec.task.container, view.tasks_of_service(service.id)
        covered = {clean_path(mount.target) for mount in container.mounts if not is_anonymous(mount)}
        is_declared = not tasks or any(may_declare(task, owner.path) for task in tasks)
        if is_declared and owner.path not in covered and 0 < owner.slot <= max(service.replicas, 1):
            own = replace(owner, service=service.spec.name, renewed=renewal_count(container.labels))
            name = generated_name(f"{service.id} {own.replica} {own.renewed}", own.path)
            yield inherited_volume(name, stack, own)
