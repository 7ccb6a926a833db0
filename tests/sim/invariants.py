"""The invariants that must hold for the stored objects after every commit, whatever the faults.

The checks are written from the documented guarantees, not from the code. They share only the types in `pyswarm.objects`
and `pyswarm.specs` with the reconcilers.
"""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field

from pyswarm.objects import (
    Cluster,
    Network,
    Node,
    NodeState,
    Object,
    PreflightResult,
    Service,
    Task,
    TaskState,
    Volume,
)
from pyswarm.specs import Mount, PortConfig, UpdateConfig

STOP_TIMEOUT = 60.0
"""The seconds after which a replacement may start although its predecessor has not been reported as stopped."""

DRAIN_DEADLINE = 600.0
"""The seconds without progress after which a drain stops waiting, unless the service has a `progress_deadline`."""

MOVED_LABEL = "moved"
"""A volume label: the node that a user last assigned it to (empty for any node), then `@` and the time."""

COMPOSE_STYLE_LABEL = "pyswarm.defaults"
"""Marks the services of a Compose-style stack."""
OWNER_LABEL = "pyswarm.anonymous-volume.service"
"""On an anonymous volume that a replica keeps: the name of its service."""


class Violated(AssertionError):
    """An invariant does not hold."""


@dataclass(slots=True)
class World:
    """A snapshot of all objects."""

    nodes: dict[str, Node] = field(default_factory=dict[str, Node])
    services: dict[str, Service] = field(default_factory=dict[str, Service])
    tasks: dict[str, Task] = field(default_factory=dict[str, Task])
    networks: dict[str, Network] = field(default_factory=dict[str, Network])
    volumes: dict[str, Volume] = field(default_factory=dict[str, Volume])
    cluster: Cluster | None = None
    reassigning: bool = False
    """Whether a user is running `volume update`, which sets no `MOVED_LABEL`."""

    @staticmethod
    def of(objects: Iterable[Object]) -> World:
        world = World()
        for obj in objects:
            world.put(obj)
        return world

    def put(self, obj: Object) -> None:
        if isinstance(obj, Node):
            self.nodes[obj.id] = obj
        elif isinstance(obj, Service):
            self.services[obj.id] = obj
        elif isinstance(obj, Task):
            self.tasks[obj.id] = obj
        elif isinstance(obj, Network):
            self.networks[obj.id] = obj
        elif isinstance(obj, Volume):
            self.volumes[obj.id] = obj
        elif isinstance(obj, Cluster):
            self.cluster = obj

    def remove(self, id: str) -> None:
        for table in (self.nodes, self.services, self.tasks, self.networks, self.volumes):
            table.pop(id, None)

    def by_service(self) -> dict[str, list[Task]]:
        tasks: dict[str, list[Task]] = defaultdict(list)
        for task in self.tasks.values():
            tasks[task.service_id].append(task)
        return tasks


def requested_node(volume: Volume) -> str | None:
    """Return the node that a user last assigned the volume to: "" for any node, None if no user did."""
    label = volume.spec.labels.get(MOVED_LABEL)
    return None if label is None else label.partition("@")[0]


def meets_constraints(constraints: Iterable[str], node: Node) -> bool:
    """Return whether the node meets all placement constraints. Raises NotImplementedError for a key that the simulation
    does not generate."""
    for constraint in constraints:
        operator = "!=" if "!=" in constraint else "=="
        key, _, value = constraint.partition(operator)
        if key == "node.hostname":
            actual = node.description.hostname
        elif key == "node.id":
            actual = node.id
        elif key.startswith("node.labels."):
            actual = node.spec.labels.get(key.removeprefix("node.labels."), "")
        else:
            raise NotImplementedError(f"the invariants cannot evaluate the constraint {constraint!r}")
        if (actual.lower() == value.lower()) != (operator == "=="):
            return False
    return True


def volume_name(task: Task, mount: Mount) -> str:
    """Return the name of the volume that the task mounts, or "" if the mount is not a named volume."""
    if mount.type != "volume" or not mount.source:
        return ""
    return f"{mount.source}.{task.slot}" if task.slot_volumes else mount.source


def anonymous_volume(task: Task, path: str) -> str:
    """Return the name of the anonymous volume at the path: the one that the task inherits, or else its own."""
    return task.inherited_volumes.get(path) or hashlib.sha256(f"{task.id} {path}".encode()).hexdigest()


def _volume_names(task: Task) -> set[str]:
    """Return the names of the task's named volumes, and of the anonymous ones that its replica keeps or shares."""
    inherited = {
        anonymous_volume(task, path) for path in (*task.inherited_volumes, *task.status.written_volumes)
    }
    mounts = (*task.spec.container.mounts, *task.shared_mounts)
    return inherited | {volume_name(task, mount) for mount in mounts} - {""}


def _or_defaults(config: UpdateConfig | None) -> UpdateConfig:
    """Return the update or rollback settings, or the documented defaults if the service has none."""
    return config or UpdateConfig(
        parallelism=1, order="stop-first", failure_action="pause", max_failure_ratio=0.0
    )


def alive(state: TaskState) -> bool:
    """Return whether a task in this observed state is running or may still run."""
    return state < TaskState.COMPLETE


def wanted(task: Task) -> bool:
    return task.desired_state <= TaskState.COMPLETE


def live(task: Task) -> bool:
    return wanted(task) and alive(task.status.state)


def running(task: Task) -> bool:
    return task.status.state == TaskState.RUNNING


def slot_of(task: Task) -> str:
    return f"{task.service_id}/{task.slot or '@' + task.node_id}"


def schedulable(world: World, id: str) -> bool:
    node = world.nodes.get(id)
    return node is not None and node.status.state == NodeState.READY and node.spec.availability == "active"


def lost(world: World, node_id: str) -> bool:
    node = world.nodes.get(node_id)
    return node is None or node.status.state == NodeState.DOWN


