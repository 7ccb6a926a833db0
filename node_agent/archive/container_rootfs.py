"""Locates the files of a running or stopped container.

The files of a running container, including its mounts, are accessed through its init process (`/proc/PID/root`). A
stopped standalone container (as from `docker run`) keeps its files; its root and volumes are mounted while any
request uses them.
"""

import asyncio
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from node_agent.interfaces import BindMount, ImagePort, Paths, StoragePort
from node_agent.storage import mounts
from node_agent.task.disks import find_missing_disk
from node_agent.task_storage.layers import DOCKERENV, MTAB
from node_agent.threads import in_thread
from node_agent.worker import Worker
from pyswarm.api.node_commands import FilesRequest
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.containers.templating import named_mounts
from pyswarm.transport.packed_tasks import unpacked

KERNELS = ("/proc", "/dev", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
"""The paths that are mount points in every container."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RootPaths:
    """The host paths through which one container's file system can be accessed."""

    root: Path
    """The root directory as the container's processes see it."""
    layered: Path
    """The root directory without the container's mounts."""
    upper: Path
    """The overlay's upper directory, which holds the changes to the image."""
    image_id: str
    stack: str
    """The container's stack, or "" outside stacks."""
    mounted: Collection[str]
    """The container's mount points."""
    mounts: Sequence[BindMount] = ()
    """Mounts that must be set up below `root` before it is used."""
    task: str = ""
    """The id of the task running in the container, or ""."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The container that a request refers to."""

    task: str = ""
    """The id of the container's task, if the container belongs to a service or is running."""
    container: Task | None = None
    """A standalone container, represented by the task that would run it. In this task, both `id` and `layer` (the name
    of the writable layer) hold the container's id.
    """


def target(request: FilesRequest[Any]) -> Target:
    """Return the container whose files `request` is for. Raises Invalid if the request names no task or container."""
    if request.container:
        return Target(container=unpacked(request.container))
    if not request.task:
        raise Invalid(
            f"the node command {request.verb} names no container: set its `task` or `container` argument"
        )
    return Target(task=request.task)


@dataclass(eq=False)
class _SharedRoot:
    """The mounts of a stopped container, which overlapping requests share."""

    users: int = 0
    changing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while they are mounted or unmounted."""


class ContainerFiles:
    """The files of the containers on this node."""

    def __init__(self, paths: Paths, worker: Worker, images: ImagePort, storage: StoragePort) -> None:
        self._paths = paths
        self._worker = worker
        self._images = images
        self._storage = storage
        self._shared_roots: WeakValueDictionary[str, _SharedRoot] = WeakValueDictionary()

    @asynccontextmanager
    async def files(self, reference: Target) -> AsyncGenerator[RootPaths]:
        """Make a container's file system accessible for the duration of the block.

        Raises NotFound unless the container is running on this node or keeps its files when it stops.
        """
        container = reference.container or self._worker.controls.ended_run(reference.task)
        task = (
            self._worker.controls.run_of(container.kept_container)
            if container is not None
            else reference.task
        )
        if task:
            yield self._running_paths(task)
        elif container is not None:
            async with self._stopped_paths(container) as paths:
                yield paths

    def _running_paths(self, task: str) -> RootPaths:
        supervisor = self._worker.controls.started(task)
        pid = supervisor.status.pid
        layer = self._paths.task_state(supervisor.task.layer_owner)
        return RootPaths(
            root=Path(f"/proc/{pid}/root"),
            layered=layer / "merged",
            upper=layer / "upper",
            image_id=next(iter(supervisor.container.image_ids), ""),
            mounted={DOCKERENV, MTAB, *mount_points(pid)},
            stack=stack_of(supervisor.task),
            task=task,
        )

    @asynccontextmanager
    async def _stopped_paths(self, container: Task) -> AsyncGenerator[RootPaths]:
        known = await in_thread(self._storage.layer_image, container.kept_container)
        spec = container.spec.container
        image = await self._images.ensure(f"sha256:{known}" if known else spec.image, "never", "")
        lower = await self._images.mount(image)
        # A project volume is mounted as it is, without applying its bundle.
        persistent = tuple(
            replace(mount, project_path="", bundle="")
            for mount in (named_mounts(container) if container.replica_container else spec.mounts)
            if mount.type in ("bind", "volume")
        )
        bare = replace(spec, mounts=persistent, secrets=(), configs=(), ipc_mode="")
        task = replace(container, spec=replace(container.spec, container=bare))
        disks = self._storage.disks
        if missing := await find_missing_disk(disks, await disks.list_paths(task, image, {})):
            raise Conflict(f"cannot mount the container's files, since it is {missing}")
        shared = self._shared_roots.setdefault(container.id, _SharedRoot())
        shared.users += 1
        try:
            # Threads do the mounting, and would outlast the lock if a cancelled request did not wait for them.
            async with shared.changing:
                root, binds = await unbroken(self._storage.prepare(task, image, lower, {}, {}, {}))
            yield RootPaths(
                root=root,
                layered=root,
                upper=self._paths.task_state(container.kept_container) / "upper",
                image_id=image.id,
                stack=stack_of(container),
                mounted={DOCKERENV, MTAB, *KERNELS, *(mount.target for mount in spec.mounts)},
                mounts=binds,
            )
        finally:
            await unbroken(self._release(container, shared))

    async def _release(self, container: Task, shared: _SharedRoot) -> None:
        async with shared.changing:
            shared.users -= 1
            if not shared.users:
                # A project's run gives up its volumes again. The layer stays, since it is the container's.
                await self._storage.release(container.id, keep_layer=not container.replica_container)


def mount_points(pid: int) -> frozenset[str]:
    """Return the mount points in the container that a process runs in."""
    try:
        return frozenset(mounts.mount_points(pid)) - {"/"}
    except OSError:
        raise NotFound(f"the container's process {pid} has exited") from None
