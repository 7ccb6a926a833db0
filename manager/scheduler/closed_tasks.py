"""Passes a stack's closure on to its services, schedules and tasks, and finds the tasks that would escape it."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, JobStatus, Node, Reason, Service, StackOrder, Task, TaskState, alive
from pyswarm.protocol import number_of
from pyswarm.rules.containers import capabilities, docker_socket
from pyswarm.rules.tasks.closure import open_command
from pyswarm.rules.tasks.states import holds_resources, is_job, live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_ESCAPING_CAPABILITIES = frozenset({"ALL", "CAP_NET_ADMIN", "CAP_SYS_ADMIN", "CAP_SYS_MODULE"})
_FILTERED_RUNTIMES = ("", "runc", "crun")
"""Others, such as gVisor, bring a network stack of their own, which the namespace's rules do not see."""


class ClosureMarker:
    """It runs before the reconcilers that create tasks, which take the closure from their service."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.after
        if isinstance(obj, Service | Task) and obj.closure != view.stack(stack_of(obj)).closure:
            return [("service", obj.service_id if isinstance(obj, Task) else obj.id)]
        if isinstance(obj, Service) and obj.spec.cron:
            return [("service", obj.id)]
        if isinstance(change.obj, StackOrder):
            return [("service", service.id) for service in view.stack(change.obj.id).members(Service)]
        before, after = change.of(Cluster)
        if before and after and (before.series, before.restoring) != (after.series, after.restoring):
            return self.everything(view)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for service in filter(None, (view.get(Service, id) for _, id in keys)):
            closure = view.stack(stack_of(service)).closure
            job = service.job_status
            if job and service.spec.cron:
                job = _pause_schedule(view, job, now) if closure else _resume_schedule(view, job, now)
            if (service.closure, service.job_status) != (closure, job):
                plan.put(replace(service, closure=closure, job_status=job))
            for task in view.tasks_of_service(service.id):
                if task.closure != closure and alive(task.status.state):
                    plan.put(_stop_if_escaping(view, service, replace(task, closure=closure)))
        return plan


def _pause_schedule(view: View, job: JobStatus, now: float) -> JobStatus:
    """Also end the run that began before, without a failure. A user can still start one."""
    if not job.rehearsed_since:
        job = replace(job, rehearsed_since=now, missed=None)
    if _is_restoring(view) or job.last_execution > job.rehearsed_since:
        return job
    return replace(job, timed_out=job.iteration, ended_iteration=job.iteration)


def _resume_schedule(view: View, job: JobStatus, now: float) -> JobStatus:
    """As after any pause, the runs that fell into it are not caught up."""
    if job.rehearsed_since and not _is_restoring(view):
        job = replace(job, scheduled_since=now)
    return replace(job, rehearsed_since=0.0)


def _is_restoring(view: View) -> bool:
    """A restore holds all tasks back. If it ends with a takeover, the jobs go on as after any outage."""
    return view.cluster is not None and view.cluster.restoring


def _stop_if_escaping(view: View, service: Service, task: Task) -> Task:
    """The task's successor then waits for the opening, whatever the restart policy."""
    node = view.node(task.node_id)
    if not (task.closure and node and live(task) and holds_resources(task)):
        return task
    if can_close(node) and find_escape(view, task) is None:
        return task
    return replace(task, desired_state=TaskState.SHUTDOWN, stopped_by_replacement=not is_job(service))


def can_close(node: Node) -> bool:
    return number_of(node.description.engine_version) != number_of("0.10.0")


def find_escape(view: View, task: Task) -> Reason | None:
    """Return why a task of a closed stack may not run, or None if it may."""
    if setting := next(_list_escapes(view, task), None) if task.closure else None:
        return reason(Code.CANNOT_BE_CLOSED, option=setting, opening=open_command(stack_of(task)))
    return None


def _list_escapes(view: View, task: Task) -> Iterator[str]:
    container = task.spec.container
    kind, _, name = container.network_mode.partition(":")
    owner = view.service_named(name) or view.get(Service, name) or view.get(Task, name)
    if kind == "host" or (name and (owner is None or stack_of(owner) != stack_of(task))):
        yield f"network_mode: {kind}"
    hooks = (*container.pre_start, *container.post_start, *container.pre_stop)
    if container.privileged or any(hook.privileged for hook in hooks):
        yield "privileged"
    for added in sorted(_ESCAPING_CAPABILITIES.intersection(map(capabilities.spelled, container.cap_add))):
        yield f"cap_add: {added.removeprefix('CAP_')}"
    if docker_socket.mounted(container):
        yield "Docker's socket"
    if task.spec.runtime not in _FILTERED_RUNTIMES:
        yield "its own runtime"
