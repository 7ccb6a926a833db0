"""Wait until services have converged, show their progress in a `View`, and explain a failure."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from pyswarm.api import LogsRequest
from pyswarm.clock import Clock
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.objects import Node, Service, Task
from pyswarm.status.convergence.deadline import ProgressDeadline
from pyswarm.status.convergence.progress import Lagging, Progress, assess, monitor
from pyswarm.status.up_to_date import Known

if TYPE_CHECKING:
    from pyswarm.client import Client

TICK = 0.2
"""Seconds between checks while no event arrives."""
MOST_REASONS = 4
"""The maximum number of slots (replicas) that have not converged to list for each service."""
LOG_LINES = 10
_KINDS = ("node", "service", "task")


class NotConverged(PyswarmError):
    """The wait ended before every service converged. The message names the services and the reasons."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wait:
    """The services to wait for, and for how long."""

    services: Sequence[str]
    """The ids of the services to wait for."""
    timeout: float | None = None
    """The timeout in seconds; None waits until the services converge, fail, or stop making progress."""
    rolling_back: bool = False
    quiet: bool = False


class _Watched:
    """An in-memory copy of the cluster's nodes and services, and of the awaited services' tasks, kept up to date by
    events."""

    def __init__(self, ids: Sequence[str]) -> None:
        self.ids = tuple(ids)
        self.known = Known()
        self.tasks: dict[str, dict[str, Task]] = {each: {} for each in ids}
        self.removed: list[str] = []
        self.synced = False
        self.changed = asyncio.Event()

    async def follow(self, client: Client) -> None:
        """Keep this copy of the cluster's objects up to date from the event stream. Reconnects if the manager is
        briefly unavailable, for example during a restart, and raises any other error."""
        failures = 0
        while True:
            try:
                present: set[str] = set()
                async for event in client.events([("type", kind) for kind in _KINDS], snapshot=True):
                    failures = 0
                    if event.action == "synced":
                        self._keep_only(present)
                        self.synced = True
                    elif found := event.object.service or event.object.task or event.object.node:
                        present.add(found.id)
                        self._apply(found, gone=event.action == "remove")
                    self.changed.set()
                failures += 1
            except Unavailable:
                failures += 1
                if failures > 30:
                    raise
            await asyncio.sleep(min(0.1 * failures, 1.0))

    def _keep_only(self, present: Collection[str]) -> None:
        """Forget the cached services, nodes and tasks whose ids are not in `present`. They were removed while the event
        stream was disconnected, so no event reports their removal."""
        for table in (self.known.services, self.known.nodes, *self.tasks.values()):
            for each in [each for each in table.values() if each.id not in present]:
                self._apply(each, gone=True)

    def _apply(self, found: Service | Task | Node, *, gone: bool) -> None:
        table: dict[str, Any]  # Any: the values have the type of `found`
        if isinstance(found, Task):
            table = self.tasks.get(found.service_id, {})
        else:
            table = self.known.services if isinstance(found, Service) else self.known.nodes
        table[found.id] = found
        if gone:
            del table[found.id]
            if isinstance(found, Service) and found.id in self.tasks:
                self.removed.append(found.spec.name)

    def assess(self, now: float, rolling_back: bool) -> list[Progress]:
        """Return the progress of each awaited service."""
        awaited = [service for each in self.ids if (service := self.known.services.get(each)) is not None]
        return [
            assess(service, self.tasks[service.id].values(), now, self.known, rolling_back=rolling_back)
            for service in awaited
        ]


class View(Protocol):
    """Displays the services' progress."""

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        """Show each service's progress. Once all have converged, `waiting` is the number of seconds for which they must
        still keep running to count as stable (the update's `monitor` period)."""
        ...

    def finish(self, found: Sequence[Progress]) -> None:
        """Show that all services have converged."""
        ...


async def converged(client: Client, what: Wait, clock: Clock, view: View) -> None:
    """Wait until every service has converged and stayed so for the `monitor` period of its update configuration.

    Raises NotConverged on timeout, if no service makes progress, or if a service cannot converge. A service cannot
    converge if its update is paused or rolled back, or if one of its tasks will not be restarted."""
    watched = _Watched(what.services)
    async with run_concurrently(watched.follow(client)) as (follower,):
        await _watch(client, what, clock, watched, view, follower)


async def report_progress(client: Client, services: Sequence[str], clock: Clock, view: View) -> None:
    """Show the progress of the services with these ids until cancelled, for a caller that does not judge it."""
    watched = _Watched(services)
    stable_since: dict[str, float] = {}
    async with run_concurrently(watched.follow(client)) as (follower,):
        while not follower.done():
            if watched.synced:
                progress = watched.assess(clock.now(), rolling_back=True)
                view.show(progress, _monitor_time_left(watched, progress, stable_since, clock))
            watched.changed.clear()
            await _changed(watched, follower)


