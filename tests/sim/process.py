"""Lets the leader and its clients, which are separate processes with threads, run in one event loop."""

import asyncio
import io
import logging
from collections.abc import Callable, Generator
from contextlib import contextmanager, nullcontext
from types import SimpleNamespace
from unittest.mock import patch

from pyswarm.client import Client
from tests.sim.clock import EPOCH


def fakes(
    loop: asyncio.AbstractEventLoop, repository: object, client: Callable[[], Client]
) -> dict[str, object]:
    """Return the replacements for the product's clock, its threads, the git program and a git job's surroundings."""
    return {
        "pyswarm.plumbing.clock.SystemClock.now": lambda _: EPOCH + loop.time(),
        "pyswarm.plumbing.clock.SystemClock.monotonic": lambda _: loop.time(),
        "asyncio.to_thread": _call_directly,
        "manager.releases.git.remote.opened": lambda *_: nullcontext(repository),
        "deployer.git_job.sys": SimpleNamespace(stderr=io.TextIOWrapper(io.BytesIO())),
        "deployer.git_job.Client": lambda _: client(),
    }


async def _call_directly(function: Callable[..., object], *args: object, **kwargs: object) -> object:
    return function(*args, **kwargs)


@contextmanager
def logged_errors_raised() -> Generator[None]:
    """Silence the leader's log, but raise the first unexpected exception that it logged and survived."""
    errors: list[BaseException] = []

    class Collector(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if record.exc_info and record.exc_info[1] is not None:
                errors.append(record.exc_info[1])

    logger = logging.getLogger("manager")
    level = logger.level
    logger.setLevel(logging.ERROR)
    try:
        with patch.multiple(logger, handlers=[Collector()], propagate=False):
            yield
    finally:
        logger.setLevel(level)
        if errors:
            raise errors[0]
