"""Finds objects by id, name, id prefix or `--filter`, as Docker's commands do. Does no I/O."""

import json
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import accumulate, chain

from manager.core.state import View
from manager.mounts import replica_volumes, shared_volumes
from manager.mounts.bound_directories import list_binding
from pyswarm.api import Filter, StackSize, TaskCounts
from pyswarm.docker.labels import KEPT_OF, carries
from pyswarm.docker.names import did_you_mean, part_of
from pyswarm.errors import Conflict, Invalid, NoSuchObject, NotFound
from pyswarm.identity.mentions import display_name
from pyswarm.identity.stack_names import labels_of, stack_of
from pyswarm.objects import (
    INTERNAL_KINDS,
    KINDS,
    SLOT_OF_LABEL,
    Cluster,
    Kind,
    Network,
    Node,
    NodeState,
    Object,
    Secret,
    Service,
    Task,
    TaskState,
    Volume,
    alive,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.rules.services.replica_counts import count_tasks
from pyswarm.rules.tasks.states import last_runs
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_state import move_outcome

Matcher = Callable[[Object, str, View], bool]


def kind_named(name: str) -> Kind:
    """Return the kind with this name. Raises Invalid if there is none."""
    served: list[Kind] = [kind for kind in KINDS if kind not in INTERNAL_KINDS]
    for kind in served:
        if kind == name:
            return kind
    raise Invalid(f"unknown kind of object {name!r}: use one of {', '.join(served)}")


def objects(view: View, kind: Kind) -> list[Object]:
    """Return all objects of a kind."""
    return list(view.all(KINDS[kind]))


def removed(obj: Object) -> bool:
    """Return whether the object was removed, and its record remains only until the nodes have cleaned up. Lookups and
    lists skip such objects."""
    return isinstance(obj, (Service, Network)) and obj.pending_delete


def find(
    view: View,
    kind: Kind,
    ref: str,
    visible: Callable[[Object], bool] = lambda obj: True,
    *,
    suggest: bool = True,
) -> Object:
    """Find exactly one object that is not removed and that the caller may see (`visible`): by full id, then by name,
    then by id prefix.

    Raises NotFound, with a similar name if `suggest` is set, or Conflict if several match."""
    if not ref:
        raise Invalid(f"the {kind} name or id is empty")
    exact = view.get(kind, ref)
    if exact is not None and visible(exact) and not removed(exact):
        return exact
    named = view.by_name(Service, ref) if kind == "service" else None
    if named is not None and named.spec.name == ref and visible(named) and not removed(named):
        return named
    if kind == "volume" and (inherited := list(filter(visible, replica_volumes.named(view, ref)))):
        if len(inherited) > 1:
            names = ", ".join(sorted(volume.spec.name for volume in inherited))
            raise Conflict(f"volume {ref} is ambiguous: use one of the names {names}")
        return inherited[0]
    everything = [each for each in objects(view, kind) if visible(each) and not removed(each)]
    for matches in (
        _prefer_up(
            [o for o in everything if display_name(o) == ref or (isinstance(o, Task) and o.name == ref)]
        ),
        [o for o in everything if kind != "volume" and o.id.startswith(ref)],  # users never see volume ids
        [o for o in everything if _is_run_of(o, ref)],
    ):
        live = _prefer_last_run(_prefer_live(matches))
        if len(live) == 1:
            return live[0]
        if len(live) > 1:
            raise Conflict(f"{kind} {ref} is ambiguous ({len(live)} matches found): use the id")
    raise NoSuchObject(kind, ref, did_you_mean(ref, map(display_name, everything)) if suggest else "")


def _prefer_up(same_name: list[Object]) -> list[Object]:
    """Narrow nodes with the same name down to those that are up. A machine that has left and joined again has two
    records with one name."""
    return [o for o in same_name if not isinstance(o, Node) or o.status.state != NodeState.DOWN] or same_name


def _is_run_of(obj: Object, container_prefix: str) -> bool:
    return isinstance(obj, Task) and obj.replica_container.startswith(container_prefix)


def _prefer_last_run(matches: list[Object]) -> list[Object]:
    """Narrow several runs of a project's container down to the last one."""
    tasks = [o for o in matches if isinstance(o, Task)]
    return [*last_runs(tasks)] if tasks else matches


def _prefer_live(matches: list[Object]) -> list[Object]:
    """Narrow several matching tasks down to those that are meant to run."""
    if len(matches) > 1:
        running = [o for o in matches if not isinstance(o, Task) or o.desired_state <= TaskState.RUNNING]
        return running or matches
    return matches


# ---------------------------------------------------------------------------------------------- filters


def _label(obj: Object, value: str, view: View) -> bool:
    return carries(labels_of(obj), value)


def _id(obj: Object, value: str, view: View) -> bool:
    return obj.id.startswith(value)


def _name_prefix(obj: Object, value: str, view: View) -> bool:
    return display_name(obj).startswith(value) or (isinstance(obj, Task) and obj.name.startswith(value))


def _name_contains(obj: Object, value: str, view: View) -> bool:
    return part_of(value, display_name(obj))


def _one_of(key: str, value: str, known: Sequence[str]) -> None:
    if value not in known:
        raise Invalid(f"invalid filter '{key}={value}': use one of {', '.join(known)}")


def _mode(obj: Object, value: str, view: View) -> bool:
    _one_of("mode", value, ("replicated", "global", "replicated-job", "global-job"))
    return isinstance(obj, Service) and obj.spec.mode.kind == value


def _role(obj: Object, value: str, view: View) -> bool:
    _one_of("role", value, ("worker", "manager"))
    return isinstance(obj, Node) and obj.role == value


def _membership(obj: Object, value: str, view: View) -> bool:
    _one_of("membership", value, ("accepted", "pending"))
    return value == "accepted"


def _availability(obj: Object, value: str, view: View) -> bool:
    _one_of("availability", value, ("active", "pause", "drain"))
    return isinstance(obj, Node) and obj.spec.availability == value


def _node_state(obj: Object, value: str, view: View) -> bool:
    if value.upper() not in NodeState.__members__:
        known = ", ".join(state.name.lower() for state in NodeState)
        raise Invalid(f"unknown state {value!r}: use one of {known}")
    return isinstance(obj, Node) and obj.status.state == NodeState[value.upper()]


def _engine_label(obj: Object, value: str, view: View) -> bool:
    return isinstance(obj, Node) and carries(obj.description.engine_labels, value)


def _node_label(obj: Object, value: str, view: View) -> bool:
    return isinstance(obj, Node) and _label(obj, value, view)


def _task_node(obj: Object, value: str, view: View) -> bool:
    if not isinstance(obj, Task) or not obj.node_id:
        return False
    node = view.get(Node, obj.node_id)
    return obj.node_id.startswith(value) or (node is not None and display_name(node) == value)


def _task_service(obj: Object, value: str, view: View) -> bool:
    if not isinstance(obj, Task):
        return False
    service = view.get(Service, obj.service_id)
    return obj.service_id.startswith(value) or value == (service.spec.name if service else obj.service_name)


def _desired_state(obj: Object, value: str, view: View) -> bool:
    if value.upper() not in TaskState.__members__:
        known = ", ".join(state.name.lower() for state in TaskState)
        raise Invalid(f"unknown desired-state {value!r}: use one of {known}")
    if not isinstance(obj, Task):
        return False
    wanted = TaskState[value.upper()]
    if wanted == TaskState.RUNNING:  # includes tasks that will run later
        return obj.desired_state <= wanted
    return obj.desired_state == wanted


def _driver(obj: Object, value: str, view: View) -> bool:
    return isinstance(obj, (Network, Volume)) and obj.spec.driver.name == value


def _scope(obj: Object, value: str, view: View) -> bool:
    return isinstance(obj, Network) and obj.spec.scope == value


def _network_type(obj: Object, value: str, view: View) -> bool:
    _one_of("type", value, ("builtin", "custom"))
    builtin = isinstance(obj, Network) and (obj.spec.ingress or obj.spec.name == "bridge")
    return builtin if value == "builtin" else not builtin


def in_use(obj: Object, view: View) -> bool:
    """Return whether a service, task or operation still needs the network, secret, config or volume."""
    if isinstance(obj, Network):
        return bool(view.services_on_network(obj.id) or view.tasks_of_network(obj.id))
    if isinstance(obj, Volume):
        # The user has yet to choose between this kept volume and the data that replaced it.
        original = view.by_name(Volume, obj.spec.labels.get(KEPT_OF, ""))
        is_offered = original and original.other_data and original.other_data.kept_in == obj.spec.name
        return bool(services_with_volume(view, obj) or operation_on(view, obj) or is_offered)
    if isinstance(obj, Secret):
        return any(not s.pending_delete for s in view.services_with_secret(obj.id))
    return any(not s.pending_delete for s in view.services_with_config(obj.id))


def operation_on(view: View, volume: Volume) -> str | None:
    """Describe the operation in progress that reads or fills the volume."""
    if view.is_copy_source(volume.spec.name):
        return "it is being copied into another volume"
    if view.is_restore_source(volume.spec.name):  # its record says where the backup is
        return "its backup is being restored into another volume"
    return f"it is being {move_outcome(volume.move)}" if volume.move else None


def services_with_volume(view: View, volume: Volume) -> list[Service]:
    """Return the services that use the volume. A per-slot volume (one volume per replica) counts as used until the
    service is scaled down so far that this replica no longer exists."""
    if volume.node_path:
        return list_binding(view, volume)
    name, base = volume.spec.name, volume.spec.labels.get(SLOT_OF_LABEL)
    if base is None:
        sharers = shared_volumes.sharers(view, volume)
        return [s for s in view.services() if _mounts(s, name) or _keeps(view, s, volume) or s in sharers]
    services = [s for s in view.services() if s.spec.volumes_per_slot and _mounts(s, base)]
    return [s for s in services if _has_slot(view, s, name)]


def _keeps(view: View, service: Service, volume: Volume) -> bool:
    """Return whether the volume is an anonymous volume of one of the service's replicas, or will be when the service
    is scaled up from 0."""
    if volume.owner is None or volume.owner.service != service.spec.name:
        return False
    tasks = [task for task in view.tasks_of_service(service.id) if task.desired_state < TaskState.REMOVE]
    if owner := replica_volumes.owner(view, volume):
        return service.replicas == 0 or owner[1] <= service.replicas or any(t.slot == owner[1] for t in tasks)
    return any(alive(task.status.state) and _task_mounts(task, volume.spec.name) for task in tasks)


def _has_slot(view: View, service: Service, name: str) -> bool:
    """Return whether the service still uses the volume `name`, which belongs to a single replica (`data.2` belongs to
    replica 2).

    A service that is scaled to 0 counts as stopped, and keeps the volumes of all its replicas.
    """
    slot = name.rpartition(".")[2]
    if service.replicas == 0 or (slot.isdecimal() and int(slot) <= service.replicas):
        return True
    return any(_task_mounts(task, name) for task in view.tasks_of_service(service.id))


def _mounts(service: Service, name: str) -> bool:
    return any(m.type == "volume" and m.source == name for m in service.spec.task.container.mounts)


def _task_mounts(task: Task, name: str) -> bool:
    wanted = task.desired_state < TaskState.REMOVE
    return wanted and any(volume_name(task, mount) == name for mount in mounts_of(task))


def _dangling(obj: Object, value: str, view: View) -> bool:
    _one_of("dangling", value.lower(), ("true", "1", "false", "0"))
    is_hidden = isinstance(obj, Volume) and (is_kept(obj) or obj.node_path)
    return not is_hidden and in_use(obj, view) != (value.lower() in ("true", "1"))


_COMMON: Mapping[str, Matcher] = {"id": _id, "label": _label, "name": _name_contains}
_FILTERS: Mapping[Kind, Mapping[str, Matcher]] = {
    "service": {"id": _id, "label": _label, "name": _name_prefix, "mode": _mode},
    "node": {
        "id": _id,
        "label": _engine_label,
        "node.label": _node_label,
        "name": _name_prefix,
        "membership": _membership,
        "role": _role,
        "availability": _availability,
        "state": _node_state,
    },
    "task": {
        "id": _id,
        "label": _label,
        "name": _name_prefix,
        "node": _task_node,
        "service": _task_service,
        "desired-state": _desired_state,
    },
    "network": {**_COMMON, "driver": _driver, "scope": _scope, "type": _network_type, "dangling": _dangling},
    "volume": {**_COMMON, "driver": _driver, "dangling": _dangling},
    "secret": {**_COMMON, "name": _name_prefix},
    "config": {**_COMMON, "name": _name_prefix},
    "cluster": {},
}


_MATCH_ALL_KEYS = ("label", "node.label")
"""The filter keys for which an object must match all given values."""


def matches(obj: Object, kind: Kind, filters: Sequence[Filter], view: View) -> bool:
    """Return whether an object matches every filter key: any of the key's values, or all of them for labels."""
    return _passing(kind, filters, view)(obj)


def _passing(kind: Kind, filters: Sequence[Filter], view: View) -> Callable[[Object], bool]:
    check_filters(kind, filters)
    by_key: dict[str, dict[str, None]] = {}
    for item in filters:
        by_key.setdefault(item.key, {})[item.value] = None
    table = _FILTERS[kind]
    return lambda obj: all(
        (all if key in _MATCH_ALL_KEYS else any)(
            table[key](obj, value, view) for value in _plausible(obj, table[key], values, view)
        )
        for key, values in by_key.items()
    )


def _plausible(obj: Object, matcher: Matcher, values: Collection[str], view: View) -> Iterable[str]:
    """Narrow a filter's values to those that could match, so that many ids or names cost no more than a few."""
    if len(values) == 1:
        return values
    if matcher is _id:
        texts = [obj.id]
    elif matcher is _name_prefix:
        texts = [display_name(obj), obj.name if isinstance(obj, Task) else ""]
    elif matcher is _task_service and isinstance(obj, Task):
        service = view.get(Service, obj.service_id)
        texts = [obj.service_id, service.spec.name if service else obj.service_name]
    elif matcher is _task_node and isinstance(obj, Task):
        texts = [obj.node_id, display_name(node) if (node := view.node(obj.node_id)) else ""]
    else:
        return values
    return filter(values.__contains__, chain(texts, [""], *map(accumulate, texts)))


def resolve_self(filters: Sequence[Filter], node_id: str) -> tuple[Filter, ...]:
    """Return the filters with `node=self` replaced by the id of the manager that received the request."""
    return tuple(
        replace(each, value=node_id) if (each.key, each.value) == ("node", "self") else each
        for each in filters
    )


def has_filter(kind: Kind, key: str) -> bool:
    """Return whether objects of the kind can be filtered by `key`."""
    return key in _FILTERS[kind]


def check_filters(kind: Kind, filters: Sequence[Filter]) -> None:
    """Raise Invalid for a filter key that the kind does not support."""
    for item in filters:
        if not has_filter(kind, item.key):
            advice = (
                f"use one of {', '.join(_FILTERS[kind])}" if _FILTERS[kind] else "they cannot be filtered"
            )
            raise Invalid(f"invalid filter {item.key!r} for {kind}s: {advice}")


def select(view: View, kind: Kind, filters: Sequence[Filter]) -> list[Object]:
    """Return the matching objects, including removed ones, in display order."""
    found = _candidates(view, kind, filters)
    return sorted(filter(_passing(kind, filters, view), found) if filters else found, key=_order)


def _candidates(view: View, kind: Kind, filters: Sequence[Filter]) -> Sequence[Object]:
    """Return the objects that could match. Tasks filtered by service id come from an index, without a scan."""
    ids = {each.value for each in filters if kind == "task" and each.key == "service"}
    if ids and all(view.get(Service, id) and not view.by_name(Service, id) for id in ids):
        return [task for id in ids for task in view.tasks_of_service(id)]
    return objects(view, kind)


def counts(view: View, service: Service) -> TaskCounts:
    found = count_tasks(service, [*view.tasks_of_service(service.id)])
    return TaskCounts(running=found.running, desired=found.desired, completed=found.completed)


def stack_sizes(services: Sequence[Object]) -> tuple[StackSize, ...]:
    found = Counter(stack_of(each) for each in services)
    return tuple(StackSize(name=name, services=count) for name, count in sorted(found.items()))


PAGE_SIZE = 5_000
"""The number of objects per page of a list response. Each is a few kilobytes."""
CONFIG_PAGE_SIZE = 20
"""The number of configs per page of a list response. Each can be up to 1 MiB."""


def page(found: Sequence[Object], kind: Kind, after: str | None) -> tuple[Sequence[Object], str]:
    """Return the page of a sorted list that follows the cursor `after`, and the cursor for the next page (see
    ListRequest). An object created or removed between pages appears in its sorted position or not at all."""
    if after is None:
        return found, ""
    try:
        start = bisect_right(found, tuple(json.loads(after)), key=_order) if after else 0
    except ValueError, TypeError:
        raise Invalid(f"{after!r} is not a valid page cursor") from None
    part = found[start : start + (CONFIG_PAGE_SIZE if kind == "config" else PAGE_SIZE)]
    more = start + len(part) < len(found)
    return part, json.dumps(_order(part[-1])) if more else ""


def _order(obj: Object) -> tuple[str, int, float, str]:
    if isinstance(obj, Task):
        return (obj.service_name, obj.slot, -obj.meta.created_at, obj.id)
    return (display_name(obj), 0, 0.0, obj.id)


def cluster_of(view: View) -> Cluster:
    if view.cluster is None:
        raise NotFound("the cluster is still initializing: try again in a moment")
    return view.cluster
