"""Queues notifications for finished deploys and persistent problems. Runs on the leader.

A problem that has been reported is stored as an `Incident`, so a new leader does not report it again. An incident is
opened or resolved only after a delay. The timers for these delays are kept in memory, so a new leader restarts them."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from manager.controller import Controller
from manager.data_path.paths import tunnel_paths
from manager.notifications import deploys, outbox, problems
from manager.planner import Transaction
from manager.state import Changed, View
from pyswarm.api import StateBackup
from pyswarm.clock import Clock
from pyswarm.concurrency import within
from pyswarm.docker import human
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Channel, Incident, Notice, PathReport, ProxyReport, StackRevision

log = logging.getLogger(__name__)

PERIOD = 5.0
"""Seconds between scans for problems. No scan runs while the cluster has no notification channel."""
OPEN_AFTER, RESOLVE_AFTER = 15.0, 30.0
"""A problem is reported once it has lasted `OPEN_AFTER` seconds, and counts as resolved once it has been gone for
`RESOLVE_AFTER` seconds."""
BATCH_SIZE = 20
"""The most revisions that are reported in one transaction."""


@dataclass(eq=False)
class Watcher:
    controller: Controller
    clock: Clock
    reports: Mapping[str, ProxyReport]
    last_lines: Callable[[str], Awaitable[str]]
    """Returns the end of a task's log."""
    path_reports: Mapping[str, PathReport] = field(default_factory=dict[str, PathReport])
    state_backup: Callable[[], StateBackup | None] = lambda: None
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _seen: dict[str, tuple[float, problems.Problem]] = field(
        init=False, default_factory=dict[str, tuple[float, problems.Problem]]
    )
    """By incident id: when the problem was first seen, and its latest state."""
    _gone: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By incident id: when the problem disappeared."""

    async def run(self) -> None:
        self.controller.observe(self._observe)
        try:
            while True:
                self._changed.clear()
                if await self.controller.read(lambda view: any(view.all(Channel))):
                    await self._scan()
                    await asyncio.sleep(PERIOD / 10)  # a burst of deploys then causes only one scan
                    await within(PERIOD, self._changed.wait())
                else:
                    self._seen, self._gone = {}, {}
                    await self._changed.wait()
        finally:
            self.controller.unobserve(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        if any(isinstance(change.obj, (StackRevision, Channel)) for change in changes):
            self._changed.set()

    async def _scan(self) -> None:
        try:
            if await self.controller.read(lambda view: any(deploys.unreported(view, _first_added(view)))):
                await self.controller.submit(_report_deploys)
            await self._report_problems()
        except (Unavailable, Conflict) as error:
            log.warning("notifications could not be stored: %s", error)
        except Exception:  # a bug here must not stop the leader
            log.exception("checking the cluster for events that need a notification failed unexpectedly")

    async def _report_problems(self) -> None:
        found, incidents = await self.controller.read(
            lambda view: (
                problems.find(
                    view,
                    self.reports,
                    self.clock.now(),
                    [*tunnel_paths(view, self.path_reports)],
                    self.state_backup(),
                ),
                [each.id for each in view.all(Incident)],
            )
        )
        now, present = self.clock.monotonic(), {_id(key): problem for key, problem in found.items()}
        self._seen = {
            id: (self._seen[id][0] if id in self._seen else now, problem)
            for id, problem in present.items()
            if problem.notice is not None or id in self._seen
        }
        self._gone = {id: self._gone.get(id, now) for id in incidents if id not in present}
        for id, (since, problem) in self._seen.items():
            if problem.notice is not None and now - since >= OPEN_AFTER:
                for notice in (problem.notice, *problem.other_stacks):
                    await self._report(id, notice, problem.log_task_id, now - since)
        for id, since in self._gone.items():
            if now - since >= RESOLVE_AFTER:
                await self.controller.submit(partial(_resolve, id, now - since))

    async def _report(self, id: str, notice: Notice, log_task_id: str, duration: float) -> None:
        if await self.controller.read(partial(_not_notified, id, notice)):
            excerpt = deploys.log_excerpt(await self.last_lines(log_task_id)) if log_task_id else ""
            notice = replace(notice, body=f"{notice.body}\n{excerpt}".strip())
            await self.controller.submit(partial(_open, id, notice, duration))


def report_manager_return(tx: Transaction, node_id: str) -> None:
    """Queue a notification if the new leader is the only manager, because no other could report its outage."""
    if tx.view.is_expected_back(node_id):
        return
    if [node.id for node in tx.view.nodes() if node.manager_status is not None] == [node_id]:
        title = f"The manager on {tx.view.hostname(node_id)} is back"
        body = (
            "It is the only manager. While it was away, no task was rescheduled and no problem was reported."
        )
        outbox.post(tx, Notice(topic="node", level="warning", title=title, body=body))


def _id(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()[:25]


def _first_added(view: View) -> float:
    return min((channel.added_at for channel in view.all(Channel)), default=float("inf"))


def _report_deploys(tx: Transaction) -> None:
    for revision, notice in list(deploys.unreported(tx.view, _first_added(tx.view)))[:BATCH_SIZE]:
        outbox.post(
            tx, notice, (each for each in tx.view.all(Channel) if each.added_at <= revision.finished_at)
        )
        tx.put(replace(revision, reported=True))


def _not_notified(id: str, notice: Notice, view: View) -> list[Channel]:
    """Return the channels whose filters match an incident and that have not been notified of it yet."""
    notified = incident.channels if (incident := view.get(Incident, id)) is not None else ()
    return [each for each in view.all(Channel) if each.id not in notified and outbox.wants(each, notice)]


def _open(id: str, notice: Notice, duration: float, tx: Transaction) -> None:
    notice = replace(notice, incident=id)
    incident = tx.view.get(Incident, id) or Incident(
        id=id, notice=replace(notice, body="", at=tx.now - duration)
    )
    channels = _not_notified(id, notice, tx.view)
    outbox.post(tx, notice, channels)
    tx.put(replace(incident, channels=(*incident.channels, *(each.id for each in channels))))


def _resolve(id: str, gone_for: float, tx: Transaction) -> None:
    if (incident := tx.view.get(Incident, id)) is None:
        return
    opened = incident.notice
    duration = human.duration(max(0.0, tx.now - gone_for - opened.at)).lower()
    notice = replace(
        opened,
        level="success",
        title=f"Resolved: {opened.title}",
        body=f"The problem ended after {duration}.",
    )
    if not opened.final:
        outbox.queue(tx, notice, (each for each in tx.view.all(Channel) if each.id in incident.channels))
    tx.delete(incident)
