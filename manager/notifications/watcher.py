"""Queues notifications for finished deploys and persistent problems. Runs on the leader.

A problem that has been reported is stored as an `Incident`, so a new leader does not report it again. An incident is
opened or resolved only after a delay. The timers for these delays are kept in memory, so a new leader restarts them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.networks.data_path.paths import list_paths
from manager.notifications import deploys, incidents, outbox, problems
from manager.notifications.alarms.alarm import Alarm
from manager.notifications.stack_wording import StackWording
from pyswarm.api import StateBackup
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Channel, Incident, Notice, PathReport, ProxyReport, StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within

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
    _seen: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By incident id: when the problem was first seen."""
    _failing: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By incident id: since when the problem is more than a warning. A failure has its own grace period."""
    _gone: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By incident id: when the problem disappeared."""

    async def run(self) -> None:
        with self.controller.on_change(_needs_scan, self._changed.set):
            while True:
                self._changed.clear()
                if await self.controller.read(lambda view: any(view.all(Channel))):
                    await self._scan()
                    await asyncio.sleep(PERIOD / 10)  # a burst of deploys then causes only one scan
                    await within(PERIOD, self._changed.wait())
                else:
                    self._seen, self._failing, self._gone = {}, {}, {}
                    await self._changed.wait()

    async def _scan(self) -> None:
        try:
            if await self.controller.read(lambda view: any(deploys.unreported(view, _first_added(view)))):
                await self.controller.submit(_report_deploys)
            await self._report_problems()
        except (Unavailable, Conflict) as error:
            log.warning("notifications could not be stored: %s", error)
        except Exception:  # a bug here must not stop the leader
            log.exception("checking the cluster for events that need a notification failed unexpectedly")

    def _find_alarms(self, view: View) -> tuple[dict[str, Alarm], list[Incident]]:
        return incidents.match(view, self._find_by_key(view).values()), list(view.all(Incident))

    def _find_by_key(self, view: View) -> dict[str, Alarm]:
        paths = [*list_paths(view, self.path_reports)]
        return problems.find(view, self.reports, self.clock.now(), paths, self.state_backup())

    async def _report_problems(self) -> None:
        alarms, stored = await self.controller.read(self._find_alarms)
        now = self.clock.monotonic()
        self._seen = {
            id: self._seen.get(id, now) for id, alarm in alarms.items() if alarm.notice or id in self._seen
        }
        self._failing = {
            id: self._failing.get(id, now)
            for id, alarm in alarms.items()
            if (alarm.notice.level == "failure" if alarm.notice else id in self._failing)
        }
        self._gone = {
            incident.id: self._gone.get(incident.id, now) for incident in stored if incident.id not in alarms
        }
        wording = StackWording(self._find_by_key)
        for id, since in self._seen.items():
            await self._report(id, alarms[id], wording, now - since, now - self._failing.get(id, since))
        for id, since in self._gone.items():
            if now - since >= RESOLVE_AFTER:
                await self.controller.submit(partial(incidents.close, id, now - since))

    async def _report(
        self, id: str, alarm: Alarm, wording: StackWording, duration: float, at_this_level: float
    ) -> None:
        if alarm.notice is None:
            return
        now = self.clock.now()
        if alarm.failed_deploy and await self.controller.read(
            partial(incidents.told_by_deploy, id, alarm, now)
        ):
            await self.controller.submit(partial(incidents.take_over_from_deploy, id, alarm))
        if at_this_level < OPEN_AFTER + alarm.extra_grace:
            return
        for notice in (alarm.notice, *alarm.other_stacks):
            due = await self.controller.read(partial(incidents.not_notified, id, notice, now))
            output = await self.last_lines(alarm.log_task_id) if due and alarm.log_task_id else ""
            for stacks in dict.fromkeys(channel.stacks for channel in due):
                body = await self.controller.read(partial(wording.body_for, stacks, alarm.key, notice))
                message = replace(notice, body=f"{body}\n{deploys.log_excerpt(output)}".strip())
                await self.controller.submit(partial(incidents.report, id, alarm, message, duration, stacks))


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


def _first_added(view: View) -> float:
    return min((channel.added_at for channel in view.all(Channel)), default=float("inf"))


def _report_deploys(tx: Transaction) -> None:
    for revision, rollback in list(deploys.unreported(tx.view, _first_added(tx.view)))[:BATCH_SIZE]:
        earlier = (channel for channel in tx.view.all(Channel) if channel.added_at <= revision.finished_at)
        for reader, channels in outbox.group_by_reader(tx.view, earlier):
            outbox.post(tx, deploys.write_notice(tx.view, *reader.render((revision, rollback))), channels)
        tx.put(replace(revision, reported=True))


def _needs_scan(change: Changed) -> bool:
    return isinstance(change.obj, (StackRevision, Channel))
