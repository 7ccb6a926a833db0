"""Runs a short-lived subprocess on the leader, with limits on its run time and output size."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from pyswarm.host.subprocesses import DIE_WITH_PARENT, spawn
from pyswarm.plumbing.concurrency import both

STDERR_TAIL_BYTES = 4096
"""The number of bytes kept from the end of a subprocess's standard error."""


class TooMuchOutput(Exception):
    """A program wrote more than its caller accepts."""


@dataclass(frozen=True, slots=True)
class Finished:
    code: int
    output: bytes
    errors: str


async def run(
    command: Sequence[str],
    *,
    timeout: float,
    input: bytes = b"",
    environment: Mapping[str, str] | None = None,
    max_bytes: int = 1 << 20,
    on_stderr: Callable[[bytes], None] = lambda _: None,
) -> Finished:
    """Run the command and wait for it to exit. Raises TimeoutError after `timeout`, or TooMuchOutput if it writes more
    than `max_bytes` bytes. In both cases, and when the caller is cancelled, the process and its children are killed.
    The process is also killed if the manager dies."""
    command = (*DIE_WITH_PARENT, *command)
    async with (
        spawn(*command, stdin=asyncio.subprocess.PIPE, env=environment, umask=0o022, group=True) as process,
        asyncio.timeout(timeout),
    ):
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        process.stdin.write(input)
        process.stdin.close()
        output, errors = await both(
            _read_all(process.stdout, max_bytes), _read_tail(process.stderr, on_stderr)
        )
        return Finished(await process.wait(), output, errors.decode(errors="replace").strip())


async def _read_all(stream: asyncio.StreamReader, max_bytes: int) -> bytes:
    data = bytearray()
    while chunk := await stream.read(1 << 16):
        data += chunk
        if len(data) > max_bytes:
            raise TooMuchOutput
    return bytes(data)


async def _read_tail(stream: asyncio.StreamReader, on_chunk: Callable[[bytes], None]) -> bytes:
    data = b""
    while chunk := await stream.read(1 << 16):
        on_chunk(chunk)
        data = (data + chunk)[-STDERR_TAIL_BYTES:]
    return data
