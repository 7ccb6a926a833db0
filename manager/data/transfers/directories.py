"""Prepares the nodes for work on their directories. See `pyswarm.rules.volumes.directories`."""

from collections.abc import Iterable

from manager.core.broker import LogBroker
from manager.data.transfers.transfer import ask_node
from pyswarm.errors import PyswarmError
from pyswarm.objects import Volume
from pyswarm.rules.volumes.backup_rules import attach_request
from pyswarm.specs import ClusterSpec


async def attach_directories(
    broker: LogBroker, cluster: ClusterSpec, volumes: Iterable[Volume]
) -> dict[str, PyswarmError]:
    """Tell the nodes which directories these volumes stand for. Return their refusals, by the volumes' names."""
    refusals: dict[str, PyswarmError] = {}
    for volume in (volume for volume in volumes if volume.node_path):
        try:
            await ask_node(
                broker, volume.move.to if volume.move else volume.node_id, attach_request(volume, cluster)
            )
        except PyswarmError as error:
            refusals[volume.spec.name] = error
    return refusals
