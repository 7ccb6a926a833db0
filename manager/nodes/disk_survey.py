"""Asks the nodes about their disks, for a plan, and for the risks of a drain or of a node's removal."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from manager.core.controller import Controller
from manager.core.staged import Disks
from manager.history.usage_history import UsageHistory
from manager.images.inventory import Inventory
from manager.nodes.volume_sizes import describe_sizes
from pyswarm.api.node_commands import MeasureVolume
from pyswarm.objects import Node, Volume
from pyswarm.rules.volumes.held_volumes import services_needing

TIMEOUT = 8.0
"""Seconds for which a user waits for the nodes. What they have not said by then is not checked."""


@dataclass(frozen=True)
class DiskSurvey:
    controller: Controller
    inventory: Inventory
    usage: UsageHistory

    async def take(self, drained: Sequence[Node], removed: Sequence[Node]) -> Disks:
        machines = [machine for machine in self.usage.current_machines() if machine.disk_size]
        disks = Disks(free_space={machine.id: machine.disk_size - machine.disk for machine in machines})
        # Measuring walks every file, which is needless if a node's whole disk fits on each of the others.
        large = {machine.id for machine in machines if machine.disk > min(disks.free_space.values())}
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT):
                for node in drained:
                    if node.id in large:
                        await self._measure_volumes(node, disks.volume_sizes)
                for node in removed:
                    disks.only_images[node.id] = await self._list_only_images(node)
        return disks

    async def describe_sizes(self, volumes: Sequence[Volume]) -> Mapping[str, str]:
        return await describe_sizes(self.inventory, self.controller.state.view, volumes)

    async def _measure_volumes(self, node: Node, sizes: dict[str, int]) -> None:
        view = self.controller.state.view
        services, tasks = list(view.services()), list(view.tasks())
        for volume in list(view.volumes()):
            if volume.node_id == node.id and services_needing(volume, services, tasks):
                size = await self.inventory.ask(node.id, MeasureVolume(name=volume.spec.name), TIMEOUT)
                if isinstance(size, int):
                    sizes[volume.id] = size

    async def _list_only_images(self, node: Node) -> list[str]:
        if self.controller.state.view.is_ready(node.id):
            return sorted((await self.inventory.survey_only_copies(node.id)).locations)
        return sorted(await self.inventory.missing_images())  # it cannot be asked, but may have these
