"""A moment at which nobody writes to a volume, for a copy that a database can start from.

The containers that have the volume are frozen; a copy of that moment is what a power cut would leave, and databases are
made for that. A command in the container may bring the data in order first (`before`), and another one runs when it is
over (`after`). Who is frozen stands in a file: should the agent die meanwhile, the next one lets them go on.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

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

    async def recover(self) -> None:
        """Let go on whom a former agent froze."""
        for mark in self._marks.glob("*.json"):
            with suppress(ValueError):
                for task in json.loads(mark.read_bytes()):
                    with suppress(NotFound):
                        await self._worker.thaw(str(task))
            mark.unlink()

    @asynccontextmanager
    async def hold(self, name: str, quieting: FreezeHooks) -> AsyncGenerator[None]:
        """Nobody writes to the volume for the time of the block. Raises Invalid when a command fails, or when it takes
        too long."""
        tasks = [self._worker.run_of(user) or user for user in self._users(name)]
        await self._run(tasks, quieting.before, "before")
        try:
            async with self._frozen(name, tasks):
                limit = asyncio.timeout(MOST)
                try:
                    async with limit:
                        yield
                except TimeoutError:
                    if not limit.expired():
                        raise
                    raise Invalid(
                        f"volume {name}: its services would have to stand still for more than {MOST:.0f} s"
                    ) from None
        finally:
            await self._run(tasks, quieting.after, "after")

    async def _run(self, tasks: Sequence[str], command: Sequence[str], where: str) -> None:
        """In the first of the tasks that runs; without any there is nothing to bring in order."""
        for task in tasks if command else ():
            with suppress(NotFound):
                if error := await self._worker.hook(task, Hook(command=tuple(command)), where):
                    raise Invalid(error)
                return

    @asynccontextmanager
    async def _frozen(self, name: str, tasks: Sequence[str]) -> AsyncGenerator[None]:
        self._marks.mkdir(parents=True, exist_ok=True)
        mark = self._marks / f"{name}.json"
        frozen: list[str] = []
        try:
            for task in tasks:
                frozen.append(task)
                mark.write_text(json.dumps(frozen))
                try:
                    await self._worker.pause(task, True)
                except (Conflict, NotFound):  # it stands still anyway
                    frozen.remove(task)
            yield
        finally:
            await asyncio.shield(self._let_go_on(frozen))
            mark.unlink(missing_ok=True)

    async def _let_go_on(self, tasks: Sequence[str]) -> None:
        for task in tasks:
            with suppress(Conflict, NotFound):
                await self._worker.pause(task, False)
