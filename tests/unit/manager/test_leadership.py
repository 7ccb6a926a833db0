"""Losing leadership does not end the manager's process."""

from __future__ import annotations

from unittest.mock import MagicMock

from manager.leadership import LeaderContext, lead
from manager.store import Put
from pyswarm.clock import SeededIds, SystemClock
from pyswarm.errors import Unavailable
from pyswarm.objects import ManagerStatus, Node
from tests.memory_store import MemoryStore
from tests.unit.leader import FACTS


async def test_a_failed_first_write_loses_leadership_but_not_the_process(tmp_path, monkeypatch):
    store, proxy, unused = MemoryStore(), MagicMock(), MagicMock()
    await store.commit([Put(Node(id=FACTS.node_id, role="manager", manager_status=ManagerStatus()))])

    async def silent(changes, fence=None):
        raise Unavailable("etcd did not answer in time")

    monkeypatch.setattr(store, "commit", silent)
    # it would change this process's garbage collector
    monkeypatch.setattr("manager.leadership.GcTuner", MagicMock())
    context = LeaderContext(
        store=store,
        sealer=unused,
        authority=unused,
        clock=SystemClock(),
        ids=SeededIds(1),
        info=FACTS,
        excluded_subnets=(),
        proxies={"Control": proxy},
        membership=unused,
        docker_socket=tmp_path,
    )
    async with store.campaign("m1", 3.0) as leadership:
        assert await lead(context, leadership) is False
    proxy.resigned.assert_called_once()
    proxy.leader_is_self.assert_not_called()
