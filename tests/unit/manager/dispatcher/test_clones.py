"""A reboot is accepted, and a second machine with a node's identity is refused."""

from dataclasses import replace

import pytest

from manager.dispatcher import clones
from pyswarm.api import Empty, HeartbeatRequest
from pyswarm.errors import Cloned, Contested
from pyswarm.objects import NodeState, NodeStatus
from tests.unit.leader import REQUEST, leading, node, peer

KNOWN = replace(node("n1"), status=NodeStatus(state=NodeState.READY, addr=REQUEST.addr, boot_id="original"))


async def register(leader, boot_id, **fields) -> HeartbeatRequest:
    first = await anext(leader.dispatcher.session(replace(REQUEST, boot_id=boot_id, **fields), peer("n1")))
    return HeartbeatRequest(session_id=first.session_id)


@pytest.mark.parametrize("address", [REQUEST.addr, "10.0.0.9"])
async def test_a_clone_is_refused_and_reported_until_it_is_gone(address, monkeypatch):
    monkeypatch.setattr(clones, "MAX_WAIT", 0)
    async with leading(objects=[KNOWN]) as leader:
        beat = await register(leader, "original")
        for _ in range(2):
            with pytest.raises(Contested):
                await register(leader, "copy", moved_to=address)
            await leader.dispatcher.heartbeat(beat, peer("n1"))
        with pytest.raises(Cloned):
            await register(leader, "copy", moved_to=address)
        beat = await register(leader, "original")
        text = (await leader.node("n1")).clone_finding.text
        assert address in text and REQUEST.addr in text
        monkeypatch.setattr(clones, "FORGET_AFTER", 0)
        await leader.dispatcher.heartbeat(beat, peer("n1"))
        assert (await leader.node("n1")).clone_finding is None


async def test_a_clone_takes_over_only_by_booting_while_the_original_is_down(monkeypatch):
    monkeypatch.setattr(clones, "MAX_WAIT", 0.3)
    async with leading(objects=[KNOWN]) as leader:
        with pytest.raises(Contested):  # the original has not found this new leader yet
            await register(leader, "copy", moved_to="10.0.0.9")
        await leader.dispatcher.leave(Empty(), peer("n1"))
        with pytest.raises(Cloned):
            await register(leader, "copy", addr="10.0.0.9", clone=True)
        await register(leader, "rebooted copy", addr="10.0.0.9")
        assert (await leader.node("n1")).status.addr == "10.0.0.9"


async def test_a_reboot_is_accepted_before_the_node_is_down():
    async with leading(objects=[KNOWN, node("n2")]) as leader:
        await register(leader, "original")
        await register(leader, "rebooted")
        assert (await leader.node("n1")).status == replace(KNOWN.status, boot_id="rebooted")
