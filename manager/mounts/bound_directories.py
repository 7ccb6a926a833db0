"""Finds the services of a node's directory. See `pyswarm.rules.volumes.directories`."""

from manager.core.state import View
from pyswarm.objects import Service, Volume
from pyswarm.rules.volumes.directories import is_writing
from pyswarm.rules.volumes.volume_writers import mounts_volume


def list_binding(view: View, volume: Volume) -> list[Service]:
    """Return the services of the directory's own stack that write to it. Any other volume has none."""
    return [s for s in view.services() if mounts_volume(s.spec, volume)] if volume.node_path else []


def list_writing(view: View, volume: Volume) -> list[Service]:
    """Return `list_binding`, and any other service whose running task can change the directory."""
    tasks = view.tasks_of_node(volume.move.to if volume.move else volume.node_id)
    running = (view.get(Service, task.service_id) for task in tasks if is_writing(task, volume.node_path))
    return list({s.id: s for s in (*list_binding(view, volume), *filter(None, running))}.values())
