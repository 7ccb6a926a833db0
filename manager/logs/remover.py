"""Deletes the kept logs of removed services from the nodes, unless they have stayed with their stack."""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import Changed, View
from manager.data.transfers.transfer import ask_node
from manager.logs.selection import removed_services
from pyswarm.api.node_commands import ForgetLogs
from pyswarm.errors import PyswarmError
from pyswarm.identity.workloads import KEEPS_ENDED_LOGS
from pyswarm.objects import Service, StackOrder
from pyswarm.plumbing.concurrency import run_all, within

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
        with self._controller.on_change(_may_orphan_logs, removed.set):
            while True:
                await within(PERIOD, removed.wait())
                removed.clear()
                await asyncio.sleep(DELAY)
                nodes = await self._controller.read(lambda view: list(view.nodes()))
                await run_all(self._clean(node.id) for node in nodes if self._broker.connected(node.id))

    async def _clean(self, node_id: str) -> None:
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT):
                ids = await ask_node(self._broker, node_id, ForgetLogs())
                gone = await self._controller.read(lambda view: _without_owner(view, ids))
                if gone:
                    await ask_node(self._broker, node_id, ForgetLogs(services=tuple(gone)))
        except (PyswarmError, TimeoutError) as error:  # the next round repeats it
            log.debug("cannot delete the logs of removed services from node %s yet: %s", node_id, error)


def _may_orphan_logs(change: Changed) -> bool:
    if isinstance(change.before, Service):
        return change.after is None and KEEPS_ENDED_LOGS.holds(change.before.spec)
    before, after = change.of(StackOrder)
    remembered = after.removed_services if after is not None else ()
    return before is not None and len(remembered) < len(before.removed_services)


def _without_owner(view: View, service_ids: Sequence[str]) -> list[str]:
    remembered = {service.id for service in removed_services(view)}
    return [id for id in service_ids if id not in remembered and view.get(Service, id) is None]
