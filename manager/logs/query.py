"""Answers a logs request from all nodes that have a part of it.

The past is merged by time, and ends with warnings about what is missing from it. When following, new lines then come as
they arrive, also from tasks and services that start later, and from nodes that connect later."""

import asyncio
import math
from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.auth.rbac import Access
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.logs import gaps
from manager.logs.masking import is_masked
from manager.logs.node_log import NodeAway, labelled, read_node
from manager.logs.selection import NodePart, Selection, check, select, selected_tasks
from pyswarm.api import LogMessage, LogsRequest, StoredFailure
from pyswarm.identity.stack_names import stack_of
from pyswarm.logs.following import LIVE, Log, interleaved, until_live
from pyswarm.logs.ordering import Part, in_batches, in_order, merged
from pyswarm.logs.retention import MAX_AGE
from pyswarm.logs.tails import Tails, replica_of
from pyswarm.objects import Service, Task
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.grouping import group_by

_RETRY_PAUSE = 1.0
"""Seconds before a connected node that has not answered is asked again."""


@dataclass(eq=False)
class LogQuery:
    """One request for logs."""

    _controller: Controller
    _broker: LogBroker
    _request: LogsRequest
    _access: Callable[[View], Access]
    """Is asked again for each task that starts, because permissions can change."""
    _stored: Sequence[StoredFailure] = ()
    """The managers' copies of the logs of requested tasks that are no longer on record."""
    _read: set[str] = field(default_factory=set[str])
    """The ids of the tasks whose logs have been opened."""
    _stacks: dict[str, str] = field(default_factory=dict[str, str])
    """By service id. A service may be deleted before its last lines arrive."""

    async def messages(self) -> Log:
        """Yield the lines, which may be in batches and not searched yet, and the warnings. Raises NotFound if a service
        or task does not exist."""
        selection = await self._controller.read(self._select)
        request = replace(self._request, batches=True, leader_sorts=self._past_ends())
        async with aclosing(self._answer(request, selection)) as answer:
            async for message in answer:
                yield message

    def stack_of(self, message: LogMessage) -> str:
        """Return the stack of one of the answer's messages."""
        return self._stacks.get(message.service_id, "")

    def _note_stacks(self, tasks: Iterable[Task], services: Iterable[Service] = ()) -> None:
        self._stacks.update((task.service_id, stack_of(task)) for task in tasks)
        self._stacks.update((service.id, stack_of(service)) for service in services)

    def _select(self, view: View) -> Selection:
        deleted = {failure.task.id for failure in self._stored}
        on_record = tuple(id for id in self._request.tasks if id not in deleted)
        check(view, replace(self._request, tasks=on_record), self._access(view).sees)
        access = self._access(view)
        named = (
            *(view.get(Service, id) for id in self._request.services),
            *(view.get(Task, id) for id in on_record),
        )
        for stack in (*self._request.stacks, *map(stack_of, filter(None, named))):
            access.authorize_data(stack)
        for failure in self._stored:
            access.authorize_data(stack_of(failure.task))
        return select(view, self._request, access.sees_output)

    async def _answer(self, request: LogsRequest, selection: Selection) -> Log:
        tails = self._new_tails()
        tasks = [task for part in selection.parts for task in part.tasks]
        self._read.update(task.id for task in tasks)
        self._note_stacks((*(failure.task for failure in self._stored), *tasks), selection.services)
        async with AsyncExitStack() as stack:
            nodes = [
                await stack.enter_async_context(
                    aclosing(self._of_node(part, request, selection.recorded, tails))
                )
                for part in selection.parts
            ]
            stored = [_stored_lines(failure, request) for failure in self._stored]
            past = merged([*stored, *map(until_live, nodes)])
            async with aclosing(self._trimmed(past, tails, overlapping=self._client_sorts())) as trimmed:
                async for message in trimmed:
                    yield message
            for service in selection.services:
                if self._misses(service.logs_lost_at * 1e9, tails.reach(service.id)):
                    yield gaps.lost(service.spec.name, service.logs_lost_at)
            if not request.follow:
                return
            if request.kept:
                yield LIVE
            async for message in await stack.enter_async_context(aclosing(interleaved(nodes, self._later()))):
                if message.mark == "cut" and self._misses(message.nanos):
                    yield self._warning(message)
                elif not message.mark:
                    yield message

    # ------------------------------------------------------------------------------------ the past

    def _past_ends(self) -> bool:
        """Return whether the answer shows where its past ends. Otherwise no line may be held back for sorting."""
        return self._request.kept or not self._request.follow

    def _client_sorts(self) -> bool:
        return self._request.batches and self._request.overlapping and self._past_ends()

    def _new_tails(self) -> Tails:
        return Tails(self._request.tail if self._request.kept else -1)

    async def _trimmed(self, past: Log, tails: Tails, *, overlapping: bool = False) -> Log:
        """Yield what the tails leave of the lines, and then one warning for each service that lacks some."""
        if tails.is_limited or not overlapping:
            past = in_batches(_cut_to(tails, in_order(past)), overlapping=overlapping)
        cuts: list[LogMessage] = []
        async with aclosing(past):
            async for message in past:
                if message.mark == "cut":
                    cuts.append(message)
                else:
                    yield message
        latest = {
            cut.service_id: cut
            for cut in sorted(cuts, key=lambda cut: cut.nanos)
            if self._misses(cut.nanos, tails.reach(cut.service_id, replica_of(cut) if cut.task_id else None))
        }
        for cut in latest.values():
            yield self._warning(cut)

    def _misses(self, complete_from: float, reach: float = 0.0) -> bool:
        """Return whether the answer goes back beyond a cut. Both times are in nanoseconds."""
        return complete_from > max(self._request.since * 1e9, reach)

    def _warning(self, cut: LogMessage) -> LogMessage:
        return gaps.deleted(cut.service_name, self._broker.name_of(cut.node_id), cut.nanos)

    # ------------------------------------------------------------------------------------ one node

    async def _of_node(
        self, part: NodePart, request: LogsRequest, recorded: Collection[str], tails: Tails
    ) -> Log:
        """Yield a node's past and, when following, LIVE and its new lines."""
        if not self._broker.connected(part.node_id) and self._has_nothing(part):
            return
        try:
            async with aclosing(self._of_connected_node(part, request, recorded, tails)) as log:
                async for message in log:
                    yield message
        except NodeAway as away:
            yield away.warning
            yield LIVE
            async with aclosing(self._of_late_node(part, request, recorded)) as log:
                async for message in log:
                    yield message

    def _has_nothing(self, part: NodePart) -> bool:
        now = self._controller.clock.now()
        return gaps.ends_before(part, max(self._request.since, 0.0 if part.tasks else now - MAX_AGE), now)

    async def _of_connected_node(
        self, part: NodePart, request: LogsRequest, recorded: Collection[str], tails: Tails
    ) -> Log:
        if request.follow and not request.kept:
            yield LIVE  # the node will not say where its past ends
        if request.search and not await self._controller.read(partial(self._node_may_search, part, request)):
            request = replace(request, search=None)
        async with aclosing(read_node(self._broker, self._controller.clock, part, request, recorded)) as log:
            async for message in log:
                if message.mark == "task":
                    tails.announce(message)
                    self._read.add(message.task_id)
                else:
                    yield message

    def _node_may_search(self, part: NodePart, request: LogsRequest, view: View) -> bool:
        """A search applies to what is left after the leader has cut the tails and masked the values."""
        stacks = {stack_of(source) for source in (*part.tasks, *part.services)}
        return request.tail <= 0 and not any(
            is_masked(request, self._access(view), stack) for stack in stacks
        )

    async def _of_late_node(self, part: NodePart, request: LogsRequest, recorded: Collection[str]) -> Log:
        """Ask a node that was away until it answers. Its past is too late to be merged, and gets tails of its own."""
        request = replace(request, leader_sorts=False)
        while self._time_left() != 0 and await within(
            self._time_left(), self._broker.wait_connected(part.node_id)
        ):
            tails = self._new_tails()
            with suppress(NodeAway):
                async with aclosing(self._of_connected_node(part, request, recorded, tails)) as log:
                    async for message in self._trimmed(until_live(log), tails):
                        yield message
                    async for message in log:
                        yield message
                return
            await asyncio.sleep(_RETRY_PAUSE)

    # ------------------------------------------------------------------------------------ following

    async def _later(self) -> AsyncGenerator[Log]:
        """Yield the whole logs of the tasks that start, until `until`. Raises Unavailable when the term ends."""
        changed = asyncio.Event()
        with self._controller.on_change(lambda change: isinstance(change.after, Task), changed.set):
            request, is_last = replace(self._request, tail=-1, batches=True, leader_sorts=False), False
            while True:
                changed.clear()
                for part in await self._controller.read(self._new_parts):
                    yield self._of_node(part, request, (), Tails(-1))
                if is_last:
                    return
                await within(self._time_left(), self._controller.until(lambda view: changed.is_set()))
                is_last = self._time_left() == 0

    def _new_parts(self, view: View) -> list[NodePart]:
        tasks = selected_tasks(view, self._request, self._access(view).sees_output)
        unread = [task for task in tasks if task.id not in self._read]
        self._note_stacks(unread)
        new = group_by(unread, lambda task: task.node_id)
        self._read = {task.id for task in tasks} | {id for id in self._read if view.get(Task, id)}
        return [NodePart(node_id, own, node=view.node(node_id)) for node_id, own in new.items()]

    def _time_left(self) -> float | None:
        return max(0.0, self._request.until - self._controller.clock.now()) if self._request.until else None


async def _cut_to(tails: Tails, parts: AsyncGenerator[Part]) -> AsyncGenerator[Part]:
    async with aclosing(parts):
        async for part in parts:
            yield part if isinstance(part, LogMessage) else tails.cut(part)


async def _stored_lines(failure: StoredFailure, request: LogsRequest) -> Log:
    until = request.until * 1e9 or math.inf
    lines = [line for line in failure.lines if line.nanos <= until or not request.tail_until]
    for line in lines[max(0, len(lines) - request.tail) if request.tail >= 0 else 0 :]:
        wanted = request.stderr if line.stream == "stderr" else request.stdout
        if line.warning or (wanted and request.since * 1e9 <= line.nanos <= until):
            yield labelled(line, failure.task)
