"""Labels of containers, and labels as filters ask for them; pure."""

from __future__ import annotations

from collections.abc import Mapping

from pyswarm.objects import Task
from pyswarm.specs import STACK_LABEL

ANONYMOUS = "com.docker.volume.anonymous"
"""docker's label of a volume that was made without a name: `volume prune` removes those that nothing uses."""
LENT_TO = "pyswarm.lent-to"
"""On a network, volume, secret or config: the stacks, separated by commas, whose operators may use it though it is not
theirs; `*` for all."""
KEPT_OF = "pyswarm.kept-of"
"""On a volume: the one that it was on its node, until a copy of that came from another node."""
PROJECT_LABEL = "com.docker.compose.project"
"""docker compose's, on each container."""


def stack_of(task: Task) -> str:
    """The stack that the task's service belongs to, or the Compose project of a container without a service."""
    return task.service_labels.get(STACK_LABEL) or task.spec.container.labels.get(PROJECT_LABEL, "")


def carries(labels: Mapping[str, str], wanted: str) -> bool:
    """Whether a filter's `key`, or `key=value`, is among the labels."""
    key, equals, value = wanted.partition("=")
    return key in labels and (not equals or labels[key] == value)


def of_container(task: Task) -> dict[str, str]:
    """Those of a task's container, and those by which Swarm's tools and people's scripts know whose it is."""
    stack = task.service_labels.get(STACK_LABEL)
    return {
        **({STACK_LABEL: stack} if stack else {}),
        **task.spec.container.labels,
        "com.docker.swarm.node.id": task.node_id,
        "com.docker.swarm.service.id": task.service_id,
        "com.docker.swarm.service.name": task.service_name,
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": task.id,
        "com.docker.swarm.task.name": task.name,
    }
