"""Binds named volumes to home nodes, and tasks to the nodes that have their volumes, so that a stateful service stays
with its data.

A named volume exists once in the cluster. Its data is on its home node (`Volume.node_id`), which is the node of the
first task that mounts it writable. If a read-only task is placed first, that task's node can become the home node
instead. From then on, tasks that mount the volume are placed on the home node, and stay pending if it cannot run them.
`volume_group` steers that first task to a node that suits the other services too. These volumes have no home node:

- volumes whose content is elsewhere: NFS, CIFS, a directory or device of the node, or a tmpfs (`device` or `type` in
  the driver's options). A deploy pins the users of a node's directory, and `volume_group` gathers those of a tmpfs;
- per-node volumes: those that a global service writes to, those of a service whose tasks cannot all be on one node, and
  those that were in use on several nodes before volumes had home nodes;
- volumes that no service writes to.

`VolumeSpec.per_node` (`x-pyswarm` in a Compose file) overrides these rules. A home node does not restrict the tasks of
global services: each mounts the volume of that name on its own node. On the home node, that is the volume that the
other services use."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts import mounted_volumes, replica_volumes, shared_volumes
from manager.mounts.removed_volumes import awaits_removal
from manager.mounts.volume_generations import with_home
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, RUN, workload_of
from pyswarm.objects import (
    SLOT_OF_LABEL,
    Node,
    OtherData,
    Reason,
    Service,
    Task,
    Volume,
    VolumeMove,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import is_inherited, mounts_of
from pyswarm.objects.volume_operations import Copy, Load, Move, Restore
from pyswarm.objects.volumes import only_reads
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.changed_files import holds_changed_file
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.rules.volumes.left_data import left_on, with_left_on
from pyswarm.rules.volumes.volume_groups import needs_several_nodes
from pyswarm.rules.volumes.volume_state import is_committed
from pyswarm.specs import Driver, Mount, TaskSpec, VolumeSpec, with_replicas
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


class Homes:
    """Looks up the home node of each volume (the node that has its data), including homes that the current scheduling
    pass has just assigned."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._decided: dict[str, Volume] = {}

    def record(self, name: str) -> Volume | None:
        """Return the cluster's record of the volume."""
        return self._decided.get(name) or self._view.by_name(Volume, name)

    def of(self, task: Task) -> tuple[tuple[str, str], ...]:
        """Return (volume name, id of the node that has its data) for each volume that ties the task to a node. The node
        id is "" while the volume is in the last phase of a move to another node, when no task may use it."""
        found = ((name, self.record(name)) for name, _ in self._bound(task))
        return tuple(
            (name, "" if _is_closed_to(known, task) else known.node_id)
            for name, known in found
            if known is not None and known.node_id
        )

    def unchecked(self, task: Task) -> str | None:
        """Return the name of a volume of the task whose data is still being looked for."""
        records = filter(None, (self.record(name) for name, _ in self._bound(task)))
        return next((record.spec.name for record in records if awaits_disk_check(self._view, record)), None)

    def awaited_removal(self, task: Task) -> str | None:
        """Return the name of a volume under which the task could still find a removed volume's data."""
        homes = dict(self.of(task))
        for name in filter(None, (volume_name(task, mount) for mount in mounts_of(task))):
            if awaits_removal(self._view, name, task.node_id or homes.get(name, "")):
                return name
        return None

    def awaited_operation(self, task: Task) -> Reason | None:
        """Return the move, copy or restore that is running on one of the task's volumes, as a reason to wait."""
        for name, _ in self._bound(task):
            record = self.record(name)
            if record is not None and record.move is not None:
                alias = replica_volumes.alias(self._view, name)
                return reason(_waiting_code(record.move), volume=name, volume_alias=alias)
        return None

    def settle(self, task: Task) -> Sequence[Volume]:
        """Make the task's newly assigned node the home node (the node with the data) of its volumes that have none yet.
        Returns the updated volume records."""
        records = [record for name, mount in self._bound(task) if (record := self.settled(task, name, mount))]
        self._decided.update((record.spec.name, record) for record in records)
        return records

    def _bound(self, task: Task) -> Iterable[tuple[str, Mount]]:
        """Yield (volume name, mount) for each of the task's volumes whose data is, or will be, tied to one node."""
        for mount in mounts_of(task):
            name = volume_name(task, mount)
            if name and (task.slot_volumes or (task.slot and not is_unbound(self.record(name), mount))):
                yield name, mount

    def settled(self, task: Task, name: str, mount: Mount) -> Volume | None:
        """Decide where the volume `name` keeps its data, now that `task` has been assigned to a node. Returns the
        updated volume record, or None if nothing changes.

        Usually the task's node becomes the volume's home node. If the tasks that write to the volume cannot all run on
        one node, each node gets its own volume instead. A volume that no service writes to gets no home node."""
        known = self.record(name)
        if known is not None and (known.node_id == task.node_id or is_committed(known)):
            return None
        record = known or self._new_record(task, name, mount)
        moved = replace(with_home(record, task.node_id, task.status.timestamp), anywhere=False)
        if record.node_id and is_inherited(task, mount):  # one of several replicas leaves a lost node
            return with_left_on(moved, [*left_on(record), record.node_id])
        if record.node_id and not moved.started_from:  # `volumes_move_after` has expired
            return replace(moved, other_data=OtherData(node_id=record.node_id))
        if task.slot_volumes or record.node_id or (known is not None and is_inherited(task, mount)):
            return moved
        if not writers(self._view, name):
            return None
        if spread_out(self._view, name, record):
            return replace(record, scattered=True)
        if not _writes(task.spec, name) and not self._reader_may_set_home(task, name):
            return None
        return moved

    def _reader_may_set_home(self, task: Task, name: str) -> bool:
        """Return whether a volume's data may be placed on the node of `task`, which mounts the volume read-only.

        Placing it there means that `task` need not move when a writing task starts later. The result is False if the
        constraints or platforms of a writing service exclude this node, or if another task that mounts the volume
        already has a node."""
        view, node = self._view, self._view.get(Node, task.node_id)
        if node is None or not all(meets_placement(s.spec.task.placement, node) for s in writers(view, name)):
            return False
        others = (t for s in view.services_with_volume(name) for t in view.tasks_of_service(s.id))
        return not any(t.slot and t.node_id and t.id != task.id and live(t) for t in others)

    def _new_record(self, task: Task, name: str, mount: Mount) -> Volume:
        view, stack = self._view, stack_of(task)
        exists = mounted_volumes.is_on_a_node(view, name)
        joins = not exists and mounted_volumes.is_only_for(view, mount.source, stack)
        spec = self._spec(task, name, mount, stack if joins else "")
        return Volume(id=view.new_id(), spec=spec, predates_record=exists)

    def _spec(self, task: Task, name: str, mount: Mount, stack: str) -> VolumeSpec:
        """Return the spec for a new volume record called `name`.

        If each replica of a service gets its own volume, `name` differs from `mount.source`. The spec is then copied
        from the volume `mount.source`. If no such volume exists, the spec is built from the mount's options,
        in `stack`."""
        model = self.record(mount.source)
        if model is None:
            spec = replace(mounted_volumes.mounted_spec(self._view, mount, stack), name=name)
        else:
            spec = replace(own_spec(model), name=name, driver=model.spec.driver or Driver(name="local"))
        if task.slot_volumes:
            return replace(spec, labels={**spec.labels, SLOT_OF_LABEL: mount.source}, per_node=None)
        return spec


