"""Converts cluster changes to Docker events: those of Swarm objects, and container events, which derive from task
states. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from signal import SIGKILL, SIGTERM
from typing import Any

from engine_api.containers.view import Container, labels
from pyswarm.api import EventMessage
from pyswarm.docker import container_state
from pyswarm.docker.filters import Filters, by_key, met
from pyswarm.docker.labels import carries
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Network, Node, NodeState, Object, Service, Task, TaskState
from pyswarm.rules.containers.signals import signal_number
from pyswarm.rules.tasks.states import wanted
from pyswarm.specs import Mount

Watched = Mapping[str, str]
"""An object's attributes whose changes are reported in Docker's update events, by name. For example, a change of
`replicas` is reported as `replicas.old` and `replicas.new`."""
Message = dict[str, Any]
NOUNS = ("service", "node", "network", "secret", "config")
_STAGES = ("", "create", "start", "die")
"""A container's lifecycle stages, in order."""
FILTERS = (
    *(
        "config",
        "container",
        "daemon",
        "event",
        "image",
        "label",
        "network",
        "node",
        "plugin",
        "scope",
        "secret",
    ),
    *("service", "type", "volume"),
)


def watched(obj: Object | None) -> Watched:
    """Return the attributes of an object whose changes are reported in Docker events, such as a service's image or a
    node's state."""
    match obj:
        case Service():
            status = obj.update_status
            replicas = {"replicas": str(obj.replicas)} if obj.spec.mode.kind == "replicated" else {}
            return {
                "image": obj.spec.task.container.image,
                **replicas,
                **({"schedule": "paused" if obj.schedule_paused else "active"} if obj.spec.cron else {}),
                "maintenance": "on" if obj.maintenance else "off",
                **({"updatestate": status.state} if status is not None else {}),
                **({"name": obj.spec.name} if workload_of(obj.spec) is RUN else {}),
            }
        case Node():
            manager = obj.manager_status
            of_manager = (
                {"leader": str(manager.leader).lower(), "reachability": manager.reachability}
                if manager
                else {}
            )
            state = "down" if obj.status.state == NodeState.DOWN else obj.status.state.name.lower()
            return {"state": state, "availability": obj.spec.availability, "role": obj.role, **of_manager}
        case Task():
            return {
                "stage": _stage(obj),
                "health": obj.status.health,
                "paused": "yes" if obj.status.paused else "",
                "began": str(obj.status.started_at or ""),
                "signalled": "yes" if not wanted(obj) and not obj.evicted and _stage(obj) == "start" else "",
            }
        case _:
            return {}


def _stage(task: Task) -> str:
    status = task.status
    if not status.container_id:
        return ""
    if container_state.has_ended(status):
        return "die" if status.started_at else "create"
    running = status.state == TaskState.RUNNING or status.started_at
    return "start" if running else "create"


def messages(
    event: EventMessage,
    obj: Object,
    before: Watched | None,
    standalone_services: Mapping[str, Service] | None = None,
    networks: Mapping[str, Network] | None = None,
) -> list[Message]:
    """Convert one change of the cluster object `obj` to Docker events.

    `before` is the result of `watched` for the object before the change, or None if that is unknown.
    `standalone_services` maps ids to the services that represent standalone (`docker run`) containers.
    `networks` maps ids to networks.
    """
    if isinstance(obj, Task):
        service = (standalone_services or {}).get(obj.service_id)
        if workload_of(obj) is RUN and service is None:
            return []  # a leftover task of a container that is already removed
        return _container_events(event, Container(task=obj, service=service), before, networks or {})
    if isinstance(obj, Service) and workload_of(obj.spec) is RUN:
        return _standalone_events(event, obj, before)
    if event.kind not in NOUNS or (isinstance(obj, Network) and event.action == "update"):
        return []
    changes = _changed(before, watched(obj)) if event.action == "update" and before is not None else {}
    if event.action == "update" and isinstance(obj, Node) and not changes:
        return []  # only heartbeat data changed
    if isinstance(obj, Network) and obj.spec.scope == "local":
        action = "destroy" if event.action == "remove" else event.action
        attributes = {"name": event.name, "type": obj.spec.driver.name}
        return [message("network", action, event.id, attributes, event.time, "local")]
    return [message(event.kind, event.action, event.id, {"name": event.name, **changes}, event.time)]