def require(condition: bool, message: str, *tasks: Task) -> None:
    """Raise Violated unless the condition holds. Messages use `{}` for tasks, because formatting them takes longer than
    most checks."""
    if not condition:
        raise Violated(message.format(*map(show, tasks)) if tasks else message)


def show(task: Task) -> str:
    return (
        f"{task.service_name}.{task.slot or '@'}.{task.id[-5:]} on {task.node_id or '-'} "
        f"{task.desired_state.name}/{task.status.state.name} v{task.spec_version} {task.rollout}"
    )


def check_step(
    before: World,
    after: World,
    changed: Mapping[str, tuple[Object | None, Object | None]],
    now: float,
    completed: Container[str],
) -> None:
    """Check all invariants of one commit. `completed` has the ids of the tasks whose containers have exited with 0."""
    for old, new in changed.values():
        if isinstance(old, Task) and isinstance(new, Task):
            _check_state_transition(old, new, _node_returned(old.node_id, before, after))
        if isinstance(new, Task):
            _check_placement(old if isinstance(old, Task) else None, new, after)
            _check_volume_affinity(old if isinstance(old, Task) else None, new, before, after)
        if isinstance(old, Volume) and isinstance(new, Volume) and not after.reassigning:
            _check_home_during_move(old, new)
        if isinstance(old, Volume) and isinstance(new, Volume):
            _check_operation_ends_for_all(old, new, after)
    by_service = after.by_service()
    for service in _affected_services(after, changed):
        tasks = by_service.get(service.id, [])
        if service.pending_delete:
            continue
        _check_slots(service, tasks)
        _check_task_counts(service, tasks, after)
        _check_history_limit(service, tasks, after)
        if service.spec.volumes_per_slot:
            _check_tasks_have_volumes(tasks, after)
    for service_id, tasks in by_service.items():
        if service_id in after.services:
            _check_removed_service(after.services[service_id], tasks, after)
        else:
            require(
                not any(wanted(t) for t in tasks), f"tasks of the missing service {service_id} are wanted"
            )
    _check_no_tasks_on_unusable_nodes(after, now)
    _check_drains(before, after, changed, now)
    _check_drain_records(after)
    _check_unique_allocations(after)
    _check_updates(before, after, changed)
    _check_no_stop_without_successor(before, after, changed)
    _check_dependencies(changed, after, completed)
    for old, new in changed.values():
        if isinstance(new, Task) and isinstance(old, Task | None):
            _check_starts_after_predecessor(old, new, by_service.get(new.service_id, []), after, now)
        if isinstance(new, Service) and isinstance(old, Service):
            _check_update_failure_ratio(old, new, by_service.get(new.id, []))
        if isinstance(new, Task) and old is None and new.rollout == "replacing":
            _check_probation(new, by_service.get(new.service_id, []), before, after, now)


def _check_removed_service(service: Service, tasks: list[Task], world: World) -> None:
    """A removed service has no wanted tasks. One of a Compose-style stack has them only while a removed dependent still
    has a container. `tests.sim.stacks.rules.StopOrder` checks for how long."""
    if service.pending_delete and any(map(wanted, tasks)):
        waits = COMPOSE_STYLE_LABEL in service.spec.labels and bool(tasks_to_stop_first(service, world))
        require(waits, f"{service.spec.name} is removed but has wanted tasks")


def tasks_to_stop_first(service: Service, world: World) -> list[Task]:
    """Return the tasks that may have a container on a reachable node, of the removed services that depend on this one
    directly or through each other."""
    names, removed = {service.spec.name}, [s for s in world.services.values() if s.pending_delete]
    for _ in removed:
        names |= {s.spec.name for s in removed if any(d.service in names for d in s.spec.depends_on)}
    ids = {s.id for s in removed if s.spec.name in names and s.id != service.id}
    tasks = (t for t in world.tasks.values() if t.service_id in ids)
    return [t for t in tasks if _holds_resources(t) and not lost(world, t.node_id)]


def _check_operation_ends_for_all(old: Volume, new: Volume, world: World) -> None:
    """A move, restore or copy that ends for one of its volumes ends for the others in the same commit."""
    if old.move is None or new.move is not None:
        return
    for other in world.volumes.values():
        continues = other.move and (other.move.group, other.move.since) == (old.move.group, old.move.since)
        require(not continues, f"{other.spec.name} goes on moving without {new.spec.name}")


def _check_home_during_move(old: Volume, new: Volume) -> None:
    """A moving volume keeps its home node. A move ends when it completes, or when a user assigns the volume to
    another node. If the new home is drained, the next move begins in the same commit."""
    if old.move is None or new.move is None or old.node_id == new.node_id:
        return
    assigned = old.spec.labels.get(MOVED_LABEL) != new.spec.labels.get(MOVED_LABEL)
    completed = old.move.phase in ("finishing", "finished") and new.node_id == old.move.to
    next_move = new.move.since > old.move.since and new.move.phase == "copying" and not new.move.known
    require(
        next_move and (completed or (assigned and requested_node(new) == new.node_id)),
        f"volume {new.spec.name} changed its home while it moves",
    )


def _affected_services(
    after: World, changed: Mapping[str, tuple[Object | None, Object | None]]
) -> Iterable[Service]:
    """Return the services whose invariants may be affected."""
    ids: dict[str, None] = {}
    for old, new in changed.values():
        obj = new or old
        if isinstance(obj, Task):
            ids[obj.service_id] = None
        elif isinstance(obj, Service):
            ids[obj.id] = None
        elif isinstance(obj, (Node, Cluster, Volume)):
            return list(after.services.values())
    return [service for id in ids if (service := after.services.get(id)) is not None]


def _node_returned(node_id: str, before: World, after: World) -> bool:
    """Whether the node was down and is ready again as of this commit."""
    states = [world.nodes[node_id].status.state for world in (before, after) if node_id in world.nodes]
    return states == [NodeState.DOWN, NodeState.READY]


