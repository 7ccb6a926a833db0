"""The leader proxy with a local leader, a remote one or none, and calls during a leader change."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from manager.leader import leader_proxy as module
from manager.leader.leader_proxy import LeaderProxy, forwardable
from manager.store import Deposed
from pyswarm.api import (
    METHOD,
    METHODS,
    Empty,
    EventMessage,
    EventsRequest,
    Filter,
    GetRequest,
    InfoResponse,
    JoinTokensResponse,
    ListRequest,
    ListResponse,
    NodeCommand,
    NodeReply,
    ObjectBox,
    RemoveRequest,
    RotateRequest,
)
from pyswarm.errors import NotFound, Unavailable
from pyswarm.objects import Node, Task
from pyswarm.transport.rpc import SERVER_OPTIONS, Peer, Stub, add_servicer, channel, identify_local
from tests.servicers import Calls, faked
from tests.unit.leader import FACTS
from tests.unit.timing import DEADLINE, NEVER

ADMIN = Peer("admin")


@dataclass
class Handler:
    """A fake of the leader's Control service, with only the methods that these tests call."""

    name: str = "leader"
    asked: list[object] = field(default_factory=list[object])
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    removing: asyncio.Event = field(default_factory=asyncio.Event)
    hold: asyncio.Event = field(default_factory=asyncio.Event)

    def __getattr__(self, method: str) -> Any:
        async def missing(request: object, peer: Peer) -> object:
            raise NotFound(method)

        return missing

    async def info(self, request: Empty, peer: Peer) -> InfoResponse:
        return InfoResponse(node_id=self.name, is_leader=True, nodes=7)

    async def get(self, request: GetRequest, peer: Peer) -> ObjectBox:
        self.asked.append(request)
        return ObjectBox(node=Node(id=request.ref))

    async def list(self, request: ListRequest, peer: Peer) -> ListResponse:
        return ListResponse(tasks=tuple(Task(id="t", node_id=each.value) for each in request.filters))

    async def remove(self, request: RemoveRequest, peer: Peer) -> Empty:
        self.removing.set()
        await self.hold.wait()
        return Empty()

    async def events(self, request: EventsRequest, peer: Peer) -> AsyncIterator[EventMessage]:
        try:
            yield EventMessage(action="create", name=self.name)
            await self.hold.wait()
            raise NotFound("the end")
        finally:
            self.ended.set()

    async def command(self, requests: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        async for request in requests:
            yield NodeReply(kind="progress", text=request.node)


@pytest.fixture
async def elsewhere(tmp_path: Path) -> AsyncGenerator[tuple[str, Handler]]:
    """Run another manager as the leader, behind a real server."""
    handler = Handler("other")
    server = grpc.aio.server(options=SERVER_OPTIONS)
    server.add_insecure_port(f"unix:{tmp_path}/other")
    add_servicer(server, "Control", faked("Control", handler), identify_local)
    await server.start()
    yield f"unix:{tmp_path}/other", handler
    await server.stop(None)


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "ELECTION_WAIT", NEVER)


def make() -> Any:
    return Calls(LeaderProxy(lambda address: Stub(channel(address), forwards=True), FACTS))


def events(proxy: Any) -> Any:
    return proxy.events(EventsRequest(), ADMIN)


async def test_on_the_leader_calls_go_to_its_handler() -> None:
    proxy = make()
    proxy.leader_is_self(faked("Control", Handler()))
    assert (await proxy.info(Empty(), ADMIN)).is_leader
    async with aclosing(events(proxy)) as stream:
        assert (await anext(stream)).name == "leader"


async def test_on_a_follower_calls_are_forwarded(elsewhere: tuple[str, Handler]) -> None:
    proxy = make()
    proxy.leader_is(elsewhere[0])
    answer = await proxy.info(Empty(), ADMIN)
    assert (answer.nodes, answer.node_id, answer.is_leader) == (7, "m1", False)
    async with aclosing(events(proxy)) as stream:
        assert (await anext(stream)).name == "other"


