"""Works around the traceback that gRPC causes when a call outlives its event loop.

gRPC has one completion queue for the whole process, and closing a channel does not wait for its cancelled calls. Their
ends may thus arrive in a command's next loop, which fails to pass them to the closed one. Nothing waits for them.

A command has several loops because it prompts and runs programs between its connections. Each `asyncio.run` ends its
tasks, generators and threads before that, which one shared loop would not."""

import asyncio

_LOOP_CLOSED = "Event loop is closed"
"""asyncio's text for this error, which has no class of its own."""


def ignore_late_calls(loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
    """Report an event loop's exception, unless it comes from a delivery to a closed loop."""
    error = context.get("exception")
    is_late_call = isinstance(error, RuntimeError) and str(error) == _LOOP_CLOSED
    if not is_late_call:
        loop.default_exception_handler(context)
