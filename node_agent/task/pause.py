"""Pauses a task's container, either for a user (`docker pause`) or for a volume snapshot (a freeze)."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from node_agent.interfaces import RuntimePort
from node_agent.task.assigned import AssignedTask
from node_agent.task.cleanup import attempt
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.identity.container_ids import container_name
from pyswarm.plumbing.concurrency import unbroken


class Pauser:
    """Pauses and freezes one container, never both at once. It calls `on_resume` before the processes run again."""

    def __init__(self, assigned: AssignedTask, runtime: RuntimePort, on_resume: Callable[[], None]) -> None:
        self._assigned, self._runtime, self._on_resume = assigned, runtime, on_resume
        self.unpaused = asyncio.Event()
        """Set while no user has paused the container."""
        if not assigned.status.paused:
            self.unpaused.set()
        self._lock = asyncio.Lock()
        """Held while the container is being paused or unpaused, and throughout a freeze."""
        self._frozen = False

    async def pause(self, paused: bool) -> None:
        """Pause or unpause the container, like `docker pause` and `docker unpause`. Health checks are suspended while
        the container is paused, and stopping a paused container unpauses it first.

        If the container is frozen for a volume snapshot, this waits until the snapshot releases it. Raises Conflict if
        the container is already in the requested state.
        """
        async with self._lock:
            if self._assigned.status.paused == paused:
                name = container_name(self._assigned.task)
                raise Conflict(f"container {name} is {'already' if paused else 'not'} paused")
            await unbroken(self._pause(paused))

    async def _pause(self, paused: bool) -> None:
        if paused:
            self.unpaused.clear()
        else:
            self._on_resume()
        try:
            await self._runtime.pause(self._assigned.id, paused)
            self._assigned.set_status(self._assigned.status.state, paused=paused)
        finally:
            if not self._assigned.status.paused:
                self.unpaused.set()

    async def freeze(self) -> None:
        """Pause the container for a volume snapshot, until `unfreeze` is called or the task is stopped.

        Unlike a user's `docker pause`, this pause does not show in the task's status, and execs wait for it to end
        instead of failing. Raises Conflict if a user has already paused the container.
        """
        await self._lock.acquire()
        try:
            if self._assigned.status.paused:
                raise Conflict(f"container {container_name(self._assigned.task)} is already paused")
            await unbroken(self._freeze())
        finally:
            if not self._frozen:
                self._lock.release()

    async def _freeze(self) -> None:
        await self._runtime.freeze(self._assigned.id, True)
        self._frozen = True

    async def unfreeze(self) -> None:
        """Resume the container if `freeze` has paused it for a volume snapshot."""
        if not self._frozen:
            return
        self._frozen = False
        self._on_resume()
        try:
            await unbroken(self._runtime.freeze(self._assigned.id, False))
        finally:
            self._lock.release()

    async def thaw(self) -> None:
        """Unpause a container that was paused for a volume snapshot before the agent restarted.

        This works whether or not the task's status shows the container as paused.
        """
        try:
            await self.pause(False)
        except Conflict:
            with suppress(PyswarmError):
                await self._runtime.pause(self._assigned.id, False)

    async def resume_before_stop(self) -> None:
        """End any freeze or pause, so that the container can handle its stop signal. Errors are only logged."""
        await attempt("unfreeze the container", self._assigned.id, self.unfreeze())
        if self._assigned.status.paused:
            await attempt("unpause the container", self._assigned.id, self.pause(False))
