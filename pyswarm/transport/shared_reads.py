"""Sends equal reads only once, until the cluster may have changed. See `Client.sharing_reads`."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

from pyswarm.api import DeployRequest, DeployResponse, methods
from pyswarm.api.methods import Duplex, ServerStream, Unary
from pyswarm.errors import Unavailable
lazy from pyswarm.transport.rpc import Peer, Stub
lazy from pyswarm.transport.started_work import StartedWork

_READS = (methods.INFO, methods.LIST, methods.GET, methods.REVISIONS, methods.GET_REVISION, methods.VARIABLES)


class SharedReads:
    """Passes a client's calls to a stub, and answers a repeated read with the first one's response."""

    def __init__(self, stub: Stub | SharedReads) -> None:
        self._stub, self._is_sharing = stub, True
        self.answers: dict[object, asyncio.Future[Any]] = {}  # Any: each method has its own response

    def stop_sharing(self) -> None:
        self._is_sharing = False
        if isinstance(self._stub, SharedReads):
            self._stub.stop_sharing()

    async def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, *, timeout: float | None = None
    ) -> ResponseT:
        if self._is_sharing and method in _READS:
            if (key := (method, request)) not in self.answers:
                self.answers[key] = asyncio.ensure_future(self._send(method, request, timeout=timeout))
            return await asyncio.shield(self.answers[key])
        if not (isinstance(request, DeployRequest) and request.dry_run):
            self.stop_sharing()  # any other call may write
        return await self._send(method, request, timeout=timeout)

    async def _send[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, *, timeout: float | None = None
    ) -> ResponseT:
        try:
            answer = await self._stub.unary(method, request, timeout=timeout)
        except Unavailable:
            self.stop_sharing()  # the caller may wait, and try again
            raise
        if isinstance(answer, DeployResponse) and (answer.risks or answer.left_data):
            self.stop_sharing()  # the user is asked about these, and may take long to answer
        return answer

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT
    ) -> AsyncGenerator[ResponseT]:
        self.stop_sharing()  # a stream may take long
        return self._stub.stream(method, request)

    def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT]
    ) -> AsyncGenerator[ResponseT]:
        self.stop_sharing()  # it may write
        return self._stub.duplex(method, requests)

    def speaking_for(self, origin: Peer) -> Stub:
        self.stop_sharing()  # the new stub's writes would go unnoticed
        return self._stub.speaking_for(origin)

    def recording(self, started_work: StartedWork) -> Stub:
        self.stop_sharing()  # as for `speaking_for`
        return self._stub.recording(started_work)

    async def close(self) -> None:
        self.stop_sharing()
        await self._stub.close()
