"""Decides whether a replica's next task resumes work that an accident has interrupted. Does no I/O.

`depends_on` orders the starts that a user or a boot asked for, so such a task waits for less: see `depends.unmet`."""

from collections.abc import Iterable

from manager.core.state import View
from manager.tasks.records import node_lost
from pyswarm.objects import Config, Network, NodeState, Secret, Service, Task
from pyswarm.objects.tasks import Interruption
from pyswarm.rules.tasks.restarts import is_step
from pyswarm.rules.tasks.states import SELF_ENDED, age_order, ended_at, live, lost_in_reboot, running_since
from pyswarm.rules.tasks.up_to_date import same_work
from pyswarm.specs import ServiceSpec


def find_last_run(tasks: Iterable[Task]) -> Task | None:
    """Return the slot's task that was at work last. After a failed start-first update, that is not its newest."""
    runs = [task for task in tasks if task.status.started_at or running_since(task) or task.resumes_after]
    return max(runs, key=_end_order, default=None)


def _end_order(task: Task) -> tuple[bool, float, tuple[float, bool, str]]:
    return live(task), max(task.status.lost_at, ended_at(task)), age_order(task)


def classify_end(view: View, task: Task) -> Interruption | None:
    """Return what has interrupted the task's replica, or None if it has not served or was stopped on request."""
    if is_step(task) or not (running_since(task) or task.resumes_after):
        return None
    node = view.node(task.node_id)
    if lost_in_reboot(task) or (node is not None and node.status.state == NodeState.DISCONNECTED):
        return "reboot"
    if task.status.state in SELF_ENDED:
        has_started = task.status.started_at or running_since(task)
        return "crash" if has_started else task.resumes_after
    if task.evicted or (task.node_id and node_lost(view, task.node_id)):
        return "node_loss"
    return None


def find_previous_spec(view: View, service: Service, task: Task) -> ServiceSpec | None:
    """Return the service's previous spec if the task ran it, and its networks, secrets and configs still exist."""
    spec = service.previous_spec
    if spec is None or not same_work(task, spec):
        return None
    container = spec.task.container
    networks = [view.get(Network, attachment.target) for attachment in spec.task.networks]
    if any(network is None or network.pending_delete for network in networks):
        return None
    has_secrets = all(view.get(Secret, file.source_id) for file in container.secrets)
    has_configs = all(view.get(Config, file.source_id) for file in container.configs)
    return spec if has_secrets and has_configs else None
