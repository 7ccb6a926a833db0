"""Wait until services have converged, show their progress in a `View`, and explain a failure."""

import asyncio
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Protocol

from pyswarm.api import LogsRequest
from pyswarm.errors import Disconnected, PyswarmError
from pyswarm.objects import Node, Reason, Service, StackRevision, Task, TaskState, alive
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.plumbing.printable import plain_lines
from pyswarm.remote.resuming import MAX_OUTAGE, RetryWindow
from pyswarm.rules.services.convergence.causes import (
    LOG_LINES,
    Cause,
    abridged,
    cause_of,
    obstacles,
    reported_as,
)
from pyswarm.rules.services.convergence.deadline import ProgressDeadline, outlook
from pyswarm.rules.services.convergence.progress import Lagging, Progress, Verb, assess, monitor
from pyswarm.rules.tasks.stopping import describe_kill, kill_warning
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.wording import advice, plain_text
lazy from pyswarm.client import Client

TICK = 0.2
"""Seconds between checks while no event arrives."""
MOST_REASONS = 4
"""The maximum number of slots (replicas) that have not converged to list for each service."""
_KINDS = ("node", "service", "task")


class NotConverged(PyswarmError):
    """The wait ended before every service converged. The message names the services and the reasons."""

    error_code = "not-converged"
    revision: StackRevision | None = None
    """The revision that was awaited, as it was last seen."""
    brief = ""
    """The message for a user who has seen the `causes` of the progress; "" if they do not explain the failure."""

    def abridged(self, brief: str) -> NotConverged:
        """Set `brief`, and return the error."""
        self.brief = brief
        return self

    def of(self, revision: StackRevision) -> NotConverged:
        """Set `revision`, and return the error."""
        self.revision = revision
        return self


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
        self._kills: dict[str, Reason] = {}
        """By service id: the latest kill of a task that this wait has seen alive."""
        self.synced = False
        self.changed = asyncio.Event()

    async def follow(self, client: Client) -> None:
        """Keep this copy of the cluster's objects up to date from the event stream. Reconnects if the manager is
        briefly unavailable, for example during a restart, and raises any other error."""
        retries = RetryWindow(MAX_OUTAGE)

        async def read_events() -> None:
            present: set[str] = set()
            async for event in client.events([("type", kind) for kind in _KINDS], snapshot=True):
                retries.reset()
                if event.action == "synced":
                    self._keep_only(present)
                    self.synced = True
                elif found := event.object.service or event.object.task or event.object.node:
                    present.add(found.id)
                    self._apply(found, gone=event.action == "remove")
                self.changed.set()
            raise Disconnected  # this stream has no regular end

        await retries.retry(read_events)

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
            if found.id in table and alive(table[found.id].status.state) and (kill := describe_kill(found)):
                self._kills[found.service_id] = kill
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
            replace(
                assess(service, self.tasks[service.id].values(), now, self.known, rolling_back=rolling_back),
                kill=self._kills.get(service.id),
            )
            for service in awaited
        ]