def check_survivors(before: World, after: World, evicted: Iterable[Task]) -> None:
    """A returning node's healthy task is not stopped only to be started on the same node again. `evicted` are the
    tasks that were told to stop when their node went down, and whose containers have kept running."""
    for old in evicted:
        task = after.tasks.get(old.id)
        if (
            task is None
            or wanted(task)
            or not running(task)
            or not _node_returned(old.node_id, before, after)
        ):
            continue
        newer = [
            t
            for t in after.tasks.values()
            if slot_of(t) == slot_of(task) and t.id != task.id and t.meta.created_at >= task.meta.created_at
        ]
        if any(t.id in before.tasks and before.tasks[t.id].status.state >= TaskState.ASSIGNED for t in newer):
            continue
        for successor in newer:
            same = (successor.node_id, successor.spec, successor.job_iteration) == (
                task.node_id,
                task.spec,
                task.job_iteration,
            )
            needless = (
                same
                and live(successor)
                and _holds_resources(successor)
                and task.desired_state == TaskState.SHUTDOWN
            )
            require(not needless, "{} is stopped only to start {}", task, successor)


def _check_state_transition(old: Task, new: Task, node_returned: bool) -> None:
    """States only move forward, except that an eviction is undone in the commit in which its node returns."""
    kept = node_returned and old.desired_state == TaskState.SHUTDOWN and alive(old.status.state)
    require(kept or new.desired_state >= old.desired_state, "desired state went back: {} -> {}", old, new)
    require(new.status.state >= old.status.state, "observed state went back: {} -> {}", old, new)
    require(not old.node_id or new.node_id == old.node_id, "task moved: {} -> {}", old, new)
    same = (old.spec, old.service_id, old.slot) == (new.spec, new.service_id, new.slot)
    require(same, "task changed its spec, service or slot: {}", old)


def _check_placement(old: Task | None, new: Task, world: World) -> None:
    if not _newly_assigned(old, new) or not wanted(new):
        return
    require(schedulable(world, new.node_id), f"assigned to a node that takes no tasks: {show(new)}")
    node = world.nodes[new.node_id]
    require(
        meets_constraints(new.spec.placement.constraints, node),
        f"assigned against its constraints: {show(new)}",
    )
    on_node = [t for t in world.tasks.values() if t.node_id == node.id and _holds_resources(t)]
    limit = new.spec.placement.max_replicas
    if limit and new.slot:
        same = [t for t in on_node if t.service_id == new.service_id and wanted(t)]
        require(len(same) <= limit, f"more than {limit} tasks on {node.id}: {show(new)}")
    require(
        sum(t.spec.resources.reservations.memory for t in on_node) <= node.description.resources.memory,
        f"memory of {node.id} is overcommitted: {show(new)}",
    )
    require(
        sum(t.spec.resources.reservations.nano_cpus for t in on_node) <= node.description.resources.nano_cpus,
        f"CPU of {node.id} is overcommitted: {show(new)}",
    )


def _holds_resources(task: Task) -> bool:
    return TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


def _check_slots(service: Service, tasks: list[Task]) -> None:
    """A slot has at most one task that is desired RUNNING, except for the overlap during a start-first update or a
    move."""
    by_slot: dict[str, list[Task]] = defaultdict(list)
    for task in tasks:
        if live(task):
            by_slot[f"{slot_of(task)}/{task.job_iteration}"].append(task)
    for slot, siblings in by_slot.items():
        started = [t for t in siblings if t.desired_state >= TaskState.RUNNING]
        if len(started) < 2:
            continue
        require(len(started) == 2, f"{len(started)} tasks started in {slot}: {[show(t) for t in started]}")
        older, newer = sorted(started, key=lambda t: t.meta.created_at)
        require(
            bool(newer.rollout) or older.spec_version != newer.spec_version,
            f"two tasks started in {slot}: {[show(t) for t in started]}",
        )


def _newly_assigned(old: Task | None, new: Task) -> bool:
    assigned = new.status.state == TaskState.ASSIGNED
    return assigned and (old is None or old.status.state < TaskState.ASSIGNED)


def _own_volumes(task: Task, world: World) -> dict[str, str]:
    """Map the name of each of the task's recorded volumes to its node."""
    names = _volume_names(task)
    volumes = sorted(world.volumes.values(), key=lambda volume: volume.spec.name)
    return {v.spec.name: v.node_id for v in volumes if v.spec.name in names}


def _check_volume_affinity(old: Task | None, new: Task, before: World, after: World) -> None:
    """A slot's task starts on the node that has the slot's volumes, or that becomes their home node."""
    if not new.slot_volumes or not _newly_assigned(old, new):
        return
    now = _own_volumes(new, after)
    require(
        len(now) == len(new.spec.container.mounts) + len(new.inherited_volumes) + len(new.shared_mounts),
        f"the volumes' nodes are not recorded: {show(new)}",
    )
    require(set(now.values()) == {new.node_id}, f"{show(new)}, but its volumes are on {now}")
    service = after.services.get(new.service_id)
    if service is not None and service.spec.volumes_move_after is None and not after.reassigning:
        previous = {name: node_id for name, node_id in _own_volumes(new, before).items() if node_id}
        moved = {name for name, node_id in previous.items() if node_id != new.node_id}
        moved_by_user = {
            volume.spec.name
            for volume in after.volumes.values()
            if requested_node(volume) in (new.node_id, "")
        }
        migrated = {
            volume.spec.name
            for volume in before.volumes.values()
            if volume.move is not None and volume.move.to == new.node_id
        }
        failed_over = {
            volume.spec.name
            for volume in before.volumes.values()
            if lost(before, volume.node_id) and any(copy.node_id == new.node_id for copy in volume.copies)
        }
        # A record from a backup follows the data that the node reports.
        corrected = {v.spec.name for v in before.volumes.values() if new.node_id in v.unchecked_nodes}
        left = moved - moved_by_user - migrated - failed_over - corrected
        require(not left, f"{show(new)} left its volumes {sorted(left)}")


