"""No node takes another's address or tunnel key, while machines still move, swap addresses and join again."""

import asyncio
from dataclasses import replace

import pytest

from manager.dispatcher.clones import CloneGuard
from pyswarm.api import Empty, UpdateStatusRequest
from pyswarm.errors import Taken
from pyswarm.objects import Cluster, NodeState
from tests.unit.cli_manager import CliManager
from tests.unit.leader import leading, peer
from tests.unit.manager.networks.data_path.peer_agents import (
    HOME,
    KEY,
    NODES,
    ROUTER,
    Agent,
    key_of,
    set_mode,
)

M, A, B = (f"203.0.113.{number}" for number in (1, 2, 3))
SAME_KEY = KEY[:42] + "B="
"""Decodes to the same bytes as `KEY`."""


@pytest.fixture(autouse=True)
def silent(monkeypatch):
    """The ids of the nodes that have missed their heartbeats."""
    ids = set()
    monkeypatch.setattr(CloneGuard, "is_silent", lambda self, node_id: node_id in ids)
    return ids


def listed(leader):
    return {entry.node_id: entry.node_addr for entry in leader.dispatcher.peers.table.peers}


async def checks(leader, node_id):
    return [finding.check for finding in (await leader.node(node_id)).leader_findings]


@pytest.mark.parametrize(
    ("claim", "check"),
    [
        ({"local": A}, "address-conflict"),
        ({"local": A, "source": B, "more": (B,)}, "address-conflict"),
        ({"local": B, "key": KEY}, "key-conflict"),
        ({"local": B, "key": SAME_KEY}, "key-conflict"),
    ],
)
async def test_a_live_nodes_address_and_key_are_refused(claim, check):
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(A, key=KEY)
        with pytest.raises(Taken, match="belongs to node a"):
            await Agent(leader, "b").register(**claim)
        assert (listed(leader), await checks(leader, "b")) == ({"a": A}, [check])
        await Agent(leader, "b").register(B)
        assert (listed(leader), await checks(leader, "b")) == ({"a": A, "b": B}, [])


async def test_a_description_cannot_take_a_key_even_from_a_node_that_is_down():
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(A, key=KEY)
        await leader.dispatcher.leave(Empty(), peer("a"))
        agent = await Agent(leader, "b").register(B)
        description = replace(agent.node.description, wireguard_key=KEY)
        with pytest.raises(Taken, match="tunnel key"):
            request = UpdateStatusRequest(session_id=agent.id, description=description)
            await leader.dispatcher.update_status(request, peer("b"))
        assert (await leader.node("b")).description.wireguard_key == key_of("b")


@pytest.mark.parametrize("second", [HOME, "192.168.1.11"])
async def test_workers_share_a_router(second):
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(HOME, ROUTER, ROUTER)
        await Agent(leader, "b").register(second, ROUTER, ROUTER)
        assert listed(leader) == {"a": "240.0.0.1", "b": "240.0.0.2"}


async def test_two_nodes_swap_addresses_without_going_down():
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(A)
        await Agent(leader, "b").register(B)
        with pytest.raises(Taken):
            await Agent(leader, "a").register(B)
        await Agent(leader, "b").register(A)
        assert listed(leader) == {"b": A}
        assert (await leader.node("a")).status.state == NodeState.READY
        await Agent(leader, "a").register(B)
        assert listed(leader) == {"a": B, "b": A}


async def test_only_a_machine_at_the_address_replaces_a_silent_node(silent):
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(A)
        silent.add("a")
        with pytest.raises(Taken):
            await Agent(leader, "b").register(A, source=B, more=(B,))
        await Agent(leader, "b").register(A)
        assert listed(leader) == {"b": A}
        with pytest.raises(Taken, match="belongs to node b"):
            await Agent(leader, "a").register(A)


async def test_a_returning_node_gets_back_what_was_taken_while_it_was_down():
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(A, key=KEY)
        await leader.dispatcher.leave(Empty(), peer("a"))
        taker = await Agent(leader, "b").register(A, source=B, more=(B,), key=KEY)
        await Agent(leader, "a").register(A, key=KEY)
        assert await anext(taker.session, None) is None
        request = UpdateStatusRequest(session_id=taker.id, description=taker.node.description)
        await leader.dispatcher.update_status(request, peer("b"))
        assert (listed(leader), await checks(leader, "b")) == ({"a": A}, ["address-conflict"])


async def test_refused_registrations_do_not_keep_a_node_ready(monkeypatch):
    monkeypatch.setattr("manager.dispatcher.service.RESTART_GRACE", 0)
    async with leading(objects=NODES) as leader:
        owner = (await Agent(leader, "a").register(A, key=KEY)).node
        await leader.dispatcher.leave(Empty(), peer(owner.id))
        await Agent(leader, "b").register(B)
        watch = asyncio.create_task(leader.dispatcher.watch_heartbeats())
        while (await leader.node("b")).status.state == NodeState.READY:
            with pytest.raises(Taken):
                await Agent(leader, "b").register(B, key=KEY)
            await asyncio.sleep(0.01)
        watch.cancel()


async def test_stored_duplicates_belong_to_the_node_that_joined_first():
    async with leading(objects=NODES) as leader:
        await set_mode(leader, "always")
        first = (await Agent(leader, "m").register(M, key=KEY)).node
        a, b = [(await Agent(leader, name).register(addr)).node for name, addr in (("a", A), ("b", B))]
        later = replace(first.meta, created_at=first.meta.created_at + 1)
        same_key = replace(b.description, wireguard_key=SAME_KEY)
        await leader.put(
            replace(a, data_path_addr=M, meta=replace(a.meta, created_at=later.created_at)),
            replace(b, description=same_key, meta=replace(b.meta, created_at=later.created_at)),
        )
        assert [(e.node_id, e.key) for e in leader.dispatcher.peers.table.peers] == [("b", ""), ("m", KEY)]


def test_why_and_doctor_name_the_owner(tmp_path):
    async def refused():
        async with leading(objects=NODES) as leader:
            await Agent(leader, "a").register(A)
            with pytest.raises(Taken):
                await Agent(leader, "b").register(A)
            return await leader.node("b")

    with CliManager(tmp_path, objects=[Cluster(id="c"), asyncio.run(refused())]) as pyswarm:
        for command in (("why", "b"), ("doctor", "--all")):
            output = " ".join(pyswarm(*command, code=None).output.split())
            assert f"its address {A} belongs to node a" in output
            assert "Earlier" not in output
