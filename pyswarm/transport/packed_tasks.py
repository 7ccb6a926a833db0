"""Encodes a standalone container as an argument of a node command."""

import base64

from google.protobuf.message import DecodeError

from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.transport import wire


def packed(container: Task) -> str:
    """Encode a standalone container as a string argument for a node command.

    `container` is a `Task` that describes how the container would run, and has the container's id as its id.
    """
    return base64.b64encode(wire.to_bytes(container)).decode()


def unpacked(text: str) -> Task:
    """Decode the output of `packed`. Raises Invalid."""
    try:
        return wire.from_bytes(Task, base64.b64decode(text))
    except ValueError, DecodeError:
        raise Invalid("cannot decode the container specification in the request to this node") from None
