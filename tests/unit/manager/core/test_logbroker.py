"""The stream broker: matching requests with replies, backpressure, loss and takeover; and merging logs from them."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import suppress

import pytest

from manager.core import broker as module
from manager.core.broker import LogBroker
from pyswarm.api import AnswerInput, AnswerMessage, Demand, LogMessage, LogsRequest, NodeCommand, NodeReply
from pyswarm.errors import NotFound, Unavailable
from pyswarm.objects import TaskState
from pyswarm.plumbing.clock import SeededIds
from tests.unit.leader import Leader, leading, node, peer, task

pytestmark = pytest.mark.virtual_time

Answers = Callable[[Demand], AsyncIterator[AnswerMessage]]


async def listen(broker: LogBroker, node_id: str) -> tuple[AsyncGenerator[Demand], asyncio.Future[Demand]]:
    """Start listening as the node. Returns its stream of requests, and the pending read of the first one."""
    demands = broker.listen(node_id)
    step = asyncio.ensure_future(anext(demands))
    await asyncio.sleep(0)
    return demands, step


async def agent(broker: LogBroker, node_id: str, answers: Answers, listening: asyncio.Event) -> None:
    """An agent that answers every stream request (`Demand`)."""
    demands, step = await listen(broker, node_id)
    listening.set()
    while True:
        demand = await step

        async def stream(demand: Demand = demand) -> AsyncIterator[AnswerMessage]:
            yield AnswerMessage(demand_id=demand.id)
            async for message in answers(demand):
                yield message

        async for _ in broker.answer(node_id, stream()):
            pass
        step = asyncio.ensure_future(anext(demands))


class Agents:
    """Agents that run for the duration of the block."""

    def __init__(self, broker: LogBroker, **answers: Answers) -> None:
        self._broker, self._answers = broker, answers
        self.tasks: dict[str, asyncio.Task[None]] = {}

    async def __aenter__(self) -> Agents:
        for node_id, answers in self._answers.items():
            listening = asyncio.Event()
            self.tasks[node_id] = asyncio.ensure_future(agent(self._broker, node_id, answers, listening))
            await listening.wait()
        return self

    async def __aexit__(self, *error: object) -> None:
        for running in self.tasks.values():
            running.cancel()
        await asyncio.gather(*self.tasks.values(), return_exceptions=True)


def lines(*nanos: int, task_id: str = "t1") -> Answers:
    async def answers(demand: Demand) -> AsyncIterator[AnswerMessage]:
        for n in nanos:
            yield AnswerMessage(log=LogMessage(task_id=task_id, nanos=n, data=b"%d" % n))

    return answers


@pytest.fixture
def broker() -> LogBroker:
    return LogBroker(SeededIds(1))


async def test_a_stream_request_gets_the_answer_of_its_node(broker: LogBroker) -> None:
    async with Agents(broker, n1=lines(1, 2), n2=lines(3)):
        async with broker.ask("n1", Demand(id="", logs=LogsRequest())) as conversation:
            found = [a.log.nanos async for a in conversation.answers() if a.log is not None]
        assert found == [1, 2]
        assert not conversation.lost


async def test_a_node_that_does_not_listen_is_unavailable_at_once(broker: LogBroker) -> None:
    with pytest.raises(Unavailable, match="not connected"):
        async with broker.ask("n1", Demand(id="")):
            pass


async def test_a_node_that_has_just_registered_is_waited_for() -> None:
    broker = LogBroker(SeededIds(1), expected=lambda node_id: True)

    async def ask() -> int:
        async with broker.ask("n1", Demand(id="", logs=LogsRequest())) as conversation:
            return len([a async for a in conversation.answers()])

    asking = asyncio.ensure_future(ask())
    await asyncio.sleep(0)
    async with Agents(broker, n1=lines(1)):
        assert await asking == 1


async def test_a_node_that_never_answers_is_unavailable(
    broker: LogBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "ANSWER_TIMEOUT", 0.02)
    demands, step = await listen(broker, "n1")
    async with broker.ask("n1", Demand(id="")) as conversation:
        with pytest.raises(Unavailable, match="did not answer"):
            await anext(conversation.answers())
    await step
    await demands.aclose()


async def test_a_node_that_disconnects_before_it_answers_fails_the_request_immediately(
    broker: LogBroker,
) -> None:
    demands, step = await listen(broker, "n1")
    async with broker.ask("n1", Demand(id="")) as conversation:
        await step
        await demands.aclose()
        with pytest.raises(Unavailable, match=r"connection to node .* was lost"):
            await anext(conversation.answers())


async def test_an_interrupted_answer_is_marked_as_lost(broker: LogBroker) -> None:
    reached = asyncio.Event()

    async def stuck(demand: Demand) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(log=LogMessage(nanos=1))
        reached.set()
        await asyncio.Event().wait()

    async with Agents(broker, n1=stuck) as agents:
        async with broker.ask("n1", Demand(id="")) as conversation:
            answers = conversation.answers()
            await anext(answers)
            await reached.wait()
            agents.tasks["n1"].cancel()
            assert await anext(answers, None) is None
            assert conversation.lost


async def test_an_unrequested_answer_or_one_from_another_node_is_refused(broker: LogBroker) -> None:
    async def first(id: str) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(demand_id=id)

    demands, step = await listen(broker, "n1")
    async with broker.ask("n1", Demand(id="")):
        demand = await step
        for node_id, id in (("n2", demand.id), ("n1", "nonsense")):
            with pytest.raises(NotFound):
                await anext(broker.answer(node_id, first(id)))
    await demands.aclose()


async def test_a_slow_reader_applies_backpressure_to_the_agent(broker: LogBroker) -> None:
    sent = 0

    async def much(demand: Demand) -> AsyncIterator[AnswerMessage]:
        nonlocal sent
        for _ in range(5_000):
            sent += 1
            yield AnswerMessage(log=LogMessage())

    async with Agents(broker, n1=much):
        async with broker.ask("n1", Demand(id="")) as conversation:
            answers = conversation.answers()
            await anext(answers)
            for _ in range(50):
                await asyncio.sleep(0)
            assert sent <= module.QUEUE_SIZE + 3
            assert len([a async for a in answers]) == 4_999


async def test_a_client_that_disconnects_ends_the_agents_stream(broker: LogBroker) -> None:
    ended = asyncio.Event()

    async def endless(demand: Demand) -> AsyncIterator[AnswerMessage]:
        try:
            while True:
                yield AnswerMessage(log=LogMessage())
                await asyncio.sleep(0)
        finally:
            ended.set()

    async with Agents(broker, n1=endless):
        for finish in (False, True):
            ended.clear()
            async with broker.ask("n1", Demand(id="")) as conversation:
                if finish:
                    await conversation.finish_input()
                await anext(conversation.answers())
            async with asyncio.timeout(5):
                await ended.wait()


async def test_input_reaches_the_agent_in_order_and_ends(broker: LogBroker) -> None:
    demands, step = await listen(broker, "n1")
    async with broker.ask("n1", Demand(id="")) as conversation:
        demand = await step

        async def stream() -> AsyncIterator[AnswerMessage]:
            yield AnswerMessage(demand_id=demand.id)

        for verb in "abc":
            await conversation.send(AnswerInput(command=NodeCommand(verb=verb)))
        await conversation.finish_input()
        inputs = [i.command.verb async for i in broker.answer("n1", stream()) if i.command is not None]
        assert inputs == ["a", "b", "c"]
    await demands.aclose()


async def test_a_second_listener_takes_over_pending_requests(broker: LogBroker) -> None:
    first, step = await listen(broker, "n1")
    async with broker.ask("n1", Demand(id="")) as one, broker.ask("n1", Demand(id="")) as two:
        assert (await step).id == one.demand.id
        second = broker.listen("n1")
        assert (await anext(second)).id == two.demand.id
        assert await anext(first, None) is None
        await first.aclose()
        assert broker.connected("n1")
        await second.aclose()
        assert not broker.connected("n1")


# ---------------------------------------------------------------------------------------------- logs


async def logs(leader: Leader, request: LogsRequest) -> Sequence[LogMessage]:
    return [message async for message in leader.control.logs(request, peer("x"))]


async def test_logs_of_several_nodes_come_in_order_of_time_with_their_names() -> None:
    objects = [node("n1"), node("n2"), task("t1", "n1"), task("t2", "n2")]
    async with leading(objects=objects) as leader:
        async with Agents(leader.broker, n1=lines(1, 4, 5), n2=lines(2, 3, 6, task_id="t2")):
            found = await logs(leader, LogsRequest())
    assert [m.nanos for m in found] == [1, 2, 3, 4, 5, 6]
    assert {(m.service_name, m.node_id) for m in found} == {("web", "n1"), ("web", "n2")}


async def test_an_unreachable_node_gives_a_warning_instead_of_its_lines() -> None:
    async def broken(demand: Demand) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(reply=NodeReply(kind="error", text="disk full"))

    objects = [node(n) for n in ("n1", "n2", "n3")] + [task(f"t{n}", f"n{n}") for n in (1, 2, 3)]
    async with leading(objects=objects) as leader:
        async with Agents(leader.broker, n1=lines(1), n3=broken):
            found = await logs(leader, LogsRequest())
    assert [m.nanos for m in found if not m.warning] == [1]
    warnings = sorted(m.warning for m in found if m.warning)
    assert len(warnings) == 2
    assert warnings[1] == "disk full"
    assert "node n2 is not connected" in warnings[0]


async def test_logs_of_a_node_are_those_of_its_tasks() -> None:
    asked: list[tuple[str, ...]] = []

    async def noted(demand: Demand) -> AsyncIterator[AnswerMessage]:
        assert demand.logs is not None
        asked.append(demand.logs.tasks)
        return
        yield

    objects = [
        node("n1"),
        node("n2"),
        task("t1", "n1"),
        task("t2", "n2"),
        task("t3", "n1", TaskState.PENDING),
    ]
    async with leading(objects=objects) as leader:
        async with Agents(leader.broker, n1=noted, n2=noted):
            await logs(leader, LogsRequest(nodes=("n1",)))
            for request in (
                LogsRequest(nodes=("x",)),
                LogsRequest(tasks=("x",)),
                LogsRequest(services=("x",)),
            ):
                with pytest.raises(NotFound):
                    await logs(leader, request)
    assert asked == [("t1",)]


async def test_a_node_cannot_log_for_another_nodes_task() -> None:
    async def forged(demand: Demand) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(log=LogMessage(task_id="t2", service_name="db", slot=1, node_id="n2", data=b"x"))

    async with leading(objects=[node("n1"), node("n2"), task("t1", "n1"), task("t2", "n2")]) as leader:
        async with Agents(leader.broker, n1=forged):
            assert await logs(leader, LogsRequest(tasks=("t1",))) == [LogMessage(node_id="n1", data=b"x")]


async def test_following_includes_tasks_that_start_later_and_ends_with_leadership() -> None:
    async def once(demand: Demand) -> AsyncIterator[AnswerMessage]:
        assert demand.logs is not None
        for id in demand.logs.tasks:
            yield AnswerMessage(log=LogMessage(task_id=id))

    async with leading(objects=[node("n1"), task("t1", "n1")]) as leader:
        async with Agents(leader.broker, n1=once):
            stream = leader.control.logs(LogsRequest(follow=True), peer("x"))
            assert (await anext(stream)).task_id == "t1"
            await leader.put(task("t2", "n1"))
            assert (await anext(stream)).task_id == "t2"
            leader.task.cancel()
            with suppress(asyncio.CancelledError):
                await leader.task
            with pytest.raises(Unavailable):
                await anext(stream)
