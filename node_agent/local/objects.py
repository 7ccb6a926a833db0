"""Derives the control API's objects from what one node knows, and finds them by name or filter. Does no I/O."""

from collections.abc import Iterable, Sequence

from pyswarm.api import Filter
from pyswarm.docker.labels import carries
from pyswarm.docker.replica_names import listed_name
from pyswarm.errors import Conflict, Invalid, NoSuchObject
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Network, Node, Service, Task, TaskState, TaskStatus, Volume, alive
from pyswarm.specs import ServiceSpec

LocalObject = Task | Service | Node | Network | Volume


def services(tasks: Iterable[Task]) -> list[Service]:
    """Return the tasks' services, each as far as its newest task describes it."""
    newest = {task.service_id: task for task in sorted(tasks, key=lambda task: task.meta.created_at)}
    return [
        Service(
            id=task.service_id,
            meta=task.meta,
            spec=ServiceSpec(
                name=task.service_name,
                labels=task.service_labels,
                task=task.spec,
                endpoint=task.endpoint,
                standalone="keep" if workload_of(task) is RUN else "",
            ),
        )
        for task in newest.values()
        if task.service_id
    ]


def leftover(container_id: str, node_id: str) -> Task:
    """Return a task for a container from before a reboot, of which the node has only the files."""
    status = TaskStatus(state=TaskState.SHUTDOWN, container_id=container_id)
    return Task(id=container_id, node_id=node_id, service_name="unknown", slot=1, status=status)


def _names(obj: LocalObject) -> tuple[str, ...]:
    if not isinstance(obj, Task):
        return (obj.spec.name,)
    names = obj.name, f"{obj.service_name}.{obj.slot or obj.node_id}"
    if obj.replica_container:
        return (*names, listed_name(obj), obj.replica_container, obj.short_id)
    return (*names, obj.service_name, obj.layer, obj.short_id) if workload_of(obj) is RUN else names


def find[Object: LocalObject](candidates: Sequence[Object], kind: str, ref: str) -> Object:
    """Find an object by id, name or id prefix. Of a slot's tasks, the current one counts.

    Raises NotFound, or Conflict if the prefix is ambiguous."""
    if not ref:
        raise Invalid(f"the {kind} name or id is empty")
    if named := [obj for obj in candidates if ref in (obj.id, *_names(obj))]:
        return max(named, key=_currency)
    prefixed = [obj for obj in candidates if kind != "volume" and obj.id.startswith(ref)]
    if len(prefixed) > 1:
        raise Conflict(f"{kind} {ref} is ambiguous ({len(prefixed)} matches found): use the id")
    if not prefixed:
        raise NoSuchObject(kind, ref, " on this node")
    return prefixed[0]


def _currency(obj: LocalObject) -> tuple[bool, float]:
    return isinstance(obj, Task) and alive(obj.status.state) and obj.status.pid != 0, obj.meta.created_at


def matches(obj: LocalObject, filters: Sequence[Filter], node: Node) -> bool:
    """Return whether an object matches every filter key: any of the key's values, or all of them for labels."""
    return all(
        (all if key == "label" else any)(
            _passes(obj, key, item.value, node) for item in filters if item.key == key
        )
        for key in dict.fromkeys(item.key for item in filters)
    )


def _passes(obj: LocalObject, key: str, value: str, node: Node) -> bool:
    match key, obj:
        case "label", _:
            return carries(obj.service_labels if isinstance(obj, Task) else obj.spec.labels, value)
        case "name", _:
            return value in _names(obj)[0]
        case "dangling", _:  # only the managers know that nothing needs an object
            return value.lower() in ("false", "0")
        case "node", _:
            return value in ("self", node.spec.name) or node.id.startswith(value)
        case "service", Task() as task:
            return value == task.service_name or task.service_id.startswith(value)
        case "desired-state", Task() as task:
            return value.upper() == max(task.desired_state, TaskState.RUNNING).name
        case _:
            raise Invalid(f"the filter {key!r} needs a manager")
