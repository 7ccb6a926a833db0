"""Decides whether and when a task that has exited is replaced, and which restart counters its replacement inherits.

Implements Swarm's restart policy (`restart_policy`: condition, delay with a default of 5 s, max_attempts, window), plus
exponential backoff for crash loops. After the n-th consecutive crash, the restart waits delay * 2**(n-1) seconds. The
wait is capped at `max_delay` (300 s, or `delay` if that is longer).

The backoff resets once a task has run for at least a minute, and for at least twice as long as it had to wait before it
started. It also resets when the task is lost in a reboot. A successful exit is never a crash.

A Compose file without `restart` does not say whether a service is a server or a step, such as a seed, that must not be
repeated. Such a service is restarted after its own error only once it has worked. A service whose completion
another service awaits is known to be a step, and is never restarted after its own error."""

from collections.abc import Iterable
from dataclasses import dataclass

from pyswarm.identity.workloads import RESTARTS_ONLY_IF_PROVEN, RETURNS_AFTER_EVICTION
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.tasks.states import (
    SELF_ENDED,
    age_order,
    ended_at,
    is_job,
    is_rejected,
    lost_in_reboot,
    ran_for,
    running,
    running_since,
    slot_key,
)
from pyswarm.specs import RestartPolicy, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error

DEFAULT_DELAY = 5.0
DEFAULT_MAX_DELAY = 300.0
STABLE = 60.0
"""Minimum seconds that a task must run to end a crash loop."""
REJECTIONS = 4
"""The number of consecutive failures after which a task is considered broken, if its node cannot even start it (state
REJECTED)."""
CRASHES = 5
"""The number of consecutive crashes after which a task is considered broken, if it starts and then exits. This is
higher than `REJECTIONS`, because the task may crash only until another service has become ready."""
REPEATED_KILLS = 3
"""The number of memory kills in a running container from which they can count as a problem."""
IMPLICIT_LABEL = "pyswarm.implicit-restart"
"""Marks a service whose `on-failure` policy is a default, and not from its Compose file."""
STEP = "step"
"""The value of `IMPLICIT_LABEL` for a service that is awaited with `service_completed_successfully`."""
_KILLED = (137, 143)
"""The exit codes after SIGKILL and SIGTERM, which come from outside the program."""


@dataclass(frozen=True, slots=True)
class Succession:
    """The restart state for a replacement task: the seconds from now until it may start, and the restart counters that
    it inherits."""

    delay: float = 0.0
    restarts: int = 0
    backoff: int = 0
    window_start: float = 0.0
    window_restarts: int = 0
    failing_since: float = 0.0


def base_delay(policy: RestartPolicy) -> float:
    return DEFAULT_DELAY if policy.delay is None else policy.delay


def crash_delay(policy: RestartPolicy, crashes: int) -> float:
    """Return the seconds to wait before a restart, after `crashes` consecutive crashes (1 or more). If the policy's
    delay is 0, the first restart is immediate, the second waits one second, and the wait doubles from there."""
    base = base_delay(policy)
    cap = max(base, DEFAULT_MAX_DELAY if policy.max_delay is None else policy.max_delay)
    if not base:
        return 0.0 if crashes <= 1 else min(cap, 2.0 ** min(crashes - 2, 60))
    return min(cap, base * 2.0 ** min(crashes - 1, 60))


def should_restart(task: Task, service: Service) -> bool:
    """Return whether a task that has ended, or has been told to stop, gets a replacement task in its slot (replica).

    The service's restart policy, including its time `window`, is evaluated as of the time at which the task ended. The
    result therefore does not change as time passes."""
    policy = service.spec.task.restart
    if task.held or (task.commanded and _failed_to_start(task)):
        return False
    if policy.condition == "none":
        if task.stopped_by_replacement:
            return not alive(task.status.state) and task.status.state != TaskState.COMPLETE
        # Until its node confirms the stop, the task may yet turn out to have completed.
        return task.status.state == TaskState.SHUTDOWN and returns_after_eviction(task)
    if task.status.state == TaskState.COMPLETE and (policy.condition == "on-failure" or is_job(service)):
        return False
    if _is_implicit(service.spec) and is_given_up(task):
        return False
    if not policy.max_attempts or task.status.state not in SELF_ENDED:
        return True
    return _attempts(task, policy, ended_at(task))[1] < policy.max_attempts


