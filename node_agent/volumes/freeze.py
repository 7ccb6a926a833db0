"""Pauses (freezes) the containers that write to a volume, so that a consistent copy (a volume snapshot) can be made.

Such a copy is crash-consistent: it looks like the result of a power cut, which databases are designed to recover from.
A hook command in the container may flush the data before the pause (`before`), and another may run after it (`after`).
Redis saves before the pause without such a command.
The paused tasks are listed in a file, so that the next agent can unpause them if this one dies.
"""

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import Protocol
from weakref import WeakValueDictionary

from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.specs import Hook

MAX_PAUSE = 60.0
"""The longest time that containers may be paused for a snapshot, in seconds."""


class TaskControls(Protocol):
    """The operations on tasks that the freezer uses.

    Each raises NotFound for a task that is not running on this node.
    """

    run_watchers: set[Callable[[str], None]]

    async def freeze(self, task_id: str, frozen: bool) -> None: ...

    async def thaw(self, task_id: str) -> None: ...

    async def hook(self, task_id: str, hook: Hook, where: str) -> str: ...

    async def flush(self, task_id: str) -> float | None: ...

    def run_of(self, container: str) -> str: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class FreezeHooks:
    """Commands to run before a volume's containers are paused for a snapshot, and after they resume. They run in the
    first running task that writes to the volume.
    """

    before: Sequence[str] = ()
    after: Sequence[str] = ()


@dataclass(slots=True)
class Pause:
    """What `VolumeFreezer.hold` reports about a snapshot."""

    seconds: float = 0.0
    unsaved: list[str] = field(default_factory=list[str])
    """Why it lacks writes that a server has only in memory. Older data is still better than no copy."""


