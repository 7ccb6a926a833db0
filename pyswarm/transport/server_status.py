"""Works around https://github.com/grpc/grpc/issues/36066.

If the server ends a call while the client is sending, gRPC's asyncio client reports a send error. That error overwrites
the server's status if it has arrived. Otherwise the status arrives later, or not at all."""

import asyncio
from typing import Any

import grpc
import grpc.aio

from pyswarm.plumbing.concurrency import within
from pyswarm.transport.sync_grpc import without_loop

NOT_SENT = "Internal error from Core"
"""The text of gRPC's send error, which has no status code of its own."""


class ServerStatus:
    """Records the status with which the server ended a streaming call."""

    def __init__(self, call: Any) -> None:
        self._status: grpc.aio.AioRpcError | None = None
        self._ended = asyncio.Event()
        call.add_done_callback(self._note)

    def _note(self, call: Any) -> None:
        """Record the status of a finished gRPC call. A client-side send error is ignored, because it is not the
        server's status."""
        # By the time a task could await these, the send error may have overwritten them. On a finished call, they
        # return without suspending.
        code, details = without_loop(call.code()), without_loop(call.details())
        if details != NOT_SENT:
            trailing = without_loop(call.trailing_metadata()) or grpc.aio.Metadata()
            self._status = grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailing, details, "")
            self._ended.set()

    async def real_error(self, error: grpc.aio.AioRpcError) -> grpc.aio.AioRpcError | None:
        """Return the error to raise for a failed streaming call, or None if the call actually succeeded.

        gRPC may raise a send error because the server has already ended the call. The server's status then decides the
        result, if it arrives within a second. In all other cases, `error` is returned.
        """
        if error.details() != NOT_SENT:
            return error
        await within(1.0, self._ended.wait())
        if self._status is None:
            return error
        return None if self._status.code() is grpc.StatusCode.OK else self._status
