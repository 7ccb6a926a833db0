"""Keep a copy of the cluster's state up to date from the control API's events, and send it to browsers.

Each message to a browser has only the latest version of the objects that changed since the previous message. A slow
browser therefore needs no queue and does not delay the others. The problems and advice that are sent with the objects
come from the same functions as the output of `pyswarm status` and `pyswarm why`.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from sys import intern
from typing import Any, cast

from pyswarm.api import EventMessage
from pyswarm.api.control import unbox
from pyswarm.client import Client
from pyswarm.diagnosis import explanations, stacks
from pyswarm.errors import PyswarmError
from pyswarm.objects import (
    KINDS,
    Cluster,
    Finding,
    Node,
    Object,
    Service,
    Task,
    Volume,
    kind_of,
)
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import Background, run_concurrently
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.domains.addresses import Entrance
from pyswarm.rules.domains.descriptions import has_domains
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.nodes.drains import describe_drain
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.volume_state import with_settings
from pyswarm.status.wording import MOVE_STEPS
from web.views import dismissal, fixes, summaries
from web.views.databases import describe_database
from web.views.fixes import Fix
from web.views.serialize import brief
from web.views.stack_summaries import Releases, StackSummaries
from web.views.volume_uses import describe_use

log = logging.getLogger(__name__)

BATCH_DELAY = 0.04
"""Seconds for which changes are batched into one message."""
RETRY_DELAY = 1.0
"""Seconds to wait before retrying when the managers do not answer."""
TEXT_REFRESH = 10.0
"""Seconds between refreshes of texts that contain a duration ("for 3 minutes")."""
PATHS_REFRESH = 3.0
"""Seconds between requests for the paths between nodes, whose changes cause no events."""
_NO_PATHS = PathMap({}, {})
RELEASES_REFRESH = 2.0
"""Seconds between requests for revisions, domains and repositories, whose changes cause no events."""
STACKS_DELAY = 0.25
"""Seconds for which changes are batched into one summary of a stack, which reads all of the stack's tasks."""
LINGER = 5.0
"""Seconds to keep following events after the last browser has left, so that a reload is fast."""
SIGN_IN_TIMEOUT = 60.0
"""Seconds to follow events for a user who has just been given a sign-in link."""


Ref = tuple[str, str]
"""Identifies a cluster object: (kind, id)."""


@dataclass(frozen=True, slots=True)
class Status:
    """The status of a service, node or volume."""

    progress: Mapping[str, Any] | None
    answer: explanations.Answer | None
    """The diagnosis of the object's problem, as in `pyswarm why`; None if the object is healthy."""
    fixes: Sequence[Fix] = ()
    summary: stacks.ServiceSummary | None = None
    notice: Sequence[str] = ()
    """Sentences about a healthy service or node that needs attention, as after a rollback or a failed drain."""
    minor: bool = False
    """Whether the problem is minor: a service that is still converging, or a node that has only a warning."""
    fingerprint: dismissal.Fingerprint | None = None
    """Identifies the problem if users may dismiss it."""
    paths_down: int = 0
    """The number of a node's paths that are down."""
    database: Mapping[str, object] | None = None
    use: Mapping[str, object] | None = None
    """A volume's `display_name`, `services` and `is_kept`."""


class Viewer:
    """The changes that one browser has not received yet."""

    def __init__(self) -> None:
        self.needs_snapshot = True
        """Whether the browser must discard its state."""
        self.refs: set[Ref] = set()
        self.statuses: set[Ref] = set()
        self.lost: str | None = None
        """A change in the web server's connection to the managers that this browser has not been sent yet: the error
        text if the managers became unreachable, "" if they are reachable again, or None if nothing changed.
        """
        self.wakeup = asyncio.Event()


