"""What one user can make the leader keep."""

from contextlib import AsyncExitStack, aclosing
from dataclasses import replace

import pytest

from manager.auth import quotas
from manager.control import authorization
from manager.core.planner import Transaction
from manager.core.state import State
from manager.dispatcher.registration import sanitized
from manager.history import event_stream
from pyswarm.api import ChangeVariablesRequest, EventsRequest, RemoveStackRequest
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.objects import Grant, Service, TaskState, TaskStatus
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import STACK_LABEL, Autoscale, ConfigSpec, PortConfig, ServiceMode
from pyswarm.transport.wire import to_bytes
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, service


def config(stack, name, size=100_000):
    return ConfigSpec(name=f"{stack}_{name}", labels={STACK_LABEL: stack}, data=b"x" * size)


@pytest.mark.parametrize(
    ("changes", "limit"),
    [
        ({"labels": {STACK_LABEL: "shop", "big": "x" * (3 << 20)}}, "larger than 2 MiB"),
        ({"mode": ServiceMode(replicas=100_000)}, "256 MiB"),
        ({"mode": ServiceMode(kind="replicated-job", total_completions=10**9)}, "256 MiB"),
        ({"autoscale": Autoscale(max=100_000, metric="requests", target=1.0)}, "256 MiB"),
    ],
)
def test_large_specs_and_task_counts_are_refused(changes, limit):
    state = State(SeededIds(0))
    tx = Transaction(state, 0.0)
    tx.put(Service(id="s", spec=replace(service(env=("A=" + "x" * 200,)), **changes)))
    with pytest.raises(Invalid, match=limit):
        quotas.check(tx.view, tx.changes)


def test_the_largest_measured_cluster_fits_in_one_stack():
    tx = Transaction(State(SeededIds(0)), 0.0)
    tx.put(Service(id="s", spec=service(replicas=30_000, env=("A=" + "x" * 800,))))
    quotas.check(tx.view, tx.changes)


async def test_a_stack_over_its_quota_can_shrink_and_does_not_block_others(monkeypatch):
    monkeypatch.setattr(quotas, "STACK_BYTES", 150_000)
    async with cluster() as leader:
        ann = await leader.user("ann", SHOP, Grant(role="operator", stack="blog"))
        await leader.deploy(ann, "shop", service(replicas=3), configs=(config("shop", "a"),))
        with pytest.raises(Invalid, match="stack shop would take more than"):
            await leader.create(ann, config=config("shop", "b"))
        await leader.create(ROOT, config=config("shop", "b"))
        await leader.deploy(ann, "shop", service(replicas=1), configs=(config("shop", "a"),))
        await leader.create(ann, config=config("blog", "a"))
        await leader.api.remove_stack(RemoveStackRequest(stack="shop"), ann)


async def test_invented_stacks_share_the_clusters_quota(monkeypatch):
    monkeypatch.setattr(quotas, "CLUSTER_BYTES", 150_000)
    async with cluster() as leader:
        ann = await leader.user("ann", Grant(role="operator"))
        await leader.create(ann, config=config("one", "a"))
        with pytest.raises(Invalid, match="all stacks"):
            await leader.create(ann, config=config("two", "a"))
        with pytest.raises(Invalid, match="all stacks"):
            await leader.api.change_variables(
                ChangeVariablesRequest(stack="two", values={"A": "x" * 99_000}), ann
            )


async def test_a_user_has_a_limited_number_of_streams(monkeypatch):
    monkeypatch.setattr(authorization, "MAX_STREAMS", 2)
    async with cluster() as leader, AsyncExitStack() as streams:
        ann, bob = await leader.user("ann", SHOP), await leader.user("bob", SHOP)

        async def subscribe(peer):
            stream = leader.api.events(EventsRequest(marked=True), peer)
            await anext(await streams.enter_async_context(aclosing(stream)))
            return stream

        first, *_ = [await subscribe(peer) for peer in (ann, ann, bob)]
        with pytest.raises(Conflict, match="2 open streams"):
            await subscribe(ann)
        await first.aclose()
        await subscribe(ann)


async def test_a_stalled_subscriber_does_not_pin_large_objects(monkeypatch):
    monkeypatch.setattr(event_stream, "EVENT_HISTORY_BYTES", 250_000)
    async with cluster() as leader:
        ann = await leader.user("ann", SHOP)
        async with aclosing(leader.api.events(EventsRequest(marked=True), ROOT)) as stream:
            await anext(stream)
            for name in "abcdefgh":
                await leader.create(ann, config=config("shop", name))
            with pytest.raises(Unavailable, match="events were lost"):
                await anext(stream)


@pytest.mark.parametrize(
    "field", [{"image_id": "x" * 10**6}, {"ports": (PortConfig(target_port=1),) * 10**5}]
)
def test_no_field_of_a_task_status_is_unbounded(field):
    kept = sanitized(TaskStatus(state=TaskState.RUNNING, **field))
    assert (kept.state, len(to_bytes(kept)) < 100) == (TaskState.RUNNING, True)
