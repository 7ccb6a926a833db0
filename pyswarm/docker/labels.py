"""Container labels and label filters. Does no I/O."""

from collections.abc import Mapping

from pyswarm.identity import stack_names
from pyswarm.identity.workloads import COMPOSE, workload_of
from pyswarm.objects import Task
from pyswarm.objects.anonymous_volumes import ANONYMOUS as ANONYMOUS
from pyswarm.specs import PROJECT_LABEL

LENT_TO = "pyswarm.lent-to"
"""Label that shares a network, volume, secret or config with other stacks. Its value is a comma-separated list of the
stacks whose operators may use the object, or `*` for all."""
BACKUP_LABEL = "pyswarm.backup"
"""With the value `false`, keeps a volume out of the cluster's backups."""
KEPT_SOURCE, KEPT_PATH = "pyswarm.kept-source", "pyswarm.kept-path"
"""Labels on a volume with a database's earlier files from a bind mount: the mount's source, and their path in it."""
KEPT_OF, KEPT_CAUSE = "pyswarm.kept-of", "pyswarm.kept-cause"
"""Label for a volume that was created to preserve a node's old data when a copy from another node replaced that data.
Its value is the name of the original volume.
"""
CONTAINER_NAME_LABEL = "pyswarm.container-name"
"""Service label that holds Compose's `container_name`. As a container label, setting it would restart tasks."""
ONEOFF_LABEL = "com.docker.compose.oneoff"
NUMBER_LABEL = "com.docker.compose.container-number"
FILES_LABEL = "com.docker.compose.project.config_files"
DIRECTORY_LABEL = "com.docker.compose.project.working_dir"
VERSION_LABEL = "com.docker.compose.version"
IMAGE_ID_LABEL = "com.docker.compose.image"
"""Docker Compose's label for the id of a container's image. Because the label is part of the spec, a new
image recreates the container.
"""
CONFIG_HASH_LABEL = "pyswarm.config-hash"
"""Service label that holds the result of `compose config --hash`."""


def is_compose_run(labels: Mapping[str, str]) -> bool:
    """Return whether a service with these labels was created by `compose run`."""
    return labels.get(ONEOFF_LABEL) == "True"


def project_of(task: Task) -> str:
    """Return the task's stack, or the Compose project of a standalone container. No role depends on the latter."""
    return stack_names.stack_of(task) or task.spec.container.labels.get(PROJECT_LABEL, "")


def carries(labels: Mapping[str, str], wanted: str) -> bool:
    """Return whether the labels match a filter's `key` or `key=value`."""
    key, equals, value = wanted.partition("=")
    return key in labels and (not equals or labels[key] == value)


def inspect_only(task: Task) -> dict[str, str]:
    """Return the labels that `inspect` adds for a project's container.

    They are stored on the service, so that a change restarts nothing. Lists must not have them, because Docker Compose
    replaces and removes the containers that it finds by its `config-hash` label."""
    stored = task.service_labels
    shown = {key: stored[key] for key in (FILES_LABEL, DIRECTORY_LABEL, VERSION_LABEL) if key in stored}
    if CONFIG_HASH_LABEL in stored:
        shown["com.docker.compose.config-hash"] = stored[CONFIG_HASH_LABEL]
    return shown


def of_container(task: Task) -> dict[str, str]:
    """Return a task's container labels, plus the Swarm labels by which tools and scripts identify its service, node and
    task."""
    stack = stack_names.stack_of(task)
    is_numbered = workload_of(task) is COMPOSE and not is_compose_run(task.service_labels)
    return {
        **({NUMBER_LABEL: str(task.slot)} if is_numbered else {}),
        **task.spec.container.labels,
        **(stack_names.stack_labels(stack) if stack else {}),
        "com.docker.swarm.node.id": task.node_id,
        "com.docker.swarm.service.id": task.service_id,
        "com.docker.swarm.service.name": task.service_name,
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": task.id,
        "com.docker.swarm.task.name": task.name,
    }


def is_lent_to(labels: Mapping[str, str], stack: str) -> bool:
    """Return whether an administrator has shared the object that has these labels with the stack."""
    names = {name.strip() for name in labels.get(LENT_TO, "").split(",")}
    return bool(names & {stack, "*"})
