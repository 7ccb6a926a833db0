"""Carries a build's events out of its sandbox: each is one line of standard output, as protobuf in base64."""

import asyncio
import base64
import sys
from collections.abc import AsyncIterator

from google.protobuf.message import DecodeError

from pyswarm.api import BuildEvent
from pyswarm.errors import Invalid
from pyswarm.transport import wire

MAX_LINE = 2 << 20
"""The limit in bytes that the reading stream needs."""


def write_event(event: BuildEvent) -> None:
    """Blocks while the agent does not read, and so holds up the build."""
    sys.stdout.buffer.write(base64.b64encode(wire.to_bytes(event)) + b"\n")
    sys.stdout.buffer.flush()


async def read_events(stream: asyncio.StreamReader) -> AsyncIterator[BuildEvent]:
    """Raises Invalid for a line that is no event."""
    try:
        # A sandbox that is killed may leave half a line.
        while (line := await stream.readline()).endswith(b"\n"):
            yield wire.from_bytes(BuildEvent, base64.b64decode(line))
    except ValueError, DecodeError:
        raise Invalid("the build was stopped, because its sandbox sent unreadable progress") from None
