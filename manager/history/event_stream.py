"""Streams events to clients: the objects that already exist, recent changes, and each new change as it is committed.

Each event names the user who made the change. Recent events come from memory, and older ones from the history."""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice

from manager import query
from manager.auth.rbac import Access, access_of
from manager.auth.redaction import box, redacted
from manager.auth.withholding import Withholding
from manager.core.controller import Controller
from manager.core.state import Changed, View
from manager.history.command_events import COMMAND_KINDS
from manager.history.events import EventHistory
from pyswarm.api import (
    EventMessage,
    EventsRequest,
    Filter,
    ListResponse,
)
from pyswarm.api.control import unbox
from pyswarm.errors import Invalid, Unavailable
from pyswarm.identity.mentions import display_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    KINDS,
    Cluster,
    Config,
    Kind,
    Object,
    Service,
    Task,
    kind_of,
)
from pyswarm.plumbing.clock import Clock
from pyswarm.specs import TaskSpec
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes

EVENT_HISTORY = 2_000
"""The number of recent commits kept in memory, with their whole objects."""
EVENT_HISTORY_BYTES = 64 << 20
"""The most bytes of objects that users wrote which that history, and so any subscriber's queue, may hold."""
EVENT_QUEUE = 2_000
"""The number of commits buffered for a slow subscriber. Beyond that, it is disconnected and must list the objects
again."""
REPLAY_BATCH = 32
"""The number of past commits sent to a subscriber per read of the cluster state."""
EVENTS_PER_MESSAGE = 16
"""Past events are sent together. So many of the largest objects that the store takes still fit into a message."""
Commit = tuple[int, float, tuple[Changed, ...]]
"""One committed transaction: its store revision, its Unix time and the changed objects."""
Entry = tuple[int, float, tuple[Changed, ...] | EventMessage]
"""A commit, or the event of a command on a node in place of the changes."""
Visible = Callable[[Object], bool]
SNAPSHOT_BATCH = 250
"""The number of objects per message when the existing objects are sent to a new subscriber."""
_NO_SPEC = TaskSpec()
_EVENT_KINDS: tuple[Kind, ...] = (
    "service",
    "task",
    "node",
    "network",
    "volume",
    "secret",
    "config",
    "cluster",
)
"""The kinds whose events include the object."""
_RECORD_KINDS = frozenset(KINDS) - frozenset(_EVENT_KINDS)
"""The other kinds. They have events only for users' changes, and without the object, which may hold credentials."""


