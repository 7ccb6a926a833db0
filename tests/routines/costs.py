"""What a routine has cost an app, what it may cost, and the faults that follow from the two. Does no I/O."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from pyswarm.status.risks import RISK_NAMES
from tests.routines.visitors import Visit, longest_outage

Kind = Literal["step", "requests", "writes", "restarts", "warning", "risk", "alarm"]
_WARNING = re.compile(
    r"^(?:warning|note(?!: took a checkpoint))\b.*(?:\n +.*)*", re.MULTILINE | re.IGNORECASE
)
"""A checkpoint is a usual step of a deploy. One that is missing, or that leaves data out, counts."""
_ACCEPTANCE = re.compile(r"--accept[ =]([a-z,-]+)|(--yes)\b")


@dataclass(frozen=True)
class Fault:
    kind: Kind
    text: str


@dataclass
class Allowance:
    """What a routine may cost an app. By default, that is nothing."""

    restarts: dict[str, int] = field(default_factory=dict)
    """How often each replica of a service may restart."""
    any_request_fails: bool = False
    """Otherwise only the requests that need a service with data may fail, and only if it was rightly restarted."""
    no_request_fails: bool = False
    """Not even those."""
    maintenance_page: bool = False
    """Any request may get that page, because pyswarm stops a service to move or replace its data."""
    writes_lost_since: float | None = None
    warnings: list[str] = field(default_factory=list)
    """A pattern for each warning or note that may be printed."""
    risks: list[str] = field(default_factory=list)
    """The names of the risks that a command may accept, or be refused for."""


@dataclass(frozen=True)
class Traffic:
    """One visitor's requests during a routine."""

    name: str
    needs: Sequence[str]
    visits: Sequence[Visit]

    @property
    def errors(self) -> list[str]:
        return [visit.error for visit in self.visits if visit.error]

    @property
    def has_only_maintenance_errors(self) -> bool:
        return all(visit.got_maintenance_page for visit in self.visits if visit.error)


@dataclass(frozen=True)
class Cost:
    allowance: Allowance
    traffic: Sequence[Traffic] = ()
    lost_writes: Mapping[str, float] = field(default_factory=dict)
    """The time at which each lost record was acknowledged."""
    restarts: Mapping[str, int] = field(default_factory=dict)
    """For each service that restarted, the most restarts of one replica."""
    warnings: Sequence[str] = ()
    risks: Sequence[str] = ()
    failed_steps: Sequence[str] = ()
    wrong_alarms: Sequence[str] = ()

    @property
    def outage(self) -> float:
        return max((longest_outage(traffic.visits) for traffic in self.traffic), default=0)

    @property
    def needless_restarts(self) -> Counter[str]:
        return Counter(self.restarts) - Counter(self.allowance.restarts)

    def faults(self) -> Iterator[Fault]:
        for step in self.failed_steps:
            yield Fault("step", step)
        for text in self.wrong_alarms:
            yield Fault("alarm", text)
        for traffic in self.traffic:
            if traffic.errors and not self._may_fail(traffic):
                yield Fault(
                    "requests", f"{len(traffic.errors)} {traffic.name} failed, first with {traffic.errors[0]}"
                )
        since = self.allowance.writes_lost_since
        if lost := [record for record, at in self.lost_writes.items() if since is None or at < since]:
            yield Fault("writes", f"{len(lost)} acknowledged writes are lost, first {lost[0]}")
        for service in self.needless_restarts:
            allowed = self.allowance.restarts.get(service, 0)
            yield Fault("restarts", f"restarts of {service}: {self.restarts[service]} instead of {allowed}")
        for warning in self._unexpected_warnings():
            yield Fault("warning", warning)
        for risk in self.risks:
            if risk not in self.allowance.risks:
                yield Fault("risk", f"a command accepts, or is refused for, {risk}")

    def _may_fail(self, traffic: Traffic) -> bool:
        if self.allowance.no_request_fails:
            return False
        if self.allowance.maintenance_page and traffic.has_only_maintenance_errors:
            return True
        rightly_restarted = self.restarts.keys() & self.allowance.restarts.keys()
        return self.allowance.any_request_fails or not rightly_restarted.isdisjoint(traffic.needs)

    def _unexpected_warnings(self) -> Iterator[str]:
        unused = list(self.allowance.warnings)
        for warning in self.warnings:
            if pattern := next((pattern for pattern in unused if re.search(pattern, warning)), None):
                unused.remove(pattern)
            else:
                yield warning


def warnings_in(output: str) -> list[str]:
    return [" ".join(warning.split()) for warning in _WARNING.findall(output)]


def risks_in(command: str, output: str = "") -> list[str]:
    """Return the names of the risks that a command accepts, or is refused for. `--yes` stands for itself."""
    accepted = {name for names, yes in _ACCEPTANCE.findall(command) for name in (names or yes).split(",")}
    return sorted({*accepted, *(name for name in RISK_NAMES if f"\n{name}: " in output)})


def problems(costs: Mapping[str, Cost]) -> list[str]:
    """Return why a routine with these costs by app fails the run."""
    return [f"{app}: {fault.text}" for app, cost in costs.items() for fault in cost.faults()]
