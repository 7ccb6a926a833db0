"""The Control methods that return current resource usage."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.state import View
from manager.history.usage_history import UsageHistory
from pyswarm.api import FiguresRequest, FiguresResponse, StatsRequest, StatsResponse
from pyswarm.objects import ContainerStats, Service, Task
from pyswarm.transport.rpc import Peer

USAGE_PERIOD = 5.0
"""Seconds between resource usage updates, the same interval at which agents report."""


@dataclass(frozen=True)
class UsageService:
    controller: Controller
    permissions: Permissions
    latest: Mapping[str, ContainerStats]
    usage_history: UsageHistory

    async def stats(self, request: StatsRequest, peer: Peer) -> StatsResponse:
        wanted = await self.controller.read(lambda view: self._visible_stats(view, request.tasks, peer))
        return StatsResponse(stats=tuple(self.latest[task] for task in wanted if task in self.latest))

    def _visible_stats(self, view: View, tasks: Sequence[str], peer: Peer) -> Sequence[str]:
        """Return the requested tasks whose stats the caller may see."""
        access, wanted = self.permissions.access(view, peer), tasks or sorted(self.latest)
        if access.everything:
            return wanted
        return [id for id in wanted if (task := view.get(Task, id)) is not None and access.sees(task)]

    async def figures(self, request: FiguresRequest, peer: Peer) -> AsyncIterator[FiguresResponse]:
        with_history = True
        while True:
            yield await self.controller.read(
                partial(self._current_usage, request.services, with_history, peer)
            )
            with_history = False
            await asyncio.sleep(USAGE_PERIOD)

    def _current_usage(
        self, services: Sequence[str], with_history: bool, peer: Peer, view: View
    ) -> FiguresResponse:
        """Return the current resource usage of the services that the caller may see."""
        access, used = self.permissions.access(view, peer), self.usage_history
        if access.everything:
            return used.now(services, with_history=with_history)

        def visible(id: str) -> bool:
            return (service := view.get(Service, id)) is not None and access.sees(service)

        found = used.now(list(filter(visible, services)), with_history=with_history)
        return replace(found, services=tuple(use for use in found.services if visible(use.id)))
