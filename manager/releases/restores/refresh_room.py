"""Checks that a copy of another stack's data fits on its nodes' disks, beside the other stacks' restore points."""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.data.replacements.targets import choose_nodes
from manager.data.transfers.transfer import ask_node
from manager.releases.restores.refresh_plans import Place
from pyswarm.api import RefreshedVolume, RefreshPlan
from pyswarm.api.node_commands import MeasurePath, MeasureRoomForCopy, MeasureVolume
from pyswarm.docker.human import decimal_size
from pyswarm.errors import NoSpace, PyswarmError
from pyswarm.host.full_disk import COPY_REMEDY
from pyswarm.objects import Volume

MEASURE_TIME = 10.0
MAX_LOAD_LOG = 1 << 30
"""The bytes of write-ahead log that a server keeps during a load, by PostgreSQL's default."""


async def require_room(controller: Controller, broker: LogBroker, plan: RefreshPlan) -> list[str]:
    """Raise NoSpace if a node lacks the room. Returns a warning for each node that cannot tell, as with 0.10.0."""

    def locate(view: View) -> tuple[dict[str, Volume], dict[str, str]]:
        targets = list(filter(None, (view.by_name(Volume, volume.name) for volume in plan.volumes)))
        return {volume.spec.name: volume for volume in view.volumes()}, choose_nodes(view, targets)

    records, nodes = await controller.read(locate)
    needs = Counter[tuple[str, ...]]()
    volumes = [volume for volume in plan.volumes if volume.name in nodes]
    # The live data stands in for a backup, whose size only its repository knows.
    sources = (records.get(volume.source.kept or volume.source.name) for volume in volumes)
    sizes = await asyncio.gather(*(_measure(broker, source) for source in sources))
    for volume, size in zip(volumes, sizes, strict=True):
        needs[(nodes[volume.name],)] += _estimate_need(volume, size, records[volume.name])
    return await _require_needs(controller, broker, plan.source, needs)


async def require_least_room(
    controller: Controller, broker: LogBroker, source: str, places: Sequence[Place]
) -> None:
    """Raise NoSpace if a stack that has no nodes yet cannot fit."""
    needs = Counter[tuple[str, ...]]()
    sizes = await asyncio.gather(*(_measure(broker, volume) for volume, _ in places))
    for (_, node_ids), size in zip(places, sizes, strict=True):
        needs[node_ids] += size
    await _require_needs(controller, broker, source, needs)


async def _require_needs(
    controller: Controller, broker: LogBroker, source: str, needs: Mapping[tuple[str, ...], int]
) -> list[str]:
    """`needs` has the bytes that each group of nodes must be able to spare together."""
    warnings = list[str]()
    for node_ids, need in sorted(needs.items()):
        host = await controller.read(lambda view, ids=node_ids: " or ".join(map(view.hostname, ids)))
        try:
            room = sum([max(await ask_node(broker, id, MeasureRoomForCopy()), 0) for id in node_ids])
        except PyswarmError as error:
            warnings.append(f"node {host} cannot keep the copy from displacing its restore points: {error}")
            continue
        if need > room:
            raise NoSpace(
                f"the copy of {source} needs about {decimal_size(need)} on node {host}, which can spare "
                f"{decimal_size(room)}: {COPY_REMEDY}"
            )
    return warnings


async def _measure(broker: LogBroker, source: Volume | None) -> int:
    """Return 0 if the source's node does not answer in time. The client still watches the room while it copies."""
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(MEASURE_TIME):
            if source and source.node_path:
                measured = await ask_node(broker, source.node_id, MeasurePath(path=source.node_path))
                return measured["size"] if measured else 0
            if source:
                return await ask_node(broker, source.node_id, MeasureVolume(name=source.spec.name))
    return 0


def _estimate_need(volume: RefreshedVolume, size: int, target: Volume) -> int:
    need = size
    if volume.database:
        need += min(size, MAX_LOAD_LOG)
    if volume.database and not volume.is_live:
        need += size  # the earlier files, from which the dump is made
    if target.node_path:
        need += size  # a directory gets a second copy at the switch
    return need