async def test_self_refers_to_the_contacted_manager_even_if_the_call_is_forwarded(
    elsewhere: tuple[str, Handler],
) -> None:
    proxy = make()
    proxy.leader_is(elsewhere[0])

    async def commands() -> AsyncIterator[NodeCommand]:
        yield NodeCommand(verb="image.ls")
        yield NodeCommand(data=b"more")

    assert (await proxy.get(GetRequest(kind="node", ref="self"), ADMIN)).node.id == "m1"
    assert (await proxy.get(GetRequest(kind="node", ref="n7"), ADMIN)).node.id == "n7"
    own = ListRequest(kind="task", filters=(Filter(key="node", value="self"),))
    assert [task.node_id for task in (await proxy.list(own, ADMIN)).tasks] == ["m1"]
    assert [reply.text async for reply in proxy.command(commands(), ADMIN)] == ["m1", ""]


@pytest.mark.parametrize("first", ["self", "other"])
async def test_leadership_is_tracked_in_either_order_of_notifications(
    first: str, elsewhere: tuple[str, Handler]
) -> None:
    """The election watch and the end of this manager's own leadership are reported by two separate tasks."""
    proxy = make()
    proxy.leader_is_self(faked("Control", Handler()))
    if first == "self":
        proxy.resigned()
        proxy.leader_is(elsewhere[0])
    else:
        proxy.leader_is(elsewhere[0])
        proxy.resigned()
    assert (await proxy.info(Empty(), ADMIN)).node_id == "m1"
    proxy.leader_is_self(faked("Control", Handler()))
    proxy.leader_is(elsewhere[0])  # the watch lags behind: it still reports the previous leader
    assert (await proxy.info(Empty(), ADMIN)).node_id == "leader"
    proxy.leader_is(None)
    assert (await proxy.info(Empty(), ADMIN)).node_id == "leader"


async def test_without_a_leader_calls_wait_and_then_fail(monkeypatch: pytest.MonkeyPatch) -> None:
    proxy = make()
    waiting = asyncio.ensure_future(proxy.info(Empty(), ADMIN))
    await asyncio.sleep(0)
    proxy.leader_is_self(faked("Control", Handler()))
    assert (await waiting).nodes == 7
    proxy.resigned()
    monkeypatch.setattr(module, "ELECTION_WAIT", 0.01)
    with pytest.raises(Unavailable, match="no leader"):
        await proxy.info(Empty(), ADMIN)