class Watch:
    """A live copy of the cluster's state, shared by all users who may see the same objects.

    It is kept only while a browser is connected.
    """

    def __init__(self, client: Client, clock: Clock, entrance: Entrance) -> None:
        self._client = client
        self._entrance = entrance
        self._clock = clock
        self._objects: dict[str, dict[str, Object]] = {}
        self._tasks: dict[str, dict[str, Task]] = {}
        """The tasks, by service id and then by task id."""
        self._statuses: dict[Ref, Status] = {}
        self._paths = _NO_PATHS
        """The paths between nodes, while any is down."""
        self._outages: Mapping[str, Sequence[Finding]] = {}
        self._stacks = StackSummaries(entrance)
        """Browsers get each summary as an object of the kind "stack"."""
        self._stale_stacks: set[str] = set()
        self._viewers: set[Viewer] = set()
        self._stale: set[Ref] = set()
        """The objects whose status must be recomputed."""
        self._background = Background()
        self._following: asyncio.Task[None] | None = None
        self._lost = ""
        self._synced = False

    # ------------------------------------------------------------------------------ sending to browsers

    @property
    def idle(self) -> bool:
        """Whether the watch has stopped and holds no state."""
        return self._following is None

    def begin(self, timeout: float = LINGER) -> None:
        """Start following the cluster's events in advance, for a browser that is about to connect.

        If no browser is connected after `timeout` seconds, stop again.
        """
        if self._following is None:
            self._following = self._background.start(self._follow(), "following events")
            asyncio.get_running_loop().call_later(timeout, self._stop_if_unused)

    async def messages(self) -> AsyncGenerator[dict[str, Any]]:
        """Yield the messages for one browser."""
        async with self._viewer() as viewer:
            while True:
                await viewer.wakeup.wait()
                if not viewer.needs_snapshot:
                    await asyncio.sleep(BATCH_DELAY)
                yield self._message(viewer)

    @asynccontextmanager
    async def _viewer(self) -> AsyncGenerator[Viewer]:
        viewer = Viewer()
        self._viewers.add(viewer)
        self.begin()
        if self._synced:
            self._queue_snapshot(viewer)
        try:
            yield viewer
        finally:
            self._viewers.discard(viewer)
            if not self._viewers:
                asyncio.get_running_loop().call_later(LINGER, self._stop_if_unused)

    def _stop_if_unused(self) -> None:
        """Stop following events and drop the state, unless a browser is connected."""
        if self._viewers or self._following is None:
            return
        self._following.cancel()
        self._following = None
        self._stacks.set_releases(Releases())
        self._forget()

    async def close(self) -> None:
        await self._background.end()

    def _message(self, viewer: Viewer) -> dict[str, Any]:
        """Return the viewer's pending changes and mark them as sent."""
        message: dict[str, Any] = {"now": self._clock.now()}
        if viewer.needs_snapshot and self._synced:
            message["snapshot"] = True
            viewer.needs_snapshot = False
        put: dict[str, list[Any]] = {}
        removed: dict[str, list[str]] = {}
        for kind, id in sorted(viewer.refs):
            obj = self._objects.get(kind, {}).get(id)
            if obj is not None:
                put.setdefault(kind, []).append(brief(obj))
            elif kind == "stack" and id in self._stacks.by_name:
                put.setdefault(kind, []).append(self._stacks.by_name[id])
            else:
                removed.setdefault(kind, []).append(id)
        status = {
            f"{kind}/{id}": _serialize_status(self._statuses.get((kind, id)))
            for kind, id in sorted(viewer.statuses)
        }
        for name, value in (("put", put), ("gone", removed), ("status", status)):
            if value:
                message[name] = value
        if viewer.lost is not None:
            message["lost"] = viewer.lost
        viewer.refs, viewer.statuses, viewer.lost = set(), set(), None
        viewer.wakeup.clear()
        return message

    def _queue_snapshot(self, viewer: Viewer) -> None:
        viewer.needs_snapshot = True
        viewer.refs = {(kind, id) for kind, found in self._objects.items() for id in found}
        viewer.refs |= {("stack", name) for name in self._stacks.by_name}
        viewer.statuses = set(self._statuses)
        viewer.lost = self._lost or viewer.lost
        viewer.wakeup.set()

    # ------------------------------------------------------------------------------ following the managers

    async def _follow(self) -> None:
        while True:
            try:
                await self._listen()
            except PyswarmError as error:
                log.info("cannot reach the managers: %s", error)
                self._set_connection_error(str(error))
            except Exception as error:
                log.exception("reading the cluster's event stream failed unexpectedly; retrying")
                self._set_connection_error(f"{type(error).__name__}: {error}")
            await asyncio.sleep(RETRY_DELAY)

    def _set_connection_error(self, text: str) -> None:
        self._lost = text
        for viewer in self._viewers:
            viewer.lost = text
            viewer.wakeup.set()

    async def _listen(self) -> None:
        events = cast("AsyncGenerator[EventMessage]", self._client.events(snapshot=True, brief=True))
        async with aclosing(events), run_concurrently(self._refresh_durations()):
            fresh: list[Object] = []
            async for event in events:
                if event.action == "synced":
                    self._load_snapshot(fresh)
                    fresh.clear()
                    break
                for kind in KINDS:
                    fresh += getattr(event.found, f"{kind}s", ())
            async with run_concurrently(self._follow_paths(), self._follow_releases()):
                async for event in events:
                    self._apply(event)

    async def _follow_paths(self) -> None:
        while True:
            nodes = list(cast("dict[str, Node]", self._objects.get("node", {})).values())
            with suppress(PyswarmError):  # the event stream reports a lost connection
                self._set_paths(await fetch_paths(self._client, nodes))
            await asyncio.sleep(PATHS_REFRESH)

    def _set_paths(self, paths: PathMap) -> None:
        self._outages = paths.outages()
        before, self._paths = self._paths, paths if self._outages else _NO_PATHS
        if self._paths != before:
            self._mark_stale({ref for ref in self._statuses if ref[0] != "volume"})

    async def _follow_releases(self) -> None:
        while True:
            with suppress(PyswarmError):  # the event stream reports a lost connection
                await self._fetch_releases()
            await asyncio.sleep(RELEASES_REFRESH)

    async def _fetch_releases(self) -> None:
        services = cast("dict[str, Service]", self._objects.get("service", {})).values()
        releases = Releases(
            domains=await self._client.domains() if has_domains(None, services) else (),
            revisions=await self._client.revisions(),
            repositories=await self._client.git_sources(),
            previews=await self._client.previews(),
        )
        self._mark_stacks_stale(self._stacks.set_releases(releases))

    def _forget(self) -> None:
        self._objects, self._tasks, self._statuses, self._synced = {}, {}, {}, False
        self._paths, self._outages = _NO_PATHS, {}
        self._stacks.clear()

    def _load_snapshot(self, found: Sequence[Object]) -> None:
        """Replace the state with a full snapshot."""
        self._forget()
        for obj in found:
            self._store(obj)
        self._synced, self._lost = True, ""
        self._compute_status(
            {(kind, id) for kind in ("node", "service", "volume") for id in self._objects.get(kind, {})}
        )
        self._refresh_stacks()
        for viewer in self._viewers:
            viewer.lost = ""
            self._queue_snapshot(viewer)

    def _store(self, obj: Object) -> None:
        kind = kind_of(obj)
        if isinstance(obj, Task):
            obj = self._with_spec(obj)
            self._tasks.setdefault(obj.service_id, {})[obj.id] = obj
        self._objects.setdefault(kind, {})[obj.id] = obj

    def _with_spec(self, task: Task) -> Task:
        """Return the task with its `spec` filled in from its service, if the task runs the service's current spec
        version.

        The managers send such tasks without a spec. The task needs its own reference to the spec, so that it can still
        be compared with the service after a service update. The spec is not copied, so thousands of tasks share one
        object.
        """
        service = self._objects.get("service", {}).get(task.service_id)
        if not isinstance(service, Service) or service.spec_version != task.spec_version:
            return task
        name = service.spec.name
        return replace(
            task,
            spec=service.spec.task,
            service_id=service.id,
            service_name=name,
            node_id=intern(task.node_id),
        )

    def _apply(self, event: EventMessage) -> None:
        obj = unbox(event.object)
        kind = kind_of(obj)
        if isinstance(obj, Service):
            before = cast("Service | None", self._objects.get(kind, {}).get(obj.id))
            if event.action == "remove" or before is None or before.spec.task != obj.spec.task:
                self._mark_stale(
                    {("volume", id) for id in self._objects.get("volume", {})}
                )  # for their users
        if event.action == "remove":
            self._objects.get(kind, {}).pop(obj.id, None)
            self._statuses.pop((kind, obj.id), None)
            if isinstance(obj, Task):
                self._tasks.get(obj.service_id, {}).pop(obj.id, None)
        else:
            self._store(obj)
        for viewer in self._viewers:
            viewer.refs.add((kind, obj.id))
            viewer.wakeup.set()
        if isinstance(obj, Task):
            self._mark_stale({("service", obj.service_id)})
        elif isinstance(obj, (Service, Volume)):
            self._mark_stale({(kind, obj.id)})
            if event.action == "remove":
                self._mark_stacks_stale(self._stacks.depending_on(obj))
            if (
                event.action != "update"
            ):  # a scheduled job may depend on it, and has no task that would change
                self._mark_stale(
                    {
                        ref
                        for ref, status in self._statuses.items()
                        if status.summary and status.summary.schedule
                    }
                )
        elif isinstance(obj, Node):
            self._mark_stale({(kind, obj.id), *(("service", id) for id in self._objects.get("service", {}))})

    # ------------------------------------------------------------------------------ computing status

    def _mark_stale(self, refs: set[Ref]) -> None:
        """Schedule the statuses of the objects in `refs` to be recomputed after a short delay.

        A deploy changes many tasks at once, and the delay lets one recomputation cover all those changes.
        """
        if not self._stale:
            asyncio.get_running_loop().call_later(BATCH_DELAY / 2, self._refresh_stale)
        self._stale |= refs

    def _refresh_stale(self) -> None:
        stale, self._stale = self._stale, set()
        self._compute_status(stale)

    async def _refresh_durations(self) -> None:
        """Periodically recompute the statuses that depend on the current time, such as those whose text includes a
        duration."""
        while True:
            await asyncio.sleep(TEXT_REFRESH)
            self._mark_stale({ref for ref, status in self._statuses.items() if status.answer is not None})
            self._mark_stale(
                {("volume", id) for id in self._objects.get("volume", {})}
            )  # a copy becomes late

    def _compute_status(self, refs: Collection[Ref]) -> None:
        on: dict[str, list[Task]] = {id: [] for kind, id in refs if kind == "node"}
        for task in cast("dict[str, Task]", self._objects.get("task", {})).values() if on else ():
            if task.node_id in on:
                on[task.node_id].append(task)
        for kind, id in sorted(refs):
            obj = self._objects.get(kind, {}).get(id)
            if isinstance(obj, (Service, Volume)):
                self._mark_stacks_stale(self._stacks.depending_on(obj))
            if isinstance(obj, Service):
                self._set_status((kind, id), self._service_status(obj))
            elif isinstance(obj, Node):
                self._set_status((kind, id), self._node_status(obj, on[id]))
            elif isinstance(obj, Volume):
                self._set_status((kind, id), self._volume_status(obj))

    def _set_status(self, ref: Ref, status: Status) -> None:
        if status == self._statuses.get(ref):
            return
        self._statuses[ref] = status
        for viewer in self._viewers:
            viewer.statuses.add(ref)
            viewer.wakeup.set()

    def _mark_stacks_stale(self, names: set[str]) -> None:
        if names and not self._stale_stacks:
            asyncio.get_running_loop().call_later(STACKS_DELAY, self._refresh_stacks)
        self._stale_stacks |= names

    def _refresh_stacks(self) -> None:
        stale, self._stale_stacks = self._stale_stacks, set()
        if not self._synced:
            return
        cluster = self._cluster(())
        cluster = replace(cluster, volumes=[self._with_settings(volume) for volume in cluster.volumes])
        changed = {("stack", name) for name in self._stacks.refresh(stale, cluster, self._tasks)}
        for viewer in self._viewers if changed else ():
            viewer.refs |= changed
            viewer.wakeup.set()

    def _with_settings(self, volume: Volume) -> Volume:
        record = next(iter(cast("dict[str, Cluster]", self._objects.get("cluster", {})).values()), None)
        return with_settings(volume, record)

    def _volume_status(self, volume: Volume) -> Status:
        answer = explanations.volume(self._with_settings(volume), self._cluster(()))
        services = cast("dict[str, Service]", self._objects.get("service", {})).values()
        progress = {"step": MOVE_STEPS.get(volume.move.step, volume.move.step)} if volume.move else None
        return Status(
            progress,
            None if answer.well else answer,
            fixes.for_volume(volume, answer.health),
            fingerprint=dismissal.for_volume(answer.health),
            use=describe_use(volume, services, self._tasks),
        )

    def _node_status(self, node: Node, tasks: Sequence[Task]) -> Status:
        # A node that is cut off is one problem, and not also one of each other node.
        paths = self._paths if node.id in self._outages else _NO_PATHS
        paths_down = len(paths.outages_of(node.id))
        cluster = replace(self._cluster(tasks), paths=paths)
        answer = explanations.node(node, cluster)
        return Status(
            None,
            None if answer.well else answer,
            fixes.for_node(node),
            minor=answer.health.level == "warning" and not paths_down,
            fingerprint=dismissal.for_node(node, answer.health, paths_down),
            paths_down=paths_down,
            notice=describe_drain(node.drain),
        )

    def _cluster(self, tasks: Sequence[Task]) -> explanations.Snapshot:
        known = Known(
            cast("dict[str, Node]", self._objects.get("node", {})),
            cast("dict[str, Service]", self._objects.get("service", {})),
        )
        volumes = cast("dict[str, Volume]", self._objects.get("volume", {})).values()
        return explanations.Snapshot(
            known=known, tasks=tasks, now=self._clock.now(), volumes=volumes, paths=self._paths
        )

    def _service_status(self, service: Service) -> Status:
        tasks = tuple(self._tasks.get(service.id, {}).values())
        cluster = self._cluster(tasks)
        verdict = stacks.judge_service(service, tasks, cluster)
        summary = stacks.summarize_verdict(verdict, cluster, self._entrance)
        answer = summaries.answer_of(verdict)
        return Status(
            {"running": verdict.progress.running, "desired": verdict.progress.desired},
            None if verdict.is_well else answer,
            fixes.for_service(service, answer.health),
            summary,
            (*answer.said, *answer.todo) if verdict.is_well and verdict.problem else (),
            minor=verdict.is_only_converging,
            fingerprint=dismissal.for_verdict(verdict, cluster.known),
            database=describe_database(service),
        )


def _serialize_status(status: Status | None) -> dict[str, Any] | None:
    """Serialize a status; None for a removed object."""
    if status is None:
        return None
    found: dict[str, Any] = dict(status.use or {})
    if status.progress is not None:
        found["progress"] = {name: value for name, value in status.progress.items() if value}
    if status.summary is not None:
        found["summary"] = summaries.of_service(status.summary)
    if status.answer is not None:
        found["trouble"] = {
            "lines": list(status.answer.said),
            "summary": status.answer.summary,
            "todo": list(status.answer.todo),
            "going": status.minor,
            "log_of": status.answer.log_of,
            "fixes": fixes.with_advice(status.fixes, status.answer),
            "fingerprint": dismissal.serialize(status.fingerprint),
        }
    if status.paths_down:
        found["paths_down"] = status.paths_down
    if status.database:
        found["database"] = status.database
    if status.notice:
        found["notice"] = status.notice
    return found
