"""Autoscaling: adjusts a service's replicas to its usage, by the rules of Kubernetes' HorizontalPodAutoscaler.

Every `PERIOD` seconds, the running tasks' average usage is compared with each target (CPU, memory or another metric).
The recommended replica count is ceil(tasks * usage / target), for the target that gives the largest count. A deviation
within 10% changes nothing. Tasks without metrics count as idle when scaling up, and as on target when scaling down.

Scaling up is immediate, but one step at most doubles the replicas or adds 4, whichever is more. Scaling down goes no
lower than the highest count recommended in the last `cooldown` seconds. A count that a user has set stays for at least
one period, and 0 stays until the user changes it."""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.objects import AutoscaleStatus, ContainerStats, Service, Task
from pyswarm.rules.tasks.states import running, wanted
from pyswarm.specs import AUTOSCALE_METRICS, AUTOSCALE_TOLERANCE, Autoscale, ServiceSpec

PERIOD = 15.0
STEP = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskUse:
    """A task's recent resource usage, averaged over about `PERIOD` seconds."""

    at: float = 0.0
    """Unix time of the last sample."""
    nano_cpus: float = 0.0
    """CPU usage, in billionths of a core."""
    memory: int = 0
    """Memory usage, in bytes."""
    metrics: Mapping[str, float] = field(default_factory=dict[str, float])


class Meter(Mapping[str, TaskUse]):
    """Maps each task's id to its resource usage, computed from the stats that agents report.

    CPU usage is averaged over the time since the previous lookup of that task. In practice, that is the time between
    two autoscaler runs."""

    def __init__(self, stats: Mapping[str, ContainerStats]) -> None:
        """`stats` has the latest stats by task id. The caller keeps it current."""
        self._stats = stats
        self._before: dict[str, ContainerStats] = {}
        self._use: dict[str, TaskUse] = {}

    def __getitem__(self, task_id: str) -> TaskUse:
        if len(self._before) > 2 * len(self._stats):  # drop the samples of tasks that have exited
            self._before = {id: stats for id, stats in self._before.items() if id in self._stats}
            self._use = {id: use for id, use in self._use.items() if id in self._stats}
        stats = self._stats[task_id]
        before = self._before.get(task_id)
        if before is None or stats.timestamp > before.timestamp:
            self._before[task_id] = stats
        if before is not None and stats.timestamp > before.timestamp:
            self._use[task_id] = _between(before, stats)
        return self._use[task_id]

    def __iter__(self) -> Iterator[str]:
        return iter(self._stats)

    def __len__(self) -> int:
        return len(self._stats)


def _between(before: ContainerStats, stats: ContainerStats) -> TaskUse:
    """Return the usage between two samples: rates for counters, and the later value for gauges."""
    seconds = stats.timestamp - before.timestamp

    def rate(counter: str) -> float:
        return max(0, getattr(stats, counter) - getattr(before, counter)) / seconds

    metrics = {name: float(stats.pids) if name == "pids" else rate(name) for name in AUTOSCALE_METRICS}
    return TaskUse(at=stats.timestamp, nano_cpus=rate("cpu_nanos"), memory=stats.memory, metrics=metrics)


STALE_AFTER = 4 * PERIOD
"""Seconds after which a task's metrics count as missing."""


def carried_status(service: Service, spec: ServiceSpec, now: float) -> AutoscaleStatus | None:
    """Return the service's `autoscale_status` once it has this spec. Autoscaling starts from the running count, unless
    the spec asks for more."""
    if spec.autoscale is None:
        return None
    if service.spec.autoscale is not None:
        return service.autoscale_status
    count = spec.autoscale.limited(max(service.replicas, spec.mode.replicas))
    return AutoscaleStatus.starting_at(count, now)