def _check_tasks_have_volumes(tasks: list[Task], world: World) -> None:
    """A slot has no desired task on a node that lacks its volumes."""
    for task in tasks:
        if task.slot_volumes and task.node_id and live(task):
            found = _own_volumes(task, world)
            require(
                set(found.values()) <= {task.node_id, ""}, f"{show(task)}, but its volumes are on {found}"
            )


def _check_task_counts(service: Service, tasks: list[Task], world: World) -> None:
    kept = [t for t in tasks if t.desired_state != TaskState.REMOVE]
    mode = service.spec.mode
    name = service.spec.name
    if mode.kind == "replicated":
        slots = {t.slot for t in kept}
        require(len(slots) == service.replicas, f"{name} has {len(slots)} slots, not {service.replicas}")
        return
    if mode.kind == "global":
        on = Counter(t.node_id for t in kept if live(t))
        for node in world.nodes.values():
            fits = schedulable(world, node.id) and meets_constraints(
                service.spec.task.placement.constraints, node
            )
            some = any(t.node_id == node.id for t in kept)
            require(not fits or some, f"{name} has no task on {node.id}")
            require(on[node.id] <= 2, f"{name} has {on[node.id]} tasks on {node.id}")
        return
    current = service.job_status.iteration if service.job_status else 0
    current_tasks = [t for t in kept if (t.job_iteration or 0) == current]
    if mode.kind == "replicated-job":
        busy = [t for t in current_tasks if live(t)]
        require(len(busy) <= max(1, mode.max_concurrent), f"{name} runs {len(busy)} at a time")
        done = Counter(t.slot for t in current_tasks if t.status.state == TaskState.COMPLETE and wanted(t))
        require(all(n == 1 for n in done.values()), f"{name} completed a slot twice")
        # A change to a scheduled job starts no run, so its last one may have had more replicas.
        ran_earlier_spec = service.spec.cron and all(
            t.spec_version < service.spec_version for t in current_tasks
        )
        require(
            ran_earlier_spec or len(done) <= mode.total_completions, f"{name} completed {len(done)} times"
        )
    old = [t for t in kept if (t.job_iteration or 0) != current]
    cron = service.spec.cron
    require(cron is not None or not old, f"{name} keeps tasks of a previous iteration")
    if cron is not None and cron.concurrency != "allow":
        require(not any(live(t) for t in old), f"{name} runs two iterations at a time")


def _check_history_limit(service: Service, tasks: list[Task], world: World) -> None:
    limit = world.cluster.spec.task_history_limit if world.cluster else 5
    ended = Counter(slot_of(t) for t in tasks if not alive(t.status.state))
    ended -= Counter(slot_of(t) for t in tasks if _completed_though_replaced(t))
    for slot, count in ended.items():
        require(count <= limit + 1, f"{count} ended tasks are kept in {slot}")
    for task in tasks:
        gone = not alive(task.status.state) or task.status.state < TaskState.ASSIGNED
        require(not (gone and task.desired_state == TaskState.REMOVE), "a removed task is kept: {}", task)
    del service


def _completed_though_replaced(task: Task) -> bool:
    return task.job_iteration is not None and task.status.state == TaskState.COMPLETE and not wanted(task)


def _check_no_tasks_on_unusable_nodes(world: World, now: float) -> None:
    for task in world.tasks.values():
        if not live(task) or not task.node_id or not task.service_id:
            continue
        node = world.nodes.get(task.node_id)
        require(node is not None, "wanted on a node that is gone: {}", task)
        assert node is not None
        if task.status.state >= TaskState.ASSIGNED:
            drained = node.spec.availability == "drain" and not _waits_for_turn(task, world, now)
            drained = drained and not _waits_for_copy(task, world)
            require(not drained, "wanted on a drained node: {}", task)
            require(node.status.state != NodeState.DOWN, "wanted on a node that is down: {}", task)


def _waits_for_copy(task: Task, world: World) -> bool:
    """Whether the task stays until its volumes have been copied, or because the drain has failed to move them."""
    names = _volume_names(task)
    volumes = [v for v in world.volumes.values() if v.spec.name in names]
    at_home = [v for v in volumes if v.node_id == task.node_id]
    return any(v.move is not None for v in volumes) or (bool(at_home) and all(v.is_stranded for v in at_home))


def _waits_for_turn(task: Task, world: World, now: float) -> bool:
    """Whether a serving replica stays until it is replaced, which it may do only until the drain's deadline."""
    service = world.services.get(task.service_id)
    if service is None or not (task.leaving_since and running(task)):
        return False
    started = (
        t.meta.updated_at for t in world.by_service()[service.id] if t.rollout and t.status.running_since
    )
    config = _or_defaults(service.spec.update)
    progressed_at = max(task.leaving_since, max(started, default=0.0) + config.delay)
    return now <= progressed_at + (config.progress_deadline or DRAIN_DEADLINE) + STOP_TIMEOUT


def _check_drains(
    before: World, after: World, changed: Mapping[str, tuple[Object | None, Object | None]], now: float
) -> None:
    """While there is room, and until its deadline, a drain never takes a service below what its `update_config` allows.
    `_check_updates` says the same of updates."""
    for old, new in changed.values():
        if not (
            isinstance(old, Task) and isinstance(new, Task) and _is_stopped_by_drain(old, new, before, after)
        ):
            continue
        service, siblings = after.services[new.service_id], after.by_service()[new.service_id]
        config = _or_defaults(service.spec.update)
        serving = {slot_of(t) for t in siblings if live(t) and running(t)}
        is_overdue = old.leaving_since and now >= old.leaving_since + (
            config.progress_deadline or DRAIN_DEADLINE
        )
        if slot_of(new) in serving or is_overdue or not _nodes_with_room(service, old, before, after):
            continue
        successors = [t for t in siblings if live(t) and slot_of(t) == slot_of(new)]
        require(
            any(t.status.state >= TaskState.READY for t in successors),
            "a drain stopped {} before its successor was prepared",
            old,
        )
        if any(t.rollout != "moving" for t in successors):
            continue  # a step of an update or a rollback, which has its own settings
        require(config.order != "start-first", "a drain stopped {} first, against its order", old)
        down = {
            slot_of(t) for t in siblings if live(t) and t.id in before.tasks and before.tasks[t.id].node_id
        } - serving
        require(
            not config.parallelism or len(down) <= config.parallelism,
            f"a drain left {len(down)} replicas of {service.spec.name} down, and {config.parallelism} may be",
        )


