"""Warns about valid `x-pyswarm` numbers that cannot take effect, or that likely mean something else. Does no I/O.

A rule gets valid settings. It returns what the value does and what to write instead, or None for a sensible value.
The tables at the end list the rules by their keys below `x-pyswarm`."""

import math
from collections.abc import Callable, Iterator, Mapping

from pyswarm.docker.time_parsing import seconds_text
from pyswarm.errors import FieldProblem
from pyswarm.objects import PreviewSettings
from pyswarm.rules.services import canary
from pyswarm.rules.tasks.restarts import base_delay
from pyswarm.rules.validate import LEAST_COPY_EVERY
from pyswarm.specs import AUTOSCALE_TOLERANCE, COPY_EVERY, Route, ServiceSpec, update_config

type Rules[Settings] = Mapping[str, Callable[[Settings], str | None]]

_MAX_LIKELY_USAGE = 10.0
"""1000%. A target above 100% is sensible for tasks that may use several times their reservation."""
_MIN_LIKELY_USAGE = 0.01
_MIN_LIKELY_BYTES = 1000
_MIN_LIKELY_PREVIEW_SECONDS = 600.0


def find[Settings](rules: Rules[Settings], settings: Settings) -> Iterator[FieldProblem]:
    """Yield the warnings that one of this module's tables has for the settings."""
    for key, rule in rules.items():
        if text := rule(settings):
            yield FieldProblem(tuple(key.split(".")), text)


def _check_wait(seconds: float | None) -> str | None:
    """Check a duration for which less than a second is useless. The meaning of 0 depends on the key."""
    if not seconds or seconds >= 1:
        return None
    written = seconds_text(seconds)
    if seconds < 0:
        return f"{written} is negative, so the time is up at once: write a positive duration"
    milliseconds = f"{seconds * 1000:g}"
    return f"{written} is less than a second: did you mean {milliseconds}s or {milliseconds}m?"


def _check_usage_target(target: float | None, reservation: int, limit: int) -> str | None:
    """Check a CPU or memory target, which is a fraction of the reservation, or else of the limit."""
    if target is None:
        return None
    if target == 0:
        return "a target of 0 is ignored: write a percentage such as 70%"
    share = f"{target * 100:g}% of the {'reservation' if reservation else 'limit'}"
    if target > 100:
        return f"{target:g} is not an amount, but means {share}: write a percentage such as 70%"
    if target > _MAX_LIKELY_USAGE:
        return f"{target:g} means {share}: did you mean {target:g}%?"
    if target < _MIN_LIKELY_USAGE:
        return f"almost any usage exceeds {share}: did you mean {target * 100:.0%}?"
    if not limit:
        return None
    lowest_unreachable = limit / (reservation or limit) / (1 + AUTOSCALE_TOLERANCE)
    if target < lowest_unreachable:
        return None
    return (
        f"{share} never adds a replica, because the limit keeps usage from exceeding it by "
        f"{AUTOSCALE_TOLERANCE:.0%}: write a percentage below {math.floor(lowest_unreachable * 100)}%"
    )


def _check_cpu_target(spec: ServiceSpec) -> str | None:
    if spec.autoscale is None:
        return None
    reservations, limits = spec.task.resources.reservations, spec.task.resources.limits
    return _check_usage_target(spec.autoscale.cpu, reservations.nano_cpus, limits.nano_cpus)


def _check_memory_target(spec: ServiceSpec) -> str | None:
    if spec.autoscale is None:
        return None
    reservations, limits = spec.task.resources.reservations, spec.task.resources.limits
    return _check_usage_target(spec.autoscale.memory, reservations.memory, limits.memory)


def _check_metric_target(spec: ServiceSpec) -> str | None:
    if spec.autoscale is None or spec.autoscale.target is None:
        return None
    target = spec.autoscale.target
    if target == 0:
        return (
            f"a target of 0 is ignored: write the value of {spec.autoscale.metric} that one task should have"
        )
    if spec.autoscale.metric == "pids":
        return _check_process_target(target, spec.task.resources.limits.pids)
    if target < _MIN_LIKELY_BYTES:
        return f"this means {target:g} bytes per second: for {target:g} MB/s, write {target * 1e6:.0f}"
    return None


def _check_process_target(target: float, limit: int) -> str | None:
    if target < 1:
        return f"every task has more than {target:g} processes: write a number of processes, not a fraction"
    if 0 < limit <= target * (1 + AUTOSCALE_TOLERANCE):
        return (
            f"{target:g} never adds a replica, because the limit of {limit} processes keeps tasks from exceeding it "
            f"by {AUTOSCALE_TOLERANCE:.0%}: lower the target or raise the limit"
        )
    return None


def _check_min_replicas(spec: ServiceSpec) -> str | None:
    # With `replicas: 0`, this minimum has an effect: it lets the service begin without tasks.
    if spec.autoscale is None or spec.autoscale.min > 0 or spec.mode.replicas == 0:
        return None
    return "the autoscaler never scales to 0: write 1"


