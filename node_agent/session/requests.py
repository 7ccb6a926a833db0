"""Serves the requests that a manager sends during a session: logs, exec and node commands."""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator
from typing import Protocol

from pyswarm.api import AnswerInput, AnswerMessage, Demand, ListenRequest, methods
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.plumbing.concurrency import Background
from pyswarm.transport.rpc import Stub

log = logging.getLogger(__name__)


class RequestHandler(Protocol):
    """Serves the requests that managers send to this node (`Demand`): logs, exec and node commands."""

    def answer(self, demand: Demand, inputs: AsyncIterator[AnswerInput]) -> AsyncIterator[AnswerMessage]: ...


class RequestServer:
    """Runs each request as a task of its own, on a stream of its own."""

    def __init__(self, handler: RequestHandler) -> None:
        self._handler = handler
        self._requests = Background()

    async def end(self) -> None:
        """Cancel the requests of all sessions, and wait until they have ended."""
        await self._requests.end()

    async def serve(self, stub: Stub, bulk: Stub, session_id: str) -> None:
        demands = stub.stream(methods.LISTEN, ListenRequest(session_id=session_id))
        try:
            async for demand in demands:
                self._requests.start(self._serve_request(bulk, demand), f"request {demand.id}")
            raise Unavailable("the manager closed the request stream")
        finally:
            self._requests.cancel()  # The next session must not wait for a request that waits for the disk.

    async def _serve_request(self, stub: Stub, demand: Demand) -> None:
        """Serve one request from the manager (logs, exec or a node command).

        A failure affects only that request, not the session.
        """
        inputs = Inputs()

        async def answers() -> AsyncIterator[AnswerMessage]:
            try:
                yield AnswerMessage(demand_id=demand.id)
                async for message in self._handler.answer(demand, inputs):
                    yield message
            finally:
                inputs.close()

        try:
            async for message in stub.duplex(methods.ANSWER, answers()):
                await inputs.put(message)
        except PyswarmError as error:
            log.info(
                "the manager's request %s (logs, exec or a node command) was interrupted: %s",
                demand.id,
                error,
            )
        finally:
            inputs.close()


class Inputs:
    """A bounded queue that carries a stream request's input to its handler. Either side can close it. After that,
    queued messages can still be read and new ones are dropped."""

    def __init__(self, size: int = 64) -> None:
        self._size = size
        self._messages: deque[AnswerInput] = deque()
        self._changed = asyncio.Event()
        self._closed = False

    async def put(self, message: AnswerInput) -> None:
        """Queue a message, waiting while the queue is full. Drops the message if the queue is closed."""
        while len(self._messages) >= self._size and not self._closed:
            await self._changed.wait()
        if not self._closed:
            self._messages.append(message)
            self._notify_waiters()

    def close(self) -> None:
        self._closed = True
        self._notify_waiters()

    def __aiter__(self) -> AsyncIterator[AnswerInput]:
        return self

    async def __anext__(self) -> AnswerInput:
        while not self._messages and not self._closed:
            await self._changed.wait()
        if not self._messages:
            raise StopAsyncIteration
        self._notify_waiters()
        return self._messages.popleft()

    def _notify_waiters(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
