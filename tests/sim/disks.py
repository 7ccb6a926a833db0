"""Models the volume data on each node's disk from the containers that start, independently of the managers' records."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from pyswarm.objects import Service, Task, Volume
from tests.sim.invariants import (
    MOVED_LABEL,
    Violated,
    World,
    asks_for_overlap,
    requested_node,
    show,
    volume_name,
    wanted,
)


@dataclass(slots=True)
class Disks:
    """Tracks the nodes on which each volume was last written."""

    world: Callable[[], World]
    running: Callable[[], Mapping[str, Iterable[Task]]]
    """Tasks whose containers run, by node."""
    written: dict[str, set[str]] = field(default_factory=dict[str, "set[str]"])
    """The nodes that have the newest data."""
    requested: dict[str, str] = field(default_factory=dict[str, str])
    """The node that a user last assigned each volume to."""
    databases: dict[str, float] = field(default_factory=dict[str, float])
    """Since when each of these volumes has held a database."""

    def holds_database(self, task: Task, *, before: float = float("inf")) -> bool:
        names = (volume_name(task, mount) for mount in task.spec.container.mounts)
        return any(name in self.databases and self.databases[name] < before for name in names)

    def start(self, task: Task, node_id: str) -> None:
        """Check that a starting container has its volumes' newest data, and that no other task writes to them in its
        place."""
        volumes = {volume.spec.name: volume for volume in self.world().volumes.values()}
        for mount in task.spec.container.mounts:
            name = volume_name(task, mount)
            volume = volumes.get(name)
            if not task.slot or mount.read_only or volume is None or volume.scattered:
                continue
            self._apply_requested_node(volume)
            known = self.world().tasks.get(task.id)
            if MOVED_LABEL in volume.spec.labels and (known is None or not wanted(known)):
                continue  # a user reassigned the volume while the task was being started on another node
            if requested_node(volume) == "" and not volume.node_id:
                # the task may run on any node, including its previous one, until the volume has a home again
                continue
            newest = self.written.get(name, {node_id})
            if node_id not in newest and not task.slot_volumes:
                raise Violated(
                    f"{show(task)} starts without what the volume {name} holds on {sorted(newest)}"
                )
            self.written[name] = {node_id}
            self._check_single_writer(task, node_id)

    def copied(self, name: str, source: str, target: str) -> None:
        """Record that the last pass of a copy has completed, and check that no task was writing to the volume."""
        for task in self.running().get(source, ()):
            if task.slot and any(volume_name(task, mount) == name for mount in task.spec.container.mounts):
                raise Violated(f"{show(task)} has the volume {name} while the last of it is copied")
        for volume in self.world().volumes.values():
            if volume.spec.name == name:
                self._apply_requested_node(volume)
        if source in self.written.get(name, {source}):
            self.written.setdefault(name, {source}).add(target)

    def _apply_requested_node(self, volume: Volume) -> None:
        """Accept a user's choice of the volume's node, regardless of what was written elsewhere."""
        name, label = volume.spec.name, volume.spec.labels.get(MOVED_LABEL, "")
        if label != self.requested.get(name, ""):
            self.requested[name] = label
            self.written.pop(name, None)
            if node_id := requested_node(volume):
                self.written[name] = {node_id}

    def _check_single_writer(self, task: Task, node_id: str) -> None:
        service = self.world().services.get(task.service_id)
        if service is None or service.spec.mode.kind != "replicated":
            return
        # A task that was told to start before the service was scaled to one cannot be called back in time.
        before = service.previous_spec if task.spec_version < service.spec_version else None
        if max(service.replicas, before.mode.replicas if before else 0) > 1 and not task.slot_volumes:
            return
        # Nobody can know of a database that is created while the task starts.
        if _may_overlap(service, task) and not self.holds_database(task, before=task.meta.created_at):
            return
        for other in self.running().get(node_id, ()):
            if (other.service_id, other.slot) == (task.service_id, task.slot) and other.id != task.id:
                raise Violated(f"{show(task)} writes to its volume at the same time as {show(other)}")


def _may_overlap(service: Service, task: Task) -> bool:
    """Whether the user has asked for two writers on one node. An outdated task was told to start by an earlier update
    or rollback."""
    if task.spec_version == service.spec_version:
        return asks_for_overlap(service)
    return any(config and config.explicit_order for config in (service.spec.update, service.spec.rollback))
