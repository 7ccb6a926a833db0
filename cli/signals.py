"""Temporary signal handlers on the event loop."""

import asyncio
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from signal import SIGINT, SIGTERM, Signals

INTERRUPTS = (SIGINT, SIGTERM)


@contextmanager
def handling(signals: Sequence[Signals], handler: Callable[[Signals], None]) -> Generator[None]:
    """Route these signals to `handler` while the block runs."""
    loop = asyncio.get_running_loop()
    for each in signals:
        loop.add_signal_handler(each, handler, each)
    try:
        yield
    finally:
        for each in signals:
            loop.remove_signal_handler(each)
