"""Where the files of a container are, whether it runs or not.

One that runs is reached through its first process, with all that is mounted in it. The files of one that was made by
hand outlive its runs; they are put together for the time of a question, with the volumes that it has.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from node_agent.interfaces import BindMount, ImagePort, Paths, StoragePort
from node_agent.storage import mounts
from node_agent.storage.layers import MARK
from node_agent.worker import Worker
from pyswarm.api.node_commands import FilesRequest
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import Task
from pyswarm.remote.node_client import unpacked

KERNELS = ("/proc", "/dev", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
"""Where something is mounted in every container."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """The files of one container."""

    root: Path
    """Its root directory, as its processes see it."""
    layered: Path
    """The same without what is mounted in it."""
    upper: Path
    """What it has changed of its image."""
    image_id: str
    mounted: Collection[str]
    """Where something is mounted in it."""
    mounts: Sequence[BindMount] = ()
    """What is to be mounted at `root` first."""
    task: str = ""
    """The task that runs in it; "" if none does."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The container that is asked about."""

    task: str = ""
    """Of a service's container, or of one that runs."""
    container: Task | None = None
    """One made by hand, as it is when it starts: its id is the task's, and its layer's."""


def target(asked: FilesRequest[Any]) -> Target:
    """The container that a command is about. Raises Invalid."""
    if asked.container:
        return Target(container=unpacked(asked.container))
    if not asked.task:
        raise Invalid(f"{asked.verb}: the command needs 'task'")
    return Target(task=asked.task)


class ContainerFiles:
    """The files of the containers on this node."""

    def __init__(self, paths: Paths, worker: Worker, images: ImagePort, storage: StoragePort) -> None:
        self._paths = paths
        self._worker = worker
        self._images = images
        self._storage = storage

    @asynccontextmanager
    async def files(self, asked: Target) -> AsyncGenerator[Place]:
        """Of a container, for the time of the block. Raises NotFound for one that neither runs here nor was made by
        hand."""
        container = asked.container
        task = self._worker.run_of(container.layer) if container is not None else asked.task
        if task:
            yield self._running(task)
        elif container is not None:
            async with self._stopped(container) as place:
                yield place

    def _running(self, task: str) -> Place:
        supervisor = self._worker.started(task)
        pid = supervisor.status.pid
        layer = self._paths.task_state(supervisor.task.layer or task)
        return Place(
            root=Path(f"/proc/{pid}/root"),
            layered=layer / "merged",
            upper=layer / "upper",
            image_id=next(iter(supervisor.image_ids), ""),
            mounted={MARK, *mount_points(pid)},
            task=task,
        )

    @asynccontextmanager
    async def _stopped(self, container: Task) -> AsyncGenerator[Place]:
        known = self._storage.layer_image(container.layer)
        spec = container.spec.container
        image = await self._images.ensure(f"sha256:{known}" if known else spec.image, "never", "")
        lower = await self._images.mount(image)
        lasting = tuple(each for each in spec.mounts if each.type in ("bind", "volume"))
        bare = replace(spec, mounts=lasting, secrets=(), configs=(), ipc_mode="")
        task = replace(container, spec=replace(container.spec, container=bare))
        try:
            root, made = await self._storage.prepare(task, image, lower, {}, {}, {})
            yield Place(
                root=root,
                layered=root,
                upper=self._paths.task_state(container.layer) / "upper",
                image_id=image.id,
                mounted={MARK, *KERNELS, *(each.target for each in spec.mounts)},
                mounts=made,
            )
        finally:
            await self._storage.release(container.id, keep_layer=True)


def mount_points(pid: int) -> frozenset[str]:
    """Where something is mounted in the container of a process."""
    try:
        return frozenset(mounts.mount_points(pid)) - {"/"}
    except OSError:
        raise NotFound(f"process {pid} has ended") from None
