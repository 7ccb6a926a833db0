"""The task lifecycle on a node, as pure functions: the next step for each task state, the meaning of an exit, and the
results of health checks (including their start period).

Modelled on SwarmKit's `exec.Do` (agent/exec/controller.go) and moby's health monitor (daemon/health.go). These
functions do no I/O and read no clock; the task's supervisor carries out their decisions."""

import math
from dataclasses import dataclass, replace
from enum import Enum
from typing import Literal

from node_agent.interfaces import BindSourceMissing, Exit, ProjectFileConflict, VolumeDataMissing
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.references import registry_of
from pyswarm.objects import HealthState, Reason, Task, TaskState, TaskStatus, terminal
from pyswarm.plumbing.printable import one_line
from pyswarm.specs import Healthcheck
from pyswarm.status import external
from pyswarm.status.codes import CHECK_TIMED_OUT, Code, PullProblem
from pyswarm.status.reasons import reason

Container = Literal["absent", "present", "started", "ended"]
"""The state of a task's container. "absent": there is none. "present": created, but not known to have started.
"started": running. "ended": exited, but not yet deleted.
"""


CREATE_AHEAD = 30.0
"""A task that is waiting to start gets its container created this many seconds in advance. A created
container uses a few MiB.
"""


class Step(Enum):
    """The next action that the agent takes to move a task through its lifecycle."""

    ACCEPT = "accept"
    PREPARE = "prepare"
    """Prepare the image, root file system, volumes and network. The task then is READY."""
    HOLD = "hold"
    """Wait until the managers allow the task to start. Meanwhile create the container, if the task starts soon."""
    START = "start"
    """Create and start the container. The task then is RUNNING, or STARTING until it is healthy."""
    WATCH = "watch"
    """Wait for the container to exit, and run its health checks meanwhile."""
    STOP = "stop"
    """Stop the container if there is one. The task then is SHUTDOWN."""
    LOST = "lost"
    """The container is gone and its exit status is unknown, so mark the task as FAILED."""
    CLEAN = "clean"
    """The task is in a terminal state: release its resources."""


@dataclass(frozen=True, slots=True)
class StopOverrides:
    """A user's overrides for the stop signal and grace period in a container's spec."""

    signal: str = ""
    """The stop signal, or "" for the one in the container's spec."""
    grace: float | None = None
    """Seconds from the signal to SIGKILL. None uses the container's own grace period; negative waits forever."""


STOP_PER_SPEC = StopOverrides()
"""The stop options without overrides: the container is stopped as its spec specifies."""


class StepFailed(PyswarmError):
    """A step failed for a known reason."""

    def __init__(self, cause: Reason) -> None:
        super().__init__(cause.text)
        self.reason = cause


def stopping(desired: TaskState) -> bool:
    """Return whether the managers want the task to stop. This is false for the desired state COMPLETE, which tells a
    job's task to run to completion.
    """
    return desired >= TaskState.SHUTDOWN


def next_step(desired: TaskState, observed: TaskState, container: Container, prepared: bool) -> Step:
    """Return the next step for a task in this state.

    `prepared` is whether this agent process has set up the task's root, mounts and network. It is False after an agent
    restart, so a task that had not started is prepared again. That is safe, because every preparation step is
    idempotent.
    """
    if terminal(observed):
        return Step.CLEAN
    if stopping(desired):
        return Step.STOP
    if container in ("started", "ended"):
        return Step.WATCH
    if observed >= TaskState.RUNNING:
        return Step.LOST
    if observed < TaskState.ACCEPTED:
        return Step.ACCEPT
    if observed < TaskState.READY or not prepared:
        return Step.PREPARE
    if desired < TaskState.STARTING:
        return Step.HOLD
    return Step.START


def starts_soon(task: Task, now: float) -> bool:
    """Return whether a waiting task will start soon enough that its container should be created in advance.

    That is the case if it waits only for its predecessor to stop, or for a restart delay that ends within CREATE_AHEAD
    seconds.

    Returns False if the task waits for other services, which may take indefinitely. Also returns False if each replica
    has its own volume, because the predecessor is still using that volume.
    """
    return not task.waiting_for and not task.slot_volumes and task.not_before - now < CREATE_AHEAD


def advance(status: TaskStatus, change: TaskStatus) -> TaskStatus:
    """Return a task's new status: `change`, but with the state of the current `status` if that state is later. A task's
    state never goes backwards."""
    return change if change.state >= status.state else replace(change, state=status.state)


def failure_state(observed: TaskState) -> TaskState:
    """Return the state after an error: REJECTED before the task reached STARTING, FAILED from then on."""
    return TaskState.REJECTED if observed < TaskState.STARTING else TaskState.FAILED


