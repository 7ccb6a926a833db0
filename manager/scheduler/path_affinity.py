"""Keeps a service on the node whose directories it writes to, through bind mounts or volumes with `o: bind`.

Such data cannot be moved, and the same path on another node is another directory. So the service's record names the
node on which it last ran, and its tasks wait for that node. `data_loss.tying_paths` says which services and paths this
applies to. To move a service, the user copies the directories and gives it constraints that exclude the node."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import STAYS_WITH_NODE_PATHS
from pyswarm.objects import Service, Task, TaskState, Volume
from pyswarm.rules.tasks.constraints import node_matches, parse_all
from pyswarm.rules.tasks.states import age_order, live, lost, running
from pyswarm.rules.volumes.data_loss import tying_paths
from pyswarm.rules.volumes.directories import is_recorded
from pyswarm.specs import TaskSpec


class PathRecorder:
    """The reconciler that writes `Service.path_nodes`, which outlasts the task history and a scale to zero."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        if isinstance(after, Task) and _started(after) and after.spec.container.mounts:
            return () if isinstance(before, Task) and _started(before) else (("service", after.service_id),)
        if isinstance(before, Service) and isinstance(after, Service):
            is_changed = before.spec != after.spec or before.contents != after.contents
            return (("service", after.id),) if is_changed else ()
        if isinstance(before, Volume) and isinstance(after, Volume) and after.node_path:
            return self.everything(view) if before.node_id != after.node_id else ()
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for service in filter(None, (view.get(Service, service_id) for _, service_id in keys)):
            if not service.pending_delete and (nodes := _path_nodes(view, service)) != service.path_nodes:
                plan.put(replace(service, path_nodes=nodes))
        return plan


def required_nodes(view: View, task: Task) -> tuple[tuple[str, str], ...]:
    """Return (path, id of the node that has its data) for each path that ties the task to a node.

    A one-off command runs beside the data of the service whose settings it has."""
    origin = task.service_labels.get(ONE_OFF_LABEL)
    service = view.service_named(origin) if origin else view.get(Service, task.service_id)
    if service is None or not (paths := paths_of(view, service, task.spec)):
        return ()
    nodes = _path_nodes(view, service)
    return tuple(
        (path, nodes[path]) for path in paths if path in nodes and not _excludes(view, task.spec, nodes[path])
    )


def paths_of(view: View, service: Service, task: TaskSpec) -> list[str]:
    """Return the paths that tie the service to a node, if its tasks have this spec."""
    if not task.container.mounts or not (service.contents or STAYS_WITH_NODE_PATHS.holds(service.spec)):
        return []
    volumes = [volume for mount in task.container.mounts if (volume := view.by_name(Volume, mount.source))]
    return tying_paths(replace(service, spec=replace(service.spec, task=task)), volumes)


def _path_nodes(view: View, service: Service) -> dict[str, str]:
    """Return the node on which the service last used each path of its spec, or of the one that a rollback restores."""
    specs = filter(None, (service.spec, service.previous_spec))
    paths = {path for spec in specs for path in paths_of(view, service, spec.task)}
    if not paths:
        return {}
    nodes = dict(service.path_nodes)
    tasks = (
        t for t in view.tasks_of_service(service.id) if _started(t) and t.desired_state < TaskState.REMOVE
    )
    for task in sorted(tasks, key=lambda task: (live(task), age_order(task)))[-1:]:
        nodes.update(dict.fromkeys(paths_of(view, service, task.spec), task.node_id))
    nodes = {path: _follow_restore(view, service, path, node_id) for path, node_id in nodes.items()}
    return {path: nodes[path] for path in sorted(paths) if path in nodes}


def _follow_restore(view: View, service: Service, path: str, node_id: str) -> str:
    """Return the node on which a lost node's directory has been restored, or else `node_id`."""
    for directory in view.directories() if lost(view.node(node_id)) else ():
        has_left = any(copy.was_home and copy.node_id == node_id for copy in directory.replaced_copies)
        if has_left and is_recorded([directory], stack_of(service), path):
            return directory.node_id
    return node_id


def _started(task: Task) -> bool:
    return bool(task.status.started_at) or running(task)


def _excludes(view: View, task: TaskSpec, node_id: str) -> bool:
    """Return whether the constraints send the task elsewhere. In place of a removed node, they must name another."""
    constraints = task.placement.constraints
    if node := view.node(node_id):
        return not node_matches(constraints, node)
    named = (c for c in parse_all(constraints) if c.key in ("node.id", "node.hostname"))
    return any(constraint.operator == "==" and constraint.value != node_id for constraint in named)
