"""What a user checks: pyswarm's reports, against what the containers really do and what the disks really hold.

The rules come from the manual. This module sees only the output of commands, the notifications and the simulated
machines, and imports nothing from the product."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from tests.sim.invariants import Violated
from tests.sim.stacks.node import Container, Outside
from tests.sim.stacks.project import JOB_PERIOD, STACK
from tests.sim.stacks.storage import Rows
from tests.sim.stacks.views import Report

WEB, REPORT = f"{STACK}_web", f"{STACK}_report"
NOTICE_DELAY = 75.0
"""Seconds within which a node's loss is detected, and a problem is notified."""


def require(rule: str, condition: object, problem: str) -> None:
    if not condition:
        raise Violated(f"{rule}: {problem}")


@dataclass(frozen=True, slots=True)
class Promise:
    command: str
    holds: Callable[[], bool]


class Model:
    def __init__(self, outside: Outside, now: Callable[[], float]) -> None:
        self._outside, self._now = outside, now
        self.promises: dict[str, Promise] = {}
        """The effects that commands have stated, by subject, until another command changes that subject."""
        self.rows: dict[str, Rows] = {}
        """What the database has written, by path."""
        self.job_changed_at = 0.0
        self._row_numbers = itertools.count(1)
        self._messages: list[str] = []
        """What the user has been told since the last row was written."""
        self._disposable: set[str] = set()
        """The paths whose data was said not to outlast a task."""
        self._open_problems: dict[str, str] = {}
        self._failed_deploys = ""
        self._idle_since: dict[str, float] = {}

    def hear(self, text: str) -> None:
        self._messages += text.split("warning:")
        self._disposable.update(
            re.findall(r"every new task starts with an empty anonymous volume at (/\w+)", text)
        )

    def notified(self, topic: str, title: str, body: str) -> None:
        self.hear(f"{title} {body}")
        if title.startswith("Resolved: "):
            opened = self._open_problems.pop(title.removeprefix("Resolved: "), None)
            require("notified once", opened is not None, f"{title!r} ends a problem that was never sent")
        elif topic == "deploy-failure":
            self._failed_deploys += f"{title} {body}"
            self._open_problems[title] = ""
        elif topic != "deploy":
            require("notified once", title not in self._open_problems, f"{title!r} is sent again")
            self._open_problems[title] = body

    def check_promises(self, subjects: Iterable[str]) -> None:
        for subject in subjects:
            promise = self.promises[subject]
            require("effect", promise.holds(), f"`{promise.command}` does not hold for the {subject}")

    # ------------------------------------------------------------------------------------ health

    def check_reports(self, reports: Mapping[str, Report], scheduled_often: bool) -> None:
        self._idle_since = {name: since for name, since in self._idle_since.items() if name in reports}
        for name, report in reports.items():
            self.hear(report.why)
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
        working = [c for c in self._outside.serving(name) if not c.version.startswith("crash")]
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

    def has_idle_services(self) -> bool:
        return bool(self._idle_since)

    def forget_idle_services(self) -> None:
        self._idle_since.clear()

    # ------------------------------------------------------------------------------------ data

    def database(self) -> Container | None:
        serving = (c for c in reversed(self._outside.containers) if c.volumes and c.serves)
        return next(serving, None)

    def give_up(self, paths: Iterable[str]) -> None:
        """Note that the user has declared the rows at these paths lost."""
        for path in paths:
            self.rows.pop(path, None)

    def is_data_unchanged(self) -> bool:
        database = self.database()
        return database is None or self.rows.items() <= database.content().items()

    def check_data(self) -> None:
        """Read the database's rows, and write another."""
        if (database := self.database()) is None:
            return
        for path, rows in self.rows.items():
            present = database.content().get(path)
            if present != rows and path not in self._disposable:
                places = self._outside.storage.places_of(rows)
                problem = f"{path} has {present} in place of {rows}, which is in {places}"
                require("data", any(self._was_named(*place, path) for place in places), problem)
        for volume in database.volumes.values():
            database.node.append(volume, next(self._row_numbers))
        self.rows = database.content()
        self._messages.clear()
        for reader in self._outside.serving(f"{STACK}_dump"):
            shared = {path: rows for path, rows in self.rows.items() if path not in self._disposable}
            is_shared = shared.items() <= reader.content().items()
            require("data", is_shared, f"`volumes_from` gives {reader.content()} in place of {shared}")

    def _was_named(self, node: str, volume: str, path: str) -> bool:
        """Whether a message has said that data is in this volume. An anonymous one goes by its path too, and data that
        was left on a node may since have become a kept volume."""
        original = volume.partition(".kept-")[0]
        names = [original] if original.startswith(STACK) else [original[:12], path]
        place = rf"(stays|is kept) (on {node}|in volume|in the)"
        return any(name in text and re.search(place, text) for text in self._messages for name in names)
