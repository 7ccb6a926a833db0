"""Binds and connects Unix sockets whose paths may exceed the 107 bytes that a socket address holds."""

import os
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from node_agent.storage.confined import holding


@contextmanager
def short_address(path: Path) -> Generator[str]:
    """Yield an address for the socket at `path`, which leads through a descriptor of its directory."""
    with holding(os.open(path.parent, os.O_PATH | os.O_DIRECTORY)) as directory:
        yield str(directory / path.name)
