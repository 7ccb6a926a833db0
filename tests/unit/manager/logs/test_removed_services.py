"""The logs of a removed service stay with its stack."""

from dataclasses import replace

import pytest

from manager.logs import selection
from manager.logs.remover import _without_owner
from manager.releases import order
from manager.stacks import changes as stack_changes
from pyswarm.api import LogsRequest
from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.logs.retention import MAX_AGE
from pyswarm.objects import Node, Service, StackRevision
from tests.unit.manager.logs.log_cluster import START, log_cluster, service
from tests.unit.manager.releases.staged_shop import GOOD, Shop

WEB, WORKER = service("shop_web", id="web"), service("shop_worker", id="worker")
REVISION = StackRevision(id="r1", stack="shop", number=1)


async def prune_worker(cluster):
    """Remove the worker, which has a kept log on n1 and a running task on n2."""
    await cluster.ran("t1", WORKER, "n1", {0: "earlier"})
    await cluster.ran("t2", WEB, "n1", {1: "web"})
    await cluster.start("t3", WORKER, "n2")
    cluster.write("t3", START + 2 * 10**9, "last")
    submit = cluster.leader.controller.submit
    await submit(lambda tx: tx.put(replace(tx.view.get(Service, WORKER.id), pending_delete=True)))
    await cluster.end("t3")
    await cluster.reap("t3")
    await submit(lambda tx: tx.delete(tx.view.get(Service, WORKER.id)))


async def test_they_are_read_with_the_stack_by_name_and_with_a_successor(tmp_path):
    async with log_cluster(tmp_path, WEB, WORKER, REVISION) as cluster:
        await prune_worker(cluster)
        everything = ["earlier", "web", "last"], []
        assert await cluster.texts(stacks=("shop",)) == await cluster.texts() == everything
        assert await cluster.texts(services=("shop_worker",)) == (["earlier", "last"], [])
        assert await cluster.texts(services=(WEB.id,)) == (["web"], [])
        await cluster.leader.put(later := service("shop_worker", id="later"))
        await cluster.ran("t4", later, "n3", {3: "back"})
        assert await cluster.texts(services=("later",)) == (["earlier", "last", "back"], [])


async def test_another_stacks_viewer_learns_nothing_of_them(tmp_path):
    def sees(obj):
        return stack_of(obj) == "blog"

    async with log_cluster(tmp_path, WEB, WORKER, REVISION) as cluster:
        await prune_worker(cluster)
        read, by_name = cluster.leader.controller.read, LogsRequest(services=("shop_worker",), kept=True)
        assert not await read(lambda view: selection.select(view, LogsRequest(kept=True), sees).parts)
        with pytest.raises(NotFound):
            await read(lambda view: selection.check(view, by_name, sees))


async def test_the_loss_of_their_node_is_reported(tmp_path):
    async with log_cluster(tmp_path, WEB, WORKER, REVISION) as cluster:
        await prune_worker(cluster)
        await cluster.leader.controller.submit(lambda tx: tx.delete(tx.view.get(Node, "n2")))
        lines, (warning,) = await cluster.texts(services=("shop_worker",))
        assert lines == ["earlier"]
        assert "a node that has left the cluster" in warning


def renamed_shop():
    """Return a stack whose only service was renamed, and the id of the pruned one."""
    shop = Shop(replace(GOOD, domains=()))
    pruned = shop.web.id
    shop.deploy(replace(GOOD, name="site", domains=()), prune=True)
    assert shop.view.get(Service, pruned) is None
    return shop, pruned


def test_nodes_keep_them_for_the_usual_time():
    shop, pruned = renamed_shop()
    shop.apply(lambda tx: shop._planner.everything())  # as a new leader, which has no timers
    shop.tick(MAX_AGE - 60)
    assert _without_owner(shop.view, [pruned, "unknown"]) == ["unknown"]
    shop.tick(60)
    assert _without_owner(shop.view, [pruned]) == [pruned]


def test_they_go_with_the_stack():
    shop, pruned = renamed_shop()
    ids = [pruned, shop.view.service_named("site").id]
    shop.apply(lambda tx: (stack_changes.remove_stack(tx, "shop"), order.note_removal(tx, "shop")))
    assert _without_owner(shop.view, ids) == ids
