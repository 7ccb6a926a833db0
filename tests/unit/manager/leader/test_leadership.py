"""The start and the end of a leader's term."""

from unittest.mock import MagicMock

from manager.leader.leadership import LeaderContext, lead
from manager.store import Put
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, ManagerStatus, Node, Task, TaskStatus
from pyswarm.plumbing.clock import SeededIds, SystemClock
from tests.memory_store import MemoryStore
from tests.unit.leader import FACTS


async def lead_one_term(store, proxy, tmp_path, monkeypatch):
    unused = MagicMock()
    # it would change this process's garbage collector
    monkeypatch.setattr("manager.leader.leadership.GcTuner", MagicMock())
    context = LeaderContext(
        store=store,
        sealer=unused,
        authority=unused,
        clock=SystemClock(),
        ids=SeededIds(1),
        info=FACTS,
        excluded_subnets=(),
        proxies=dict.fromkeys(("Dispatcher", "Control"), proxy),
        membership=unused,
        docker_socket=tmp_path,
    )
    async with store.campaign("m1", 3.0) as leadership:
        assert await lead(context, leadership) is False


async def test_a_failed_first_write_loses_leadership_but_not_the_process(tmp_path, monkeypatch):
    store, proxy = MemoryStore(), MagicMock()
    await store.commit([Put(Node(id=FACTS.node_id, role="manager", manager_status=ManagerStatus()))])

    async def silent(changes, fence=None):
        raise Unavailable("etcd did not answer in time")

    monkeypatch.setattr(store, "commit", silent)
    await lead_one_term(store, proxy, tmp_path, monkeypatch)
    proxy.resigned.assert_called()
    proxy.leader_is_self.assert_not_called()


async def test_old_records_are_migrated_before_the_leader_serves(tmp_path, monkeypatch):
    store, proxy = MemoryStore(), MagicMock()
    await store.commit([Put(Cluster(id="c")), Put(Task(id="t", status=TaskStatus(err="no suitable node")))])
    proxy.leader_is_self.side_effect = Unavailable("the term ends as soon as the API would serve")
    monkeypatch.setattr("manager.leader.leadership.all_reconcilers", lambda *_: ())
    await lead_one_term(store, proxy, tmp_path, monkeypatch)
    assert (await store.get("task", "t")).status.reason.code == "no_suitable_node"
