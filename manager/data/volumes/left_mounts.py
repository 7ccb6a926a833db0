"""Decides whether a service would run on wrong data after a change has left a mount behind. Does no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass

from manager.core.state import View
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import MountContent, Service, Task, TaskState
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.engines import CACHE_ENGINES
from pyswarm.rules.data.mounts import is_lasting_database, is_scratch_path, is_written, written_sources
from pyswarm.rules.data.versions import find_data_directory, list_data_directories, server_of
from pyswarm.rules.volumes.changed_files import STATIC_SUFFIXES
from pyswarm.rules.volumes.left_data import MountTable
from pyswarm.specs import Mount

FIRST_WRITES = 60.0
"""Seconds for which a new task's empty mount proves nothing: it may be creating its data, and its node looks only every
few seconds."""


@dataclass(frozen=True, slots=True)
class LeftMount:
    """A volume or a node's directory that a service has written to, and no longer has at the same path."""

    service: str
    content: MountContent
    successor: Service | None
    """The service itself, or a new one that seems to take its place. None if it is just removed."""

    @property
    def has_database(self) -> bool:
        """A server's image shows that too, before its node has reported the files."""
        return is_lasting_database(self.content) or self.is_servers_directory

    @property
    def is_servers_directory(self) -> bool:
        if self.successor is None:
            return False
        task = self.successor.spec.task
        server = server_of(task)
        is_lasting = server is not None and server.engine not in CACHE_ENGINES
        return is_lasting and self.content.target in list_data_directories(task)


def find_mount(service: Service, path: str) -> Mount | None:
    """Return the mount in which the service keeps files at exactly this path."""
    mounts = filter(is_written, service.spec.task.container.mounts)
    return next((mount for mount in mounts if clean_path(mount.target) == path), None)


def find_successor(path: str, candidates: Iterable[Service]) -> Service | None:
    """Return the first of these services that keeps data at the path, and so may be a removed one's new self."""
    for service in candidates:
        if find_mount(service, path) or path in list_data_directories(service.spec.task):
            return service
    return None


def is_missed(view: View, left: LeftMount, now: float) -> bool:
    """Return whether the successor runs without its database, or on other files than before."""
    successor = left.successor
    # A preview starts empty anyway, and its volumes end with it.
    if successor is None or view.stack(stack_of(successor)).preview or _is_known_empty(view, left, now):
        return False
    # A cache server may go, or do without its files. Only other files in their place may be a slip.
    if left.content.database and left.content.database.engine in CACHE_ENGINES:
        return successor.spec.name == left.service and find_mount(successor, left.content.target) is not None
    if _has_other_storage(view, left, successor):
        return left.has_database or not _is_replaceable(left.content.target, successor)
    return left.has_database and not _is_still_served(view, left, successor)


def _is_replaceable(path: str, successor: Service) -> bool:
    """Return whether the path has scratch files, or settings that were mounted without `:ro`."""
    mount = find_mount(successor, path)
    has_shipped_settings = mount is not None and bool(mount.bundle) and path.startswith("/etc/")
    return is_scratch_path(path) or path.endswith(STATIC_SUFFIXES) or has_shipped_settings


def _has_other_storage(view: View, left: LeftMount, successor: Service) -> bool:
    """Return whether another volume or directory takes the path, including one that only the image declares."""
    path = left.content.target
    if successor.spec.name != left.service or find_mount(successor, path):
        return True
    image = successor.spec.task.container.image
    tasks = (task for task in view.tasks_of_service(successor.id) if task.spec.container.image == image)
    is_declared = any(path in map(clean_path, task.status.image_volumes) for task in tasks)
    return is_declared and left.content.source not in written_sources(successor.spec)


def _is_still_served(view: View, left: LeftMount, successor: Service) -> bool:
    """Return whether the database's server keeps its files: `PGDATA` has moved with them, or only a sidecar leaves."""
    task, source = successor.spec.task, left.content.source
    if directory := find_data_directory(task):
        mount = MountTable(task.container.mounts).at(directory)
        if mount is not None and place_of(mount).source == source:
            return True
    others = (other for other in view.services() if other.id != successor.id and not other.pending_delete)
    return not left.is_servers_directory and any(source in written_sources(other.spec) for other in others)


def _is_known_empty(view: View, left: LeftMount, now: float) -> bool:
    service = view.service_named(left.service)
    tasks = view.tasks_of_service(service.id) if service else ()
    started = [task for task in tasks if task.status.state == TaskState.RUNNING]
    empty = MountContent(target=left.content.target, source=left.content.source, subpath=left.content.subpath)

    def reports_nothing(task: Task) -> bool:
        has_settled = now - task.status.started_at > FIRST_WRITES and view.is_ready(task.node_id)
        return has_settled and empty in task.status.contents

    return bool(started) and all(map(reports_nothing, started))
