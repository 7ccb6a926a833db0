"""Checks what a node has of a volume, before the leader lets it send that data or replace it."""

from collections.abc import Mapping, Sequence

from manager.core.broker import LogBroker
from manager.data.transfers.transfer import ask_node
from manager.mounts.volume_generations import copy_on
from pyswarm.api.node_commands import KeepReplica, VolumeCopies
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid
from pyswarm.objects import Generation, Node, Volume
from pyswarm.rules.volumes.generations import StoredData, continues, from_json, has_data, may_serve
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


async def read_disk(broker: LogBroker, node_id: str, names: Sequence[str]) -> Mapping[str, StoredData]:
    """Return the data that a node has under these names."""
    rows = await ask_node(broker, node_id, VolumeCopies(names=tuple(names), sizes=False))
    try:
        return {
            row["Name"]: StoredData(
                generation=from_json(row.get("Generation")),
                replica_time=parse_rfc3339(row["CopiedAt"]) if row.get("CopiedAt") else None,
            )
            for row in rows
        }
    except AttributeError, KeyError, TypeError, ValueError:
        raise Invalid(f"node {node_id} sent an invalid list of volumes") from None


async def require_data(broker: LogBroker, home: Node | None, volumes: Sequence[Volume]) -> None:
    """Raise Invalid if the volumes' home node lacks their data. Whatever it sent would pass for their generation."""
    if home is None or not any(map(has_data, volumes)):
        return
    disk = await read_disk(broker, home.id, [volume.spec.name for volume in volumes])
    for volume in volumes:
        if not may_serve(volume, disk.get(volume.spec.name)):
            raise Invalid(reason(Code.VOLUME_DATA_MISSING, volume=volume.spec.name).text)


async def protect_replica(broker: LogBroker, node: Node | None, volume: Volume, incoming: Generation) -> None:
    """Judge a replica that an older release has stored without its generation: make the node keep it, unless the
    record shows it to be an earlier state of the incoming data."""
    if node is None:
        return
    replica = copy_on(volume, node.id)
    if replica is None or not continues(incoming, replica.generation or volume.id, replica.at):
        await ask_node(broker, node.id, KeepReplica(name=volume.spec.name, unless_marked=True))
