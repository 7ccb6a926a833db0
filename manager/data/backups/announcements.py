"""Tells users of the nodes' directories that are about to get their first backup, since those may be huge."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress

from manager.core.broker import LogBroker
from manager.core.state import View
from manager.data.transfers.transfer import ask_node
from manager.data.volumes.directories import list_places, list_services
from pyswarm.api.node_commands import MeasurePath
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node
from pyswarm.rules.volumes.backup_rules import data_settings
from pyswarm.rules.volumes.directories import MEASURE_TIMEOUT, announce, list_wanted_paths
from pyswarm.specs import ServiceSpec


def find_added_directories(view: View, stack: str, specs: Sequence[ServiceSpec]) -> list[tuple[Node, str]]:
    """Return the paths that a deploy of these services adds to the backups, with each node that may get them."""
    if data_settings(view.settings) is None:
        return []
    added = list_wanted_paths(specs) - list_wanted_paths([s.spec for s in list_services(view, stack)])
    return [(node, path) for id, path in list_places(view, specs, added) if (node := view.node(id))]


async def announce_directories(broker: LogBroker, places: Iterable[tuple[Node, str]]) -> list[str]:
    """Return a notice for each of these paths that exists on its node's own disk."""

    async def describe(node: Node, path: str) -> str | None:
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(MEASURE_TIMEOUT):
                size = await ask_node(broker, node.id, MeasurePath(path=path))
            return size and announce(path, node.hostname_or_id, size)
        return None

    return list(filter(None, await asyncio.gather(*(describe(node, path) for node, path in places))))