def _is_stopped_by_drain(old: Task, new: Task, before: World, after: World) -> bool:
    """Whether this commit tells a drained node's serving replica without volumes to stop, and a replacement is due."""
    service, node = after.services.get(new.service_id), after.nodes.get(new.node_id)
    if service is None or node is None or service.id not in before.services:
        return False
    is_stopped = live(old) and running(new) and running(old) and new.desired_state == TaskState.SHUTDOWN
    is_drained = (
        node.spec.availability == "drain" or node.leaves_for_reboot
    ) and node.status.state == NodeState.READY
    spec = service.spec
    is_wanted = not (spec.stopped or service.pending_delete)
    is_replaced = is_wanted and spec.mode.kind == "replicated" and spec.task.restart.condition != "none"
    has_volumes = _volume_names(new) or _has_exclusive_volume(service, after)
    return is_stopped and is_drained and is_replaced and not (has_volumes or new.held)


def _check_drain_records(world: World) -> None:
    """Only a drained node has a record. It lists each replica that awaits its turn, until another task runs."""
    for node in world.nodes.values():
        require(
            node.drain is None or node.spec.availability == "drain", f"{node.id} keeps the record of a drain"
        )
    for task in world.tasks.values():
        node = world.nodes.get(task.node_id) if task.leaving_since and live(task) else None
        if node is None or node.spec.availability != "drain":
            continue
        replicas = node.drain.replicas if node.drain else ()
        is_listed = any(
            (replica.service_id, replica.slot) == (task.service_id, task.slot) for replica in replicas
        )
        others = (other for other in world.tasks.values() if other.node_id != node.id)
        has_arrived = any(
            slot_of(other) == slot_of(task) and other.status.state >= TaskState.RUNNING for other in others
        )
        require(is_listed or has_arrived, "missing in the record of its node's drain: {}", task)


def _check_unique_allocations(world: World) -> None:
    """No host port, address or published port has two owners."""
    ports: set[tuple[str, int, str]] = set()
    addresses: set[tuple[str, str]] = set()
    for service in world.services.values():
        if service.endpoint is not None:
            for vip in service.endpoint.virtual_ips:
                key = (vip.network_id, vip.addr.partition("/")[0])
                require(key not in addresses, f"address {key} is allocated twice")
                addresses.add(key)
    for task in world.tasks.values():
        if task.status.state < TaskState.PENDING or not alive(task.status.state):
            continue
        for attachment in task.networks:
            for addr in attachment.addresses:
                key = (attachment.network_id, addr.partition("/")[0])
                require(key not in addresses, f"address {key} is allocated twice: {{}}", task)
                addresses.add(key)
        if _holds_resources(task):
            for port in task.endpoint.ports:
                if port.publish_mode == "host" and port.published_port:
                    host = (task.node_id, port.published_port, port.protocol)
                    require(host not in ports, f"host port {host} is allocated twice: {{}}", task)
                    ports.add(host)
    published: set[tuple[int, str]] = set()
    for service in world.services.values():
        for port in service.endpoint.ports if service.endpoint else ():
            if port.publish_mode == "ingress" and port.published_port:
                key = (port.published_port, port.protocol)
                require(key not in published, f"port {key} is published twice")
                published.add(key)


def _check_updates(
    before: World, after: World, changed: Mapping[str, tuple[Object | None, Object | None]]
) -> None:
    """An update stops a running task only in its turn. At most `parallelism` slots lack a running task because of the
    update, and with start-first none does unless its two tasks cannot run together. A successor that the update has
    stopped waiting for still replaces its predecessor later."""
    stopped: dict[str, list[Task]] = defaultdict(list)
    for old, new in changed.values():
        if not isinstance(old, Task) or not isinstance(new, Task) or not live(old) or not running(old):
            continue
        if new.desired_state == TaskState.SHUTDOWN and running(new):
            stopped[new.service_id].append(new)
    by_service = after.by_service() if stopped else {}
    moving = {volume.spec.name for volume in after.volumes.values() if volume.move is not None}
    # A restore stops whole services for its switch.
    paused = {
        id
        for volume in after.volumes.values()
        if volume.replacement
        for id in volume.replacement.held_services
    }
    for service_id, tasks in stopped.items():
        service, previous = after.services.get(service_id), before.services.get(service_id)
        if service is None or previous is None or service.spec.mode.kind not in ("replicated", "global"):
            continue
        status = service.update_status
        if status is None or service_id in paused:
            continue
        config = _or_defaults(
            service.spec.rollback if status.state.startswith("rollback") else service.spec.update
        )
        siblings = by_service[service_id]
        unreplaced = [
            t
            for t in tasks
            if schedulable(after, t.node_id)
            and schedulable(before, t.node_id)
            and not (t.leaving_since and after.nodes[t.node_id].leaves_for_reboot)  # checked as a drain
            and meets_constraints(service.spec.task.placement.constraints, after.nodes[t.node_id])
            and not _node_stopped_matching(previous, t.node_id, before, after)
            and not (set(_own_volumes(t, after).values()) - {t.node_id, ""})
            and not (moving & set(_own_volumes(t, after)))
            and not _returns_to_data(t, siblings)
            and not any(
                live(m) and running(m) and slot_of(m) == slot_of(t) and m.id != t.id for m in siblings
            )
        ]
        if not unreplaced:
            continue
        late = {slot_of(t) for t in siblings if live(t) and t.rollout == "failed"}
        require(
            status.state in ("updating", "rollback_started")
            or previous.update_status != status
            or all(slot_of(t) in late for t in unreplaced),
            f"a running task was stopped with no update in progress: {[show(t) for t in unreplaced]}",
        )
        waiting = {
            slot_of(t)
            for t in siblings
            if live(t)
            and t.rollout == "replacing"
            and not running(t)
            and t.meta.created_at >= status.started_at
            and not any(live(m) and running(m) and slot_of(m) == slot_of(t) for m in siblings)
        }
        if config.parallelism:
            require(
                len(waiting) <= config.parallelism,
                f"{len(waiting)} slots of {service.spec.name} wait for the update, {config.parallelism} may",
            )
        for old in unreplaced:
            _check_successor_is_prepared(old, siblings)
            if config.order == "start-first":
                check_stop_first_fallback(service, old, before, after)


