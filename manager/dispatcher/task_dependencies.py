"""Collects what a node's tasks depend on: secrets, configs, volumes and networks."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from manager.core.state import View
from manager.scheduler.usage import volumes_of
from pyswarm.objects import (
    Config,
    Network,
    Secret,
    Task,
    TaskState,
    Volume,
)
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.specs import FileReference


def is_dispatched(task: Task) -> bool:
    """Return whether the task is included in its node's assignments. A task is included from the time it reaches the
    state ASSIGNED until its record is deleted."""
    return bool(task.node_id) and task.status.state >= TaskState.ASSIGNED


@dataclass(slots=True)
class Dependencies:
    """The secrets, configs, volumes and networks that a node's live tasks need."""

    secrets: dict[str, Secret] = field(default_factory=dict[str, Secret])
    configs: dict[str, Config] = field(default_factory=dict[str, Config])
    volumes: dict[str, Volume] = field(default_factory=dict[str, Volume])
    networks: dict[str, None] = field(default_factory=dict[str, None])


def dependencies_of(view: View, tasks: Iterable[Task]) -> Dependencies:
    needs = Dependencies()
    for task in tasks:
        if not holds_resources(task):
            continue
        container = task.spec.container
        for reference in container.secrets:
            if (secret := _referenced(view, Secret, reference)) is not None:
                needs.secrets[secret.id] = secret
        for reference in container.configs:
            if (config := _referenced(view, Config, reference)) is not None:
                needs.configs[config.id] = config
        for name in volumes_of(task):
            if (volume := view.by_name(Volume, name)) is not None:
                needs.volumes[volume.id] = volume
        for attachment in task.networks:
            if view.get(Network, attachment.network_id) is not None:
                needs.networks[attachment.network_id] = None
    return needs


def _referenced[File: (Secret, Config)](
    view: View, kind: type[File], reference: FileReference
) -> File | None:
    if reference.source_id:
        return view.get(kind, reference.source_id)
    return view.by_name(kind, reference.source_name)
