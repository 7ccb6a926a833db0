"""The alarms of services and jobs. All causes of an outage share a key, because one often leads to the next."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from manager.core.state import View
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, notice_of
from manager.notifications.quoting import body_of
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import Problem, ServiceVerdict, State, judge_service
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import REPORTS_CRASHES, recorded_stack
from pyswarm.objects import Service, StackRevision
from pyswarm.rules.services import jobs
from pyswarm.rules.services.convergence.progress import start_is_overdue
from pyswarm.rules.services.lapses import CRASH_LOOP_THRESHOLD
from pyswarm.rules.stacks.revisions import current, in_progress
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.rules.tasks.states import awaited_disk, ended_at, fits_nowhere, live, running
from pyswarm.status.codes import Code

LONG_HOLD = 3600.0
"""A replica that `docker stop` has kept stopped for these seconds is reported. Backup tools cause shorter stops."""
RESTART_GRACE = 15.0
"""The `extra_grace` of an outage that one restart may end."""
DEPLOY_GRACE = 10.0
"""The `extra_grace` of failed requests while their stack is being deployed."""
_WORKING_STATES = (State.ROLLED_BACK, State.CHECK_DATA, State.MAY_OVERLAP, State.OUT_OF_SPACE)
"""Warnings about a service that works. The deploy, volume, node or job's runs have a message of their own."""
_LAPSE_TITLES = {
    "crashes": "keeps crashing",
    "no node": "has no running task",
    "exited": "has exited",
    "not listening": "does not listen on its published port",
    "check fails": "fails the check of its domain",
    "memory": "keeps running out of memory",
    "migration": "lacks its migration",
}