def _returns_to_data(task: Task, siblings: list[Task]) -> bool:
    """Whether a task that has written to no anonymous volume gives way to one with the same spec that mounts its
    replica's data, because a write was reported late. That is no step of an update."""
    return not (task.inherited_volumes or task.status.written_volumes) and any(
        live(t) and slot_of(t) == slot_of(task) and t.spec == task.spec and t.inherited_volumes
        for t in siblings
    )


def check_stop_first_fallback(service: Service, old: Task, before: World, after: World) -> None:
    """A start-first update stops the task `old` before its successor runs only if the two cannot run together: a volume
    allows only one task at a time, or no node has room for the successor. The update's status must report the fallback,
    but that report justifies nothing: each stop is judged by the state of the cluster."""
    if not any(_has_exclusive_volume(service, world) for world in (before, after)):
        nodes = _nodes_with_room(service, old, before, after)
        require(not nodes, f"start-first stopped {{}} although its successor had room on {nodes}", old)
    if asks_for_overlap(service):
        successors = (t for t in after.tasks.values() if slot_of(t) == slot_of(old) and live(t))
        could_join = any(t.node_id == old.node_id and t.status.found_database is False for t in successors)
        require(not could_join, "start-first stopped {} although its successor could share its volume", old)
    reported = service.update_status is not None and service.update_status.stop_first is not None
    require(reported, "start-first stopped {} first, and the update's status does not say why", old)


def asks_for_overlap(service: Service) -> bool:
    """Whether the user has chosen start-first for the service's present update or rollback."""
    rolls_back = service.update_status is not None and service.update_status.state.startswith("rollback")
    config = _or_defaults(service.spec.rollback if rolls_back else service.spec.update)
    return config.order == "start-first" and config.explicit_order


def _has_exclusive_volume(service: Service, world: World) -> bool:
    """Whether each replica has its own volume, or the only replica writes to a volume that is not per-node."""
    if any(v.spec.labels.get(OWNER_LABEL) == service.spec.name for v in world.volumes.values()):
        return True
    if service.spec.mode.kind != "replicated":
        return False
    mounts = [m for m in service.spec.task.container.mounts if m.type == "volume" and m.source]
    if service.spec.volumes_per_slot:
        return bool(mounts)
    per_node = {v.spec.name for v in world.volumes.values() if v.scattered or v.spec.per_node}
    return service.replicas == 1 and any(not m.read_only and m.source not in per_node for m in mounts)


def _nodes_with_room(service: Service, old: Task, before: World, after: World) -> list[str]:
    """Return the ids of the nodes on which the successor of `old` could have run while `old` kept running.

    One commit holds many decisions, in unknown order. A node therefore counts only if it is eligible both before and
    after the commit, and has room next to the live tasks of both states. Tasks that were told to stop earlier take no
    room, because the update can wait for them. The simulation has no fixed addresses and never fills a network, so
    addresses are not considered."""
    tasks = {t.id: t for world in (before, after) for t in world.tasks.values() if live(t)}
    successors = {t.id for t in tasks.values() if slot_of(t) == slot_of(old) and not running(t)}
    placed = [
        t.node_id
        for t in before.tasks.values()
        if t.id in successors and _holds_resources(t) and t.id in after.tasks and live(after.tasks[t.id])
    ]
    others = [t for t in tasks.values() if t.id not in successors and _holds_resources(t)]
    return placed or [
        node.id
        for node in after.nodes.values()
        if all(_eligible(service, old, node.id, world) for world in (before, after))
        and _has_room(service, node, [t for t in others if t.node_id == node.id])
    ]


def _eligible(service: Service, old: Task, node_id: str, world: World) -> bool:
    """Whether the successor of `old` may be placed on the node, whatever else runs there."""
    spec = service.spec.task
    if not schedulable(world, node_id):
        return False
    if not meets_constraints(spec.placement.constraints, world.nodes[node_id]):
        return False
    if service.spec.mode.kind == "global":
        return node_id == old.node_id
    names = {volume_name(old, mount) for mount in spec.container.mounts}
    return all(v.node_id in ("", node_id) for v in world.volumes.values() if v.spec.name in names)


def _has_room(service: Service, node: Node, tasks: list[Task]) -> bool:
    """Whether one more task of the service fits next to the node's `tasks`."""
    spec, capacity = service.spec.task, node.description.resources
    reserved = [spec.resources.reservations, *(t.spec.resources.reservations for t in tasks)]
    taken = {port for t in tasks for port in _host_ports(t.endpoint.ports)}
    limit = spec.placement.max_replicas
    return (
        sum(r.memory for r in reserved) <= capacity.memory
        and sum(r.nano_cpus for r in reserved) <= capacity.nano_cpus
        and taken.isdisjoint(_host_ports(service.spec.endpoint.ports))
        and (not limit or sum(t.service_id == service.id for t in tasks) < limit)
    )


def _host_ports(ports: Iterable[PortConfig]) -> list[tuple[int, str]]:
    return [(p.published_port, p.protocol) for p in ports if p.publish_mode == "host" and p.published_port]


def _node_stopped_matching(service: Service, node_id: str, before: World, after: World) -> bool:
    """Whether this commit changed the node so that it violates the service's constraints. That evicts the node's tasks,
    even if the update then fails and its rollback removes those constraints in the same commit."""
    constraints = service.spec.task.placement.constraints
    return meets_constraints(constraints, before.nodes[node_id]) and not meets_constraints(
        constraints, after.nodes[node_id]
    )


