"""Finds why a service does not converge, as one cause for each kind of failure. Does no I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pyswarm.objects import Reason, Service, StackRevision, Task, TaskState
from pyswarm.rules.tasks import startup
from pyswarm.rules.tasks.states import SELF_ENDED, awaited_disk, ended_at
from pyswarm.status.codes import Code
from pyswarm.status.reasons import is_among, same, task_error
from pyswarm.status.reasons import reason as make_reason
from pyswarm.status.wording import advice, plain_text, text

LOG_LINES = 10
SETTLE = 5.0
"""Seconds for which a task that has not failed may be held back before that counts as a cause."""
_WRAPPERS = frozenset(
    {
        Code.SERVICE_FAILED,
        Code.NOT_CONVERGED,
        Code.NOT_RESTARTED,
        Code.UPDATE_PAUSED,
        Code.UPDATE_ROLLED_BACK,
        Code.ROLLBACK_PAUSED,
        Code.TASK_FAILED,
        Code.TASK_STUCK,
        Code.NO_PROGRESS,
        Code.NO_CAPACITY,
        Code.PREFLIGHT_FAILED,
        Code.RESTART_DELAY,
        Code.PREVIOUS_TASK_FAILED,
    }
)
"""The reasons that describe a consequence, and have the failure as their cause."""
_HEADLINES: dict[str, str] = {
    Code.IMAGE_UNAVAILABLE: "cannot get its image",
    Code.REGISTRY_DENIED: "has an image that does not exist or needs a login",
    Code.WAITING_FOR_DISK: "cannot reach its data",
    Code.PORT_IN_USE: "cannot publish its port",
    Code.UNHEALTHY: "fails its health check",
    Code.HEALTH_CHECK_NOT_FOUND: "cannot run its health check",
    Code.NO_SUITABLE_NODE: "fits on no node",
    Code.OOM_KILLED: "ran out of memory",
    Code.NODE_OUT_OF_MEMORY: "ran out of memory",
    Code.COMMAND_NOT_FOUND: "cannot run its command",
    Code.COMMAND_NOT_EXECUTABLE: "cannot run its command",
    Code.KEEPS_COMPLETING: "does not keep running",
    Code.FAILS_UNLIKE_OLD_TASKS: "fails its requests",
}
_EXEC_REMEDIES = {
    "no such file or directory": (
        "The command's interpreter or dynamic loader is missing. If it is a script, check its `#!` line, and "
        "convert CRLF line ends to LF."
    ),
    "exec format error": "The command was built for another processor, or is a script without a `#!` line.",
}
"""Remedies by the error that runc writes to the log when it has found the command, but cannot execute it."""
_CONSEQUENCES = (Code.UPDATE_PAUSED, Code.UPDATE_ROLLED_BACK, Code.ROLLBACK_PAUSED)


@dataclass(frozen=True, slots=True)
class Cause:
    """A failure that keeps a service from converging, however many replicas and attempts it affects."""

    service: str
    reason: Reason
    task: Task | None = None
    """The latest task that failed for this reason; None if the reason only holds a task back."""
    log: tuple[str, ...] = ()
    """The last lines of that task's log."""
    outlook: str = ""
    """A sentence on how long the command keeps waiting; "" if it stops now."""

    @property
    def key(self) -> tuple[str, ...]:
        """Return a value that is equal for all occurrences of this failure."""
        exit_code = self.reason.argument("exit_code") if self.reason.code == Code.EXITED else ""
        stage = "starting" if self.reason.argument("starting") else ""
        return (self.service, exit_code, stage, *(each.code for each in self.reason.walk()))

    @property
    def headline(self) -> str:
        """Return a few words that name the service and the kind of failure."""
        return f"{self.service} {self.symptom}"

    @property
    def symptom(self) -> str:
        """Return the kind of failure in a few words, such as `cannot get its image`."""
        if self.reason.code == Code.EXITED:
            return f"exited with code {self.reason.argument('exit_code')}"
        if self.reason.argument("starting"):
            return "is still starting, and has not passed its health check"
        return _HEADLINES.get(self.reason.code, "failed" if self.task else "is not ready")

    @property
    def detail(self) -> str:
        """Return what the headline leaves out, such as the registry's answer or the health check's output."""
        if self.reason.code == Code.UNHEALTHY:
            return self.reason.argument("output") or "the check printed nothing"
        return "" if self.reason.code == Code.EXITED else self.reason.text

    @property
    def remedy(self) -> str:
        last = self.log[-1] if self.log and self.reason.code == Code.EXITED else ""
        if last.startswith("exec ") and (remedy := _EXEC_REMEDIES.get(last.rpartition(": ")[2].strip())):
            return remedy
        return advice(self.reason, name=self.service)


def root_cause(reason: Reason | None) -> Reason | None:
    """Return the failure behind a consequence such as a restart delay or a paused update."""
    while reason is not None and reason.code in _WRAPPERS:
        reason = reason.causes[0] if reason.causes else None
    return reason


def cause_of(service: Service, reason: Reason | None, tasks: Sequence[Task]) -> Cause | None:
    """Return the cause behind one of the service's reasons, with the latest task that failed of it."""
    root = root_cause(reason)
    if root is None:
        return None
    failed = (t for t in tasks if t.status.state in SELF_ENDED and same(task_error(t.status), root))
    return Cause(service.spec.name, root, max(failed, key=ended_at, default=None))


def recorded_cause(revision: StackRevision) -> Cause | None:
    """Return the cause of a failed rollout as its revision records it, if it is a kind that has a headline."""
    root = root_cause(revision.reason)
    if not revision.applied_at or revision.reason is None or root is None:
        return None
    if root.code != Code.EXITED and root.code not in _HEADLINES:
        return None
    log = tuple(revision.output.splitlines()[-LOG_LINES:])
    return Cause(revision.reason.argument("service"), root, log=log)


def obstacles(task: Task, now: float) -> Iterator[Reason]:
    """Yield what has held back a task that has not started for `SETTLE` seconds, unless it is only warming up."""
    status = task.status
    if status.state >= TaskState.RUNNING or startup.is_warming_up(task, now):
        return
    if missing_disk := awaited_disk(task):
        yield missing_disk
    elif (error := task_error(status)) is not None:
        if now - (error.since or status.timestamp) >= SETTLE:
            yield error
    elif check := startup.failing_check(task):
        yield check


def reported_as(service: str, failure: Reason | None, reported: Sequence[Cause]) -> Cause | None:
    """Return the reported cause that explains a service's failure."""
    root = root_cause(failure)
    if failure is not None and (root is None or root.code == Code.IN_PROGRESS):
        # A wait that ends on a starting task records its step, and not its failing health check.
        stalled = failure.find(Code.NOT_CONVERGED) or failure.find(Code.NO_PROGRESS)
        root = make_reason(Code.UNHEALTHY, starting="limited") if stalled else None
    key = root and Cause(service, root).key
    return next((cause for cause in reported if cause.key == key), None)


def abridged(failure: Reason, cause: Cause) -> str:
    """Return the text of a failure, with only the symptom of a `cause` that has already been shown in full."""
    if same(failure, cause.reason):
        return cause.symptom
    if not is_among(cause.reason, failure.causes):
        return failure.text
    causes = tuple(replace(part, text=abridged(part, cause)) for part in failure.causes)
    return text(replace(failure, causes=causes))


def summary(cause: Cause, failure: Reason) -> str:
    """Return one line on a failure whose cause has already been shown in full."""
    consequences = (
        plain_text(Reason(code=each.code)) for each in failure.walk() if each.code in _CONSEQUENCES
    )
    return ", and ".join((cause.headline, *consequences))
