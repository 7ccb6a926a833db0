"""Finds the addresses at which a joining node accepts connections.

The node listens while it asks to join, and sends a value that identifies its request to each caller. A mere connection
would prove nothing: a router, or another machine with the same private address, could have accepted it."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, closing, suppress

from pyswarm.plumbing.concurrency import run_concurrently

TIMEOUT = 3.0


def _proof(csr: str) -> bytes:
    return hashlib.sha256(csr.encode()).digest()


@asynccontextmanager
async def listening(host: str, port: int, csr: str) -> AsyncGenerator[int]:
    """Answer the leader's calls. Yields the port, or 0 if it is not available."""

    def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            writer.write(_proof(csr))

    server = None
    with suppress(OSError):
        server = await asyncio.start_server(answer, host, port)
    try:
        yield server.sockets[0].getsockname()[1] if server else 0
    finally:
        if server:
            server.close()


async def first_answering(hosts: Sequence[str], port: int, csr: str) -> str:
    """Return the first of `hosts` at which the sender of the signing request listens, or ""."""
    async with run_concurrently(*(_answers(host, port, _proof(csr)) for host in hosts)) as calls:
        for host, call in zip(hosts, calls, strict=True):
            if await call:
                return host
    return ""


async def _answers(host: str, port: int, proof: bytes) -> bool:
    with suppress(OSError, EOFError):
        async with asyncio.timeout(TIMEOUT):
            reader, writer = await asyncio.open_connection(host, port)
            with closing(writer):
                return await reader.readexactly(len(proof)) == proof
    return False
