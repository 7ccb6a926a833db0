"""This node's part of the answer to a logs request: the logs of its tasks and the kept ones, merged by time."""

import heapq
import math
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, nullcontext
from dataclasses import dataclass, replace

from node_agent.interfaces import LogSelection, Paths
from node_agent.logs import rotation
from node_agent.logs.kept_logs import KeptLogs
from node_agent.logs.log_files import Locate, Logs, Point, Reading, opened
from node_agent.threads import in_thread
from pyswarm.api import LogMessage, LogSearch, LogsRequest
from pyswarm.logs.batches import time_of, unpacked
from pyswarm.logs.following import LIVE, interleaved, until_live
from pyswarm.logs.ordering import merged, without_overlap
from pyswarm.logs.search import searched
from pyswarm.logs.tails import LineStarts
from pyswarm.objects import Task, terminal
from pyswarm.plumbing.grouping import group_by

TAIL_MARGIN = 200
"""The lines that are sent before a tail, for the leader to drop. The pieces of a long line can have the other stream's
lines between them, and this keeps its beginning."""
_TIME_MARGIN = 1_000_000
"""Nanoseconds by which a line's exact time can differ from its time in the file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Log:
    """One task's log, and what is wanted of it."""

    task_id: str
    service_id: str = ""
    slot: int = 0
    locate: Locate
    wanted: LogSelection
    first: int = 0
    last: float = math.inf
    """The range of its lines' times, in nanoseconds. It is known only for a kept log."""
    line_count: int = 0
    reading: Reading | None = None
    """Set if the log had to be opened early, because it may grow after its lines were counted."""