def service_alarms(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    verdicts = {
        service.spec.name: _judge(view, service, cluster)
        for service in view.services()
        if not is_switched_off(service)
    }
    for verdict in verdicts.values():
        yield from _run_alarms(verdict)
        if verdict.problem and verdict.state not in _WORKING_STATES:
            yield _alarm_for(view, verdict, verdict.problem, verdicts, cluster)
        elif not verdict.answer.well or _in_crash_loop(verdict, cluster.now):
            yield outage_of(verdict.service.id)  # it has yet to prove that it works


def _judge(view: View, service: Service, cluster: Snapshot) -> ServiceVerdict:
    """The snapshot has no tasks, so add those that show whether the service's dependencies run."""
    needed = filter(None, (view.service_named(entry.service) for entry in service.spec.depends_on))
    if tasks := [task for dependency in needed for task in view.tasks_of_service(dependency.id)]:
        cluster = replace(cluster, tasks=tasks)
    return judge_service(service, view.tasks_of_service(service.id), cluster)


def outage_of(service_id: str) -> Alarm:
    """Return the alarm for a service's outage, without a notice."""
    return Alarm(f"service/{service_id}", subject_id=service_id)


def is_switched_off(service: Service) -> bool:
    scaled_to_0 = service.spec.mode.kind == "replicated" and not service.replicas
    return service.pending_delete or service.spec.stopped or scaled_to_0


def _alarm_for(
    view: View,
    verdict: ServiceVerdict,
    problem: Problem,
    verdicts: Mapping[str, ServiceVerdict],
    cluster: Snapshot,
) -> Alarm:
    excused = outage_of(verdict.service.id)
    if verdict.answer.health.outage:
        return _describe_failed_requests(view, verdict, problem)
    if any(map(awaited_disk, verdict.tasks)):  # no deploy ends over it, so none would report it
        return _describe(verdict, problem, cluster)
    if _is_excused(verdict, cluster.now) or _waits_for_unwell_service(verdict, verdicts):
        return excused
    if verdict.state == State.CUT_OFF and cluster.paths.blocked_paths_to(verdict.tasks):
        return excused  # the alarm of the paths names it
    deploy = _last_deploy(view, verdict.service)
    if deploy and in_progress(deploy):
        return excused
    if deploy and _reports_failure(deploy, verdict):
        if verdict.state == State.UPDATE_FAILED:  # the earlier version serves, so no outage has to end
            return excused
        return replace(_describe(verdict, problem, cluster), failed_deploy=deploy)
    return excused if _is_starting(verdict, cluster.now) else _describe(verdict, problem, cluster)


# ---------------------------------------------------------------------------------------------- excuses


def _is_excused(verdict: ServiceVerdict, now: float) -> bool:
    if verdict.state == State.RESTARTING and not verdict.answer.lapse:
        return True  # its latest start may succeed
    if _in_crash_loop(verdict, now):
        return False
    if verdict.answer.health.find(Code.HELD):
        return now - max(ended_at(task) for task in verdict.tasks if task.held) < LONG_HOLD
    spec = verdict.service.spec
    is_attended = spec.cron is None and not REPORTS_CRASHES.holds(spec)
    return is_attended or verdict.progress.awaits_data


def _waits_for_unwell_service(verdict: ServiceVerdict, verdicts: Mapping[str, ServiceVerdict]) -> bool:
    """Return whether the alarm of a dependency covers this service. It does not cover a scheduled job's runs."""
    unmet = verdict.answer.health.find(Code.DEPENDENCY_UNMET)
    dependency = verdicts.get(unmet.argument("service")) if unmet else None
    return dependency is not None and not dependency.answer.well and verdict.service.spec.cron is None


def _is_starting(verdict: ServiceVerdict, now: float) -> bool:
    """Return whether all missing replicas are on their first attempt, and within the progress deadline."""
    lagging = verdict.progress.lagging
    if verdict.progress.verdict != "going" or verdict.answer.health.find(Code.LAST_RUN_FAILED):
        return False
    if not lagging or any(slot.needs not in ("", "turn") for slot in lagging):
        return False
    task_ids = {slot.task_id for slot in lagging}
    tasks = (task for task in verdict.tasks if task.id in task_ids)
    return not any(
        task.backoff or start_is_overdue(verdict.service, task, verdict.tasks, now) for task in tasks
    )


def _last_deploy(view: View, service: Service) -> StackRevision | None:
    """Return the stack's current revision, if it has changed the service. No deploy waits for a scheduled job."""
    revision = current(view.revisions(recorded_stack(service.spec)))
    return revision if revision and service.spec.name in revision.changed and not service.spec.cron else None


def _reports_failure(deploy: StackRevision, verdict: ServiceVerdict) -> bool:
    """Return whether the deploy's message covers the service's problem."""
    if deploy.state != "failed":
        return False
    if verdict.state == State.UPDATE_FAILED:
        return True
    is_named = deploy.reason is not None and deploy.reason.argument("service") == verdict.service.spec.name
    # The lack of a node is rarely the deploy's doing, so a message about another service does not explain it.
    return 0 < verdict.answer.health.since <= deploy.finished_at and (is_named or not _has_no_node(verdict))


# ---------------------------------------------------------------------------------------------- wording


def _describe(verdict: ServiceVerdict, problem: Problem, cluster: Snapshot) -> Alarm:
    service, answer = verdict.service, verdict.answer
    title, name = _specific_title(verdict, cluster), service.spec.name
    notice, grace = notice_of("service", title or "", answer, stack_of(service)), 0.0
    if verdict.state == State.NOT_READY:
        notice = replace(notice, body=body_of(answer.said[0], problem.cause, problem.remedy))
    if title is None:
        if verdict.running and verdict.state not in (State.UNHEALTHY, State.CUT_OFF):
            notice, grace = replace(notice, title=f"Service {name} is degraded", level="warning"), MINOR_GRACE
        else:
            state = verdict.state if verdict.running else State.DOWN
            notice, grace = replace(notice, title=f"Service {name} is {state}"), RESTART_GRACE
    elif _is_minor_lapse(verdict):
        notice, grace = replace(notice, level="warning"), MINOR_GRACE
    return replace(outage_of(service.id), notice=notice, log_task_id=problem.log_of, extra_grace=grace)


def _describe_failed_requests(view: View, verdict: ServiceVerdict, problem: Problem) -> Alarm:
    """Nothing excuses what visitors get. A deploy only earns some time, since it may restart the app's database."""
    service = verdict.service
    share = "some requests" if verdict.state == State.DEGRADED else "its requests"
    notice = notice_of(
        "service", f"Service {service.spec.name} fails {share}", verdict.answer, stack_of(service)
    )
    revision = current(view.revisions(recorded_stack(service.spec)))
    grace = DEPLOY_GRACE if revision and in_progress(revision) else 0.0
    return replace(outage_of(service.id), notice=notice, log_task_id=problem.log_of, extra_grace=grace)


def _is_minor_lapse(verdict: ServiceVerdict) -> bool:
    """Return whether no visitor is known to suffer, or the service may only be slow to start for the first time."""
    lapse = verdict.answer.lapse
    if lapse is not None and lapse.kind == "not listening":
        return not any(task.status.listening_since for task in verdict.tasks)
    return lapse is not None and lapse.kind in ("check fails", "migration")


def _specific_title(verdict: ServiceVerdict, cluster: Snapshot) -> str | None:
    """Return a title for the causes that are known not to pass with one restart."""
    service, name = verdict.service, verdict.service.spec.name
    if any(map(awaited_disk, verdict.tasks)):
        return f"Service {name} waits for a disk"
    if lapse := verdict.answer.lapse:
        return f"Service {name} {_LAPSE_TITLES[lapse.kind]}"
    if jobs.cannot_run(service, verdict.tasks, cluster.known):
        return f"Job {name} cannot run"
    if _has_no_node(verdict):
        return f"Service {name} has no running task"
    if verdict.answer.health.find(Code.LAST_RUN_FAILED):
        return f"Service {name} has failed"
    if service.spec.cron is not None:
        return f"Job {name} has missed a run"
    if verdict.answer.health.find(Code.HEALTH_CHECK_TIMES_OUT):
        return f"The health check of service {name} times out"
    if _in_crash_loop(verdict, cluster.now):
        return f"Service {name} keeps crashing"
    if verdict.answer.health.find(Code.HELD):
        return f"Service {name} has a stopped replica"
    if not any(map(live, verdict.tasks)):
        return f"Service {name} has failed"
    return None


def _run_alarms(verdict: ServiceVerdict) -> Iterator[Alarm]:
    """Yield an alarm for the notice about a scheduled job's runs, which a healthy job can have too."""
    service, notice = verdict.service, verdict.answer.health.notice
    if notice is None or service.spec.cron is None:
        return
    if notice.code == Code.RUNS_SKIPPED:
        aspect, title = "missed", f"Job {service.spec.name} has missed a run"
    elif notice.code == Code.RUN_MAY_OVERLAP:
        aspect, title = "overlap", f"Runs of job {service.spec.name} may overlap"
    else:
        return
    message = notice_of("service", title, verdict.answer, stack_of(service))
    yield Alarm(f"service/{service.id}/{aspect}", message, subject_id=service.id)


def _has_no_node(verdict: ServiceVerdict) -> bool:
    tasks = list(filter(live, verdict.tasks))
    return any(map(fits_nowhere, tasks)) and not any(map(running, tasks))


def _in_crash_loop(verdict: ServiceVerdict, now: float) -> bool:
    restarted = (task for task in verdict.tasks if live(task) and task.backoff >= CRASH_LOOP_THRESHOLD)
    return any(not running(task) or now - task.status.running_since < STABLE for task in restarted)