def _standalone_events(event: EventMessage, service: Service, before: Watched | None) -> list[Message]:
    """Return the create, rename or destroy event for a standalone container's record."""
    container = Container(task=None, service=service)
    previous = (before or {}).get("name", service.spec.name)
    if event.action == "update" and previous != service.spec.name:
        return [container_message(container, "rename", event.time, {"oldName": f"/{previous}"})]
    actions = {"create": "create", "remove": "destroy"}
    action = actions.get(event.action)
    return [container_message(container, action, event.time)] if action else []


def _changed(before: Watched, now: Watched) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, value in now.items():
        if before.get(name, "") != value:
            found |= {f"{name}.old": before[name]} if name in before else {}
            found[f"{name}.new"] = value
    return found


def _container_events(
    event: EventMessage, container: Container, before: Watched | None, networks: Mapping[str, Network]
) -> list[Message]:
    if before is None and event.action == "update":
        return []
    now, previous = watched(container.task), before or {"stage": "", "health": "", "paused": "", "began": ""}
    stages = _STAGES[_STAGES.index(previous["stage"]) + 1 : _STAGES.index(now["stage"]) + 1]
    if (previous["stage"], now["stage"]) == ("die", "start"):  # it has outlasted its node's outage
        stages = ("start",)
    signalled = bool(previous.get("signalled"))
    actions = [action for stage in stages for action in _steps(container, stage, signalled=signalled)]
    if now["signalled"] and not signalled:
        actions.append("kill")
    if previous["stage"] == now["stage"] == "start" and previous["began"] != now["began"]:
        actions += ["kill", "die", "stop", "start", "restart"]
    if now["health"] not in ("", "starting", previous["health"]):
        actions.append(f"health_status: {now['health']}")
    if now["paused"] != previous["paused"] and now["stage"] == "start":
        actions.append("pause" if now["paused"] else "unpause")
    events = [
        each for action in actions for each in _with_related_events(container, action, networks, event.time)
    ]
    if event.action == "remove" and now["stage"] == "start":
        events += _removal_events(container, networks, event.time, signalled=signalled or "kill" in actions)
    if event.action == "remove" and now["stage"] and container.service is None:
        events.append(container_message(container, "destroy", event.time))
    return events


def _removal_events(
    container: Container, networks: Mapping[str, Network], time: float, *, signalled: bool
) -> list[Message]:
    """Return the Docker events for the exit of a container whose record was deleted before its exit code was reported.
    `signalled` means that its `kill` event was already sent.

    The exit code is derived from the signal that the container is assumed to have died of: SIGKILL for a standalone
    (`docker run`) container, and the configured stop signal for a Swarm service's container."""
    assert container.task is not None, "a container that ran has a task"
    signal = SIGKILL if container.service is not None else _stop_signal(container)
    task = replace(container.task, status=replace(container.status, exit_code=128 + signal))
    kill = [] if signalled else [container_message(container, "kill", time, {"signal": f"{signal:d}"})]
    return [*kill, *_with_related_events(replace(container, task=task), "die", networks, time)]


def _stop_signal(container: Container) -> int:
    """Return the number of the container's stop signal, or SIGKILL for a standalone container that is being removed."""
    if container.service is not None and container.service.pending_delete:
        return SIGKILL
    with suppress(Invalid):
        return signal_number(container.spec.container.stop_signal)
    return SIGTERM


def _with_related_events(
    container: Container, action: str, networks: Mapping[str, Network], time: float
) -> list[Message]:
    """Return a container event, preceded by the volume and network events that go with it."""
    before: list[Message] = []
    if action == "start":
        before = [*_volumes(container, "mount", time), *_network_events(container, networks, "connect", time)]
    if action == "die":
        before = [
            *_network_events(container, networks, "disconnect", time),
            *_volumes(container, "unmount", time),
        ]
    return [*before, container_message(container, action, time)]


