"""Asks the PostgreSQL in a task for its log, with the image's own programs. All that it answers is untrusted."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

from node_agent.interfaces import ExecInput, ExecRequest, RuntimePort, added_groups
from node_agent.threads import entered, in_thread
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.rules.backups.log_windows import LogSource, format_position
from pyswarm.rules.databases import log_scripts
from pyswarm.rules.databases.dumps.postgresql import TOOLS
from pyswarm.rules.databases.dumps.scripts import ERROR_LIMIT, describe_failure

TIMEOUT = 120.0
"""Seconds for one script. A snapshot may freeze the container for half of that."""
_SURVEY = re.compile(r"(-?\d{1,20}) ([0-9A-F]{8}) (\d{7,10}) ([1-9]\d{0,17}) ([0-9A-F]{16})")
_SEGMENT_SIZES = [1 << power for power in range(20, 31)]


@dataclass(frozen=True, slots=True)
class Survey:
    source: LogSource
    flushed: int
    oldest_segment: str
    """The name of the oldest file that the server still has, without its timeline."""

    def has(self, position: int) -> bool:
        """Return whether the server can send the byte at this position."""
        return position < self.flushed and self.source.segment_name(position)[8:] >= self.oldest_segment


@dataclass(frozen=True, slots=True)
class LogServer:
    runtime: RuntimePort
    task: Task
    path: str
    """The data directory in the container."""

    async def prepare(self, saved: int) -> Survey | None:
        """Make the server keep its log from the position `saved` on, up to a limit. Returns None for a standby."""
        output = bytearray()

        async def collect(data: bytes) -> None:
            output[:] = (output + data)[-ERROR_LIMIT:]

        await self._run(log_scripts.PREPARE, format_position(saved), write=collect)
        answer = output.decode(errors="replace").strip().rpartition("\n")[2]
        if answer == "standby":
            return None
        found = _SURVEY.fullmatch(answer)
        if found is None or int(found[3]) not in _SEGMENT_SIZES:
            raise Invalid(answer.removeprefix("refused ") or "the server gave no answer")
        source = LogSource(system=int(found[1]), timeline=int(found[2], 16), segment_size=int(found[3]))
        return Survey(source, int(found[4]), found[5])

    async def receive(self, source: LogSource, start: int, end: int, target: Path) -> None:
        """Write the log between two positions to a file."""
        size = 0
        async with entered(lambda: target.open("wb")) as file:

            async def store(data: bytes) -> None:
                nonlocal size
                size += len(data)
                if size > end - start:
                    raise Invalid("the container sent more log than it was asked for")
                await in_thread(file.write, data)

            first, last = source.segment_name(start), format_position(end - 1)
            span = (str(start % source.segment_size), str(end - start))
            await self._run(log_scripts.RECEIVE, first, last, *span, write=store)
        if size < end - start:
            raise Invalid("pg_receivewal ended before it had the log")

    async def release(self) -> None:
        """Remove the slot and its limit."""
        await self._run(log_scripts.RELEASE, write=_discard)

    async def _run(self, script: str, *arguments: str, write: Callable[[bytes], Awaitable[None]]) -> None:
        request = ExecRequest(
            argv=TOOLS.command(script, self.path, *arguments),
            env=(f"PGDATA={self.path}",),
            groups=added_groups(self.task),
            kills_children_first=True,  # PostgreSQL takes a killed orphan for a crash
            bulk=True,
        )
        errors = b""
        try:
            async with asyncio.timeout(TIMEOUT):
                async for kind, data in await self.runtime.exec(self.task.id, request, _no_input()):
                    if kind == "stdout":
                        await write(data)
                    elif kind == "stderr":
                        errors = (errors + data)[-ERROR_LIMIT:]
                    elif int(data):
                        raise Invalid(describe_failure(int(data), errors))
        except TimeoutError:
            raise Invalid(f"the server did not answer within {TIMEOUT:g} s") from None


async def _no_input() -> AsyncIterator[ExecInput]:
    yield ("eof", b"")


async def _discard(data: bytes) -> None:
    pass
