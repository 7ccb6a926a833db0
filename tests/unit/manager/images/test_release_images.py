"""The images of releases stay on two nodes, and a rollback is refused without them."""

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from manager.images import keeper
from pyswarm.api import CancelReleaseRequest
from pyswarm.api.node_commands import CollectImages, EnsureImage
from pyswarm.diagnosis import explanations
from pyswarm.errors import Unavailable
from pyswarm.objects import Finding, NodeState, TaskState
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ContainerSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from pyswarm.transport.rpc import Peer
from tests.sim import clock
from tests.unit import rounds
from tests.unit.leader_parts import call, part
from tests.unit.stack_releases import NODES, history, pinned, service, specs, write
from tests.unit.timing import eventually


def release(swarm, project, *versions: int) -> None:
    for version in versions:
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "--atomic", "shop")


def test_copies_are_made_and_replaced(swarm, project, monkeypatch):
    monkeypatch.setattr(keeper, "FIRST_RETRY", 0.01)
    monkeypatch.setattr(keeper, "COLLECT_DELAY", 0.0)
    swarm("swarm", "update", "--stack-history-limit", "3")
    release(swarm, project, 1, 2, 3, 4)
    stores: dict[str, set[str]] = {}

    def join(id: str, *findings: Finding):
        node, stores[id] = rounds.node(id), set()
        node = replace(node, description=replace(node.description, findings=findings))
        swarm._call(lambda tx: tx.put(node))
        return node

    async def ask(node_id, request, seconds):
        if isinstance(request, EnsureImage):
            if node_id == "broken":
                return Unavailable("cannot unpack")
            stores[node_id].add(request.reference)
            return {}
        if isinstance(request, CollectImages):
            assert request.expendable == (pinned(2),)
            if not request.defer:
                stores[node_id] &= set(request.keep)
            return {"remaining": 0}
        present = stores[node_id] & set(request.references)
        return {"present": present, "local": present, "pulled": [], "by_users": []}

    monkeypatch.setattr(swarm.parts.inventory, "ask", ask)
    for node in NODES:
        swarm.note(node, status=replace(node.status, state=NodeState.DOWN))
    builder = join("builder")
    stores["builder"] = set(map(pinned, (1, 2, 3, 4)))
    join("full", Finding(check="disk", text="nearly full"))
    join("broken")
    with part(swarm, swarm.parts.image_keeper.run):
        eventually(lambda: stores["builder"] == set(map(pinned, (2, 3, 4))))
        join("second")
        eventually(lambda: stores["second"] == {pinned(3), pinned(4)})
        join("third")
        swarm.note(builder, status=replace(builder.status, state=NodeState.DOWN))
        eventually(lambda: stores["third"] == stores["second"])
    assert not stores["full"]


@pytest.mark.parametrize(("limit", "is_collected"), [(3600.0, False), (0.01, True)])
def test_changes_in_quick_succession_delay_the_removal_of_images_up_to_a_limit(
    monkeypatch, limit, is_collected
):
    monkeypatch.setattr(keeper, "COLLECT_DELAY", 0.05)
    monkeypatch.setattr(keeper, "MAX_COLLECT_DELAY", limit)

    async def change_often():
        controller, ask = AsyncMock(), AsyncMock(return_value={"remaining": 0})
        images = keeper.ImageKeeper(controller, Mock(ready_nodes=lambda: ["node"], ask=ask), Mock())
        collecting = asyncio.create_task(images._collect())
        for version in range(30):
            controller.read_latest.return_value = CollectImages(keep=(pinned(version),))
            images.recheck()
            await asyncio.sleep(0.03)
        assert collecting.done() == is_collected
        assert await collecting
        *announced, removal = (request.args[1] for request in ask.await_args_list)
        assert announced[-1] == replace(removal, defer=True) and not removal.defer
        assert len({request.keep for request in announced}) == (1 if is_collected else 30)

    clock.run(change_often())


@pytest.mark.parametrize("command", ["stack rollback shop", "service rollback -d shop_web"])
def test_a_rollback_needs_its_image_on_a_node_or_in_a_registry(swarm, project, command):
    release(swarm, project, 1, 2)
    swarm.played.answers["image.locate"] = {"present": [], "local": [], "pulled": [], "by_users": []}
    assert "no ready node or registry has its image" in swarm(*command.split(), code=1).stderr
    assert (len(history(swarm)), specs(swarm)["shop_web"].task.container.image) == (2, pinned(2))
    swarm.played.answers["image.describe"] = {}
    swarm(*command.split())
    assert specs(swarm)["shop_web"].task.container.image == pinned(1)


@pytest.mark.parametrize("fault", ["CRASH", "HANG"])
def test_a_failed_or_cancelled_release_is_not_undone_without_the_image(swarm, project, fault):
    release(swarm, project, 1)
    swarm.played.answers["image.locate"] = {"present": [], "local": [], "pulled": [], "by_users": []}
    write(project, {"web": service(2, environment=[f"{fault}=1"])})
    swarm("stack", "deploy", "--atomic", "-d", "shop")
    if fault == "HANG":
        call(swarm, swarm.control.cancel_release(CancelReleaseRequest(stack="shop"), Peer("admin")))
    refusal = swarm.wait_for(lambda view: view.revisions("shop")[1].rollback_refusal)
    assert "no ready node or registry has its image" in refusal.text
    assert (len(history(swarm)), specs(swarm)["shop_web"].task.container.image) == (2, pinned(2))


def test_why_advises_rebuilding_a_lost_image():
    web = rounds.service("web", container=ContainerSpec(image=pinned(1), pull_policy="build"))
    (task,) = rounds.tasks_of(web, 1, state=TaskState.REJECTED)
    task = replace(task, status=with_error(task.status, reason(Code.IMAGE_UNAVAILABLE, detail="gone"), 1.0))
    (advice,) = explanations.service(
        web, explanations.Snapshot(known=Known({}, {}), tasks=[task], now=2.0)
    ).todo
    assert "deploy again to rebuild it" in advice
