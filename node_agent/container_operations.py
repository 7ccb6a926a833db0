"""User operations on this node's containers: pause, stats, top, commit, diff and others."""

import asyncio
import os
import shlex
import socket
import stat
from collections.abc import AsyncGenerator, Collection, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from node_agent.archive.container_rootfs import ContainerFiles, Target
from node_agent.images.builds.commits import Commit, Commits
from node_agent.interfaces import ImagePort
from node_agent.network import namespaces
from node_agent.runtime import users
from node_agent.runtime.oci import Conmon
from node_agent.runtime.process_table import process_rows
from node_agent.storage import confined
from node_agent.task.replaced_binds import replaced_sources
from node_agent.worker import Worker
from pyswarm.api import node_commands
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.host.subprocesses import require_program, spawn
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.message import Message, own_fields

MODIFIED, ADDED, DELETED = 0, 1, 2
"""Docker's kinds of file system changes."""
_TOO_LONG = "Health check exceeded timeout"
"""The output recorded for a health check that timed out. Docker reports exit code -1 for such a check."""
_OPAQUE = "trusted.overlay.opaque"


def _set_fields(message: Message) -> dict[str, object]:
    values = {field.name: getattr(message, field.name) for field in own_fields(message)}
    return {name: value for name, value in values.items() if value is not None}


@dataclass(eq=False, repr=False)
class Containers:
    """The containers on this node."""

    _container_files: ContainerFiles
    _worker: Worker
    _runtime: Conmon
    _images: ImagePort
    _commits: Commits

    async def pause(self, task: str, paused: bool) -> None:
        """Pause or unpause the container. Raises NotFound or Conflict."""
        await self._worker.controls.pause(task, paused)

    def resize(self, task: str, rows: int, cols: int) -> None:
        """Resize the container's terminal. Raises NotFound."""
        if self._worker.controls.started(task).task.spec.container.tty:
            self._runtime.resize(task, rows, cols)

    async def open_socket(self, task: str, family: socket.AddressFamily) -> socket.socket:
        """Open a TCP socket in the container's network namespace. Raises NotFound or OSError."""
        namespace = Path(f"/proc/{self._worker.controls.started(task).status.pid}/ns/net")
        opened = await asyncio.to_thread(namespaces.run_in, namespace, lambda: socket.socket(family))
        if not await self._runtime.running(task):  # its pid may belong to one of the node's processes by now
            opened.close()
            raise NotFound(f"the container of task {task} is not running")
        return opened

    async def update(self, target: Target) -> None:
        """Apply the resource limits in a standalone container's spec. Raises Invalid."""
        if target.container is None:
            raise Invalid(
                "this container belongs to a service: change its limits with `pyswarm service update`"
            )
        await self._worker.controls.limit(target.container)

    async def connected(self, container: str, networks: Collection[str]) -> None:
        """Wait until a running standalone container is connected to exactly these networks.

        Raises Unavailable on timeout.
        """
        await self._worker.network_sync.connected(container, networks)

    async def removal(self, owners: Collection[str]) -> None:
        """Wait, for a limited time, until these removed tasks or standalone containers have been cleaned up."""
        await self._worker.removal(owners)

    async def stats(self, task: str) -> Mapping[str, Any]:
        """Return the container's current resource usage, as the fields of `ContainerStats`."""
        use = await self._runtime.stats(task)
        details = {"counters": _set_fields(use.counters)} if use.counters is not None else {}
        return {**_set_fields(replace(use, counters=None)), **details}

    def user_problem(self, task: str, user: str) -> str:
        """Return the reason why a command cannot run as `user` in the task's container, or "" if it can.

        Raises NotFound if the task is not running on this node.
        """
        try:
            users.of_process(self._worker.controls.started(task).status.pid, user)
        except Invalid as error:
            return str(error)
        return ""

    async def replaced_binds(self, task: str) -> list[str]:
        """Return the bind sources that were replaced after the container started. Raises NotFound."""
        started = self._worker.controls.started(task)
        root = Path(f"/proc/{started.status.pid}/root")
        return await asyncio.to_thread(replaced_sources, root, started.task.spec.container.mounts)

    def health(self, task: str) -> Mapping[str, Any]:
        """Return Docker's `FailingStreak` and `Log` fields for the health checks so far."""
        probes = self._worker.controls.started(task).monitor.health.probes
        log = [
            {
                "Start": rfc3339(probe.began),
                "End": rfc3339(probe.ended),
                "ExitCode": -1 if probe.output.startswith(_TOO_LONG) else probe.code,
                "Output": probe.output,
            }
            for probe in probes
        ]
        return {"FailingStreak": probes[-1].streak if probes else 0, "Log": log}

    async def processes(self, task: str) -> list[list[str]]:
        """Return a row in the format of `ps -ef` for each of the container's processes, with the host's pids."""
        self._worker.controls.started(task)
        return await asyncio.to_thread(process_rows, self._runtime.processes(task))

    async def top(self, task: str, arguments: str) -> Mapping[str, Any]:
        """Return the container's processes as `titles` and `rows`, from the host's `ps` run with these arguments."""
        self._worker.controls.started(task)
        return await ps_table(arguments, self._runtime.processes(task))

    async def commit(self, target: Target, image: node_commands.Commit) -> str:
        """Create an image from the container and return its id. With `pause`, the container is paused meanwhile."""
        async with self._container_files.files(target) as paths:
            request = Commit(
                upper=paths.upper,
                mounted=paths.mounted,
                container=target.container.id if target.container is not None else target.task,
                stack=paths.stack,
                name=image.name,
                author=image.author,
                comment=image.comment,
                instructions=image.instructions,
            )
            async with self._while_paused(paths.task if image.pause else ""):
                return await self._commits.commit(paths.image_id, request)

    @asynccontextmanager
    async def _while_paused(self, task: str) -> AsyncGenerator[None]:
        """Pause a task for the duration of the block. A task that was already paused stays paused."""
        frozen = bool(task)
        try:
            if task:
                try:
                    await self._worker.controls.pause(task, True)
                except Conflict:
                    frozen = False
            yield
        finally:
            if frozen:
                with suppress(Conflict, NotFound):
                    await self._worker.controls.pause(task, False)

    async def changes(self, target: Target) -> Sequence[Mapping[str, Any]]:
        """Return the paths that differ from the image, as Docker's `Path` and `Kind`. Mounts are left out."""
        async with self._container_files.files(target) as paths:
            image = await self._images.ensure(f"sha256:{paths.image_id}", "never", "")
            lower = await self._images.mount(image)
            found = await asyncio.to_thread(lambda: list(differences(paths.upper, lower, paths.mounted)))
        return [{"Path": path, "Kind": kind} for path, kind in found]