@dataclass(frozen=True, slots=True)
class LogAnswers:
    paths: Paths
    logs: Logs
    kept: KeptLogs
    tasks: Callable[[], Mapping[str, Task]]
    """Returns this node's tasks, by id."""

    async def answer(self, request: LogsRequest) -> AsyncGenerator[LogMessage]:
        """Yield the past lines in order of time and, when following, the new ones as they are written."""
        async with AsyncExitStack() as readings:
            async with aclosing(self._batches(request, readings)) as batches:
                async for message in batches if request.batches else unpacked(batches):
                    if request.kept or not message.mark:
                        yield message
        if request.kept:
            yield LogMessage(mark="end")

    async def _batches(self, request: LogsRequest, readings: AsyncExitStack) -> AsyncGenerator[LogMessage]:
        logs = await in_thread(self._select, request, self.tasks())
        if request.kept and request.tail > 0:
            replicas = group_by(logs, lambda log: (log.service_id, log.slot))
            logs = [
                log
                for replica in replicas.values()
                for log in await self._tail_of(replica, request.tail, readings)
            ]
        for log in logs:
            yield LogMessage(
                mark="task",
                task_id=log.task_id,
                service_id=log.service_id,
                slot=log.slot,
                line_count=log.line_count,
            )
        async with AsyncExitStack() as stack:
            sources = [
                await stack.enter_async_context(aclosing(self._read(chain, request.search)))
                for chain in _chains(logs)
            ]
            batches = merged([until_live(source) for source in sources])
            async with aclosing(batches if request.leader_sorts else without_overlap(batches)) as past:
                async for message in past:
                    yield message
            for message in await in_thread(self._cuts, logs, request.services) if request.kept else ():
                yield message
            if request.follow:
                yield LIVE
                async with aclosing(interleaved(sources)) as live:
                    async for message in live:
                        yield message

    def _select(self, request: LogsRequest, tasks: Mapping[str, Task]) -> list[_Log]:
        """Return the logs that can have wanted lines."""
        wanted = LogSelection(
            follow=request.follow,
            tail=request.tail,
            since=request.since,
            until=request.until,
            stdout=request.stdout,
            stderr=request.stderr,
            tail_until=request.tail_until,
            exact=request.exact,
        )
        services = set(request.services if request.kept else ()) if request.tail else set[str]()
        # The leader may have deleted these already, before this node has kept their logs.
        ended = [
            id for id, task in tasks.items() if task.service_id in services and terminal(task.status.state)
        ]
        logs = {id: self._of_task(id, tasks.get(id), wanted) for id in (*request.tasks, *ended)}
        since, until = request.since * 1e9 - _TIME_MARGIN, (request.until or math.inf) * 1e9 + _TIME_MARGIN
        for service_id in services.intersection(self.kept.services()):
            for kept in self.kept.of_service(service_id):
                if kept.last >= since and kept.first <= until:
                    logs[kept.task_id] = _Log(
                        task_id=kept.task_id,
                        service_id=service_id,
                        slot=kept.slot,
                        locate=lambda kept=kept: self.kept.path(kept),
                        wanted=replace(wanted, follow=False),
                        first=kept.first,
                        last=kept.last + _TIME_MARGIN,
                    )
        return list(logs.values())

    def _of_task(self, task_id: str, task: Task | None, wanted: LogSelection) -> _Log:
        service_id, slot = (task.service_id, task.slot) if task else ("", 0)
        return _Log(
            task_id=task_id,
            service_id=service_id,
            slot=slot,
            locate=lambda: self.kept.locate(service_id, task_id),
            wanted=wanted,
        )

    async def _tail_of(self, replica: Sequence[_Log], tail: int, readings: AsyncExitStack) -> list[_Log]:
        """Narrow a replica's logs to the parts that have its last lines, and count those in them. The leader, which
        also knows what the replica wrote on other nodes, drops the surplus."""
        chosen: list[_Log] = []
        count, start = 0, math.inf
        for log in sorted(replica, key=lambda log: log.last, reverse=True):
            if count >= tail and log.last < start:
                break
            wanted = replace(log.wanted, tail=tail + TAIL_MARGIN)
            async with AsyncExitStack() as stack:
                reading = await stack.enter_async_context(opened(wanted, log.locate))
                nanos, line_count = (
                    await in_thread(reading.first_time),
                    await self._count(log.task_id, reading),
                )
                may_grow = log.last == math.inf
                if may_grow:  # the others are opened again, because a job can have thousands
                    readings.push_async_exit(stack.pop_all())
            chosen.append(
                replace(log, wanted=wanted, line_count=line_count, reading=reading if may_grow else None)
            )
            if count < tail and line_count:
                count, start = count + line_count, min(start, nanos)
        return chosen

    async def _count(self, task_id: str, reading: Reading) -> int:
        count, starts = 0, LineStarts()
        async with reading.past() as past:
            async for part in self.logs.stream(task_id, past):
                if not isinstance(part, Point):
                    count += sum(starts.begins_line(task_id, piece) for piece in part.split(b"\n"))
        return count

    async def _read(self, chain: Sequence[_Log], search: LogSearch | None) -> AsyncGenerator[LogMessage]:
        for log in chain:
            async with aclosing(searched(search, self._read_log(log))) as messages:
                async for message in messages:
                    yield message

    async def _read_log(self, log: _Log) -> AsyncGenerator[LogMessage]:
        async with (
            nullcontext(log.reading) if log.reading else opened(log.wanted, log.locate) as reading,
            aclosing(self.logs.stream(log.task_id, reading)) as parts,
        ):
            async for part in parts:
                if part is Point.LIVE:
                    yield LIVE
                elif part is Point.GAP:
                    yield await in_thread(self._cut_of, log.task_id)
                else:
                    yield LogMessage(task_id=log.task_id, nanos=time_of(part), lines=part)

    def _cut_of(self, task_id: str) -> LogMessage:
        return LogMessage(mark="cut", task_id=task_id, nanos=rotation.complete_from(self.paths.log(task_id)))

    def _cuts(self, logs: Sequence[_Log], service_ids: Sequence[str]) -> list[LogMessage]:
        """Say which logs have lost lines. This is read last, because lines can be deleted during the answer."""
        of_tasks = [self._cut_of(log.task_id) for log in logs if log.last == math.inf]
        of_services = [
            LogMessage(mark="cut", service_id=id, nanos=self.kept.complete_from(id))
            for id in set(service_ids).intersection(self.kept.services())
        ]
        return [cut for cut in (*of_tasks, *of_services) if cut.nanos]


def _chains(logs: Sequence[_Log]) -> list[list[_Log]]:
    """Group logs into as few chains as possible, in which each ends before the next begins. Only one log of a chain
    is open at a time, however many runs a scheduled job has had."""
    chains: list[list[_Log]] = []
    ends: list[tuple[float, int]] = []
    for log in sorted(logs, key=lambda log: log.first):
        if ends and ends[0][0] < log.first:
            _, index = heapq.heappop(ends)
        else:
            index = len(chains)
            chains.append([])
        chains[index].append(log)
        heapq.heappush(ends, (log.last, index))
    return chains
