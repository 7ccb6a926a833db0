"""Sends equal reads only once, until the cluster may have changed. See `Client.sharing_reads`."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from pyswarm.api import DeployRequest, DeployResponse, methods
from pyswarm.errors import Unavailable

if TYPE_CHECKING:
    from pyswarm.transport.rpc import Stub

_READS = (methods.INFO, methods.LIST, methods.GET, methods.REVISIONS, methods.GET_REVISION, methods.VARIABLES)


class SharedReads:
    """Wraps a stub. Messages are `Any`, because callers see this class as a `Stub`."""

    def __init__(self, stub: Stub | SharedReads) -> None:
        self._stub, self._is_sharing = stub, True
        self.answers: dict[object, asyncio.Future[Any]] = {}

    def stop_sharing(self) -> None:
        self._is_sharing = False
        if isinstance(self._stub, SharedReads):
            self._stub.stop_sharing()

    async def unary(self, method: methods.Unary[Any, Any], request: Any, **options: Any) -> Any:
        if self._is_sharing and method in _READS:
            if (key := (method, request)) not in self.answers:
                self.answers[key] = asyncio.ensure_future(self._send(method, request, **options))
            return await asyncio.shield(self.answers[key])
        if not (isinstance(request, DeployRequest) and request.dry_run):
            self.stop_sharing()  # any other call may write
        return await self._send(method, request, **options)

    async def _send(self, method: methods.Unary[Any, Any], request: Any, **options: Any) -> Any:
        try:
            answer = await self._stub.unary(method, request, **options)
        except Unavailable:
            self.stop_sharing()  # the caller may wait, and try again
            raise
        if isinstance(answer, DeployResponse) and (answer.risks or answer.left_data):
            self.stop_sharing()  # the user is asked about these, and may take long to answer
        return answer

    def __getattr__(self, name: str) -> Any:
        self.stop_sharing()  # a stream may write, or take long
        return getattr(self._stub, name)