def is_unbound(volume: Volume | None, mount: Mount) -> bool:
    """Return whether tasks that mount this volume may run on any node. Each node then has its own instance of the
    volume."""
    if volume is not None and volume.spec.per_node is not None:
        return volume.spec.per_node and not holds_changed_file(volume)
    if ANONYMOUS in mount.volume_labels:  # unless it is recorded as an inherited volume
        return volume is None or volume.owner is None
    if volume is not None and volume.scattered:
        return True
    driver = volume.spec.driver if volume is not None else mount.volume_driver
    return driver is not None and bool(driver.options.get("device") or driver.options.get("type"))


def is_standalone_reader(task: Task, name: str) -> bool:
    """Return whether the task is a standalone container that only reads the volume. Nothing would start it again, so
    the managers do not stop it for a restore: its node restarts it on the new data."""
    return workload_of(task) is RUN and only_reads(task, name)


def _is_closed_to(volume: Volume, task: Task) -> bool:
    if not in_final_sync(volume) or is_standalone_reader(task, volume.spec.name):
        return False
    move = volume.move
    if volume.replacement and volume.replacement.job_id == task.service_id:
        return False
    if (
        move is None
        or move.replacement is None
        or move.replacement.state != "open"
        or workload_of(task) is not ONE_OFF
    ):
        return True
    # A replacement's own jobs are those that mount its scratch volume.
    return move.replacement.fills_first or not any(
        mount.source == move.scratch for mount in task.spec.container.mounts
    )