def _check_successor_is_prepared(old: Task, siblings: list[Task]) -> None:
    """An update stops a running task only when its successor is prepared on its node, or has passed its preflight on
    the old task's node."""
    successors = [t for t in siblings if live(t) and slot_of(t) == slot_of(old) and t.rollout != "moving"]
    for task in successors:
        prepared = task.status.state >= TaskState.READY
        passed = old.status.preflight == PreflightResult(task_id=task.id)
        require(prepared or passed, "{} was stopped for the unprepared {}", old, task)


def _check_no_stop_without_successor(
    before: World, after: World, changed: Mapping[str, tuple[Object | None, Object | None]]
) -> None:
    """An update does not stop a running task if no node could run its successor. (A task may still stop because its
    volume is moving, or was reassigned by a user.)"""
    for old, new in changed.values():
        if not isinstance(old, Task) or not isinstance(new, Task) or not (live(old) and running(old)):
            continue
        service = after.services.get(new.service_id)
        status = service.update_status if service is not None else None
        if new.desired_state != TaskState.SHUTDOWN or not running(new) or service is None or status is None:
            continue
        node, constraints = after.nodes.get(new.node_id), service.spec.task.placement.constraints
        if (
            status.state != "updating"
            or node is None
            or node != before.nodes.get(new.node_id)
            or not schedulable(after, node.id)
            or not meets_constraints(new.spec.placement.constraints, node)
            or {*_own_volumes(new, after).values(), "", node.id} != {"", node.id}
            or any(v.move and v.spec.name in _own_volumes(new, after) for v in after.volumes.values())
        ):
            continue
        has_node = any(
            schedulable(after, n.id) and meets_constraints(constraints, n) for n in after.nodes.values()
        )
        replaced = any(
            live(t) and running(t) and slot_of(t) == slot_of(new) for t in after.by_service()[service.id]
        )
        require(has_node or replaced, f"stopped for a task that no node takes ({constraints}): {show(new)}")


def _check_starts_after_predecessor(
    old: Task | None, new: Task, siblings: list[Task], world: World, now: float
) -> None:
    """A task does not start while a stopping task of its slot may still be running, unless that task's stop has timed
    out."""
    started = new.desired_state in (TaskState.RUNNING, TaskState.COMPLETE)
    if not started or (old is not None and old.desired_state >= TaskState.RUNNING) or not live(new):
        return
    if now - max(new.meta.created_at, new.not_before) >= STOP_TIMEOUT:
        return
    for sibling in siblings:
        if (
            slot_of(sibling) != slot_of(new)
            or sibling.id == new.id
            or wanted(sibling)
            or not _holds_resources(sibling)
        ):
            continue
        node = world.nodes.get(sibling.node_id)
        if sibling.job_iteration != new.job_iteration or node is None or node.status.state == NodeState.DOWN:
            continue
        raise Violated(f"{show(new)} starts before the end of {show(sibling)}")


def _check_probation(new: Task, siblings: list[Task], before: World, after: World, now: float) -> None:
    """An update does not begin to replace the last old replica while all the others have only just started."""
    service = after.services.get(new.service_id)
    if service is None or service.update_status is None or service.update_status.state != "updating":
        return
    config = _or_defaults(service.spec.update)
    begun = any(
        slot_of(t) == slot_of(new) and t.spec_version == new.spec_version for t in before.tasks.values()
    )
    if config.failure_action == "continue" or service.in_canary or begun:
        return
    probation = min(2.0, (5.0 if config.monitor is None else config.monitor) / 2)
    others = [t for t in siblings if live(t) and running(t) and slot_of(t) != slot_of(new)]
    unproven = [
        t
        for t in others
        if t.rollout == "replacing"
        and t.spec_version == service.spec_version
        and now < t.meta.created_at + probation
    ]
    require(not others or unproven != others, "{} replaces the last old replica during the probation", new)


def _check_update_failure_ratio(old: Service, new: Service, tasks: list[Task]) -> None:
    """An update with more failures than it allows does not end as completed."""
    before, status = old.update_status, new.update_status
    if status is None or status.state != "completed" or before is None or before.state != "updating":
        return
    config = _or_defaults(new.spec.update)
    if config.failure_action == "continue":
        return
    monitor = 5.0 if config.monitor is None else config.monitor
    newest: dict[str, Task] = {}
    for task in sorted(tasks, key=lambda t: (t.meta.created_at, wanted(t))):
        newest[slot_of(task)] = task
    failed = {
        slot_of(t)
        for t in newest.values()
        if t.rollout in ("replacing", "failed")
        and t.meta.created_at >= status.started_at
        and t.spec.container == new.spec.task.container
        and t.status.state in (TaskState.FAILED, TaskState.REJECTED)
        and (not t.status.running_since or t.status.finished_at - t.status.running_since <= monitor)
    }
    require(
        len(failed) / max(1, status.total) <= config.max_failure_ratio,
        f"the update of {new.spec.name} completed with {len(failed)} failures of {status.total}",
    )