class _Causes:
    """Collects each cause of a wait once, with the log of the first task that failed of it."""

    def __init__(self, client: Client, watched: _Watched, timeout: float | None) -> None:
        self._client = client
        self._watched = watched
        self._timeout = timeout
        self._found: dict[tuple[str, ...], Cause] = {}

    async def added_to(self, found: Sequence[Progress], now: float) -> list[Progress]:
        """Return the services' progress with their causes so far."""
        new: dict[tuple[str, ...], Cause] = {}
        services = {service.spec.name: service for service in self._watched.known.services.values()}
        for progress in (each for each in found if each.verdict != "stable"):
            service = services[progress.name]
            tasks = list(self._watched.tasks[service.id].values())
            for reason in dict.fromkeys(self._reasons(service, progress, now)):
                cause = cause_of(service, reason, tasks)
                if cause is not None and cause.key not in self._found and cause.key not in new:
                    new[cause.key] = replace(
                        cause, outlook=outlook(service, progress, cause.task, self._timeout)
                    )
        for key, cause in new.items():  # events may change the watched objects from here on
            self._found[key] = replace(cause, log=await self._log(cause))
        causes = self._found.values()
        return [replace(p, causes=tuple(c for c in causes if c.service == p.name)) for p in found]

    def _reasons(self, service: Service, progress: Progress, now: float) -> Iterator[Reason | None]:
        yield progress.failure
        for lag in progress.lagging:
            task = self._watched.tasks[service.id][lag.task_id]
            if (
                lag.needs in ("deploy", "repair")
                or (lag.needs == "place" and not task.status.err)
                or (lag.troubled and (not alive(task.status.state) or (task.backoff and not task.status.err)))
            ):
                yield lag.cause
            if not lag.awaits_stop:
                yield from obstacles(task, now)

    async def _log(self, cause: Cause) -> tuple[str, ...]:
        if cause.task is None or cause.task.status.state == TaskState.REJECTED:
            return ()
        return tuple(await last_lines(self._client, cause.task.id))


class View(Protocol):
    """Displays the services' progress."""

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        """Show each service's progress. Once all have converged, `waiting` is the number of seconds for which they must
        still keep running to count as stable (the update's `monitor` period)."""
        ...

    def finish(self, found: Sequence[Progress]) -> None:
        """Show that all services have converged."""
        ...


class Unseen:
    """A `View` that shows nothing."""

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        pass

    def finish(self, found: Sequence[Progress]) -> None:
        pass


async def converged(client: Client, what: Wait, clock: Clock, view: View) -> None:
    """Wait until every service has converged and stayed so for the `monitor` period of its update configuration.

    Raises NotConverged on timeout, if no service makes progress, or if a service cannot converge. A service cannot
    converge if its update is paused or rolled back, or if one of its tasks will not be restarted."""
    watched = _Watched(what.services)
    async with run_concurrently(watched.follow(client)) as (follower,):
        await _watch(client, what, clock, watched, view, follower)


async def report_progress(
    client: Client, services: Sequence[str], clock: Clock, view: View, timeout: float | None = None
) -> None:
    """Show the progress of the services with these ids until cancelled, for a caller that does not judge it.
    `timeout` is the caller's limit, which the causes mention."""
    watched = _Watched(services)
    causes = _Causes(client, watched, timeout)
    stable_since: dict[str, float] = {}
    async with run_concurrently(watched.follow(client)) as (follower,):
        while not follower.done():
            if watched.synced:
                progress = watched.assess(clock.now(), rolling_back=True)
                waiting = _monitor_time_left(watched, progress, stable_since, clock)
                view.show(await causes.added_to(progress, clock.now()), waiting)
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
    causes = _Causes(client, watched, wait.timeout)
    while True:
        if follower.done():
            follower.result()
        found: list[Progress] = []
        if watched.synced:
            found = watched.assess(clock.now(), wait.rolling_back)
            waiting = _monitor_time_left(watched, found, stable_since, clock)
            found = await causes.added_to(found, clock.now())
            view.show(found, waiting)
            failed = [each for each in found if each.verdict == "failed"]
            if watched.removed:
                raise NotConverged(f"service {watched.removed[0]} was removed")
            if failed:
                raise await _not_converged(client, failed, "did not converge")
            if found and not waiting and all(each.verdict == "stable" for each in found):
                view.finish(found)
                return
            if wait.timeout is None and (
                reason := progress_deadline.over(found, watched.known.services.values(), clock.now())
            ):
                unstable = [each for each in found if each.verdict != "stable"]
                raise await _not_converged(
                    client, unstable, "did not converge", *port_advice(unstable), reason
                )
        if wait.timeout is not None and clock.monotonic() - started >= wait.timeout:
            unstable = [each for each in found if each.verdict != "stable"] or found
            raise await _not_converged(
                client, unstable, f"not converged after {wait.timeout:g} s", *port_advice(unstable)
            )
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
        if each.desired and each.verb == Verb.RUNNING and each.since:
            longest = max(longest, since + monitor(by_name[each.name]) - clock.now())
    return longest


