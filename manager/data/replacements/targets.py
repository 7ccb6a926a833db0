"""Decides on which node each volume of a replacement gets its new data."""

from collections.abc import Sequence

from manager import query
from manager.core.state import View, named_volumes
from manager.data.volumes.groups import staged_group
from manager.data.volumes.users import eligible_nodes
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict
from pyswarm.objects import Volume
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.kept_data import cause_of
from pyswarm.rules.volumes.volume_owners import display_name


def choose_nodes(view: View, volumes: Sequence[Volume]) -> dict[str, str]:
    """Return each volume's node id by its name. Raises Conflict if no node can run a volume's services.

    A volume stays on its home node. Without one, it joins the volumes with which it is mounted."""
    chosen = {volume.spec.name: volume.node_id for volume in volumes if _has_home(view, volume)}
    for volume in volumes:
        if volume.spec.name not in chosen:
            companions = _find_companions(view, volume)
            node_id = _find_node(view, companions)
            chosen |= {other.spec.name: node_id for other in companions if not _has_home(view, other)}
    return chosen


def _has_home(view: View, volume: Volume) -> bool:
    return not lost(view.node(volume.node_id))


def _find_companions(view: View, volume: Volume) -> list[Volume]:
    """Return the volume, and all that must share its node."""
    companions = [volume]
    for member in companions:
        services = query.services_with_volume(view, member)
        mounted = (
            view.by_name(Volume, name) for service in services for name in named_volumes(service.spec.task)
        )
        for other in filter(None, (*staged_group(view, member), *mounted)):
            if is_on_one_node(other) and all(other.id != known.id for known in companions):
                companions.append(other)
    return companions


def _find_node(view: View, companions: Sequence[Volume]) -> str:
    for volume in companions:
        if _has_home(view, volume):
            return volume.node_id
    # The restore point of a removed volume then need not move.
    names = {volume.spec.name for volume in companions}
    keepers = {
        v.node_id for v in view.volumes() if v.spec.labels.get(KEPT_OF) in names and cause_of(v) == "removed"
    }
    for node in sorted(eligible_nodes(view, companions), key=lambda node: node.id not in keepers):
        return node.id
    raise Conflict(
        f"volume {display_name(companions[0])} cannot get new data: no node can run its services. "
        "Change their constraints or a node's labels, and run this command again"
    )


def is_on_one_node(volume: Volume) -> bool:
    return not (volume.scattered or volume.spec.per_node or volume.spec.driver.options)