def exit_error(exit_: Exit) -> Reason | None:
    """Return why an exit is a failure; None for exit code 0."""
    if exit_.code == 0:
        return None
    if exit_.node_out_of_memory:
        return reason(Code.NODE_OUT_OF_MEMORY, exit_code=exit_.code)
    return reason(Code.OOM_KILLED if exit_.oom_killed else Code.EXITED, exit_code=exit_.code)


def exit_state(exit_: Exit) -> TaskState:
    """Return the state of a task whose container exited on its own."""
    return TaskState.COMPLETE if exit_.code == 0 else TaskState.FAILED


def started_before(manager: TaskStatus, local: TaskStatus | None) -> TaskStatus:
    """Return a task's status after an agent restart or a reboot. Of the status that the managers know and the one saved
    on this node, the one with the later state wins."""
    if local is None or local.state < manager.state:
        return manager
    return local


# ---------------------------------------------------------------------------------------------- health

DEFAULT_INTERVAL = 30.0
DEFAULT_TIMEOUT = 30.0
DEFAULT_RETRIES = 3
DEFAULT_START_INTERVAL = 5.0
FIRST_PROBE = 0.25
"""Seconds until the first probe of a container whose spec sets no start interval."""
_REPORTED_OUTPUT = 500
"""Characters of a probe's output that a task's status carries."""
OUTPUT_LIMIT = 4096
MIN_INSTALL_TIME, MAX_INSTALL_TIME = 10.0, 30.0
"""An entrypoint may install the health check's program. It gets the `start_period` for that, within these limits in
seconds, before the program is reported as missing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HealthPolicy:
    """A health check with all defaults filled in."""

    argv: tuple[str, ...]
    interval: float = DEFAULT_INTERVAL
    timeout: float = DEFAULT_TIMEOUT
    retries: int = DEFAULT_RETRIES
    start_period: float = 0.0
    start_interval: float | None = None
    """Seconds between health checks during the start period. If None, the interval starts short and doubles after each
    check, up to Docker's default of 5 s.
    """
    first_start_deadline: float = 0.0
    """Seconds after the start during which a container that has never been healthy does not turn unhealthy."""


def health_policy(
    spec: Healthcheck | None, image: Healthcheck | None, shell: tuple[str, ...] = ()
) -> HealthPolicy | None:
    """Return the health check to run, or None if there is none or it is disabled.

    The spec's fields override the image's, and a CMD-SHELL test runs in the image's `shell`. Raises Invalid for a
    malformed test."""
    merged = _merge(spec, image)
    if merged is None or not merged.test or merged.test[0] == "NONE":
        return None
    return HealthPolicy(
        argv=_argv(merged.test, shell or ("/bin/sh", "-c")),
        interval=merged.interval or DEFAULT_INTERVAL,
        timeout=merged.timeout or DEFAULT_TIMEOUT,
        retries=merged.retries or DEFAULT_RETRIES,
        start_period=merged.start_period or 0.0,
        start_interval=merged.start_interval or None,
    )


def _merge(spec: Healthcheck | None, image: Healthcheck | None) -> Healthcheck | None:
    if spec is None or image is None:
        return spec or image
    return Healthcheck(
        test=spec.test or image.test,
        interval=spec.interval or image.interval,
        timeout=spec.timeout or image.timeout,
        retries=spec.retries or image.retries,
        start_period=spec.start_period or image.start_period,
        start_interval=spec.start_interval or image.start_interval,
    )


def _argv(test: tuple[str, ...], shell: tuple[str, ...]) -> tuple[str, ...]:
    kind, *rest = test
    if kind == "CMD" and rest:
        return tuple(rest)
    if kind == "CMD-SHELL" and len(rest) == 1:
        return (*shell, rest[0])
    raise Invalid(
        f'healthcheck.test must be ["CMD", ...], ["CMD-SHELL", command] or ["NONE"], not {list(test)!r}'
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Health:
    """The health state derived from the probes so far. Times are seconds on any one monotonic clock."""

    state: HealthState = "starting"
    started_at: float = 0.0
    streak: int = 0
    """Number of consecutive failures that count towards `retries`."""
    probes: int = 0
    last_at: float = 0.0
    """When the last probe ended; before the first probe, the start time."""
    output: str = ""
    """The output of the last probe."""
    exit_code: int = 0
    missing_program: str = ""
    """The check's program, if the last probe did not find it."""
    timeouts: int = 0
    """How many of the failures in `streak` were timeouts."""


def health_start(now: float) -> Health:
    """Return the health state of a container that just started."""
    return Health(started_at=now, last_at=now)


def grace(policy: HealthPolicy) -> float:
    """Return the number of seconds after a container's start during which failed health checks are ignored.

    This is the health check's `start_period`. If that is not set, it is one `interval`, the time that Docker waits
    before its first check.
    """
    return policy.start_period or policy.interval


