"""A moment at which nobody writes to a volume, for a copy that a database can start from.

The containers that have the volume are frozen; a copy of that moment is what a power cut would leave, and databases are
made for that. A command in the container may bring the data in order first (`before`), and another one runs when it is
over (`after`). Who is frozen stands in a file: should the agent die meanwhile, the next one lets them go on.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Protocol
from weakref import WeakValueDictionary

from pyswarm.clock import RandomIds
from pyswarm.concurrency import unbroken
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.specs import Hook

MOST = 60.0
"""Seconds for which containers may stand still."""


class Worker(Protocol):
    """What is needed of the worker; each raises NotFound for a task that does not run here."""

    async def pause(self, task_id: str, paused: bool) -> None: ...

    async def thaw(self, task_id: str) -> None: ...

    async def hook(self, task_id: str, hook: Hook, where: str) -> str: ...

    def run_of(self, container: str) -> str: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class FreezeHooks:
    """What the first task that has the volume runs, for the data's sake."""

    before: Sequence[str] = ()
    after: Sequence[str] = ()


class VolumeFreezer:
    """Freezes whoever has a volume."""

    def __init__(self, marks: Path, users: Callable[[str], Sequence[str]], worker: Worker) -> None:
        """`marks` is a directory for what has to be undone; `users` gives the tasks, and the containers made by hand,
        that have a volume."""
        self._marks = marks
        self._users = users
        self._worker = worker
        self._turns = WeakValueDictionary[str, asyncio.Lock]()
        """By task."""

    async def recover(self) -> None:
        """Let go on whom a former agent froze."""
        for mark in self._marks.glob("*.json"):
            with suppress(ValueError):
                for task in json.loads(mark.read_bytes()):
                    with suppress(NotFound):
                        await self._worker.thaw(str(task))
            mark.unlink()

    @asynccontextmanager
    async def hold(
        self, volumes: Mapping[str, FreezeHooks], report: Callable[[float], object] = float
    ) -> AsyncGenerator[None]:
        """Freeze every container that has one of the volumes for the duration of the block, and `report` the seconds.

        All `before` hooks run first. Freezes that share a container take turns, hooks included. Raises Invalid when a
        hook fails or the freeze takes too long.
        """
        users = {name: self._tasks(name) for name in sorted(volumes)}
        tasks = list(dict.fromkeys(chain.from_iterable(users.values())))
        hooks = dict.fromkeys(
            (users[name], tuple(volumes[name].before), tuple(volumes[name].after)) for name in users
        )
        async with AsyncExitStack() as stack:
            for task in sorted(tasks):
                await stack.enter_async_context(self._turns.setdefault(task, asyncio.Lock()))
            for having, before, after in hooks:
                await self._run(having, before, "before")
                stack.push_async_callback(self._run, having, after, "after")
            began, limit = time.monotonic(), asyncio.timeout(MOST)
            try:
                async with self._frozen(tasks, users), limit:
                    yield
            except TimeoutError:
                if not limit.expired():
                    raise
                raise Invalid(
                    f"the snapshot would freeze the services for more than {MOST:.0f} s: keep the node's volumes "
                    "on XFS or btrfs, where large files are cloned"
                ) from None
            report(time.monotonic() - began)

    def _tasks(self, name: str) -> tuple[str, ...]:
        return tuple(self._worker.run_of(user) or user for user in self._users(name))

    async def _run(self, tasks: Sequence[str], command: Sequence[str], where: str) -> None:
        """In the first of the tasks that runs; without any there is nothing to bring in order."""
        for task in tasks if command else ():
            with suppress(NotFound):
                if error := await self._worker.hook(task, Hook(command=tuple(command)), where):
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
                await self._worker.pause(task, True)
            except (Conflict, NotFound):  # a user has paused it, or it does not run
                frozen.remove(task)
            return task in frozen

        try:
            for task in tasks:
                await freeze(task)
            yield
            for task in {task for name in names for task in self._tasks(name)} - set(frozen):
                if await freeze(task):
                    raise Conflict(
                        "a container started during the snapshot and may have written to the volume"
                    )
        finally:
            await unbroken(self._let_go_on(frozen))
            mark.unlink(missing_ok=True)

    async def _let_go_on(self, tasks: Sequence[str]) -> None:
        for task in tasks:
            with suppress(Conflict, NotFound):
                await self._worker.pause(task, False)
