"""Helpers that classify tasks: whether they are wanted or live, when they ran, and which slot they belong to."""

from collections.abc import Iterable

from pyswarm.objects import Node, NodeState, Reason, Service, Task, TaskState, alive
from pyswarm.plumbing.grouping import group_by
from pyswarm.specs import JOB_KINDS
from pyswarm.status.codes import Code
from pyswarm.status.reasons import node_status, task_error, update_state

GLOBAL_KINDS = ("global", "global-job")
ACTIVE_UPDATE = ("updating", "rollback_started")
PAUSED_UPDATE = ("paused", "rollback_paused")
SELF_ENDED = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)
"""The terminal states that a task reaches on its own, rather than by being stopped or losing its node."""
WENT_WRONG = (TaskState.FAILED, TaskState.REJECTED, TaskState.ORPHANED)
"""The terminal states that are reported to users as failures."""


def is_job(service: Service) -> bool:
    return service.spec.mode.kind in JOB_KINDS


def is_global(service: Service) -> bool:
    return service.spec.mode.kind in GLOBAL_KINDS


def updating(service: Service) -> bool:
    """Return whether an update or rollback of the service is in progress and not paused."""
    return service.update_status is not None and service.update_status.state in ACTIVE_UPDATE


def held_up(service: Service) -> bool:
    """Return whether the service's rolling update is paused because it made no progress. The managers resume such an
    update automatically once it can continue."""
    status = service.update_status
    found = update_state(status) if status is not None and status.state in PAUSED_UPDATE else None
    return found is not None and any(cause.code == Code.NO_PROGRESS for cause in found.causes)


def slot_key(task: Task) -> str:
    """Return the key of a task's slot: the service and slot number or, for a global service, the service and node."""
    return f"{task.service_id}/{task.slot}" if task.slot else f"{task.service_id}/@{task.node_id}"


def by_slot(tasks: Iterable[Task]) -> list[list[Task]]:
    """Group tasks by slot, keeping their order."""
    return list(group_by(tasks, slot_key).values())


def iteration_of(service: Service) -> int:
    """Return the number of a job's latest run."""
    return service.job_status.iteration if service.job_status is not None else 0


def of_service(service: Service, tasks: Iterable[Task]) -> list[Task]:
    """Return the service's current tasks. For a job, these are only the tasks of its latest run."""
    own_tasks = [task for task in tasks if task.service_id == service.id]
    iteration = iteration_of(service)
    return (
        [task for task in own_tasks if (task.job_iteration or 0) == iteration]
        if is_job(service)
        else own_tasks
    )


def wanted(task: Task) -> bool:
    """Return whether the task should be running or about to run, that is, its desired state does not tell it to
    stop."""
    return task.desired_state <= TaskState.COMPLETE


def live(task: Task) -> bool:
    """Return whether the task has neither been told to stop nor ended."""
    return wanted(task) and alive(task.status.state)


def running(task: Task) -> bool:
    return task.status.state == TaskState.RUNNING


def lost_in_reboot(task: Task) -> bool:
    """Return whether the task failed only because its machine lost power or restarted."""
    error = task_error(task.status)
    return error is not None and error.code == Code.CONTAINER_LOST


def is_rejected(task: Task) -> bool:
    """Return whether the task has lost its trial against the previous version."""
    return task.trial is not None and task.trial.rejection is not None


def holds_resources(task: Task) -> bool:
    """Return whether the task may be using resources on a node: it has been assigned to one and has not ended yet."""
    return bool(task.node_id) and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


_DATA_WAITS = (Code.WAITING_FOR_NEW_DATA, Code.WAITING_FOR_SCRUB)
_VOLUME_WAITS = (
    Code.WAITING_FOR_VOLUME_CHECK,
    Code.WAITING_FOR_VOLUME_REMOVAL,
    Code.WAITING_FOR_VOLUME_MOVE,
    Code.WAITING_FOR_VOLUME_RESTORE,
    Code.WAITING_FOR_VOLUME_COPY,
)


def awaits_data(task: Task) -> bool:
    """Return whether the task waits for a move, copy or restore of its volume. That is progress, however long it takes:
    the operation fails by itself if it cannot go on."""
    if live(task) and task.waiting_reason and task.waiting_reason.code in _DATA_WAITS:
        return True
    error = task_error(task.status) if task.status.state <= TaskState.PENDING and live(task) else None
    return error is not None and error.code in _VOLUME_WAITS