def next_probe(policy: HealthPolicy, health: Health) -> float:
    """Return the time at which the next probe is due.

    As in Docker, probes run every `interval`, and during the start period every `start_interval` until one succeeds.
    Unlike in Docker, extra probes run before the first regular one, so that a container that is healthy immediately
    does not wait 30 s for traffic. Failures of these extra probes are ignored.
    """
    end = health.started_at + grace(policy)
    if health.state != "starting" or health.last_at >= end:
        return health.last_at + policy.interval
    if policy.start_interval is not None:
        pause = policy.start_interval
    else:
        pause = min(FIRST_PROBE * 2.0 ** min(health.probes, 16), DEFAULT_START_INTERVAL)
    return min(health.last_at + pause, end)


def observe(
    policy: HealthPolicy, health: Health, code: int, output: str, began: float, ended: float
) -> Health:
    """Return the health state after a probe that ran from `began` to `ended`."""
    seen = replace(
        health,
        probes=health.probes + 1,
        last_at=ended,
        output=output[:OUTPUT_LIMIT],
        exit_code=code,
        missing_program=external.missing_program(policy.argv, code, output) if code else "",
    )
    if code == 0:
        return replace(seen, state="healthy", streak=0, timeouts=0)
    if health.state == "starting" and began < health.started_at + grace(policy):
        return seen
    streak = health.streak + 1
    if code == CHECK_TIMED_OUT:
        seen = replace(seen, timeouts=health.timeouts + 1)
    if health.state == "starting" and began < health.started_at + policy.first_start_deadline:
        return replace(seen, streak=streak)
    return replace(seen, streak=streak, state="unhealthy" if streak >= policy.retries else health.state)


def only_times_out(policy: HealthPolicy, health: Health) -> bool:
    """Return whether the container is unhealthy, but would not be without the probes that timed out."""
    return health.state == "unhealthy" and health.streak - health.timeouts < policy.retries


def start_error(error: PyswarmError) -> Reason:
    """Return the reason for an error that occurred while preparing or starting a container."""
    if isinstance(error, ProjectFileConflict):
        return reason(Code.PROJECT_FILE_CONFLICT, path=error.path, target=error.target, source=error.source)
    if isinstance(error, VolumeDataMissing):
        return reason(Code.VOLUME_DATA_MISSING, volume=error.volume)
    if isinstance(error, BindSourceMissing):
        return reason(Code.BIND_SOURCE_MISSING, detail=error, source=error.source)
    return reason(external.start_error(str(error)), detail=error)


def pull_error(error: PyswarmError, image: str) -> Reason:
    """Return the reason for an error that occurred while getting an image.

    It is `final` if another attempt would get the same answer. A refused digest may yet come from another node.
    """
    problem = external.pull_problem(str(error))
    is_refused = "@" not in image and external.image_refused(str(error))
    final = is_refused or problem == PullProblem.DOCKER_ZSTD
    outage = "true" if external.registry_unavailable(str(error)) else ""
    return reason(
        external.pull_error(str(error)),
        detail=error,
        image=image,
        registry=registry_of(image),
        final="true" if final else "",
        outage=outage,
        problem=problem or "",
    )


def _check_output(health: Health) -> str:
    """Return the last probe's output as one line. A long one keeps its end, where programs print their error."""
    line = one_line(health.output)
    return line if len(line) <= _REPORTED_OUTPUT else f"...{line[-_REPORTED_OUTPUT:]}"


def unhealthy_error(health: Health) -> Reason:
    """Return why an unhealthy task failed, with the output of the last probe."""
    return reason(Code.UNHEALTHY, exit_code=health.exit_code, output=_check_output(health))


def missing_program_error(policy: HealthPolicy, health: Health) -> Reason | None:
    """Return the error for a check whose program is still missing after the entrypoint has had time to install it."""
    install_time = min(max(policy.start_period, MIN_INSTALL_TIME), MAX_INSTALL_TIME)
    if not health.missing_program or health.last_at < health.started_at + install_time:
        return None
    output = _check_output(health)
    return reason(Code.HEALTH_CHECK_NOT_FOUND, program=health.missing_program, output=output)


def waiting_message(policy: HealthPolicy, health: Health) -> str:
    """Return the message that `ps` shows while a container is not healthy yet."""
    if not health.probes:
        return "starting container, waiting for the first health check"
    excerpt = _check_output(health)
    failed = f"{health.streak}/{policy.retries} failed checks" if health.streak else "not healthy yet"
    if health.state == "starting" and health.streak >= policy.retries:
        failed = "health check fails, but a first start may take until the progress deadline"
        if policy.first_start_deadline == math.inf:
            failed = "health check fails, but the task is left running so that it can finish its start"
    return f"starting container, {failed}: {excerpt}" if excerpt else f"starting container, {failed}"


def failed_check(policy: HealthPolicy, health: Health) -> Reason | None:
    """Return the failure that `waiting_message` reports, if any."""
    if not health.probes or not health.streak:
        return None
    return replace(unhealthy_error(health), text=waiting_message(policy, health))
