"""Deletes the kept logs of removed services from the nodes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass

from manager.controller import Controller
from manager.dispatcher.broker import LogBroker
from manager.state import Changed
from manager.volumes.copy import ask_node
from pyswarm.api.node_commands import ForgetLogs
from pyswarm.compatibility import Feature, supports
from pyswarm.concurrency import run_all, within
from pyswarm.errors import PyswarmError
from pyswarm.objects import Service
from pyswarm.workloads import KEEPS_ENDED_LOGS

log = logging.getLogger(__name__)

DELAY = 10.0
"""Seconds after a removal in which the nodes keep the logs of its last tasks."""
PERIOD = 3600.0
"""Seconds between rounds without a removal, which reach the nodes that missed one."""
ANSWER_TIMEOUT = 120.0


@dataclass(eq=False)
class LogRemover:
    """Runs only on the leader."""

    _controller: Controller
    _broker: LogBroker

    async def run(self) -> None:
        removed = asyncio.Event()

        def observe(_revision: int, changes: Sequence[Changed]) -> None:
            deleted = (change.before for change in changes if change.after is None)
            if any(isinstance(each, Service) and KEEPS_ENDED_LOGS.holds(each.spec) for each in deleted):
                removed.set()

        self._controller.observe(observe)
        while True:
            await within(PERIOD, removed.wait())
            removed.clear()
            await asyncio.sleep(DELAY)
            nodes = await self._controller.read(lambda view: list(view.nodes()))
            await run_all(
                self._clean(node.id)
                for node in nodes
                if self._broker.connected(node.id) and supports(node, Feature.KEPT_LOGS)
            )

    async def _clean(self, node_id: str) -> None:
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT):
                ids = await ask_node(self._broker, node_id, ForgetLogs())
                gone = await self._controller.read(
                    lambda view: [id for id in ids if not view.get(Service, id)]
                )
                if gone:
                    await ask_node(self._broker, node_id, ForgetLogs(services=tuple(gone)))
        except (PyswarmError, TimeoutError) as error:  # the next round repeats it
            log.debug("cannot delete the logs of removed services from node %s yet: %s", node_id, error)
