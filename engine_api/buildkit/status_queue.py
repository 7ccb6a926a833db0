"""Holds a build's status messages until its client's `Control.Status` call takes them."""

import asyncio
from collections.abc import AsyncGenerator

from engine_api.buildkit.pb import messages_pb2 as pb

DEPTH = 16
"""The number of waiting messages at which a step's output is held up."""


class StatusQueue:
    def __init__(self) -> None:
        self._messages: asyncio.Queue[pb.StatusResponse | None] = asyncio.Queue()
        self._taken = asyncio.Event()
        self._has_reader = False

    def add(self, status: pb.StatusResponse) -> None:
        """Add a message without output, of which each step has only a few."""
        self._messages.put_nowait(status)

    async def put(self, status: pb.StatusResponse) -> None:
        """Add any message, when there is room. A client need not ask for the status: then output is dropped."""
        while self._has_reader and self._messages.qsize() >= DEPTH:
            self._taken.clear()
            await self._taken.wait()
        if self._messages.qsize() >= DEPTH:
            status.ClearField("logs")
        if status.ListFields():
            self.add(status)

    def close(self) -> None:
        self._messages.put_nowait(None)

    async def read(self) -> AsyncGenerator[pb.StatusResponse]:
        self._has_reader = True
        try:
            while (status := await self._messages.get()) is not None:
                self._taken.set()
                yield status
        finally:
            self._has_reader = False
            self._taken.set()
