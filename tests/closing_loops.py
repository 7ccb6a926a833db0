"""A pytest plugin that lets no closed TLS connection outlive the loop of its test.

Such a connection stays open until its peer confirms, and aiohttp does not wait for that. It would fail whichever test
is running when the garbage collector finds it. A connection that nobody has closed is still reported."""

import asyncio
from asyncio.sslproto import SSLProtocol, SSLProtocolState

import pytest

_ENDING = (SSLProtocolState.FLUSHING, SSLProtocolState.SHUTDOWN)


def finish_closed_connections(loop: asyncio.AbstractEventLoop) -> None:
    """Stop waiting for the peers. The loop must not be running."""
    for transport in list(loop._transports.values()):
        protocol = transport.get_protocol()
        if isinstance(protocol, SSLProtocol) and protocol._state in _ENDING:
            transport.abort()
            loop.run_until_complete(asyncio.sleep(0))


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup():
    """pytest-asyncio keeps each loop in a runner. That cancels the tasks, which may close more, and then the loop."""
    value = yield
    if isinstance(value, asyncio.Runner) and isinstance(loop := value.get_loop(), asyncio.SelectorEventLoop):
        close = loop.close

        def finish_and_close() -> None:
            if not loop.is_closed():
                finish_closed_connections(loop)
            close()

        loop.close = finish_and_close
    return value
