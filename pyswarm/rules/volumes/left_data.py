"""Describes the data that services have left behind: on a lost node, or after a change to their mounts."""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from pyswarm.objects import Node, Reason, Volume
from pyswarm.objects.anonymous_volumes import (
    LEFT_ON_LABEL,
    clean_path,
)
from pyswarm.rules.tasks.states import may_be_cut_off
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.specs import Mount
from pyswarm.status.codes import Code
from pyswarm.status.phrases import join
from pyswarm.status.reasons import reason


def left_on(volume: Volume) -> list[str]:
    """Return the ids of the other nodes that have earlier data of an inherited volume, oldest first."""
    return volume.spec.labels.get(LEFT_ON_LABEL, "").split()


def with_left_on(volume: Volume, node_ids: Iterable[str]) -> Volume:
    """Return the volume with these nodes, except its home node, recorded as having earlier data."""
    labels = {key: value for key, value in volume.spec.labels.items() if key != LEFT_ON_LABEL}
    if others := [node_id for node_id in node_ids if node_id != volume.node_id]:
        labels[LEFT_ON_LABEL] = " ".join(others)
    return replace(volume, spec=replace(volume.spec, labels=labels))


def holds_offered_data(node_id: str, volume: Volume) -> bool:
    """Return whether the node has data that the volume started without, and about which the user has yet to decide."""
    return node_id in left_on(volume) or (
        volume.other_data is not None and volume.other_data.node_id == node_id
    )


def format_moment(timestamp: float) -> str:
    """Format the time of a replica to the second, so that a user can tell which writes it lacks."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(timestamp))


def notices(volume: Volume, nodes: Mapping[str, Node], partners: Iterable[Volume] = ()) -> list[Reason]:
    """Return a notice for each node of the cluster that has data which the volume was started without.

    The notice of a failover also covers the `partners`."""
    home, owner = nodes.get(volume.node_id), volume.owner
    if (other := volume.other_data) and home is not None and other.node_id in nodes:
        hosts = {"node": nodes[other.node_id].hostname_or_id, "home": home.hostname_or_id}
        point = other.kept_in and (other.point_id[:8] or "ID")
        if other.went_back_to:  # the node has fenced itself, so it no longer writes
            moment = format_moment(other.went_back_to)
            return [
                reason(
                    Code.VOLUME_WENT_BACK,
                    volume=volume.spec.name,
                    kept=point,
                    moment=moment,
                    partners=join(", ", map(mention_name, partners)),
                    **hosts,
                )
            ]
        code = Code.VOLUME_DIVERGED if other.is_newer else Code.VOLUME_STARTED_EMPTY
        cut_off = "yes" if may_be_cut_off(nodes[other.node_id]) and not other.kept_in else ""
        return [reason(code, volume=volume.spec.name, kept=point, cut_off=cut_off, **hosts)]
    return [
        reason(
            Code.REPLICA_STARTED_EMPTY,
            replica=owner.replica,
            path=owner.path,
            volume=volume.spec.name,
            node=nodes[node_id].description.hostname,
            home=home.description.hostname,
            cut_off="yes" if may_be_cut_off(nodes[node_id]) else "",
        )
        for node_id in left_on(volume)
        if owner is not None and home is not None and node_id in nodes
    ]


def in_volumes(
    volumes: Iterable[Volume], *, stack: str = "", service: str = "", with_unused: bool = False
) -> list[Reason]:
    """Return the notices about the data that a stack, or a service or its predecessor, has left in these volumes.

    Data that no service misses counts only `with_unused`."""
    return [
        use.left
        for volume in volumes
        for use in volume.uses
        if use.left and stack in ("", use.stack) and service in ("", use.service, use.left.argument("heir"))
        if with_unused or use.left.code == Code.DATA_LEFT_IN_VOLUME
    ]


class MountTable:
    """Finds mounts by path."""

    def __init__(self, mounts: Sequence[Mount]) -> None:
        self._by_target = {clean_path(mount.target): mount for mount in reversed(mounts)}

    def at(self, path: str) -> Mount | None:
        """Return the innermost mount that holds a normalized path."""
        while path and path not in self._by_target:
            path = path.rpartition("/")[0]
        return self._by_target.get(path)
