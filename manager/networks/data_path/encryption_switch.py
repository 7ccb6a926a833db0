"""Runs a switch of the encryption mode on the leader, and serves the list of paths."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.networks.data_path import steps
from manager.networks.data_path.paths import list_paths
from pyswarm.api import PathsRequest, PathsResponse
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Cluster, PathReport
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.networks.encryption import mode_of
from pyswarm.transport.rpc import Peer

STEP_PAUSE = 0.5
"""Seconds between two looks at a switch in progress."""
VERIFY_TIMEOUT = 60.0
"""Seconds that each leader gives the new tunnels to work."""


class DataPathService:
    """All progress is in the cluster record, so a new leader continues a switch."""

    def __init__(self, controller: Controller, clock: Clock, reports: Mapping[str, PathReport]) -> None:
        self._controller, self._clock, self._reports = controller, clock, reports
        self._changed = asyncio.Event()
        self._step: object = None
        self._step_began = 0.0

    async def run(self) -> None:
        with self._controller.on_change(_affects_switch, self._changed.set):
            while True:
                self._changed.clear()
                with suppress(Conflict, Unavailable):  # the next round retries
                    if not await self._controller.read(self._has_work):
                        await self._changed.wait()
                    else:
                        await self._controller.submit(self._advance)
                await asyncio.sleep(STEP_PAUSE)

    def _has_work(self, view: View) -> bool:
        if (cluster := view.cluster) is None:
            return False
        step = (cluster.encryption.policy, mode_of(cluster.spec))
        if step != self._step:
            self._step, self._step_began = step, self._clock.monotonic()
        return steps.next_policy(*step) is not None

    def _advance(self, tx: Transaction) -> None:
        if (cluster := tx.view.cluster) is None:
            return
        overdue = self._clock.monotonic() - self._step_began > VERIFY_TIMEOUT
        if (advanced := steps.advance(tx.view, cluster, self._reports, overdue=overdue)) != cluster:
            tx.put(advanced)

    async def paths(self, request: PathsRequest, peer: Peer) -> PathsResponse:
        return await self._controller.read(partial(self._list, request.node_id))

    def _list(self, node_id: str, view: View) -> PathsResponse:
        if (cluster := view.cluster) is None:
            return PathsResponse()
        mode, waiting_for = mode_of(cluster.spec), steps.waiting_for(view, cluster, self._reports)
        return PathsResponse(
            reports=tuple(list_paths(view, self._reports, node_id)),
            mode=mode,
            encryption=cluster.encryption,
            switching=bool(waiting_for or steps.next_policy(cluster.encryption.policy, mode)),
            waiting_for=waiting_for,
        )


def _affects_switch(change: Changed) -> bool:
    return isinstance(change.obj, Cluster)