class VolumeFreezer:
    """Freezes the containers that write to a volume."""

    def __init__(
        self, directory: Path, writers: Callable[[str], Sequence[str]], controls: TaskControls
    ) -> None:
        """Create the freezer. `directory` is the directory for the lists of frozen tasks.

        `writers` returns the tasks and standalone containers that write to a volume.
        """
        self._marks = directory
        self._writers = writers
        self._controls = controls
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        """One lock per task, so that freezes which involve the same container run one at a time."""

    async def recover(self) -> None:
        """Unpause the tasks that a previous agent left frozen."""
        for mark in self._marks.glob("*.json"):
            with suppress(ValueError):
                for task in json.loads(mark.read_bytes()):
                    with suppress(NotFound):
                        await self._controls.thaw(str(task))
            mark.unlink()

    @asynccontextmanager
    async def hold(
        self, volumes: Mapping[str, FreezeHooks], pause: Pause | None = None
    ) -> AsyncGenerator[float | None]:
        """Pause every writer of the volumes for the duration of the block, and fill in `pause`. Yields the
        time of the volumes' data if that is earlier than the pause.

        `volumes` maps each volume to its hook commands. All `before` hooks run before any container is paused.
        Concurrent calls of this method that involve the same container run one at a time, including their hooks.

        Raises Invalid if a hook fails or the pause takes too long. Raises Conflict if a container may have written to a
        volume during the block, either because it was newly started or because it was unpaused in order to be stopped.
        """
        pause = pause or Pause()
        users = {name: await self._tasks(name) for name in sorted(volumes)}
        tasks = list(dict.fromkeys(chain.from_iterable(users.values())))
        hooks = dict.fromkeys(
            (users[name], tuple(volumes[name].before), tuple(volumes[name].after)) for name in users
        )
        async with AsyncExitStack() as stack:
            await self._lock(stack, tasks)
            for hooked, before, after in hooks:
                try:
                    await self._run(hooked, before, "before")
                except BaseException:
                    with suppress(Invalid):  # `before` may have taken a lock. Its error is the one to report
                        await self._run(hooked, after, "after")
                    raise
                stack.push_async_callback(self._run, hooked, after, "after")
            with_hook = {task for hooked, before, _ in hooks if before for task in hooked}
            saved_at = [await self._flush(task, pause, has_hook=task in with_hook) for task in tasks]
            started_at, limit = time.monotonic(), asyncio.timeout(MAX_PAUSE)
            try:
                async with self._frozen(tasks, users), limit:
                    # Any other writer goes on until the pause, and nothing may be newer than the snapshot's time.
                    yield saved_at[0] if len(tasks) == 1 else None
            except TimeoutError:
                if not limit.expired():
                    raise
                raise Invalid(
                    f"the snapshot would freeze the services for more than {MAX_PAUSE:.0f} s: keep the node's volumes "
                    "on XFS or btrfs, where large files are cloned instead of copied"
                ) from None
            pause.seconds = time.monotonic() - started_at

    @asynccontextmanager
    async def hold_tasks(self, tasks: Collection[str]) -> AsyncGenerator[None]:
        """Pause those of the tasks that run, for the duration of the block, and without any hooks."""
        async with AsyncExitStack() as stack:
            await self._lock(stack, tasks)
            async with self._frozen(list(tasks), ()):
                yield

    async def _lock(self, stack: AsyncExitStack, tasks: Collection[str]) -> None:
        for task in sorted(tasks):
            await stack.enter_async_context(self._locks.setdefault(task, asyncio.Lock()))

    async def _flush(self, task: str, pause: Pause, *, has_hook: bool) -> float | None:
        try:
            with suppress(NotFound):
                return await self._controls.flush(task)
        except Invalid as error:
            if not has_hook:  # a `before` hook is the user's own way to save
                pause.unsaved.append(str(error))
        return None

    async def _tasks(self, name: str) -> tuple[str, ...]:
        users = await asyncio.to_thread(self._writers, name)
        return tuple(self._controls.run_of(user) or user for user in users)

    async def _run(self, tasks: Sequence[str], command: Sequence[str], where: str) -> None:
        """Run a hook in the first task that is running. If none is, there is no data to flush."""
        for task in tasks if command else ():
            with suppress(NotFound):
                if error := await self._controls.hook(task, Hook(command=tuple(command)), where):
                    raise Invalid(error)
                return

    @asynccontextmanager
    async def _frozen(self, tasks: Sequence[str], names: Collection[str]) -> AsyncGenerator[None]:
        self._marks.mkdir(parents=True, exist_ok=True)
        mark = self._marks / f"{RandomIds().new_id()}.json"
        frozen: list[str] = []

        async def freeze(task: str) -> bool:
            frozen.append(task)
            mark.write_text(json.dumps(frozen))
            try:
                await self._controls.freeze(task, True)
            except Conflict, NotFound:  # a user has paused it, or it is not running
                frozen.remove(task)
                mark.write_text(json.dumps(frozen))
            return task in frozen

        runs: list[asyncio.Future[bool]] = []

        def uses_volumes(user: str) -> bool:
            return any(user in self._writers(name) for name in names)

        def note_run(user: str) -> None:
            runs.append(asyncio.get_running_loop().run_in_executor(None, uses_volumes, user))

        self._controls.run_watchers.add(note_run)
        try:
            # Freezing waits for another snapshot of the same container, so a fixed order prevents deadlocks.
            for task in sorted(tasks):
                await freeze(task)
            yield
            # These were still starting when the freeze began, and could not be paused.
            late = {task for name in names for task in await self._tasks(name)} - set(frozen)
            writers = [task for task in sorted(late) if await freeze(task)]
            if writers or any(await asyncio.gather(*runs)):
                raise Conflict(
                    "a container started, stopped or resumed during the snapshot, and may have written to the volume"
                )
        finally:
            self._controls.run_watchers.remove(note_run)
            await unbroken(self._unpause(frozen))
            mark.unlink(missing_ok=True)

    async def _unpause(self, tasks: Sequence[str]) -> None:
        """Unpause all the tasks, even if that fails for one of them."""
        async with AsyncExitStack() as stack:
            for task in reversed(tasks):
                stack.enter_context(suppress(NotFound))
                stack.push_async_callback(self._controls.freeze, task, False)
