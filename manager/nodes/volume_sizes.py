"""Asks the nodes for the present sizes of the volumes in a plan."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress

from manager.core.state import View
from manager.images.inventory import Inventory
from manager.mounts.removed_volumes import may_have_data
from pyswarm.api.node_commands import MeasureVolume
from pyswarm.docker import human
from pyswarm.errors import NotFound
from pyswarm.objects import Node, Volume
from pyswarm.rules.volumes.volume_groups import mounts_device

TIMEOUT = 4.0
"""Seconds for which a dialog waits for the nodes."""
MAX_LISTED = 5
"""The most nodes in one text."""


async def describe_sizes(inventory: Inventory, view: View, volumes: Sequence[Volume]) -> Mapping[str, str]:
    """Return a text such as "50MiB on `w1`, size unknown on `w2`" for each volume's id."""
    # Measuring would mount the device or share.
    external = {volume.id: "size unknown" for volume in volumes if mounts_device(volume.spec)}
    volumes = [volume for volume in volumes if volume.id not in external]
    nodes = sorted(view.nodes(), key=lambda node: node.hostname_or_id)

    async def measure(node: Node) -> Mapping[str, int | None]:
        """Return the bytes of each volume that the node has or may have, by name."""
        sizes: dict[str, int | None] = {v.spec.name: None for v in volumes if may_have_data(node, v)}
        with suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT):
                for name in sorted(sizes) if view.is_ready(node.id) else ():
                    # `VolumeCopies` would answer from the node's cache.
                    size = await inventory.ask(node.id, MeasureVolume(name=name), TIMEOUT)
                    if isinstance(size, NotFound):
                        del sizes[name]
                    elif isinstance(size, int):
                        sizes[name] = size
        return sizes

    answers = list(zip(nodes, await asyncio.gather(*map(measure, nodes)), strict=True))

    def describe(name: str) -> str:
        copies = [_describe_copy(node, sizes[name]) for node, sizes in answers if name in sizes]
        return human.list_first(copies, MAX_LISTED) or "no data"

    return external | {volume.id: describe(volume.spec.name) for volume in volumes}


def _describe_copy(node: Node, size: int | None) -> str:
    return f"{'size unknown' if size is None else human.binary_size(size)} on `{node.hostname_or_id}`"