def _failed_to_start(task: Task) -> bool:
    status = task.status
    had_process = bool(status.started_at) or status.exit_code is not None
    return status.state in SELF_ENDED and not had_process and not lost_in_reboot(task)


def returns_after_eviction(task: Task) -> bool:
    """Return whether a task that the cluster has stopped is replaced despite `restart: "no"`."""
    return task.job_iteration is None and RETURNS_AFTER_EVICTION.holds(task) and not _predates_replicas(task)


def _predates_replicas(task: Task) -> bool:
    """Return whether a stack's task is from before replicas kept their identity. It may have been stopped long ago, and
    an upgrade must not run it again. Only the missing host name marks such a task, so no migration may fill it in."""
    return not task.replica_hostname


def is_last_attempt(task: Task) -> bool:
    """Return whether the task's restart policy may allow no replacement if the task fails."""
    policy = task.spec.restart
    attempts = _attempts(task, policy, task.window_start)[1]
    return policy.condition == "none" or bool(policy.max_attempts and attempts >= policy.max_attempts)


def is_step(task: Task) -> bool:
    """Return whether the task is known to run to completion: it belongs to a job, or another service awaits it."""
    return task.job_iteration is not None or task.service_labels.get(IMPLICIT_LABEL) == STEP


def may_be_step(task: Task) -> bool:
    """Return whether exit code 0 would complete the task, and nothing shows that its service is a server."""
    proven = IMPLICIT_LABEL in task.service_labels and not task.unproven
    return task.spec.restart.condition != "any" and not proven and not _is_server(task)


def _is_server(task: Task) -> bool:
    return bool(task.endpoint.ports or task.route_ports)


def _is_implicit(spec: ServiceSpec) -> bool:
    """Return whether the service has the default restart policy of a Compose file that declares none."""
    return (
        IMPLICIT_LABEL in spec.labels
        and RESTARTS_ONLY_IF_PROVEN.holds(spec)
        and spec.task.restart == RestartPolicy(condition="on-failure")
    )


def is_unproven(service: Service, tasks: Iterable[Task], now: float) -> bool:
    """Return `Task.unproven` for the next task of a service that has these tasks."""
    if not _is_implicit(service.spec):
        return False
    return service.spec.labels[IMPLICIT_LABEL] == STEP or not any(_proves(t, service, now) for t in tasks)


def _proves(task: Task, service: Service, now: float) -> bool:
    """Return whether the task shows that its service works. One that is running when it is updated does."""
    current = task.spec_version == service.spec_version
    if running(task) and (not current or now - running_since(task) >= STABLE):
        return True
    return _has_worked(task) or (current and not task.unproven)


def is_given_up(task: Task) -> bool:
    """Return whether the task exited with an error and stays stopped: its service is a step, or has never worked.

    A service with a port or a domain is a server, which may only have started before a service that it needs. It gets
    `CRASHES` attempts."""
    if not task.unproven or not _exited_with_error(task):
        return False
    if is_step(task):
        return True
    return not _has_worked(task) and task.backoff + 1 >= (CRASHES if _is_server(task) else 1)


def _exited_with_error(task: Task) -> bool:
    """A container that was lost in a reboot has no exit code. One that its node stopped may exit with any."""
    status = task.status
    if (error := task_error(status)) is not None and error.code == Code.UNHEALTHY:
        return False
    if is_rejected(task):
        return False
    return status.state == TaskState.FAILED and status.exit_code not in (None, 0, *_KILLED)


