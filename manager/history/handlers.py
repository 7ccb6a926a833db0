"""Runs the history's recorders, and answers the Control service's questions about the past."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from manager import query
from manager.auth.rbac import Access, access_of
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.history.archive import RETRY_DELAY, Archive
from manager.history.event_stream import events_of_change
from manager.history.events import EventHistory
from manager.history.failures import FailureHistory
from manager.history.releases import ReleaseHistory
from manager.history.usage import UsageRecorder
from manager.history.usage_history import UsageHistory
from pyswarm.api import (
    FailuresRequest,
    FailuresResponse,
    LogsRequest,
    PastUsageRequest,
    PastUsageResponse,
    StoredFailure,
)
from pyswarm.api.history import MAX_FAILURES
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node, Task
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)


class HistoryService:
    def __init__(
        self,
        controller: Controller,
        broker: LogBroker,
        factory: ObjectFactory,
        clock: Clock,
        usage: UsageHistory,
    ) -> None:
        self._controller, self._clock = controller, clock
        self.archive = Archive(controller.store.history, clock, factory.seal, factory.unseal)
        self.events = EventHistory(self.archive, events_of_change)
        self.releases = ReleaseHistory(self.archive, clock)
        self.usage = UsageRecorder(self.archive, clock, usage.now)
        self._failures = FailureHistory(self.archive, controller, broker)
        controller.observe(self.releases.observe)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for part in (self.archive, self.events, self.usage, self._failures):
                group.create_task(_keep_running(part.run))

    async def _access(self, peer: Peer) -> Access:
        return await self._controller.read_latest(lambda view: access_of(view, peer, self._clock.now()))

    async def failures(self, request: FailuresRequest, peer: Peer) -> FailuresResponse:
        access = await self._access(peer)
        tasks: list[Task] = []
        async for failure in self._failures.read(request):
            if access.sees(failure.task):
                tasks.append(failure.task)
            if len(tasks) == MAX_FAILURES:
                break
        return FailuresResponse(tasks=tuple(tasks))

    async def stored_logs(self, request: LogsRequest, peer: Peer) -> list[StoredFailure]:
        """Return the failures of those requested tasks that are no longer on record."""
        deleted = await self._controller.read(
            lambda view: [id for id in dict.fromkeys(request.tasks) if id and view.get(Task, id) is None]
        )
        return [
            failure
            for id in deleted[:MAX_FAILURES]
            async for failure in self._failures.read(FailuresRequest(task=id))
            if failure.task.id == id and (await self._access(peer)).sees(failure.task)
        ]

    async def past_usage(self, request: PastUsageRequest, peer: Peer) -> PastUsageResponse:
        access = await self._access(peer)

        def find(view: View) -> str:
            return (view.get(Node, request.id) or query.find(view, "service", request.id, access.sees)).id

        return PastUsageResponse(
            periods=await self.usage.read(await self._controller.read(find), request.since)
        )


async def _keep_running(run: Callable[[], Awaitable[None]]) -> None:
    """Restart a recorder after any error, because no fault in the history may stop the manager."""
    while True:
        try:
            await run()
        except Exception as error:
            unexpected = not isinstance(error, PyswarmError)
            log.warning("cannot record the cluster's history: %s", error, exc_info=unexpected)
        await asyncio.sleep(RETRY_DELAY)