async def ps_table(arguments: str, pids: Collection[int]) -> Mapping[str, Any]:
    """Run `ps` with these arguments and return its `table` for `pids`. Raises Invalid or MissingProgram."""
    program = require_program("ps", "procps", "needed to list a container's processes")
    try:
        ps_args = shlex.split(arguments)
    except ValueError as error:
        raise Invalid(f"ps: {error}") from None
    # By default ps selects only its own user's processes. Some arguments conflict with a selection by pid.
    errors = b""
    for selection in (["-p", ",".join(map(str, pids))], []):
        async with spawn(program, *ps_args, *selection) as process:
            output, errors = await process.communicate()
        if not process.returncode:
            return table(output.decode(errors="replace"), pids)
    raise Invalid(f"ps: {errors.decode(errors='replace').strip()}")


def table(output: str, pids: Collection[int]) -> Mapping[str, Any]:
    """Return the titles of ps's output and the rows for `pids`. Raises Invalid if it has no PID column."""
    lines = output.splitlines()
    titles = lines[0].split() if lines else []
    if "PID" not in titles:
        raise Invalid("Couldn't find PID field in ps output")
    wanted, pid_column = {str(pid) for pid in pids}, titles.index("PID")
    rows = (line.split(maxsplit=len(titles) - 1) for line in lines[1:])
    return {
        "titles": titles,
        "rows": [row for row in rows if len(row) > pid_column and row[pid_column] in wanted],
    }


def differences(upper: Path, lower: Path, mounted: Collection[str]) -> Iterator[tuple[str, int]]:
    """Yield each changed path in an overlay's upper directory with its kind of change, parents before children."""
    yield from _below(upper, lower, "/", mounted)


def _below(upper: Path, lower: Path | None, path: str, mounted: Collection[str]) -> Iterator[tuple[str, int]]:
    """Yield the changes below a directory. `lower` is the same directory in the image, or None if it has none."""
    names = {each.name for each in upper.iterdir()}
    hidden = {each.name for each in lower.iterdir()} - names if lower and _opaque(upper) else set[str]()
    for name in sorted(names | hidden):
        child_path = f"{path}{name}"
        if name in hidden:
            yield child_path, DELETED
        elif child_path not in mounted:
            with suppress(FileNotFoundError), confined.entry(upper / name) as entry:
                yield from _entry(entry, lower / name if lower else None, child_path, mounted)


def _entry(upper: Path, lower: Path | None, path: str, mounted: Collection[str]) -> Iterator[tuple[str, int]]:
    """Yield the changes at and below the pinned path `upper`."""
    found = upper.stat()
    if stat.S_ISCHR(found.st_mode) and found.st_rdev == 0:
        yield path, DELETED
        return
    kind = MODIFIED if lower and os.path.lexists(lower) else ADDED
    if not stat.S_ISDIR(found.st_mode):
        yield path, kind
        return
    # Do not follow the image's symlinks: they can point anywhere on this machine.
    inner = lower if lower and lower.is_dir() and not lower.is_symlink() else None
    inside = list(_below(upper, inner, f"{path}/", mounted))
    # Otherwise the directory was created only to hold a mount point.
    if inside or not any(each.startswith(f"{path}/") for each in mounted):
        yield path, kind
        yield from inside


def _opaque(path: Path) -> bool:
    """Return whether the directory is opaque, which hides the image's directory at the same path."""
    try:
        return os.getxattr(path, _OPAQUE) == b"y"
    except OSError:
        return False