def _has_worked(task: Task) -> bool:
    """Return whether the task was healthy, served its domain or ran for `STABLE` seconds. A task that completed is a
    step, and proves nothing."""
    ran, status = ran_for(task), task.status
    if ran is None or status.state == TaskState.COMPLETE:
        return False
    return ran >= STABLE or status.health == "healthy" or bool(task.route_ports or status.offline_restarts)


def followed(task: Task, service: Service) -> bool:
    """Return whether the managers replace an ended task, either now or after its restart delay."""
    return not service.spec.stopped and not service.pending_delete and should_restart(task, service)


def _attempts(task: Task, policy: RestartPolicy, at: float) -> tuple[float, int]:
    """Return the start of the restart window that contains `at`, and the number of restarts in it so far."""
    if not policy.window:
        return task.window_start, task.restarts + task.status.offline_restarts
    if not task.window_start or at - task.window_start > policy.window:
        return at, 0
    return task.window_start, task.window_restarts


def after_end(task: Task, service: Service) -> Succession:
    """Return the restart delay and restart counters for the task that replaces `task`.

    This is for a task that ended on its own, and whose replacement has the same spec.
    """
    policy = service.spec.task.restart
    start, attempts = _attempts(task, policy, ended_at(task))
    crashed = task.status.state != TaskState.COMPLETE
    crashes = (1 if lost_in_reboot(task) or ran_well(task, policy) else task.backoff + 1) if crashed else 0
    failing_since = (crashes > 1 and task.failing_since) or ended_at(task)
    return Succession(
        failing_since=failing_since if crashed else 0.0,
        delay=crash_delay(policy, crashes) if crashed else base_delay(policy),
        restarts=task.restarts + task.status.offline_restarts + 1,
        backoff=crashes,
        window_start=start,
        window_restarts=attempts + 1,
    )


def fails_each_time(task: Task, former: Task | None, now: float) -> bool:
    """Return whether a task that is waiting to restart has failed so often in a row that it is unlikely to succeed.
    `former` is the previous task in its slot."""
    rejected = former is not None and former.status.state == TaskState.REJECTED
    return task.not_before > now and task.backoff >= (REJECTIONS if rejected else CRASHES)


def after_eviction(task: Task, *, recovered: bool = False) -> Succession:
    """Return the counters for the replacement of an evicted task: there is no delay, and no restart is counted.

    The replacement continues the task's crash loop, unless the task had `recovered` from it."""
    return Succession(
        restarts=task.restarts,
        backoff=0 if recovered else task.backoff,
        window_start=task.window_start,
        window_restarts=task.window_restarts,
        failing_since=0.0 if recovered else task.failing_since,
    )


def has_recovered(task: Task, policy: RestartPolicy, now: float) -> bool:
    """Like `ran_well`, for a task that may still be running."""
    if running(task):
        return now - running_since(task) >= _time_to_recover(task, policy)
    return ran_well(task, policy)


def is_overcome(failed: Task, tasks: Iterable[Task]) -> bool:
    """Return whether a task's failure is past: a later task of its slot has run, and no crash loop goes on."""
    later = [
        task for task in tasks if slot_key(task) == slot_key(failed) and age_order(task) > age_order(failed)
    ]
    survivors = [task for task in later if running_since(task) and task.status.state not in SELF_ENDED]
    if not survivors:
        return False
    newest = max(later, key=age_order)
    # After a long loop, a moved task's backoff outlasts the minute after which the service counts as healthy.
    was_stable = any(newest.meta.created_at - running_since(task) >= STABLE for task in survivors)
    return was_stable or not newest.backoff


def ran_well(task: Task, policy: RestartPolicy) -> bool:
    """Whether the task ran for long enough to end a crash loop."""
    ran = ran_for(task)
    return ran is not None and ran >= _time_to_recover(task, policy)


def _time_to_recover(task: Task, policy: RestartPolicy) -> float:
    waited = crash_delay(policy, task.backoff) if task.backoff else 0.0
    return max(STABLE, 2 * waited)