def _check_dependencies(
    changed: Mapping[str, tuple[Object | None, Object | None]], after: World, completed: Container[str]
) -> None:
    """No task starts before its dependencies are met, unless its replica has served. That one awaits no step, and
    only a reboot makes it await the others."""
    for old, new in changed.values():
        if isinstance(new, Task):
            _check_resumption(old is None, new, changed, after)
        if not isinstance(new, Task) or new.desired_state not in (TaskState.RUNNING, TaskState.COMPLETE):
            continue
        if isinstance(old, Task) and old.desired_state >= TaskState.RUNNING:
            continue
        service = after.services.get(new.service_id)
        for dep in service.spec.depends_on if service is not None else ():
            is_step = dep.condition == "service_completed_successfully"
            if new.resumes_after and (is_step or new.resumes_after != "reboot"):
                continue
            other = next((s for s in after.services.values() if s.spec.name == dep.service), None)
            if other is None:
                require(not dep.required, f"started though {dep.service} is not there: {show(new)}")
                continue
            if other.spec.mode.kind == "replicated" and not other.replicas:
                continue
            # A dependency that was met may end in the same commit.
            before_commit = [old for old, _ in changed.values() if isinstance(old, Task)]
            siblings = [t for t in (*after.tasks.values(), *before_commit) if t.service_id == other.id]
            # If a cron job's next run is due, one commit records a task's completion and deletes the task. The store
            # never shows it as completed, so only its node can confirm that.
            done = any(
                t.status.state == TaskState.COMPLETE or (t.id not in after.tasks and t.id in completed)
                for t in siblings
            )
            up = any(running(t) and wanted(t) for t in siblings)
            met = {
                "service_completed_successfully": done,
                "service_healthy": up,
                "service_started": done or up or any(_starting(t) for t in siblings),
            }[dep.condition]
            require(met or not dep.required, f"started before {dep.service} ({dep.condition}): {show(new)}")


def _check_resumption(
    is_created: bool, task: Task, changed: Mapping[str, tuple[Object | None, Object | None]], after: World
) -> None:
    """Only a replica that has served in this version resumes, and after a crash it waits for no dependency."""
    if task.resumes_after == "crash" and task.waiting_reason is not None:
        is_held = task.waiting_reason.code == "waiting_for_dependencies"
        require(not is_held, f"a crashed replica waits for a dependency: {show(task)}")
    if is_created and task.resumes_after:
        before_commit = [old for old, _ in changed.values() if isinstance(old, Task)]
        has_served = any(
            (other.service_id, other.slot or other.node_id) == (task.service_id, task.slot or task.node_id)
            and other.spec.container == task.spec.container
            and (other.status.running_since or running(other) or other.resumes_after)
            for other in (*after.tasks.values(), *before_commit)
            if other.id != task.id
        )
        require(has_served, f"resumes a replica that has not served: {show(task)}")


def _starting(task: Task) -> bool:
    return task.status.state == TaskState.STARTING and bool(task.status.started_at) and wanted(task)


def check_converged(world: World) -> None:
    """Check that, some time after the faults have ended, the cluster runs exactly what was requested."""
    by_service = world.by_service()
    for task in world.tasks.values():
        require(
            alive(task.status.state) or not wanted(task) or task.status.state == TaskState.COMPLETE,
            f"an ended task is still wanted: {show(task)}",
        )
        require(wanted(task) or not alive(task.status.state), f"told to stop and still there: {show(task)}")
    for service in world.services.values():
        require(not service.pending_delete, f"{service.spec.name} was removed and is still there")
        tasks = by_service.get(service.id, [])
        image = service.spec.task.container.image
        if service.spec.mode.kind.endswith("job"):
            check_job(service, tasks, world)
        elif image.startswith(("ok", "slow")) and not service.spec.depends_on:
            _check_service_converged(service, tasks, world)
        status = service.update_status
        require(
            status is None or status.state not in ("updating", "rollback_started") or _may_hang(service),
            f"{service.spec.name} is still {status.state if status else ''}: {status}",
        )


def _may_hang(service: Service) -> bool:
    """Return whether the service's update may take longer than a history waits."""
    return bool(service.spec.depends_on) or not service.spec.task.container.image.startswith(("ok", "slow"))


def _check_service_converged(service: Service, tasks: list[Task], world: World) -> None:
    up = [t for t in tasks if live(t)]
    name = service.spec.name
    paused = service.update_status is not None and "paused" in service.update_status.state
    pending = [t for t in up if not running(t)]
    require(
        not pending or paused or all(unplaceable(t) for t in pending),
        f"{name} does not run: {[show(t) + ' ' + t.status.err for t in pending]}",
    )
    by_slot = Counter(slot_of(t) for t in up if running(t))
    require(paused or all(n == 1 for n in by_slot.values()), f"{name} has slots with two tasks: {by_slot}")
    if service.spec.mode.kind == "global":
        want = {
            n.id
            for n in world.nodes.values()
            if schedulable(world, n.id) and meets_constraints(service.spec.task.placement.constraints, n)
        }
        if max_attempts := service.spec.task.restart.max_attempts:
            want -= {t.node_id for t in tasks if t.restarts >= max_attempts} - {t.node_id for t in up}
        require({t.node_id for t in up} == want, f"{name} is on {sorted(t.node_id for t in up)}, not {want}")
    else:
        slots = {t.slot for t in up}
        restarts_limited = (
            service.spec.task.restart.condition != "any" or service.spec.task.restart.max_attempts
        )
        require(
            len(slots) == service.replicas or bool(restarts_limited),
            f"{name} has {len(slots)} slots up of {service.replicas}",
        )
    if not paused and not pending:
        for task in up:
            same = task.spec.container == service.spec.task.container
            require(same, f"{name} is to run {service.spec.task.container.image}: {show(task)}")


def unplaceable(task: Task) -> bool:
    return task.status.state <= TaskState.PENDING and task.status.reason is not None


def check_job(service: Service, tasks: list[Task], world: World) -> None:
    if service.spec.cron is not None or not service.spec.task.container.image.startswith("job"):
        return
    current = service.job_status.iteration if service.job_status else 0
    done = [t for t in tasks if (t.job_iteration or 0) == current and t.status.state == TaskState.COMPLETE]
    restart = service.spec.task.restart
    if restart.condition == "none" or restart.max_attempts:
        return
    if any(live(t) and unplaceable(t) for t in tasks) or service.spec.depends_on:
        return
    if service.spec.mode.kind == "replicated-job":
        require(
            len({t.slot for t in done}) == service.spec.mode.total_completions,
            f"{service.spec.name} completed {len(done)} of {service.spec.mode.total_completions}",
        )
    else:
        want = {
            n.id
            for n in world.nodes.values()
            if schedulable(world, n.id) and meets_constraints(service.spec.task.placement.constraints, n)
        }
        require(want <= {t.node_id for t in done}, f"{service.spec.name} has not completed on {want}")
