"""The leader repeats the reboot command until the node answers, and records a refusal."""

from manager.nodes.reboot_sender import RebootSender
from pyswarm.errors import Busy, Conflict, Unavailable
from pyswarm.objects import Node, NodeReboot, NodeState, NodeStatus
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.status.codes import Code
from tests.unit.leader import leading


async def test_only_a_refusal_fails_the_reboot(monkeypatch):
    monkeypatch.setattr("manager.nodes.reboot_sender.RETRY_DELAY", 0.0)
    status = NodeStatus(state=NodeState.READY, boot_id="first")
    node = Node(id="n1", status=status, reboot=NodeReboot(phase="rebooting", boot_id="first"))
    answers, boots = [Unavailable("no session"), Conflict("its unit is disabled")], []

    async def ask_node(node_id, request, seconds):
        boots.append(request.boot_id)
        return answers.pop(0)

    async with leading(objects=[node]) as leader:
        async with run_concurrently(
            RebootSender(leader.controller, ask_node, leader.dispatcher.confirm_routes).run()
        ):
            await leader.controller.until(lambda view: view.node("n1").reboot.phase == "failed")
        assert "its unit is disabled" in (await leader.node("n1")).reboot.reason.text
    assert boots == ["first", "first"]


async def test_the_wait_for_a_program_is_recorded_and_leaves_the_reboot_its_time(monkeypatch):
    monkeypatch.setattr("manager.nodes.reboot_sender.RETRY_DELAY", 0.0)
    status = NodeStatus(state=NodeState.READY, boot_id="first")
    node = Node(id="n1", status=status, reboot=NodeReboot(phase="rebooting", boot_id="first", since=1.0))
    answers, seen = [Busy("apt runs"), Busy("dpkg runs"), {}], []

    async def ask_node(node_id, request, seconds):
        seen.append((await leader.node("n1")).reboot)
        return answers.pop(0)

    async with leading(objects=[node]) as leader:
        async with run_concurrently(
            RebootSender(leader.controller, ask_node, leader.dispatcher.confirm_routes).run()
        ):
            await leader.controller.until(lambda view: view.node("n1").reboot.since > 1.0)
        reboot = (await leader.node("n1")).reboot
    assert [(str(each.reason), each.since) for each in seen[1:]] == [("apt runs", 1.0), ("dpkg runs", 1.0)]
    assert reboot.phase == "rebooting"
    assert reboot.reason is None or reboot.reason.code == Code.REBOOT_AWAITS_NODE