async def _not_converged(
    client: Client, failed: Sequence[Progress], headline: str, *remedies: str
) -> NotConverged:
    full: list[str] = []
    brief: list[str] = []
    for each in failed:
        text = f"service {each.name} {headline}: {each.running}/{each.desired} {each.verb}"
        if each.why:
            text = f"service {each.name}: {each.why}"
        log = await _last_lines(client, each)
        full.append("\n".join((text, *lagging_lines([each]))) + log)
        cause = reported_as(each.name, each.failure, each.causes)
        if each.failure and cause and cause.detail:
            text = f"service {each.name}: {each.before_failure}{abridged(each.failure, cause)}{each.after_failure}"
        log = "" if any(cause.log for cause in each.causes) else log
        brief.append("\n".join((text, *lagging_lines([each], brief=True))) + log)
    remedies = (*remedies, *kill_warnings(failed))
    message = "\n".join((*full, *remedies)) or f"services {headline}: no status was received"
    return NotConverged(message).abridged("\n".join((*brief, *remedies)))


def lagging_lines(found: Sequence[Progress], *, brief: bool = False) -> list[str]:
    """Return the indented lines that say why tasks have not converged. `brief` leaves out the services whose `causes`
    say so."""
    lines: list[str] = []
    for service in (each for each in found if not (brief and each.causes)):
        lines += (_slot_line(lag, lag.cause) for lag in service.lagging[:MOST_REASONS])
        if service.restart_loop is not None:
            lines.append(f"{service.name}: {service.restart_loop}")
    return [f"  {line}" for line in lines]


def port_advice(services: Sequence[Progress]) -> list[str]:
    """Return the advice on closed ports, for a wait that gives up before they have become causes."""
    remedies = (
        advice(lag.cause, name=service.name)
        for service in services
        for lag in service.lagging
        if lag.port_wait
    )
    return list(dict.fromkeys(remedies))


async def _last_lines(client: Client, failed: Progress) -> str:
    task = failed.failing_task
    lines = await last_lines(client, task) if task else []
    if not lines:
        return ""
    return f"\n  last lines of task {task[:12]}:" + "".join(f"\n    {line}" for line in lines)


async def last_lines(client: Client, task: str) -> list[str]:
    """Return the last lines of a task's log, with known secrets masked; none if they cannot be fetched."""
    lines: list[str] = []
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(5):
            async for message in client.logs(LogsRequest(tasks=(task,), tail=LOG_LINES, masked=True)):
                if not message.warning:
                    lines += plain_lines(message.data.decode(errors="replace"))
    return lines[-LOG_LINES:]


def reason_of(lag: Lagging) -> str:
    """Return a line about a slot (replica) that has not converged, such as `web.2: pending: no suitable node`."""
    return _slot_line(lag, lag.shown_cause)


def _slot_line(lag: Lagging, cause: Reason | None) -> str:
    text = plain_text(cause) if cause else lag.reason
    return f"{lag.name}: {lag.state}" + (f": {text}" if text else "")


def notes(found: Sequence[Progress]) -> list[str]:
    """Return the remarks on each service's progress, such as a skipped node, as `SERVICE: remark` lines."""
    return [f"{each.name}: {note}" for each in found for note in each.notes]


def warnings(found: Sequence[Progress]) -> list[str]:
    """Return the warnings about services that have converged, as `SERVICE: warning` lines."""
    return [f"{each.name}: {warning}" for each in found for warning in each.warnings]


def kill_warnings(found: Sequence[Progress]) -> list[str]:
    """Return one line for each service that had a task killed at its stop."""
    return [kill_warning(each.name, each.kill) for each in found if each.kill is not None]


def closing_lines(found: Sequence[Progress]) -> list[str]:
    """Return the lines to print after a successful wait: any remarks on the services (such as a skipped node), then one
    `converged` line per service."""
    return [*notes(found), *(f"verify: Service {each.name} converged" for each in found)]
