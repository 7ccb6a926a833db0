"""An image reaches many nodes without its builder sending many copies, and before the rolling update reaches them."""

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from manager.images.distribution import MAX_PER_SOURCE, ImageRelay
from manager.images.prefetch import ImagePrefetch
from pyswarm.api import AnswerMessage, Demand, NodeReply
from pyswarm.errors import NotFound, PermissionDenied, Unavailable
from pyswarm.objects import ManagerStatus, Node, Service, TaskState
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import ContainerSpec, with_container
from tests.unit.leader import Leader, leading
from tests.unit.rounds import node, service, tasks_of

OLD, NEW = (f"app:1@sha256:{digit * 64}" for digit in "01")
WEB = service("web", container=ContainerSpec(image=NEW))


def _node(id: str) -> Node:
    return replace(
        node(id),
        manager_status=ManagerStatus(leader=True) if id == "builder" else None,
    )


class Agents:
    """Agents that send the image if they have it. Each transfer waits for the test to let it end."""

    def __init__(self, leader: Leader) -> None:
        self.broker = leader.broker
        self.have = {"builder"}
        self.asked: asyncio.Queue[tuple[str, str, dict[str, object]]] = asyncio.Queue()
        self.gate = asyncio.Event()
        self.last = NodeReply(kind="result", text="{}")

    async def serve(self, id: str) -> None:
        async with asyncio.TaskGroup() as group:
            async for demand in self.broker.listen(id):
                group.create_task(self._answer(id, demand))

    async def _answer(self, id: str, demand: Demand) -> None:
        async def messages() -> AsyncIterator[AnswerMessage]:
            assert demand.command is not None
            yield AnswerMessage(demand_id=demand.id)
            gate, arguments = self.gate, json.loads(demand.command.args)
            self.asked.put_nowait((id, demand.command.verb, arguments))
            if id not in self.have and not arguments.get("arriving"):
                yield AnswerMessage(reply=NodeReply.of_error(NotFound("no such image")))
                return
            yield AnswerMessage(reply=NodeReply(kind="data", text="version", data=id.encode()))
            await gate.wait()
            yield AnswerMessage(reply=self.last)

        async for _ in self.broker.answer(id, messages()):
            pass


async def test_twenty_nodes_get_the_image_from_each_other() -> None:
    workers = [f"w{number}" for number in range(20)]
    tasks = [
        task
        for slot, id in enumerate(workers, 1)
        for task in tasks_of(WEB, 1, first=slot, state=TaskState.PREPARING, node_id=id)
    ]
    async with leading(objects=[WEB, *map(_node, ["builder", *workers]), *tasks]) as leader:
        agents, relay, sent = Agents(leader), ImageRelay(leader.controller, leader.broker), Counter[bytes]()

        async def fetch(id: str) -> None:
            sent.update([piece.data async for piece in relay.copy(NEW, id)])

        async with run_concurrently(
            *map(agents.serve, ["builder", *workers]), *map(fetch, workers)
        ) as running:
            for transfers in (2, 6, 12):
                sources = Counter([(await agents.asked.get())[0] for _ in range(transfers)])
                assert max(sources.values()) == MAX_PER_SOURCE
                gate, agents.gate = agents.gate, asyncio.Event()
                gate.set()
            await asyncio.gather(*running[-20:])
    assert (sent.total(), sent[b"builder"]) == (20, 6)


async def test_an_interrupted_transfer_can_be_resumed() -> None:
    tasks = tasks_of(WEB, 1, state=TaskState.PREPARING, node_id="w")
    async with leading(objects=[WEB, _node("builder"), _node("w"), *tasks]) as leader:
        agents = Agents(leader)
        agents.last = NodeReply.of_error(Unavailable("broke off"))
        agents.gate.set()
        async with run_concurrently(agents.serve("builder")):
            await asyncio.sleep(0)  # lets it start listening
            with pytest.raises(Unavailable, match="broke off"):
                async for _ in ImageRelay(leader.controller, leader.broker).copy(NEW, "w"):
                    pass
        _, verb, _ = await agents.asked.get()
        assert verb == "image.send"


async def test_the_nodes_of_a_service_prefetch_its_new_image() -> None:
    old = replace(WEB, spec=with_container(WEB.spec, image=OLD))
    tasks = [
        *tasks_of(old, 2, state=TaskState.RUNNING, node_id="a"),
        *tasks_of(old, 1, first=3, state=TaskState.RUNNING, node_id="b"),
    ]
    ids = ["builder", "a", "b", "idle"]
    nodes = {id: _node(id) for id in ids}
    async with leading(objects=[old, *nodes.values(), *tasks]) as leader:
        agents, relay = Agents(leader), ImageRelay(leader.controller, leader.broker)
        agents.gate.set()
        async with run_concurrently(
            ImagePrefetch(leader.controller, leader.broker).run(), *map(agents.serve, ids)
        ):
            with pytest.raises(PermissionDenied):
                await anext(relay.copy(NEW, "a"))
            stored = await leader.controller.read(lambda view: view.get(Service, WEB.id))
            assert stored is not None
            await leader.put(replace(stored, spec=WEB.spec))
            asked = [await agents.asked.get() for _ in "ab"]
            assert sorted(asked) == [
                ("a", "image.ensure", {"reference": NEW, "mount": True}),
                ("b", "image.ensure", {"reference": NEW, "mount": True}),
            ]
            assert [piece.data async for piece in relay.copy(NEW, "a")] == [b"builder"]
            with pytest.raises(PermissionDenied):
                await anext(relay.copy(NEW, "idle"))
            assert agents.asked.qsize() == 1


async def test_a_node_gets_the_layers_of_a_build_only_while_it_is_told_to_fetch_them() -> None:
    async with leading(objects=[*map(_node, ["builder", "w", "other"])]) as leader:
        agents, relay = Agents(leader), ImageRelay(leader.controller, leader.broker)
        agents.gate.set()
        async with run_concurrently(agents.serve("builder")):
            await asyncio.sleep(0)  # lets it start listening
            with relay.allowing(NEW, "w", "builder"):
                with relay.allowing(NEW, "w", "builder"):  # another build on the same base
                    pass
                assert [piece.data async for piece in relay.copy(NEW, "w")] == [b"builder"]
                with pytest.raises(PermissionDenied):
                    await anext(relay.copy(NEW, "other"))
            with pytest.raises(PermissionDenied):
                await anext(relay.copy(NEW, "w"))
