"""Describe cluster events for the web UI's timeline.

A task is updated often, so only changes of its state are shown. For any other object, the formatter describes what
changed by comparing the object with the last version that it saw.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from pyswarm.api import EventMessage, ObjectBox
from pyswarm.api.control import unbox
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Cluster,
    Config,
    Network,
    Node,
    NodeState,
    Object,
    Secret,
    Service,
    Task,
    TaskState,
    UpdateStatus,
    Volume,
)
from pyswarm.objects.abridged import abridged
from pyswarm.plumbing.message import own_fields
from pyswarm.rules.services import spec_diff
from pyswarm.rules.tasks.states import WENT_WRONG
from pyswarm.rules.volumes.volume_state import failing, move_outcome, on_its_way
from pyswarm.specs import IMAGE_LABEL
from pyswarm.status.codes import Code
from pyswarm.status.reasons import update_state

Tone = Literal["good", "busy", "bad", "idle"]
Description = tuple[str, Tone]
_STEPS = {
    TaskState.NEW: "was created",
    TaskState.ASSIGNED: "was assigned to a node",
    TaskState.PREPARING: "is being prepared",
    TaskState.STARTING: "is starting",
    TaskState.RUNNING: "is running",
    TaskState.COMPLETE: "completed",
    TaskState.SHUTDOWN: "stopped",
    TaskState.FAILED: "failed",
    TaskState.REJECTED: "was rejected",
    TaskState.ORPHANED: "was lost with its node",
}
_ACTIONS: dict[str, Description] = {
    "create": ("was created", "good"),
    "remove": ("was removed", "idle"),
    "exec": ("was sent a command", "idle"),
    "attach": ("was attached to", "idle"),
    "copy-from": ("was asked for files", "idle"),
    "copy-to": ("was sent files", "idle"),
    "rm": ("removal was requested", "idle"),
    "prune": ("pruning was requested", "idle"),
}
_PARTS_OF_A_DEPLOY = (
    "revision",
    "stackorder",
    "bundle",
    "imagewatch",
    "moment",
    "definition",
    "definitionfile",
)
_SETTINGS = {"endpoint": "ports", "env": "environment", "args": "command", "force_update": "restart count"}
_SAID_OTHERWISE = (("task", "container", "image"), ("labels", IMAGE_LABEL), ("mode", "replicas"))


@dataclass(slots=True)
class EventFormatter:
    """Turns cluster events into text for the web UI's timeline. Pass the events in order, because each object is
    compared with its previous version."""

    _known: dict[str, Object] = field(default_factory=dict[str, Object])
    _abridged: set[str] = field(default_factory=set[str])
    """The ids of the known objects that came from the stored history."""

    def format(self, event: EventMessage) -> dict[str, Any] | None:
        """Return the entry for this event in the web UI's timeline, or None if the event is not worth showing."""
        if event.action in ("exists", "synced"):
            return None
        if event.kind in _PARTS_OF_A_DEPLOY:
            return None
        if event.kind == "user" or event.object == ObjectBox():
            description = _ACTIONS.get(event.action, ("was changed", "busy"))
            return _line(event, event.id, description, list(filter(None, (event.stack, event.node))))
        obj = unbox(event.object)
        before = self._known.get(obj.id)
        self._known[obj.id] = obj
        partly_known = obj.id in self._abridged
        obj = abridged(obj) if partly_known else obj
        self._abridged.discard(obj.id)
        if event.abridged and event.action != "remove":
            self._abridged.add(obj.id)
        if event.action == "remove":
            del self._known[obj.id]
            description = None if isinstance(obj, Task) else ("was removed", "idle")
        else:
            description = _describe(obj, before, created=event.action == "create")
            if partly_known and event.by and not isinstance(obj, Task):
                description = description or ("was changed", "busy")
        if isinstance(obj, Task) and obj.status.state == TaskState.ASSIGNED and description is not None:
            node = self._known.get(obj.node_id)
            description = (
                (f"was assigned to {node.description.hostname}", "idle")
                if isinstance(node, Node)
                else description
            )
        return None if description is None else _line(event, obj.id, description, _related_objects(obj))


def _line(event: EventMessage, id: str, description: Description, related: list[str]) -> dict[str, Any]:
    task = event.object.task
    return {
        **({"log": True} if task is not None and task.status.state == TaskState.FAILED else {}),
        "time": round(event.time, 3),
        "kind": event.kind,
        "id": id,
        "name": event.name,
        "said": description[0],
        "tone": description[1],
        "by": event.by,
        "about": related,
    }


def _related_objects(obj: Object) -> list[str]:
    """Return the service id, node id and stack name that `obj` belongs to, where it has them. They are used to filter
    events."""
    match obj:
        case Task():
            return [obj.service_id, obj.node_id, stack_of(obj)]
        case Service() | Network() | Volume() | Secret() | Config():
            return [stack_of(obj)]
        case _:
            return []


def _describe(obj: Object, before: Object | None, *, created: bool) -> Description | None:
    match obj:
        case Task():
            return _task(obj, before if isinstance(before, Task) else None)
        case Service():
            if created:
                return f"was created: {_image(obj)}", "good"
            return _service(obj, before if isinstance(before, Service) else None)
        case Node():
            return _node(obj, before if isinstance(before, Node) else None)
        case Volume() if isinstance(before, Volume) and before.spec == obj.spec:
            return _volume(obj, before)
        case Volume() | Network() | Secret() | Config():
            if created:
                return "was created", "good"
            same = before is not None and before.spec == obj.spec  # pyright: ignore[reportAttributeAccessIssue]  # of one kind
            return None if same else ("was changed", "busy")
        case Cluster():
            return (
                ("was created", "good")
                if created
                else _cluster(obj, before if isinstance(before, Cluster) else None)
            )
        case _:
            return None


