"""Carries logs, exec and node commands between managers and agents, over connections that the agents open.

An agent may be behind NAT, so managers never connect to it. Instead, the agent calls `Dispatcher.Listen` to receive
requests (`Demand` messages), and opens one `Dispatcher.Answer` stream for each request. This module connects the
requester to that stream with a pair of bounded queues."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from dataclasses import replace
from typing import Any

from pyswarm.api import AnswerInput, AnswerMessage, Demand
from pyswarm.errors import NotFound, Outage, Unavailable
from pyswarm.plumbing.clock import IdSource
from pyswarm.plumbing.concurrency import first_result, run_concurrently, within

QUEUE_SIZE = 256
"""The number of messages buffered per direction before the faster end waits."""
LISTEN_TIMEOUT = 12.0
"""Seconds for which a request waits for an expected agent. One that has lost its leader retries within 8 seconds."""
ANSWER_TIMEOUT = 10.0
"""Seconds within which an agent must open the answer stream for a request."""


class Conversation:
    """One request from a manager to an agent (logs, exec or a node command), with the message streams in both
    directions. Closing it ends the streams at both ends."""

    def __init__(self, demand: Demand, node_id: str, node_name: str, depth: int = QUEUE_SIZE) -> None:
        """Create the message queues for the request `demand` to one node. Each direction buffers up to `depth`
        messages. `node_name` is used in error messages."""
        self.demand = demand
        self.node_id = node_id
        self.node_name = node_name
        self.answered = asyncio.Event()
        self._answers: asyncio.Queue[AnswerMessage | None] = asyncio.Queue(depth)
        self._inputs: asyncio.Queue[AnswerInput | None] = asyncio.Queue(depth)
        self._closed = asyncio.Event()
        self.lost = False
        """Whether the agent's stream was interrupted before its end."""

    @property
    def closed(self) -> bool:
        return self._closed.is_set()

    async def send(self, message: AnswerInput) -> None:
        """Send a message to the agent."""
        await self._put(self._inputs, message)

    async def finish_input(self) -> None:
        """Tell the agent that no more input follows."""
        await self._put(self._inputs, None)

    async def answers(self) -> AsyncIterator[AnswerMessage]:
        """Yield the agent's messages until it ends its stream. Raises Unavailable if it never opens the stream."""
        await within(ANSWER_TIMEOUT, self._unless_closed(self.answered.wait()))
        if self.lost and not self.answered.is_set():
            raise Outage(f"the connection to node {self.node_name} was lost")
        if not self.answered.is_set():
            raise Unavailable(f"node {self.node_name} did not answer in {ANSWER_TIMEOUT:.0f} s")
        while (message := await self._get(self._answers)) is not None:
            yield message

    async def push(self, message: AnswerMessage) -> None:
        """Queue one answer from the agent."""
        await self._put(self._answers, message)

    async def finish_answers(self) -> None:
        await self._put(self._answers, None)

    async def inputs(self) -> AsyncIterator[AnswerInput]:
        """Yield the requester's messages, for the agent."""
        while (message := await self._get(self._inputs)) is not None:
            yield message

    async def wait_done(self, pump: asyncio.Future[None]) -> None:
        """Wait until `pump` finishes or the requester disconnects. `pump` is the asyncio task that reads the agent's
        messages into this conversation's queue."""
        await self._unless_closed(asyncio.wait({pump}))

    def close(self) -> None:
        self._closed.set()

    async def _put[T](self, queue: asyncio.Queue[T | None], item: T | None) -> None:
        if not self.closed:
            if queue.full():
                await self._unless_closed(queue.put(item))
            else:
                queue.put_nowait(item)

    async def _get[T](self, queue: asyncio.Queue[T | None]) -> T | None:
        if not queue.empty():
            return queue.get_nowait()
        if self.closed:
            return None
        return await self._unless_closed(queue.get())

    async def _unless_closed[R](self, work: Coroutine[Any, Any, R]) -> R | None:
        """Wait for `work` and return its result, or return None as soon as this request is closed."""
        return await first_result(work, self._closed.wait())