def _check_max_replicas(spec: ServiceSpec) -> str | None:
    if spec.autoscale is None or spec.autoscale.max > spec.autoscale.min:
        return None
    return f"`min` and `max` are both {spec.autoscale.max}, so the service never scales: raise `max`"


def _check_canary_weight(spec: ServiceSpec) -> str | None:
    if spec.canary is None or spec.mode.kind != "replicated":
        return None
    old_tasks = spec.autoscale.max if spec.autoscale else spec.mode.replicas
    # The proxy's most uneven split: one new task with weight 1, and the highest weight for each old task.
    smallest_share = 1 / (1 + old_tasks * canary.MAX_WEIGHT)
    if not old_tasks or spec.canary.weight >= smallest_share:
        return None
    return (
        f"the new version gets at least {canary.percent(smallest_share)} of the requests, not "
        f"{canary.percent(spec.canary.weight)}: did you mean {canary.percent(spec.canary.weight * 100)}?"
    )


def _check_error_rate(spec: ServiceSpec) -> str | None:
    if spec.canary is None or spec.canary.max_error_rate < 1:
        return None
    return "1 means 100%, so failed requests never roll the update back: did you mean 1%?"


def _check_history(spec: ServiceSpec) -> str | None:
    if spec.cron is None or spec.cron.history > 0:
        return None
    return "0 keeps the latest run, as 1 does: write the number of runs to keep"


def _check_starting_deadline(spec: ServiceSpec) -> str | None:
    if spec.cron is None:
        return None
    if spec.cron.starting_deadline == 0:
        return (
            "0s skips every run, because each starts a moment late: write 10s, or omit the key for no limit"
        )
    return _check_wait(spec.cron.starting_deadline)


def _check_max_concurrent(spec: ServiceSpec) -> str | None:
    concurrent, replicas = spec.mode.max_concurrent, spec.mode.total_completions
    if 0 < replicas < concurrent:
        return f"this only limits the job's `replicas`, which is {replicas}: did you mean `replicas: {concurrent}`?"
    return None


def _check_restart_max_delay(spec: ServiceSpec) -> str | None:
    policy = spec.task.restart
    if policy.max_delay is None:
        return None
    if policy.condition == "none":
        return "the service is never restarted: change its restart policy, or remove this key"
    if policy.max_delay < base_delay(policy):
        return (
            f"every restart waits {seconds_text(base_delay(policy))}, not {seconds_text(policy.max_delay)}: "
            "lower `deploy.restart_policy.delay` too"
        )
    return None


def _check_body_size(route: Route) -> str | None:
    size = route.max_body_size
    if 0 < size < _MIN_LIKELY_BYTES:
        return f"request bodies above {size} bytes are refused: did you mean {size}m?"
    return None


def _check_preview_expiry(previews: PreviewSettings) -> str | None:
    if previews.expire_after >= _MIN_LIKELY_PREVIEW_SECONDS:
        return None
    return f"a preview is removed {previews.expire_after:g} seconds after its deploy: for a month, write 30d"


def _check_copy_interval(seconds: float | None) -> str | None:
    if seconds != 0:
        return None
    return (
        f"0s means the default of {seconds_text(COPY_EVERY)}: "
        f"for the most frequent copies, write {seconds_text(LEAST_COPY_EVERY)}"
    )


SERVICE_RULES: Rules[ServiceSpec] = {
    "autoscale.min": _check_min_replicas,
    "autoscale.max": _check_max_replicas,
    "autoscale.cpu": _check_cpu_target,
    "autoscale.memory": _check_memory_target,
    "autoscale.target": _check_metric_target,
    "autoscale.cooldown": lambda spec: _check_wait(spec.autoscale.cooldown) if spec.autoscale else None,
    "canary.weight": _check_canary_weight,
    "canary.max_error_rate": _check_error_rate,
    "schedule.history": _check_history,
    "schedule.starting_deadline": _check_starting_deadline,
    "schedule.timeout": lambda spec: _check_wait(spec.cron.timeout) if spec.cron else None,
    "max_concurrent": _check_max_concurrent,
    "progress_deadline": lambda spec: _check_wait(update_config(spec.update).progress_deadline),
    "restart_max_delay": _check_restart_max_delay,
    "volumes_move_after": lambda spec: _check_wait(spec.volumes_move_after),
}
DOMAIN_RULES: Rules[Route] = {"max_body_size": _check_body_size}
PREVIEW_RULES: Rules[PreviewSettings] = {"expire_after": _check_preview_expiry}
COPY_INTERVAL_RULES: Rules[float | None] = {"every": _check_copy_interval}
"""These get the value as it was written, because a volume's spec does not tell `0s` from an omitted key."""