class Events:
    """Sends each subscriber the changes that it may see."""

    def __init__(
        self, controller: Controller, clock: Clock, stored: EventHistory, withholding: Withholding
    ) -> None:
        self._withholding = withholding
        self._stored = stored
        self._controller = controller
        self._clock = clock
        self._history: deque[Entry] = deque()
        self._history_sizes: deque[int] = deque()
        self._history_bytes = 0
        self._subscribers: set[asyncio.Queue[Entry | None]] = set()
        controller.observe(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        if not self._controller.loaded.is_set():
            return  # a new leader's initial load is not an event
        entry = (revision, self._clock.now(), tuple(changes))
        for changed in changes:
            if changed.by or kind_of(changed.obj) in _EVENT_KINDS:
                self._stored.add(changed, revision, entry[1])
        self._publish(entry, sum(len(to_bytes(changed.obj)) for changed in changes if changed.by))

    def record(self, command: EventMessage) -> None:
        """Publish the event of a command on a node. It gets the next revision, because a client that resumes a stream
        asks for the events after the last commit."""
        event = replace(command, revision=self._controller.state.revision + 1, time=self._clock.now())
        self._stored.add(event, event.revision, event.time)
        self._publish((event.revision, event.time, event), 0)

    def _publish(self, entry: Entry, size: int) -> None:
        self._remember(entry, size)
        for queue in tuple(self._subscribers):
            if queue.qsize() < min(EVENT_QUEUE, len(self._history)):
                queue.put_nowait(entry)
            else:
                self._subscribers.discard(queue)
                while not queue.empty():
                    queue.get_nowait()
                queue.put_nowait(None)

    def _remember(self, entry: Entry, size: int) -> None:
        self._history.append(entry)
        self._history_sizes.append(size)
        self._history_bytes += size
        while len(self._history) > EVENT_HISTORY or self._history_bytes - size > EVENT_HISTORY_BYTES:
            self._history.popleft()
            self._history_bytes -= self._history_sizes.popleft()

    async def stream(self, request: EventsRequest, peer: Peer) -> AsyncIterator[EventMessage]:
        filters = tuple(f for f in request.filters if f.key != "type")
        wanted = {f.value for f in request.filters if f.key == "type"}
        offered: set[str] = {"user", *_RECORD_KINDS, *COMMAND_KINDS} if request.records else {"user"}
        others = offered & wanted if wanted or filters else offered
        kinds = event_kinds(wanted - others, filters) if not wanted or wanted - others else []
        queue: asyncio.Queue[Entry | None] = asyncio.Queue()
        replay: list[Entry] = []
        first_in_memory = (0, 0.0)
        replayed = EventMessage(action="replayed")

        def subscribe(view: View) -> list[EventMessage]:
            nonlocal first_in_memory, replayed
            replayed = replace(replayed, time=self._clock.now(), revision=self._controller.state.revision)
            first_in_memory = (
                self._history[0][:2] if self._history else (replayed.revision + 1, replayed.time)
            )
            self._subscribers.add(queue)
            if request.after:
                replay[:] = (entry for entry in self._history if _is_wanted(request, *entry[:2]))
            if not request.snapshot:
                return []
            return self._existing(
                view, kinds, filters, access_of(view, peer, self._clock.now()), request.brief
            )

        def passed(*entries: Entry) -> Callable[[View], list[EventMessage]]:
            def select(view: View) -> list[EventMessage]:
                access = access_of(view, peer, self._clock.now())
                visible = self._withholding.selector(access, view, filters)
                reported: list[EventMessage] = []
                for revision, time, content in entries:
                    if isinstance(content, EventMessage):
                        events = [content]
                    else:
                        commit = (revision, time, content)
                        reported += matching(commit, kinds, filters, view, visible, request.brief)
                        events = _other_events(commit)
                    reported += (e for e in events if e.kind in others and _may_see(access, e))
                return reported

            return select

        try:
            for message in await self._controller.read_latest(subscribe):
                yield message
            if request.after and request.since:
                select = partial(self._select_stored, kinds, filters, others, peer)
                async for message in self._replay_stored(request, first_in_memory, select):
                    yield message
            while replay:
                past = await self._controller.read_latest(passed(*replay[:REPLAY_BATCH]))
                for message in _as_messages(request, past):
                    yield message
                del replay[:REPLAY_BATCH]
            if request.marked:
                yield replayed
            while (entry := await queue.get()) is not None:
                for message in await self._controller.read_latest(passed(entry)):
                    yield message
            raise Unavailable(
                "events were lost, because they were not read fast enough by the client: subscribe again"
            )
        finally:
            self._subscribers.discard(queue)

    async def _replay_stored(
        self,
        request: EventsRequest,
        before: tuple[int, float],
        select: Callable[[list[EventMessage], View], list[EventMessage]],
    ) -> AsyncIterator[EventMessage]:
        last_signal = self._clock.monotonic()
        async for batch in self._stored.read(request.since, request.until or math.inf, before[0] + 1):
            wanted = [
                event
                for event in batch
                if _is_wanted(request, event.revision, event.time) and (event.revision, event.time) < before
            ]
            for message in _as_messages(request, await self._controller.read(partial(select, wanted))):
                yield message
            if request.marked and self._clock.monotonic() - last_signal > 1:
                last_signal = self._clock.monotonic()
                yield EventMessage(action="replaying")

    def _select_stored(
        self,
        kinds: Sequence[Kind],
        filters: Sequence[Filter],
        others: Collection[str],
        peer: Peer,
        events: list[EventMessage],
        view: View,
    ) -> list[EventMessage]:
        access = access_of(view, peer, self._clock.now())
        visible = self._withholding.selector(access, view, filters)
        return [
            event
            for event in events
            if (
                event.kind in others and _may_see(access, event)
                if event.kind not in _EVENT_KINDS
                else _passes(unbox(event.object), kinds, filters, view, visible)
            )
        ]

    def _existing(
        self, view: View, kinds: Sequence[Kind], filters: Sequence[Filter], access: Access, brief: bool
    ) -> list[EventMessage]:
        now, revision = self._clock.now(), self._controller.state.revision
        visible = self._withholding.selector(access, view, filters)
        synced = EventMessage(action="synced", time=now, revision=revision)
        if brief:
            exists = EventMessage(action="exists", time=now, revision=revision)
            parts = [
                part
                for kind in kinds
                for part in in_batches(view, kind, filter(visible, query.select(view, kind, filters)))
            ]
            return [*(replace(exists, found=part) for part in parts), synced]
        found = [o for kind in kinds for o in query.select(view, kind, filters) if visible(o)]
        messages = [
            EventMessage(
                action="exists",
                time=now,
                revision=revision,
                kind=kind_of(o),
                id=o.id,
                name=display_name(o),
                object=box(o),
            )
            for o in found
        ]
        return [*messages, synced]


def _is_wanted(request: EventsRequest, revision: int, time: float) -> bool:
    return revision > request.after and time >= request.earliest


def _as_messages(request: EventsRequest, past: list[EventMessage]) -> list[EventMessage]:
    if not request.batches:
        return past
    starts = range(0, len(past), EVENTS_PER_MESSAGE)
    return [EventMessage(action="replaying", past=tuple(past[at : at + EVENTS_PER_MESSAGE])) for at in starts]


def event_kinds(wanted: set[str], filters: Sequence[Filter]) -> list[Kind]:
    """Return the kinds of object to report events for: those in `wanted` or, if that is empty, every kind that supports
    all of the filters. Raises Invalid for an unknown kind or filter."""
    chosen: list[Kind] = [query.kind_named(kind) for kind in sorted(wanted)]
    if chosen:
        for kind in chosen:
            query.check_filters(kind, filters)
        return chosen
    supported: list[Kind] = [
        kind for kind in _EVENT_KINDS if all(query.has_filter(kind, f.key) for f in filters)
    ]
    if not supported:
        raise Invalid(
            f"the filters {', '.join(f.key for f in filters)} apply to different object types: use only "
            "filters of one type"
        )
    return supported


def _brief(obj: Object, view: View) -> Object:
    """Return the object without the large fields that clients can look up themselves (see `EventsRequest.brief`)."""
    if isinstance(obj, Config):
        return replace(obj, spec=replace(obj.spec, data=b""))
    if isinstance(obj, Task):
        service = view.get(Service, obj.service_id)
        if service is not None and service.spec_version == obj.spec_version:
            return replace(obj, spec=_NO_SPEC, service_labels={})
    return obj


def in_batches(view: View, kind: Kind, found: Iterable[Object]) -> Iterable[ListResponse]:
    """Yield the objects in `found` in batches. All of them are of the given `kind`. Yields nothing if `kind` is
    "cluster"."""
    if kind == "cluster":
        return
    rest = iter(found)
    while part := tuple(islice(rest, SNAPSHOT_BATCH)):
        objects = tuple(redacted(_brief(each, view)) for each in part)
        yield ListResponse(**{f"{kind}s": objects})  # pyright: ignore[reportArgumentType] - keyed by kind


def matching(
    entry: Commit,
    kinds: Collection[Kind],
    filters: Sequence[Filter],
    view: View,
    visible: Visible,
    brief: bool,
) -> list[EventMessage]:
    """Return the events of one commit that match the filters and that the user may see."""
    revision, time, changes = entry
    passed = [
        changed
        for changed in changes
        if _passes(changed.obj, kinds, filters, view, visible) and not _only_users_changed(changed)
    ]
    return [event_of(changed, revision, time, view if brief else None) for changed in passed]


def _passes(
    obj: Object, kinds: Collection[Kind], filters: Sequence[Filter], view: View, visible: Visible
) -> bool:
    return kind_of(obj) in kinds and visible(obj) and query.matches(obj, kind_of(obj), filters, view)


def events_of_change(changed: Changed, revision: int, time: float) -> list[EventMessage]:
    """Return all events of one change, as an administrator would see them."""
    has_object = kind_of(changed.obj) in _EVENT_KINDS and not _only_users_changed(changed)
    own = [event_of(changed, revision, time)] if has_object else []
    return own + _other_events((revision, time, (changed,)))


def _other_events(entry: Commit) -> list[EventMessage]:
    """Return a commit's events about user accounts and records."""
    revision, time, changes = entry
    records = (changed for changed in changes if changed.by and kind_of(changed.obj) in _RECORD_KINDS)
    return user_events(entry) + [
        replace(_without_object(changed, revision, time), stack=stack_of(changed.obj)) for changed in records
    ]


def _may_see(access: Access, event: EventMessage) -> bool:
    """Return whether the user may see an event that is not about an object. Outside stacks, only administrators may."""
    return access.may("viewer", event.stack) if event.stack else access.everything


def _only_users_changed(changed: Changed) -> bool:
    """Return whether this is a change to the cluster record that touches only its list of users."""
    before, after = changed.before, changed.after
    if not (isinstance(before, Cluster) and isinstance(after, Cluster)) or before.users == after.users:
        return False
    return replace(after, users=before.users, meta=before.meta) == before


def user_events(entry: Commit) -> list[EventMessage]:
    """Return one event for each user account that this store commit created, changed or removed. A sign-in causes no
    event."""
    revision, time, changes = entry
    events: list[EventMessage] = []
    for changed in changes:
        before, after = (
            {user.name: replace(user, sessions=()) for user in each.users}
            if isinstance(each, Cluster)
            else {}
            for each in (changed.before, changed.after)
        )
        for name in sorted(before.keys() | after.keys()):
            old, new = before.get(name), after.get(name)
            user = new or old
            if old == new or user is None:
                continue
            action = "create" if old is None else "remove" if new is None else "update"
            reported = event_of(changed, revision, time)
            events.append(replace(reported, action=action, kind="user", id=user.identity, name=name))
    return events


def event_of(changed: Changed, revision: int, time: float, brief: View | None = None) -> EventMessage:
    """Convert a committed change to an event that includes the changed object. If `brief` (a view of the cluster state)
    is given, large fields that the client can look up itself are left out of that object: a config's data, and a task's
    spec if it is the current spec of its service."""
    obj = _brief(changed.obj, brief) if brief is not None else changed.obj
    return replace(_without_object(changed, revision, time), object=box(obj))


def _without_object(changed: Changed, revision: int, time: float) -> EventMessage:
    action = "create" if changed.before is None else "remove" if changed.after is None else "update"
    obj = changed.obj
    return EventMessage(
        action=action,
        time=time,
        revision=revision,
        kind=kind_of(obj),
        id=obj.id,
        name=display_name(obj),
        by=changed.by,
    )
