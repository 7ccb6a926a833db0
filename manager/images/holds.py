"""Tells a node which images a prune must keep, and why. `system df` gets the same answer, so the two agree."""

import asyncio
import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.core.controller import Controller
from manager.data.transfers.transfer import data_repository
from manager.images.plan import list_holds
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import PruneImages, read
from pyswarm.errors import PyswarmError
from pyswarm.restic import image_snapshots
from pyswarm.rules.backups.image_rules import own_snapshots

LIST_TIMEOUT, LIST_LIFETIME = 10.0, 30.0
"""Seconds to wait for the destination, and for which its answer counts: a command asks every node in turn."""


@dataclass
class ImageHolds:
    _saved: Sequence[str] = ()
    _expires_at: float = 0.0

    async def add_to(
        self, command: NodeCommand, controller: Controller, unseal: Callable[[bytes], bytes]
    ) -> NodeCommand:
        """Return a `PruneImages` or `DiskUse` with its `holds`."""
        holds = await controller.read(list_holds)
        if any(hold["cause"] in ("restore_point", "backup") for hold in holds):
            holds = await controller.read(
                partial(list_holds, saved=await self._list_saved(controller, unseal))
            )
        keep = set(read(PruneImages, command.args).keep).union(*(hold["images"] for hold in holds))
        arguments = json.loads(command.args or "{}") | {"keep": sorted(keep), "holds": holds}
        return replace(command, args=json.dumps(arguments))

    async def _list_saved(self, controller: Controller, unseal: Callable[[bytes], bytes]) -> Sequence[str]:
        """Return the pinned images at the destination, if it answers. A plain tag may name another image there."""
        loop = asyncio.get_running_loop()
        if loop.time() >= self._expires_at:
            self._saved = ()
            with suppress(PyswarmError, TimeoutError):
                repository = await controller.read(lambda view: data_repository(view, unseal))
                snapshots = await asyncio.wait_for(image_snapshots.listed(repository), LIST_TIMEOUT)
                series = await controller.read(lambda view: view.cluster.series if view.cluster else "")
                self._saved = [image for image in own_snapshots(snapshots, series) if "@" in image]
            self._expires_at = loop.time() + LIST_LIFETIME
        return self._saved
