"""Decides whether an update's new task may use a replica's volumes while the old task still runs. Does no I/O.

It may only if the user has asked for `order: start-first`, both tasks are on one node, and no mount holds a database.
A running task's mounts are inspected rarely, so the node looks again when it prepares the new task. A drain never
overlaps, because its tasks are on two nodes."""

from collections.abc import Iterable

from manager.core.state import View
from manager.mounts.mount_contents import find_contents
from manager.mounts.volume_affinity import exclusive_volume
from manager.scheduler.usage import volumes_of
from pyswarm.objects import Reason, Service, Task, TaskState
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.services.rollouts import rollout_config, rolls_back
from pyswarm.specs import TaskSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def is_requested(service: Service) -> bool:
    """Return whether the user has chosen `start-first` for the update, or for the rollback that is in progress."""
    config = rollout_config(service)
    return config.order == "start-first" and config.explicit_order


def has_database(view: View, service: Service) -> bool:
    """Return whether the records show a database, including SQLite, in one of the service's writable mounts."""
    return any(content.database for content in find_contents(view, service.spec))


def find_obstacle(view: View, service: Service, running: Iterable[Task]) -> Reason | None:
    """Return why the `running` tasks could not share their volumes with new ones, even if that is requested."""
    if has_database(view, service):
        return reason(Code.VOLUME_HOLDS_DATABASE)
    # The old version would run on the new files, and keep them after a failed update.
    if any(_shipped_files(service.spec.task) - _shipped_files(task.spec) for task in running):
        return reason(Code.VOLUME_GETS_FILES)
    # The two versions would write side by side for the whole canary phase.
    has_canary = service.spec.canary is not None and not rolls_back(service)
    return reason(Code.VOLUME_IN_CANARY) if has_canary else None


def find_task_obstacle(new: Task, old: Task) -> Reason | None:
    """Return why this new task may not start beside the old one, although their service allows it."""
    if new.status.found_database:
        return _describe_found(new)
    if new.status.found_database is None:
        return reason(Code.VOLUME_UNCHECKED)
    shared = sorted(set(volumes_of(new)) & set(volumes_of(old)))
    if shared and new.node_id != old.node_id:
        return reason(Code.VOLUME_EXCLUSIVE, volume=shared[0])
    return None


def is_only_writer(service: Service) -> bool:
    """Return whether the service writes to a volume or directory that its replicas do not share among themselves."""
    return (service.spec.mode.kind == "global" or service.replicas == 1) and bool(
        written_sources(service.spec)
    )


def find_database_obstacle(view: View, service: Service, new: Task | None) -> Reason | None:
    """Return why tasks may not overlap on mounts that are not exclusive, such as a node's directory."""
    if any(content.database and content.source for content in find_contents(view, service.spec)):
        return reason(Code.VOLUME_HOLDS_DATABASE)
    if new and new.status.state < TaskState.READY:
        return reason(Code.VOLUME_UNCHECKED)
    return _describe_found(new) if new and new.status.found_database else None


def _describe_found(new: Task) -> Reason:
    path = new.status.held_file
    return reason(Code.VOLUME_FILE_HELD, path=path) if path else reason(Code.VOLUME_HOLDS_DATABASE)


def describe_exclusive(view: View, service: Service) -> Reason:
    """Return the reason that names the service's `exclusive_volume`."""
    volume = "" if service.spec.volumes_per_slot else exclusive_volume(view, service)
    return reason(Code.VOLUME_EXCLUSIVE, volume=volume)


def _shipped_files(spec: TaskSpec) -> set[tuple[str, str]]:
    """Return the volumes into which a task writes project files before it starts, each with the id of these files."""
    mounts = (mount for mount in spec.container.mounts if mount.type == "volume")
    return {(mount.source, mount.bundle) for mount in mounts if mount.bundle}