class LogBroker:
    """Tracks the open stream requests of each node."""

    def __init__(
        self,
        ids: IdSource,
        expected: Callable[[str], bool] = lambda node_id: False,
        name_of: Callable[[str], str] = lambda node_id: node_id,
    ) -> None:
        """`expected` returns whether a node that is not listening may be about to; call `wake_waiters` when that ends.
        `name_of` returns the name by which errors refer to a node."""
        self._ids = ids
        self._listeners: dict[str, asyncio.Queue[Demand | None]] = {}
        self._changed = asyncio.Event()
        self.expected = expected
        self.name_of = name_of
        self._conversations: dict[str, Conversation] = {}

    def connected(self, node_id: str) -> bool:
        """Return whether the node is listening for stream requests."""
        return node_id in self._listeners

    async def wait_connected(self, node_id: str) -> None:
        """Wait until the node is listening for stream requests."""
        while not self.connected(node_id):
            await self._changed.wait()

    async def connects_soon(self, node_id: str) -> bool:
        """Return whether the node is listening, after a short wait if it is expected."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LISTEN_TIMEOUT):
                while not self.connected(node_id) and self.expected(node_id):
                    await self._changed.wait()
        return self.connected(node_id)

    def wake_waiters(self) -> None:
        """Make the requests that wait for a node check it again."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def listen(self, node_id: str) -> AsyncGenerator[Demand]:
        """Yield the managers' requests (logs, exec and node commands) for one node's agent. A second call for the same
        node ends the first call's stream, and takes over the requests that it had not yielded yet."""
        queue: asyncio.Queue[Demand | None] = asyncio.Queue()
        previous = self._listeners.get(node_id)
        if previous is not None:
            while not previous.empty():
                queue.put_nowait(previous.get_nowait())
            previous.put_nowait(None)
        self._listeners[node_id] = queue
        self.wake_waiters()
        try:
            while (demand := await queue.get()) is not None:
                yield demand
        finally:
            if self._listeners.get(node_id) is queue:
                del self._listeners[node_id]
                self._drop(node_id)

    def _drop(self, node_id: str) -> None:
        for conversation in list(self._conversations.values()):
            if conversation.node_id == node_id and not conversation.answered.is_set():
                conversation.lost = True
                conversation.close()

    @contextlib.asynccontextmanager
    async def ask(
        self, node_id: str, demand: Demand, depth: int = QUEUE_SIZE
    ) -> AsyncGenerator[Conversation]:
        """Send a request to a node's agent, and return the two-way stream for it. Raises Unavailable if the agent is
        not connected. `depth` messages are buffered per direction."""
        if not await self.connects_soon(node_id):
            raise self.not_connected(node_id)
        demand = replace(demand, id=self._ids.new_id())
        conversation = Conversation(demand, node_id, self.name_of(node_id), depth)
        self._conversations[demand.id] = conversation
        self._listeners[node_id].put_nowait(demand)
        try:
            yield conversation
        finally:
            conversation.close()
            self._conversations.pop(demand.id, None)

    def not_connected(self, node_id: str) -> Unavailable:
        return Outage(
            t"node {self.name_of(node_id)} is not connected to the leader: check it with `pyswarm node ls`"
        )

    async def answer(
        self, node_id: str, messages: AsyncIterator[AnswerMessage]
    ) -> AsyncGenerator[AnswerInput]:
        """Receive the stream on which an agent responds to a request. Its first message identifies the request."""
        first = await anext(messages, None)
        conversation = self._conversations.get(first.demand_id) if first is not None else None
        if conversation is None or conversation.node_id != node_id or conversation.answered.is_set():
            raise NotFound(
                "the agent answered a request that is no longer open: the requester has disconnected"
            )
        conversation.answered.set()
        async with run_concurrently(self._pump(conversation, messages)) as (pump,):
            async for message in conversation.inputs():
                yield message
            await conversation.wait_done(pump)

    async def _pump(self, conversation: Conversation, messages: AsyncIterator[AnswerMessage]) -> None:
        conversation.lost = True
        try:
            async for message in messages:
                await conversation.push(message)
            conversation.lost = False
        finally:
            await conversation.finish_answers()
