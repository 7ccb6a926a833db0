"""The three names that 0.9.0's installer imports in this version: `from pyswarm import daemons, nodeconfig, tmpfs`.

The next release deletes this module, and `__getattr__` in `pyswarm/__init__.py`. The installers of older releases run
the same script, and do not know the rule of one release at a time, so it is checked here before a daemon is stopped."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

from pyswarm import __version__
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotAdmitted, PyswarmError
from pyswarm.host import daemons, tmpfs
from pyswarm.host.nodeconfig import AGENT_SOCKET, NodeConfig, load
from pyswarm.objects import Node
from pyswarm.operations.upgrades.rolling import check_releases

__all__ = ["daemons", "nodeconfig", "tmpfs"]


def _load_checked(state: Path) -> NodeConfig:
    """Load the node's configuration, or exit with a message, after which the installer rolls back."""
    config = load(state)
    try:
        for socket in (config.run / AGENT_SOCKET, config.socket):
            check_releases(asyncio.run(_known_nodes(socket)), __version__)
    except (NotAdmitted, Conflict) as error:
        raise SystemExit(str(error)) from None
    return config


async def _known_nodes(socket: Path) -> list[Node]:
    """Return the nodes that a running daemon knows: an agent, only its own. Raises NotAdmitted if it is too old."""
    try:
        async with Client.local(socket) as client:
            return list(await client.nodes())
    except NotAdmitted:
        raise
    except PyswarmError:
        return []  # a worker has no manager, and a daemon that does not answer may need this very upgrade


nodeconfig = SimpleNamespace(load=_load_checked)
