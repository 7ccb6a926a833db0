"""Chooses the task that runs a service's `pre_start` hooks, and makes the other replicas wait for it.

As in Docker Compose, the hooks run once for the whole service: when a version of it starts and no replica of that
version is running. A task's container starts only after its hooks, so that start shows that they have succeeded."""

from collections.abc import Iterable

from manager.core.state import View
from manager.tasks.records import node_lost
from pyswarm.docker.container_state import began
from pyswarm.objects import Task
from pyswarm.rules.tasks.states import age_order, holds_resources, live
from pyswarm.specs import TaskSpec
from pyswarm.status.codes import Code


def has_shared_hooks(spec: TaskSpec) -> bool:
    """Return whether there are hooks that one replica runs for all."""
    return any(not hook.per_replica for hook in spec.container.pre_start)


def is_due(task: Task, service_tasks: Iterable[Task]) -> bool:
    """Return whether the shared hooks have yet to succeed before `task` may start."""
    peers = [other for other in service_tasks if _version(other) == _version(task)]
    if any(live(peer) and began(peer.status) for peer in peers):
        return False
    has_waited = task.waiting_reason is not None and task.waiting_reason.code == Code.WAITING_FOR_PRE_START
    if not (task.restarts or has_waited):
        return True
    # The task continues an earlier start, whose hooks count even though no container is running now.
    attempts = [peer for peer in peers if peer.runs_pre_start or began(peer.status)]
    return not attempts or not began(max(attempts, key=age_order).status)


def is_running(view: View, service_tasks: Iterable[Task]) -> bool:
    """Return whether a task is running the shared hooks. One of another version counts: migrations must not overlap."""
    chosen = (task for task in service_tasks if task.runs_pre_start and not began(task.status))
    return any(holds_resources(task) and not node_lost(view, task.node_id) for task in chosen)


def _version(task: Task) -> object:
    return task.spec.container, task.spec.force_update, task.job_iteration