def in_final_sync(volume: Volume) -> bool:
    """Return whether the volume is in the final sync of a move, during which no task may use it."""
    return volume.move is not None and volume.move.phase in ("stopping", "finishing", "finished")


def awaits_disk_check(view: View, volume: Volume) -> bool:
    """Return whether the record may be wrong about a node that is up, so that nothing should act on it yet."""
    return any(map(view.is_ready, volume.unchecked_nodes))


def _waiting_code(move: VolumeMove) -> Code:
    match move.operation:
        case Move():
            return Code.WAITING_FOR_VOLUME_MOVE
        case Restore():
            return Code.WAITING_FOR_VOLUME_RESTORE
        case Copy() | Load():
            return Code.WAITING_FOR_VOLUME_COPY


def waiting_for_volume(view: View, volume: str, node_id: str, refusal: Reason) -> Reason:
    """Return the reason to show for a task whose volume is on a node that cannot run it because of `refusal`."""
    record, alias = view.by_name(Volume, volume), replica_volumes.alias(view, volume)
    # Without `copies`, a recorded replica is no longer updated, and may be of any age.
    replicas = record.copies if record is not None and record.spec.copies > 1 else ()
    newest = max(replicas, key=lambda copy: copy.at, default=None)
    copy = view.hostname(newest.node_id) if newest is not None else ""
    removed = record.removed_home if record is not None else None
    host = removed.hostname if removed is not None and removed.id == node_id else view.hostname(node_id)
    found_on = "" if view.is_ready(node_id) else _rejoined_home(view, host, volume)
    return reason(
        Code.WAITING_FOR_VOLUME_NODE,
        refusal,
        node=host,
        volume=volume,
        volume_alias=alias,
        copy=copy,
        found_on=found_on,
    )


def _rejoined_home(view: View, host: str, volume: str) -> str:
    """Detect whether a lost node has probably rejoined the cluster under a new node id, still with the volume's data.

    `host` is the lost node's host name. Returns `host` if a ready node with that name reports having the volume, and
    otherwise ""."""
    nodes = (node for node in view.nodes() if node.description.hostname == host and view.is_ready(node.id))
    return host if any(volume in node.description.volumes for node in nodes) else ""


def writers(view: View, name: str) -> Sequence[Service]:
    """Return the services that mount the volume writable."""
    return [s for s in view.services_with_volume(name) if not s.pending_delete and _writes(s.spec.task, name)]


def _writes(spec: TaskSpec, name: str) -> bool:
    return any(m.source == name and not m.read_only for m in spec.container.mounts)


def spread_out(view: View, name: str, volume: Volume | None) -> bool:
    """Return whether every node needs its own instance of the volume `name`.

    That is the case if a service writes to the volume and its tasks cannot all run on one node. If the volume's spec
    sets `per_node` explicitly, the result is False."""
    explicit = volume is not None and volume.spec.per_node is not None
    specs = (with_replicas(service.spec, service.replicas) for service in writers(view, name))
    return not explicit and any(map(needs_several_nodes, specs))


def exclusive_volume(view: View, service: Service) -> str:
    """Return the name of a volume that only one of the service's tasks may use at a time, or "" if there is none.

    A volume qualifies if the service has a single replica and writes to it, or if each replica has its own volume
    (`volumes_per_slot`, or an inherited volume). A volume that several replicas already share does not qualify.
    A database server's files always do, and for those in a bind mount the result is the node's path.
    `manager.tasks.overlaps` has the one exception."""
    spec = service.spec
    if databases := database_sources(service):
        return databases[0]
    if inherited := replica_volumes.of_service(view, service):
        return min(volume.spec.name for volume in inherited)
    if spec.mode.kind != "replicated" or (service.replicas > 1 and not spec.volumes_per_slot):
        return ""
    for mount in (*spec.task.container.mounts, *shared_volumes.mounts(view, service)):
        if mount.type != "volume" or not mount.source:
            continue
        if spec.volumes_per_slot or not (
            mount.read_only or is_unbound(view.by_name(Volume, mount.source), mount)
        ):
            return mount.source
    return ""


def local_volumes(view: View, task: Task) -> Sequence[Volume]:
    """Return the task's volumes whose home node (the node that has their data) is the node on which the task runs."""
    found = ((view.by_name(Volume, volume_name(task, mount)), mount) for mount in mounts_of(task))
    return [
        v for v, mount in found if v is not None and v.node_id == task.node_id and not is_unbound(v, mount)
    ]