class Autoscaler:
    """The reconciler that sets `autoscale_status`, and with it the replica count, for each service with autoscaling.
    `use` maps a task's id to its resource usage; the caller keeps it up to date."""

    def __init__(self, use: Mapping[str, TaskUse]) -> None:
        self._use = use

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, obj = change.before, change.obj
        if not isinstance(obj, Service) or obj.spec.autoscale is None or change.after is None:
            return ()
        if isinstance(before, Service) and before.spec == obj.spec:
            return ()
        return (("service", obj.id),)

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", s.id) for s in view.services() if s.spec.autoscale is not None]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            service = view.get(Service, key[1])
            if service is None or service.pending_delete or service.spec.mode.kind != "replicated":
                continue
            if service.spec.autoscale is None:
                continue
            status = self._decide(view, service, service.spec.autoscale, now)
            if status != service.autoscale_status:
                plan.put(replace(service, autoscale_status=status))
            plan.wake_at(key, now + PERIOD)
        return plan

    def _decide(self, view: View, service: Service, spec: Autoscale, now: float) -> AutoscaleStatus | None:
        status = service.autoscale_status or AutoscaleStatus()
        if status.by_hand and (not status.desired or now < status.at[0] + PERIOD):
            return status
        tasks = [t for t in view.tasks_of_service(service.id) if wanted(t) and running(t)]
        uses = {t.id: self._fresh(t, now) for t in tasks}
        ratios = [
            ratio
            for want in _targets(service, spec)
            if (ratio := _ratio([want.of(use) if use else None for use in uses.values()])) is not None
        ]
        if not ratios:
            return service.autoscale_status
        replicas = service.replicas
        ratio = max(ratios)
        is_on_target = abs(ratio - 1.0) <= AUTOSCALE_TOLERANCE
        raw = replicas if is_on_target else math.ceil(round(ratio * len(tasks), 6))
        # While the number of running tasks differs from `replicas`, the count could move against the load.
        raw = max(raw, replicas) if ratio > 1.0 else min(raw, replicas)
        recommended = spec.limited(min(max(raw, 1), max(2 * replicas, replicas + STEP)))
        status = _remember(status, recommended, now, spec.cooldown)
        desired = recommended if recommended >= replicas else min(replicas, max(status.replicas))
        cooling_down = recommended < desired == replicas
        return replace(status, desired=desired, by_hand=status.by_hand and cooling_down)

    def _fresh(self, task: Task, now: float) -> TaskUse | None:
        use = self._use.get(task.id)
        return use if use is not None and now - use.at <= STALE_AFTER else None


@dataclass(frozen=True, slots=True)
class _Target:
    """One autoscaling metric and its target value. `of` returns a task's usage divided by the target, so 1.0 means on
    target."""

    kind: str
    value: float

    def of(self, use: TaskUse) -> float | None:
        if self.kind == "cpu":
            return use.nano_cpus / self.value
        if self.kind == "memory":
            return use.memory / self.value
        value = use.metrics.get(self.kind.removeprefix("metric:"))
        return None if value is None else value / self.value


def _targets(service: Service, spec: Autoscale) -> list[_Target]:
    resources = service.spec.task.resources
    cpus = resources.reservations.nano_cpus or resources.limits.nano_cpus
    memory = resources.reservations.memory or resources.limits.memory
    targets: list[_Target] = []
    if spec.cpu and cpus:
        targets.append(_Target("cpu", spec.cpu * cpus))
    if spec.memory and memory:
        targets.append(_Target("memory", spec.memory * memory))
    if spec.metric and spec.target:
        targets.append(_Target(f"metric:{spec.metric}", spec.target))
    return targets


def _ratio(ratios: list[float | None]) -> float | None:
    """Return the average ratio of usage to target, or None if no task has metrics."""
    known = [value for value in ratios if value is not None]
    if not known:
        return None
    mean = sum(known) / len(known)
    missing = len(ratios) - len(known)
    if not missing:
        return mean
    filled = (sum(known) + missing * (0.0 if mean > 1.0 else 1.0)) / len(ratios)
    # Substituting for missing metrics may dampen the result, but never reverse its direction.
    return max(1.0, filled) if mean > 1.0 else min(1.0, filled)


def _remember(status: AutoscaleStatus, recommended: int, now: float, window: float) -> AutoscaleStatus:
    """Return `status` with the `recommended` replica count added to its history of recommendations.

    Each entry in the history applies from its own time until the next entry's, so an unchanged count needs no new entry
    and causes no write. Entries that stopped applying more than `window` seconds ago (the cooldown) are dropped."""
    at, replicas = list(status.at), list(status.replicas)
    if not replicas or replicas[-1] != recommended:
        at.append(now)
        replicas.append(recommended)
    while len(at) > 1 and at[1] <= now - window:
        at.pop(0)
        replicas.pop(0)
    return replace(status, at=tuple(at), replicas=tuple(replicas))