def _network_events(
    container: Container, networks: Mapping[str, Network], action: str, time: float
) -> list[Message]:
    """Return the events for the networks that a container connects to or disconnects from."""
    attachments = container.task.networks if container.task is not None else ()
    known = [
        networks[attachment.network_id] for attachment in attachments if attachment.network_id in networks
    ]
    return [message("network", action, each.id, membership(each, container), time, "local") for each in known]


def _volumes(container: Container, action: str, time: float) -> list[Message]:
    """Return the events for the volumes that a container mounts or unmounts."""
    return [
        message("volume", action, mount.source, _mount_attributes(mount, container, action), time, "local")
        for mount in container.spec.container.mounts
        if mount.type == "volume" and mount.source
    ]


def membership(network: Network, container: Container) -> Mapping[str, str]:
    """Return the attributes of a network connect or disconnect event."""
    return {"container": container.docker_id, "name": network.spec.name, "type": network.spec.driver.name}


def _mount_attributes(mount: Mount, container: Container, action: str) -> Mapping[str, str]:
    attributes = {"container": container.docker_id, "driver": "local"}
    if action == "unmount":
        return attributes
    return {
        **attributes,
        "destination": mount.target,
        "propagation": "",
        "read/write": str(not mount.read_only).lower(),
    }


def _steps(container: Container, stage: str, *, signalled: bool) -> Sequence[str]:
    """Return Docker's event actions for a container entering a lifecycle stage. `signalled` means that its `kill` event
    was already sent."""
    status = container.status
    if stage == "create" and container.service is not None:
        return ()  # its create event was sent when its record was created
    if stage != "die":
        return (stage,)
    stopped = status.state == TaskState.SHUTDOWN
    return (
        *(("kill",) if stopped and not signalled else ()),
        *(("oom",) if status.oom_killed else ()),
        "die",
        *(("stop",) if stopped else ()),
    )


def container_message(
    container: Container, action: str, time: float, extra: Mapping[str, str] | None = None
) -> Message:
    """Build a Docker event for a container. It includes the legacy top-level fields `status`, `id` and `from`, which
    tools that watch containers still read."""
    image = container.spec.container.image.partition("@")[0]
    status = container.status
    ran = max(0, int((status.finished_at or time) - status.started_at))
    restarted = status.exit_code is None and not container_state.has_ended(status)
    exit_code = status.previous_exit_code if restarted else container_state.exit_code(status)
    code = {"exitCode": str(exit_code), "execDuration": str(ran)} if action == "die" else {}
    signal = {"signal": f"{_stop_signal(container):d}"} if action == "kill" else {}
    attributes = {
        **labels(container),
        "image": image,
        "name": container.name,
        **code,
        **signal,
        **(extra or {}),
    }
    event = message("container", action, container.docker_id, attributes, time, "local")
    return {"status": action, "id": container.docker_id, "from": image, **event}


def message(
    kind: str, action: str, id: str, attributes: Mapping[str, str], time: float, scope: str = "swarm"
) -> Message:
    return {
        "Type": kind,
        "Action": action,
        "Actor": {"ID": id, "Attributes": dict(attributes)},
        "scope": scope,
        "time": int(time),
        "timeNano": time_nano(time),
    }


def time_nano(time: float) -> int:
    """Return a Unix time as an event's `timeNano`."""
    return round(time * 1_000_000) * 1000


def checked(filters: Iterable[tuple[str, str]]) -> Filters:
    """Group the filters by key. Raises Invalid for a filter that Docker does not have."""
    return by_key(filters, FILTERS)


def passes(message: Message, filters: Filters) -> bool:
    return met(filters, lambda key, value: _matches(message, key, value))


def _matches(message: Message, key: str, value: str) -> bool:
    if key == "label":
        return carries(message["Actor"]["Attributes"], value)
    if key == "event":
        action = message["Action"]
        return value in (action, action.partition(":")[0])
    if key in ("type", "scope"):
        return message["Type" if key == "type" else "scope"] == value
    actor = message["Actor"]
    if key == "image" and message["Type"] == "container":
        image = actor["Attributes"]["image"]
        return value in (image, image.rpartition(":")[0])
    name = actor["Attributes"].get("name", "")
    return message["Type"] == key and (value == name or actor["ID"].startswith(value))