async def _watch(
    client: Client,
    wait: Wait,
    clock: Clock,
    watched: _Watched,
    view: View,
    follower: asyncio.Future[None],
) -> None:
    started, progress_deadline = clock.monotonic(), ProgressDeadline(clock.now())
    stable_since: dict[str, float] = {}
    while True:
        if follower.done():
            follower.result()
        found: list[Progress] = []
        if watched.synced:
            found = watched.assess(clock.now(), wait.rolling_back)
            waiting = _monitor_time_left(watched, found, stable_since, clock)
            view.show(found, waiting)
            failed = [each for each in found if each.verdict == "failed"]
            if watched.removed:
                raise NotConverged(f"service {watched.removed[0]} was removed")
            if failed:
                raise NotConverged(await _explained(client, failed, "did not converge"))
            if found and not waiting and all(each.verdict == "stable" for each in found):
                view.finish(found)
                return
            if wait.timeout is None and (
                reason := progress_deadline.over(found, watched.known.services.values(), clock.now())
            ):
                unstable = [each for each in found if each.verdict != "stable"]
                raise NotConverged(f"{await _explained(client, unstable, 'did not converge')}\n{reason}")
        if wait.timeout is not None and clock.monotonic() - started >= wait.timeout:
            unstable = [each for each in found if each.verdict != "stable"] or found
            raise NotConverged(await _explained(client, unstable, f"not converged after {wait.timeout:g} s"))
        watched.changed.clear()
        await _changed(watched, follower)


async def _changed(watched: _Watched, follower: asyncio.Future[None]) -> None:
    """Wait until an event arrives, the event follower fails, or TICK has passed."""
    async with run_concurrently(watched.changed.wait()) as (waiter,):
        await until_first(waiter, follower, timeout=TICK)


def _monitor_time_left(
    watched: _Watched, found: Sequence[Progress], stable_since: dict[str, float], clock: Clock
) -> float:
    """Return how many more seconds the converged services must keep running to count as stable; 0 if all are stable.

    The required time is the `monitor` period in each service's update configuration."""
    longest = 0.0
    by_name = {service.spec.name: service for service in watched.known.services.values()}
    for each in found:
        if each.verdict != "stable":
            stable_since.pop(each.name, None)
            continue
        since = stable_since.setdefault(each.name, clock.now())
        if each.since:
            since = min(since, each.since)
        if each.desired and each.verb == "running" and each.since:
            longest = max(longest, since + monitor(by_name[each.name]) - clock.now())
    return longest


async def _explained(client: Client, failed: Sequence[Progress], headline: str) -> str:
    parts: list[str] = []
    for each in failed:
        text = f"service {each.name} {headline}: {each.running}/{each.desired} {each.verb}"
        if each.why:
            text = f"service {each.name}: {each.why}"
        reasons = [f"\n  {reason_of(lag)}" for lag in each.lagging[:MOST_REASONS]]
        if each.restart_loop is not None:
            reasons.append(f"\n  {each.restart_loop}")
        log = await _last_lines(client, each)
        parts.append(text + "".join(reasons) + log)
    return "\n".join(parts) or f"services {headline}: no status was received"


async def _last_lines(client: Client, failed: Progress) -> str:
    task = failed.failing_task
    lines = await last_lines(client, task) if task else []
    if not lines:
        return ""
    return f"\n  last lines of task {task[:12]}:" + "".join(f"\n    {line}" for line in lines)


async def last_lines(client: Client, task: str) -> list[str]:
    """Return the last lines of a task's log; none if they cannot be fetched."""
    lines: list[str] = []
    try:
        async with asyncio.timeout(5):
            async for message in client.logs(LogsRequest(tasks=(task,), tail=LOG_LINES)):
                if not message.warning:
                    lines += message.data.decode(errors="replace").splitlines()
    except (PyswarmError, TimeoutError):
        pass
    return lines[-LOG_LINES:]


def reason_of(lag: Lagging) -> str:
    """Return a line about a slot (replica) that has not converged, such as `web.2: pending: no suitable node`."""
    return f"{lag.name}: {lag.state}" + (f": {lag.reason}" if lag.reason else "")


def notes(found: Sequence[Progress]) -> list[str]:
    """Return the remarks on each service's progress, such as a skipped node, as `SERVICE: remark` lines."""
    return [f"{each.name}: {note}" for each in found for note in each.notes]


def closing_lines(found: Sequence[Progress]) -> list[str]:
    """Return the lines to print after a successful wait: any remarks on the services (such as a skipped node), then one
    `converged` line per service."""
    return [*notes(found), *(f"verify: Service {each.name} converged" for each in found)]


# Aliases for the names that earlier releases used.
last_words = closing_lines
