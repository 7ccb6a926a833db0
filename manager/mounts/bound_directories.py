"""Finds the services of a node's directory. See `pyswarm.rules.volumes.directories`."""

from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.objects import Service, Volume
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.tasks.states import is_job
from pyswarm.rules.volumes.directories import is_writing
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.status.phrases import phrase


def list_binding(view: View, volume: Volume) -> list[Service]:
    """Return the services of the directory's own stack that write to it. Any other volume has none."""
    return [s for s in view.services() if mounts_volume(s.spec, volume)] if volume.node_path else []


def list_writing(view: View, volume: Volume) -> list[Service]:
    """Return `list_binding`, and any other service whose running task can change the directory."""
    tasks = view.tasks_of_node(volume.move.to if volume.move else volume.node_id)
    running = (view.get(Service, task.service_id) for task in tasks if is_writing(task, volume.node_path))
    return list({s.id: s for s in (*list_binding(view, volume), *filter(None, running))}.values())


def require_stoppable(view: View, volume: Volume) -> None:
    """Raise Conflict if the directory has a writer that neither ends by itself nor can be paused."""
    for task in view.tasks_of_node(volume.node_id) if volume.node_path else ():
        service = view.get(Service, task.service_id)
        if (
            service
            and is_writing(task, volume.node_path)
            and not (can_pause(service.spec) or is_job(service))
        ):
            raise Conflict(phrase("{} writes to {}: stop it first", mention(service), volume.node_path))
