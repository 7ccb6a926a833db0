"""Turns a client's first write into a request for its plan. See `Client.planning`."""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from typing import NoReturn

from pyswarm.api import (
    CheckRisksRequest,
    DeployRequest,
    NodeCommand,
    RisksResponse,
    RollbackStackRequest,
    WriteBox,
    methods,
)
from pyswarm.api import node_commands as commands
from pyswarm.api.methods import AnyMethod, Duplex, ServerStream, Unary
from pyswarm.api.planned_methods import PLANNED_METHODS
lazy from pyswarm.transport.rpc import Peer, Stub
lazy from pyswarm.transport.shared_reads import SharedReads
lazy from pyswarm.transport.started_work import StartedWork

TIMEOUT = 120.0
_OTHER_READS = (methods.PLAN_GIT, methods.EVENTS, methods.LOGS, methods.FIGURES)
_IDEMPOTENT_WRITES = (methods.UPLOAD_BUNDLE, methods.BEGIN_SSO, methods.VISIT)
_READING_VERBS = (commands.ListBackups.verb, commands.InspectImage.verb)
_PLANNED_VERBS = (commands.RemoveImages.verb, commands.PruneImages.verb)


class Planned(Exception):
    """Ends an operation at its first write. It is no PyswarmError, because operations go on after some of those."""

    def __init__(self, plan: RisksResponse) -> None:
        super().__init__("only a plan was asked for")
        self.plan = plan
        """Empty for a write that the leader cannot describe."""


class PlanningStub:
    """Passes on the calls that are known to only read. Any other raises Planned, or the error of the write."""

    def __init__(self, stub: Stub | SharedReads) -> None:
        self._stub = stub

    async def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, *, timeout: float | None = None
    ) -> ResponseT:
        if isinstance(
            request, CheckRisksRequest
        ):  # it announces writes, and may know more of them than the first
            await self._plan([write.request for write in request.writes])
        if not _only_reads(method, request):
            await self._plan([request] if method in PLANNED_METHODS.values() else [])
        return await self._stub.unary(method, request, timeout=timeout)

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT
    ) -> AsyncGenerator[ResponseT]:
        if not _only_reads(method, request):
            raise Planned(RisksResponse())
        return self._stub.stream(method, request)

    async def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT]
    ) -> AsyncGenerator[ResponseT]:
        first = await anext(requests)
        verb = first.verb if isinstance(first, NodeCommand) else None
        if verb not in _READING_VERBS:
            await self._plan([first] if verb in _PLANNED_VERBS else [])

        async def only_first() -> AsyncIterator[RequestT]:
            yield first

        async with aclosing(self._stub.duplex(method, only_first())) as replies:
            async for reply in replies:
                yield reply

    async def _plan(self, writes: Sequence[object]) -> NoReturn:
        raise Planned(await fetch_plan(self._stub, writes))

    def speaking_for(self, origin: Peer) -> PlanningStub:
        return PlanningStub(self._stub.speaking_for(origin))

    def recording(self, started_work: StartedWork) -> PlanningStub:
        return self  # it starts no work

    async def close(self) -> None:
        await self._stub.close()


async def fetch_plan(stub: Stub | SharedReads, writes: Sequence[object]) -> RisksResponse:
    """Return the plan of these requests, or an empty one unless the leader can describe them all."""
    if not writes or not all(type(write) in PLANNED_METHODS for write in writes):
        return RisksResponse()
    request = CheckRisksRequest(writes=tuple(map(WriteBox.of, writes)), plan=True)
    return await stub.unary(methods.CHECK_RISKS, request, timeout=TIMEOUT)


def _only_reads(method: AnyMethod, request: object) -> bool:
    if isinstance(request, DeployRequest | RollbackStackRequest):
        return request.dry_run
    return method in _OTHER_READS or (method.may_repeat(request) and method not in _IDEMPOTENT_WRITES)