def awaited_disk(task: Task) -> Reason | None:
    """Return why the task waits for a disk of its node, if it does. That needs a user, but is no failure of the task:
    neither a restart nor a rollback would bring the disk."""
    cause = task.waiting_reason if in_preflight(task) else task_error(task.status)
    return cause.find(Code.WAITING_FOR_DISK) if cause is not None and live(task) else None


def fits_nowhere(task: Task) -> bool:
    """Return whether the task is stuck because the managers found no node or no free IP address for it. They keep
    trying, and `status.err` has the reason."""
    return (
        live(task)
        and task.status.state <= TaskState.PENDING
        and bool(task.status.err)
        and not awaits_data(task)
    )


_LASTING_REFUSALS = (
    Code.WRONG_PLATFORM,
    Code.MISSING_PLUGIN,
    Code.MISSING_WIREGUARD,
    Code.MISSING_DEVICE,
    Code.MISSING_DOCKER_SOCKET,
    Code.NODE_CANNOT_CLOSE,
)
"""What a node lacks until an administrator acts. The scheduler checks these only on nodes that meet the constraints."""


def can_never_be_scheduled(task: Task) -> bool:
    """Return whether waiting cannot help a task: its stack is closed, or the one node that it may use refuses it."""
    error = task.status.reason
    if error is None or not fits_nowhere(task):
        return False
    if error.code == Code.CANNOT_BE_CLOSED:
        return True
    elsewhere = (Code.CONSTRAINT_UNMET,) if error.code == Code.WAITING_FOR_VOLUME_NODE else ()
    return any(cause.code in (*_LASTING_REFUSALS, *elsewhere) for cause in error.causes)


def awaits_addresses_of(task: Task, old: Task) -> bool:
    """Return whether a new task gets its addresses only once `old`, an earlier task of its replica, has stopped.

    A project's container keeps its addresses, because clients such as nginx resolve a name only once."""
    if task.status.state != TaskState.NEW or (live(old) and task.rollout not in ("replacing", "failed")):
        return False
    return any(address in task.previous_addresses for each in old.networks for address in each.addresses)


def in_preflight(task: Task) -> bool:
    """Return whether this replacement task is waiting for its preflight check. The node of the task that it will
    replace runs that check: it pulls the new image and checks the mounts."""
    return task.waiting_reason is not None and task.waiting_reason.code == Code.PREFLIGHT


def lost(node: Node | None) -> bool:
    """Return whether the node is down or removed, so that it cannot be expected to confirm that its tasks have
    stopped."""
    return node is None or node.status.state == NodeState.DOWN


def may_be_cut_off(node: Node) -> bool:
    """Return whether the node's containers may be running unseen: it is unreachable, and has not said it stopped."""
    why = node_status(node.status)
    stopped = why is not None and why.code in (Code.SHUT_DOWN, Code.LEFT_CLUSTER)
    return node.status.state != NodeState.READY and not stopped


def age_order(task: Task) -> tuple[float, bool, str]:
    """Return the key that sorts a slot's tasks oldest first. Among tasks created at the same time, the one that has not
    been told to stop comes last."""
    return task.meta.created_at, wanted(task), task.id


def last_runs(tasks: Iterable[Task]) -> list[Task]:
    """Return the tasks without the earlier runs of projects' containers."""
    runs = group_by(tasks, lambda task: task.replica_container or task.id)
    return [max(same_container, key=age_order) for same_container in runs.values()]


def last_made(tasks: Iterable[Task]) -> Task | None:
    """Return the newest task of a slot or standalone container. This is the task that Docker clients see."""
    return max(tasks, key=lambda task: (task.meta.created_at, task.id), default=None)


def _clamped(task: Task, reported: float) -> float:
    """Clamp a time reported by an agent, whose clock may be wrong, between the task's creation and its last update."""
    latest = task.meta.updated_at or reported
    return max(task.meta.created_at, min(reported, latest))


def ended_at(task: Task) -> float:
    """Return when the task ended, by the managers' clock."""
    return _clamped(task, task.status.finished_at or task.status.timestamp)


def _reached_running(task: Task) -> float:
    if task.status.running_since:
        return task.status.running_since
    return task.status.timestamp if running(task) else 0.0


def running_since(task: Task) -> float:
    """Return when the task reached RUNNING, by the managers' clock; 0 if it never did."""
    since = _reached_running(task)
    return _clamped(task, since) if since else 0.0


def ran_for(task: Task) -> float | None:
    """Return the seconds from RUNNING to the task's end, by its node's clock; None if it never reached RUNNING."""
    since = _reached_running(task)
    return (task.status.finished_at or task.status.timestamp) - since if since else None
