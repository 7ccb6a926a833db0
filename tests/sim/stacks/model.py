"""What a user checks: pyswarm's reports, against what the containers really do.

The rules come from the manual. This module sees only the output of commands, the notifications and the simulated
machines, and imports nothing from the product."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from tests.sim.invariants import Violated
from tests.sim.stacks.node import Outside
from tests.sim.stacks.project import JOB_PERIOD, STACK
from tests.sim.stacks.views import Report

WEB, REPORT = f"{STACK}_web", f"{STACK}_report"
NOTICE_DELAY = 75.0
"""Seconds within which a node's loss is detected, and a problem is notified."""


def require(rule: str, condition: object, problem: str) -> None:
    if not condition:
        raise Violated(f"{rule}: {problem}")


def _server_in(title: str) -> str | None:
    """Return the service that a message is about, if it is one that clients use."""
    match = re.match(rf"Service ({STACK}_(?:web|db|store)) ", title)
    return match[1] if match else None


@dataclass(frozen=True, slots=True)
class Promise:
    command: str
    holds: Callable[[], bool]


class Model:
    def __init__(self, outside: Outside, now: Callable[[], float]) -> None:
        self._outside, self._now = outside, now
        self.promises: dict[str, Promise] = {}
        """The effects that commands have stated, by subject, until another command changes that subject."""
        self.job_changed_at = 0.0
        self._open_problems: dict[str, str] = {}
        self._failed_deploys = ""
        self._idle_since: dict[str, float] = {}
        self._has_failed_deploy = False
        self._working: set[str] = set()
        self._changed_at: dict[str, float] = {}
        """When each service last began or ceased to answer its clients."""

    def observe_clients(self) -> None:
        working = {
            c.service for c in self._outside.containers if c.serves and not c.version.startswith("crash")
        }
        self._changed_at.update(dict.fromkeys(working ^ self._working, self._now()))
        self._working = working

    def _is_steady(self, service: str) -> bool:
        return self._now() - self._changed_at.get(service, 0.0) > NOTICE_DELAY

    def notified(self, topic: str, title: str, body: str) -> None:
        outcome, _, problem = title.partition(": ")
        if outcome in ("Resolved", "Closed"):
            self._problem_ended(problem, is_resolved=outcome == "Resolved")
        elif topic == "deploy-failure":
            self._failed_deploys += f"{title} {body}"
            self._has_failed_deploy = True
            self._open_problems[title] = ""
        elif topic != "deploy":
            require("notified once", title not in self._open_problems, f"{title!r} is sent again")
            if server := _server_in(title):
                self._check_alarm(server, title)
            self._open_problems[title] = body

    def _check_alarm(self, server: str, title: str) -> None:
        self._open_problems.pop(f"Service {server} is degraded", None)  # an outage replaces this warning
        earlier = [sent for sent in self._open_problems if _server_in(sent) == server]
        require("notified once", not earlier, f"{title!r} is sent while {earlier} is open")
        if title.endswith(("is down", "has no running task")):
            works = server in self._working and self._is_steady(server)
            require("false alarm", not works, f"{title!r} is sent, but it answers")

    def _problem_ended(self, title: str, is_resolved: bool) -> None:
        was_sent = self._open_problems.pop(title, None) is not None
        follows_deploy = self._has_failed_deploy and title.startswith("Service ")
        require("notified once", was_sent or follows_deploy, f"{title!r} ends, but was never sent")
        if server := _server_in(title):
            self._open_problems.pop(f"Service {server} is degraded", None)
            is_down = server not in self._working and self._is_steady(server)
            require("resolved", not (is_resolved and is_down), f"{title!r} is resolved, but nothing answers")

    def check_promises(self, subjects: Iterable[str]) -> None:
        for subject in subjects:
            promise = self.promises[subject]
            require("effect", promise.holds(), f"`{promise.command}` does not hold for the {subject}")

    # ------------------------------------------------------------------------------------ health

    def check_reports(self, reports: Mapping[str, Report], scheduled_often: bool) -> None:
        self._idle_since = {name: since for name, since in self._idle_since.items() if name in reports}
        for name, report in reports.items():
            serving = len(self._outside.serving(name))
            counts = {*report.running.values(), serving}
            require("agreement", len(counts) == 1, f"{name} has {serving} running, but {report.running}")
            require(
                "agreement", len(set(report.failing.values())) == 1, f"is {name} failing? {report.failing}"
            )
            lack = self._job_lack(report, scheduled_often) if name == REPORT else self._lack(name, report)
            require("health", not lack or report.level != "healthy", f"{name} {lack}, but: {report.why}")
            self._check_idle(name, report, lack, does_nothing=name == REPORT or not serving)
            if report.level == "healthy" and not lack:
                self._failed_deploys = self._failed_deploys.replace(name, "")

    def _lack(self, name: str, report: Report) -> str:
        """Return how a service fails to do its work, or ""."""
        working = [
            c for c in self._outside.serving(name) if not c.version.startswith(("crash", "errors", "broken"))
        ]
        return f"runs {len(working)} of {report.desired}" if len(working) < report.desired else ""

    def _job_lack(self, report: Report, scheduled_often: bool) -> str:
        if "Paused until" in report.why:
            return ""
        runs = [
            c for c in self._outside.containers if c.service == REPORT and c.started_at > self.job_changed_at
        ]
        ended = [run for run in runs if not run.serves]
        if ended and not ended[-1].completed and not ended[-1].node.partitioned:
            return "has not finished its last run"
        last_start = runs[-1].started_at if runs else self.job_changed_at
        overdue = scheduled_often and self._now() - last_start > 3 * JOB_PERIOD
        return "is not being run" if overdue else ""

    def _check_idle(self, name: str, report: Report, lack: str, does_nothing: bool) -> None:
        """A service that has fallen short for a while is shown as a problem, and notified if it does no work."""
        if not lack:
            self._idle_since.pop(name, None)
        elif self._now() - self._idle_since.setdefault(name, self._now()) > NOTICE_DELAY:
            require("health", report.level != "converging", f"{name} {lack} for good, but: {report.why}")
            sent = " ".join((*self._open_problems, *self._open_problems.values(), self._failed_deploys))
            waits_for = re.findall(rf"{STACK}_(?:db|store)\b", report.why)
            is_sent = any(service in sent for service in (name, *waits_for))
            require(
                "notification", is_sent or not does_nothing, f"{name} {lack}, and nobody knows: {report.why}"
            )

    def is_reported(self, service: str) -> bool:
        return any(_server_in(title) == service for title in self._open_problems)

    def has_idle_services(self) -> bool:
        return bool(self._idle_since)

    def forget_idle_services(self) -> None:
        self._idle_since.clear()