async def test_the_no_leader_error_includes_this_managers_own_problem(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    proxy: Any = Calls(LeaderProxy(None, FACTS, lambda: "the disk is full"))
    monkeypatch.setattr(module, "ELECTION_WAIT", 0.01)
    with pytest.raises(Unavailable, match=r"no leader \(this manager: the disk is full\)"):
        await proxy.info(Empty(), ADMIN)


async def test_a_store_failure_on_the_leader_names_why_its_etcd_exited() -> None:
    class Failing:
        async def info(self, request: Empty, peer: Peer) -> None:
            raise Unavailable("etcd does not answer")

    proxy: Any = Calls(LeaderProxy(None, FACTS, lambda: "the disk is full"))
    proxy.leader_is_self(faked("Control", Failing()))
    with pytest.raises(Unavailable, match=r"etcd does not answer \(this manager: the disk is full\)"):
        await proxy.info(Empty(), ADMIN)


async def test_a_forwarded_call_is_not_forwarded_again() -> None:
    proxy = make()
    proxy.leader_is("unix:/nonexistent")
    with pytest.raises(Unavailable, match="changing their leader"):
        await proxy.info(Empty(), Peer("manager", "m2", "c1", forwarded=True))


async def test_an_agent_is_redirected_to_the_leader() -> None:
    proxy: Any = Calls(LeaderProxy(None))
    proxy.leader_is("10.0.0.9:2378")
    with pytest.raises(Unavailable, match=r"10\.0\.0\.9:2378 leads"):
        await proxy.heartbeat(object(), Peer("worker", "w1"))
    with pytest.raises(Unavailable, match="leads"):
        await anext(proxy.session(object(), Peer("worker", "w1")))


async def test_streams_end_with_an_error_when_leadership_is_lost() -> None:
    proxy, handler = make(), Handler()
    proxy.leader_is_self(faked("Control", handler))
    stream = events(proxy)
    await anext(stream)
    proxy.resigned()
    with pytest.raises(Unavailable, match="no longer the leader"):
        await anext(stream)
    assert handler.ended.is_set()


async def test_a_handlers_error_ends_its_stream() -> None:
    proxy, handler = make(), Handler()
    proxy.leader_is_self(faked("Control", handler))
    stream = events(proxy)
    await anext(stream)
    handler.hold.set()
    with pytest.raises(NotFound, match="the end"):
        await anext(stream)


async def test_a_reader_that_disconnects_ends_the_handlers_stream() -> None:
    proxy, handler = make(), Handler()
    proxy.leader_is_self(faked("Control", handler))
    stream = events(proxy)
    await anext(stream)
    await stream.aclose()
    assert handler.ended.is_set()


async def test_a_write_whose_leader_was_lost_is_not_repeated(elsewhere: tuple[str, Handler]) -> None:
    proxy = make()
    proxy.leader_is(elsewhere[0])
    removal = asyncio.ensure_future(proxy.remove(RemoveRequest(kind="service", ref="x"), ADMIN))
    await elsewhere[1].removing.wait()
    proxy.leader_is_self(faked("Control", Handler()))
    proxy.leader_is(None)
    with pytest.raises(Unavailable, match="may or may not have been applied"):
        await removal


def test_dispatcher_calls_are_never_forwarded() -> None:
    handed = {f"{m.service}.{m.name}" for m in METHODS if forwardable(m)}
    assert not {name for name in handed if name.startswith("Dispatcher.")}
    assert {"Raft.Join", "CA.Renew"} <= handed, "their handlers are told who has called"
    assert {name for name in METHOD if name.startswith("Control.")} <= handed


async def test_a_read_that_a_deposed_leader_refuses_is_retried_on_the_next(
    elsewhere: tuple[str, Handler],
) -> None:
    """A manager that was paused past its lease notices this at the next read, and never returns stale data."""

    class Former(Handler):
        async def info(self, request: Empty, peer: Peer) -> InfoResponse:
            asyncio.get_running_loop().call_later(0.05, moved)
            raise Deposed("this manager does not lead any more")

    def moved() -> None:
        proxy.resigned()
        proxy.leader_is(elsewhere[0])

    proxy = make()
    proxy.leader_is_self(faked("Control", Former()))
    answer: InfoResponse = await asyncio.wait_for(proxy.info(Empty(), ADMIN), DEADLINE)
    assert answer.nodes == 7, "the next leader was asked"


async def test_reading_tokens_is_retried_but_rotating_them_is_not(elsewhere: tuple[str, Handler]) -> None:
    class Former(Handler):
        async def join_tokens(self, request: RotateRequest, peer: Peer) -> JoinTokensResponse:
            asyncio.get_running_loop().call_soon(moved)
            raise Deposed("this manager does not lead any more")

    def moved() -> None:
        proxy.resigned()
        proxy.leader_is(elsewhere[0])

    for request in (RotateRequest(), RotateRequest(worker_token=True)):
        proxy = make()
        proxy.leader_is_self(faked("Control", Former()))
        expected = (
            NotFound if request == RotateRequest() else Deposed
        )  # the next leader in these tests has no tokens
        with pytest.raises(expected):
            await asyncio.wait_for(proxy.join_tokens(request, ADMIN), DEADLINE)
