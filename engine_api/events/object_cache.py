"""Caches the cluster's objects while their changes are converted to Docker events."""

from dataclasses import replace

from engine_api.containers.view import Container
from engine_api.events.to_json import NOUNS, Message, Watched, message, messages, watched
from pyswarm.api import EventMessage
from pyswarm.api.control import unbox
from pyswarm.client import Client
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Network, Object, Service, Task


class ObjectCache:
    """The last known state of the cluster's objects, needed to describe each change as a Docker event."""

    def __init__(self, node: str = "") -> None:
        """If `node` is set, the containers of other nodes cause no events."""
        self._node = node
        self._watched: dict[str, Watched] = {}
        self._names: dict[str, tuple[str, str]] = {}
        """Kind and name by object id."""
        self._standalone: dict[str, Service] = {}
        """The services that represent standalone containers."""
        self._networks: dict[str, Network] = {}
        self._runs: dict[str, str] = {}
        """The `replica_container` of each task that has one and has reached its node."""
        self.synced = False
        """Whether the initial snapshot is complete, so that any further object is new."""
        self.disconnected = False
        """Whether the event stream from the leader broke after its initial snapshot (the list of all existing objects).
        The reconnected stream sends a new snapshot, which is compared with this cache to find the changes that were
        missed."""
        self._found: set[str] = set()

    async def preload(self, client: Client) -> None:
        """Cache the current standalone containers and networks. They are needed to describe events that are replayed
        from the past."""
        self._standalone = {
            service.id: service for service in await client.services() if workload_of(service.spec) is RUN
        }
        self._networks = {network.id: network for network in await client.networks()}

    def mark_disconnected(self) -> None:
        """Record that the event stream from the leader broke.

        When the stream is reopened, the leader sends all existing objects again. They are then compared with this cache
        to find the changes that were missed."""
        self.disconnected, self._found = self.synced, set()

    def messages(self, event: EventMessage) -> list[Message]:
        """Convert a change to Docker events."""
        if event.action == "synced":
            return self._forget_missing(event.time)
        obj, before = unbox(event.object), self._watched.get(event.id)
        if isinstance(obj, Service) and workload_of(obj.spec) is RUN:
            self._standalone[obj.id] = obj
        if isinstance(obj, Network):
            self._networks[obj.id] = obj
        if isinstance(obj, Task) and obj.replica_container and obj.status.container_id:
            self._runs[obj.id] = obj.replica_container
        if self.disconnected:
            self._found.add(event.id)
        if event.action == "exists" and self.disconnected:
            now = watched(obj)
            changed = before is None or now != before
            event = replace(event, action="create" if before is None else "update")
            converted = messages(event, obj, before, self._standalone, self._networks) if changed else []
        elif event.action == "exists":
            converted = []
        else:
            converted = messages(event, obj, before, self._standalone, self._networks)
        if isinstance(obj, Task) and self._has_other_runs(obj):
            converted = [each for each in converted if each["Action"] not in ("create", "destroy")]
        self._watched[event.id], self._names[event.id] = watched(obj), (event.kind, event.name)
        if event.action == "remove":
            self._forget(event.id)
        return [] if self._is_on_other_node(obj) else converted

    def _has_other_runs(self, task: Task) -> bool:
        """Return whether the task's container exists without this task too."""
        runs = (id for id, container in self._runs.items() if container == task.replica_container)
        return bool(task.replica_container) and any(id != task.id for id in runs)

    def _is_on_other_node(self, obj: Object) -> bool:
        if isinstance(obj, Service) and workload_of(obj.spec) is RUN:
            return self._node not in ("", Container(task=None, service=obj).node)
        return isinstance(obj, Task) and self._node not in ("", obj.node_id)

    def _forget_missing(self, time: float) -> list[Message]:
        """Return removal events for objects that disappeared while there was no leader. Only their names are known."""
        gone = [id for id in self._watched if id not in self._found]
        converted = [
            message(kind, "remove", id, {"name": name}, time)
            for id, (kind, name) in ((id, self._names[id]) for id in gone)
            if kind in NOUNS and id not in self._standalone
        ]
        for id in gone:
            self._forget(id)
        return converted

    def _forget(self, id: str) -> None:
        for known in (self._watched, self._names, self._standalone, self._networks, self._runs):
            known.pop(id, None)
