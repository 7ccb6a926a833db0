"""Tells which shipped files move with their service once a container has changed them. Does no I/O.

A script or configuration file that is bound without `:ro` gets a volume on each node, so its service can run anywhere.
The agent reports when a task has changed such a file (`TaskStatus.changed_files`). The managers then make that node the
volume's home node, and from then on it moves like any other volume."""

from pyswarm.identity.workloads import KEEPS_CHANGED_FILES
from pyswarm.objects import Task, Volume
from pyswarm.rules.bundles.names import CONTENT

STATIC_SUFFIXES = (
    *(".sh", ".sql", ".py", ".js", ".lua", ".html", ".css", ".template", ".pem", ".crt", ".key"),
    *(".conf", ".cnf", ".cfg", ".vcl", "Caddyfile"),
)
"""Scripts, certificates and server configuration, which projects often bind without `:ro` although nothing writes to
them. Such a file does not tie its service to one node."""
UNTIL_CHANGED_LABEL = "pyswarm.bind.per-node-until-changed"
"""On a `per_node` volume: it gets a home node when a container changes its file."""


def unchanged_volumes(task: Task) -> list[str]:
    """Return the names of the task's volumes whose file it may change, and has not reported as changed yet."""
    if not KEEPS_CHANGED_FILES.holds(task):
        return []
    files = (mount for mount in task.spec.container.mounts if mount.project_path.endswith(STATIC_SUFFIXES))
    writable = (mount for mount in files if mount.type == "volume" and not mount.read_only)
    names = {mount.source for mount in writable if mount.volume_subpath == CONTENT}
    return sorted(names.difference(task.status.changed_files))


def holds_changed_file(volume: Volume) -> bool:
    """Return whether the volume has a home node despite `per_node`, because a container has changed its file."""
    return bool(volume.node_id) and UNTIL_CHANGED_LABEL in volume.spec.labels


def holds_unchanged_file(volume: Volume) -> bool:
    """Return whether the volume's file is watched for changes, and is still as the project shipped it."""
    return not volume.node_id and UNTIL_CHANGED_LABEL in volume.spec.labels
