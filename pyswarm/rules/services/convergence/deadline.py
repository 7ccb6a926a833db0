"""Decide when a command stops waiting for services that do not converge.

The managers retry forever, but a command does not. It stops when the remaining tasks cannot be placed or fail on every
start, or when nothing has progressed for the services' `progress_deadline`.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from pyswarm.objects import Service, Task, TaskState
from pyswarm.rules.services.convergence.progress import (
    Progress,
    batch_time,
    progress_deadline,
    refused_for_good,
)
from pyswarm.rules.tasks.restarts import CRASHES, REJECTIONS, crash_delay, followed
from pyswarm.rules.tasks.states import updating
from pyswarm.specs import update_config

BLOCKED_TIMEOUT = 30.0
"""Seconds to keep waiting while all remaining tasks are blocked, because a node may still join or another task may
stop."""
_MAX_DOUBLINGS = 30
FITS_NOWHERE = (
    "No node can run the remaining tasks. They start as soon as a node can. Add a node or a label, reserve "
    "fewer resources, or run fewer replicas."
)
NOT_THERE = (
    "The remaining tasks wait for a service that is not deployed. Deploy it, or remove it from `depends_on`."
)
FAILS = (
    "The remaining tasks fail on every start. The managers keep retrying with increasing delays. Fix the errors above "
    "and deploy again."
)
NO_PROGRESS = "No progress for {:g} s. The managers keep trying; use `--timeout` to wait longer."


@dataclass(slots=True)
class ProgressDeadline:
    """Decides when a command should give up waiting for services to converge, by tracking their progress. `began` is
    the time at which the wait began."""

    began: float
    _best: dict[str, tuple[int, int]] = field(default_factory=dict[str, tuple[int, int]])
    _progressed_at: float = field(init=False)
    """The last time at which a service got closer to convergence than it had been before during this wait."""
    _unblocked_at: float = field(init=False)
    """The last time at which a task or an update could proceed without the user's help."""
    excused_at: float = field(init=False, default=0.0)
    """The last time at which a task waited for a move, copy or restore of its volume, for a disk, or as its
    settings ask."""
    _converged: bool = field(init=False, default=False)
    _relapsed: bool = field(init=False, default=False)
    """Whether the services have converged and failed again. The next short run of a crash loop is then no progress."""

    def __post_init__(self) -> None:
        self._progressed_at = self._unblocked_at = self.began

    def over(self, found: Sequence[Progress], services: Iterable[Service], now: float) -> str:
        """Check whether to give up waiting for the services. Returns a message with the reason and advice, or "" to
        keep waiting."""
        in_progress = {each.name: each for each in found if each.verdict == "going"}
        if not in_progress and any(progress.restart_loop for progress in found):
            return ""  # one more short run is not progress
        awaited = [service for service in services if service.spec.name in in_progress]
        if not in_progress or any(
            _is_advancing(in_progress[service.spec.name], service, now) for service in awaited
        ):
            self._unblocked_at = now
        if any(map(_is_excused, in_progress.values())):
            self.excused_at = self._progressed_at = now
        if self._made_progress(in_progress.values()):
            self._progressed_at = now
        if now - self._unblocked_at >= BLOCKED_TIMEOUT and (reason := _blocked_advice(in_progress.values())):
            return reason
        limit = max(map(_deadline, awaited), default=0.0)
        return NO_PROGRESS.format(limit) if limit and now - self._progressed_at >= limit else ""

    def _made_progress(self, in_progress: Collection[Progress]) -> bool:
        progressed = not in_progress and not self._relapsed
        self._relapsed |= self._converged and bool(in_progress)
        self._converged = not in_progress
        for each in in_progress:
            score = (each.running, -len(each.lagging))
            if each.works or score > self._best.get(each.name, (-1, 0)):
                self._best[each.name] = score
                progressed = True
        return progressed


def outlook(service: Service, progress: Progress, failed: Task | None, timeout: float | None) -> str:
    """Return how long a command keeps waiting if the service's problem persists; "" if the problem ends the wait.
    `failed` is the task that has just failed, if any."""
    config = update_config(service.spec.update)
    ends_update = updating(service) and config.failure_action != "continue" and not config.max_failure_ratio
    if progress.verdict == "failed" or (
        failed is not None and (ends_update or not followed(failed, service))
    ):
        return ""
    if failed is not None and refused_for_good(failed) and not progress.running:
        return ""  # the other replicas are about to get the same answer
    if timeout is not None:
        return f"Waiting up to {_rounded(timeout)} (--timeout)."
    if progress.awaits_data:
        return "Waiting until that has finished."
    if progress.awaits_disk:
        return "Waiting until the disk is there."
    limit = _deadline(service)
    if failed is not None and (retries := _retry_time(service, failed)) and retries < (limit or math.inf):
        return f"Retrying for about {_rounded(retries)}."
    if not updating(service) and all(lag.needs in ("place", "deploy") for lag in progress.lagging):
        return f"Waiting up to {_rounded(BLOCKED_TIMEOUT)}."
    return f"Waiting up to {_rounded(limit)} (progress_deadline)." if limit else "Waiting until it starts."


def _retry_time(service: Service, failed: Task) -> float:
    """Return the seconds of restart delays until the wait ends; 0 if they never grow long enough to end it."""
    policy, total = service.spec.task.restart, 0.0
    enough = REJECTIONS if failed.status.state == TaskState.REJECTED else CRASHES
    for failures in range(failed.backoff + 1, failed.backoff + _MAX_DOUBLINGS):
        delay = crash_delay(policy, failures)
        if 0 < policy.max_attempts < failures:
            return total
        if failures >= enough and delay >= BLOCKED_TIMEOUT:
            return total + BLOCKED_TIMEOUT
        total += delay
    return 0.0


def _rounded(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"


def _blocked_advice(in_progress: Iterable[Progress]) -> str:
    """Return what the user must do to unblock the services; "" if they can proceed by themselves."""
    needs = {lag.needs for each in in_progress for lag in each.lagging}
    reasons = {"place": FITS_NOWHERE, "deploy": NOT_THERE, "repair": FAILS}
    return next((reason for need, reason in reasons.items() if need in needs), "")


def _is_excused(progress: Progress) -> bool:
    return progress.awaits_data or progress.awaits_disk or progress.waits_as_configured


def _is_advancing(each: Progress, service: Service, now: float) -> bool:
    """Return whether the service is making progress without the user's help: a task is starting, or an update is
    between two batches."""
    pause = batch_time(service) + _canary_time(service)
    return any(lag.needs == "" for lag in each.lagging) or (updating(service) and now - each.since < pause)


def _deadline(service: Service) -> float:
    """Return the seconds without progress after which to stop waiting for a service; 0 means never."""
    configured = progress_deadline(service)
    return configured and configured + batch_time(service) + _canary_time(service)


def _canary_time(service: Service) -> float:
    return service.spec.canary.duration if service.spec.canary is not None else 0.0