def _cluster(cluster: Cluster, before: Cluster | None) -> Description | None:
    """Describe a change to the cluster's settings. Only the names of the changed settings are given, because some
    values are secret keys."""
    if before is None:
        return "settings or certificates changed", "busy"
    changed = [
        part.name.replace("_", " ")
        for part in own_fields(cluster.spec)
        if getattr(cluster.spec, part.name) != getattr(before.spec, part.name)
    ]
    if changed:
        return f"settings changed: {', '.join(changed)}", "busy"
    return "certificates, keys or join tokens changed", "busy"


def _task(task: Task, before: Task | None) -> Description | None:
    status, previous = task.status, before.status if before is not None else None
    if previous is not None and previous.state == status.state:
        if status.health == "unhealthy" and previous.health != "unhealthy":
            return "is unhealthy", "bad"
        if status.err and status.err != previous.err and status.state < TaskState.RUNNING:
            return f"is pending: {status.err}", "bad"
        return None
    step = _STEPS.get(status.state)
    if step is None:
        return None
    code = f"exit code {status.exit_code}" if status.exit_code else ""
    reason = status.err or code if status.state in WENT_WRONG else ""
    tone: Tone = (
        "bad" if status.state in WENT_WRONG else "good" if status.state == TaskState.RUNNING else "idle"
    )
    return f"{step}: {reason}" if reason else step, tone


def _service(service: Service, before: Service | None) -> Description | None:
    status = service.update_status
    previous = before.update_status if before is not None else None
    updating = status is not None and status.state == "updating"
    if status is not None and not updating and (previous is None or previous.state != status.state):
        return _update(status)
    if before is None:
        return "was changed", "busy"
    description = list(_differences(service, before))
    return (", ".join(description), "busy") if description else None


def _update(status: UpdateStatus) -> Description:
    state = (
        status.state.replace("_", " ") if status.state.startswith("rollback") else f"update {status.state}"
    )
    if status.state in ("completed", "rollback_completed"):
        return state, "good"
    found = update_state(status)
    if found is not None and found.code in (Code.ROLLBACK_REQUESTED, Code.ROLLING_BACK):
        return state, "busy"
    cause = found.causes[0] if found is not None and found.causes else found
    return f"{state}: {cause}" if cause else state, "bad"


def _differences(service: Service, before: Service) -> Iterator[str]:
    old, new = before.spec, service.spec
    if old.task.container.image != new.task.container.image:
        yield f"image {_image(before)} → {_image(service)}"
    if before.replicas != service.replicas:
        yield f"replicas {before.replicas} → {service.replicas}"
    if new.cron and before.schedule_paused != service.schedule_paused:
        yield "schedule paused" if service.schedule_paused else "schedule resumed"
    paths = (change.parts for change in spec_diff.diff(old, new) if change.parts not in _SAID_OTHERWISE)
    if settings := dict.fromkeys(map(_name_setting, paths)):
        yield f"{', '.join(settings)} changed"


def _name_setting(path: Sequence[str]) -> str:
    """Return the name of the setting that a field of a service's spec belongs to."""
    name = next((part for part in path if part not in ("task", "container")), "task")
    return _SETTINGS.get(name, name.replace("_", " "))


def _image(service: Service) -> str:
    """Return the image name with a shortened digest."""
    name, pinned, digest = service.spec.task.container.image.partition("@sha256:")
    return f"{name} ({digest[:8]})" if pinned else name


def _volume(volume: Volume, before: Volume) -> Description | None:
    for operation, reason in failing(volume).items() - failing(before).items():
        return f"{operation} failed: {reason}", "bad"
    if volume.started_from not in (0.0, before.started_from):
        return "failed over to a copy", "bad"
    if volume.move is not None and before.move is None:
        return f"is {on_its_way(volume)}", "busy"
    if before.move is not None and volume.move is None:
        if volume.trouble or volume.node_id != before.move.to:
            return f"was not {move_outcome(before.move)}: {volume.trouble}".rstrip(": "), "bad"
        return f"was {move_outcome(before.move)}", "good"
    return ("was backed up", "good") if volume.backups.at != before.backups.at else None


def _node(node: Node, before: Node | None) -> Description | None:
    if before is None:
        return ("joined", "good") if node.status.state != NodeState.DOWN else ("is down", "bad")
    if before.status.state != node.status.state:
        down = node.status.state == NodeState.DOWN
        reason = f": {node.status.message}" if down and node.status.message else ""
        return f"is {node.status.state.name.lower()}{reason}", "bad" if down else "good"
    if before.spec.availability != node.spec.availability:
        return f"availability {before.spec.availability} → {node.spec.availability}", "busy"
    if before.role != node.role:
        return f"became a {node.role}", "busy"
    is_leader = node.manager_status is not None and node.manager_status.leader
    was_leader = before.manager_status is not None and before.manager_status.leader
    if is_leader and not was_leader:
        return "became the leader", "good"
    return ("labels changed", "idle") if before.spec != node.spec else None
