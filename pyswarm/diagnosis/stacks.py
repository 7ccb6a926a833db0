"""Summarizes stacks and services for `pyswarm status`, the end of a deploy and the web UI. Does no I/O.

`health` and `explanations` judge each object. A summary reduces their verdicts to a short state, and to one
cause and one remedy for each problem. `pyswarm.remote.status` fetches the input."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal

from pyswarm.api import Domain
from pyswarm.diagnosis import explanations, health
from pyswarm.diagnosis.explanations import Answer, CrashLoop, Snapshot
from pyswarm.diagnosis.health import Level
from pyswarm.docker import human
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.identity.workloads import ONE_OFF, is_project_service, workload_of
from pyswarm.next_steps import advised
from pyswarm.objects import Maintenance, Preview, Reason, Service, StackRevision, Task, Volume
from pyswarm.objects.releases import RevisionState
from pyswarm.plumbing.printable import one_line
from pyswarm.rules.domains import addresses
from pyswarm.rules.domains.addresses import Address, Entrance
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.services.convergence.causes import Cause, obstacles, root_cause
from pyswarm.rules.services.convergence.progress import Progress, start_is_overdue
from pyswarm.rules.services.replica_counts import count_tasks
from pyswarm.rules.services.schedule_summary import ScheduleSummary, summarize_schedule
from pyswarm.rules.stacks import repositories, revisions
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.stacks.failed_releases import advice_for, failure_text
from pyswarm.rules.tasks.closure import describe_closure
from pyswarm.rules.tasks.pending_reasons import end_reason
from pyswarm.rules.tasks.states import is_job, lost, running, updating, wanted
from pyswarm.rules.volumes.kept_data import without_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import copied_at
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice, plain_text

_SEVERITY: Sequence[Level] = ("healthy", "converging", "warning", "unhealthy")
_NO_ENTRANCE = Entrance()

Kind = Literal["service", "stack", "volume", "domain", "node", "backup", "channel", "cluster"]


class State(StrEnum):
    """The state of a service or stack. The values are shown to users, and are part of `status --format json`."""

    HEALTHY = "healthy"
    SCHEDULED = "scheduled"
    PAUSED = "paused"
    RUNNING = "running"
    COMPLETED = "completed"
    STOPPED = "stopped"
    SCALED_TO_0 = "scaled to 0"
    MAINTENANCE = "maintenance"
    DEPLOYING = "deploying"
    STARTING = "starting"
    UPDATING = "updating"
    WAITING = "waiting"
    STOPPING = "stopping"
    REMOVING = "removing"
    RESTARTING = "restarting"
    NOT_READY = "not ready"
    UPDATE_FAILED = "update failed"
    DEPLOY_FAILED = "deploy failed"
    ROLLED_BACK = "rolled back"
    CHECK_DATA = "check data"
    MAY_OVERLAP = "may overlap"
    NEEDS_ATTENTION = "needs attention"
    DEGRADED = "degraded"
    DOWN = "down"
    CUT_OFF = "cut off"
    FAILING = "failing"
    NOT_LISTENING = "not listening"
    OUT_OF_MEMORY = "out of memory"
    OUT_OF_SPACE = "out of space"
    MIGRATION_DUE = "migration due"
    UNHEALTHY = "unhealthy"
    FAILED = "failed"
    JOB_FAILED = "job failed"
    NOT_DEPLOYED = "not deployed"


_STACK_WARNINGS = (
    State.UPDATE_FAILED,
    State.ROLLED_BACK,
    State.RESTARTING,
    State.NOT_READY,
    State.FAILING,
    State.NOT_LISTENING,
    State.OUT_OF_MEMORY,
    State.OUT_OF_SPACE,
    State.MIGRATION_DUE,
)
"""The states of a service that its stack takes on, the most important first."""
_LAPSE_STATES = {
    "crashes": State.RESTARTING,
    "no node": State.DOWN,
    "exited": State.DOWN,
    "not listening": State.NOT_LISTENING,
    "check fails": State.FAILING,
    "memory": State.OUT_OF_MEMORY,
    "disk": State.OUT_OF_SPACE,
    "migration": State.MIGRATION_DUE,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    kind: Kind = "service"
    about: str
    """The full name of the object. A volume may have the same name as a service."""
    level: Level
    """`warning` or `unhealthy`."""
    cause: str
    remedy: str = ""
    log_of: str = ""
    """The id of the task whose last log lines have the details; "" for none."""
    indirect: bool = False
    """Whether the service only waits for another service."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceVerdict:
    """How a service is doing, with the evidence. `status` shows it as a `ServiceSummary`, and notifications send it."""

    service: Service
    tasks: Sequence[Task]
    progress: Progress
    answer: Answer
    level: Level
    state: State
    running: int
    desired: int
    problem: Problem | None

    @property
    def is_well(self) -> bool:
        """Whether the service works. It does not between the crashes of a loop."""
        return self.answer.well and self.state != State.RESTARTING

    @property
    def is_only_converging(self) -> bool:
        """Whether the service starts or updates, and nothing has failed."""
        answer = self.answer
        return answer.health.level == "converging" and not answer.is_cut_off and not answer.crash_loop


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceSummary:
    id: str
    name: str
    short_name: str
    """The name within its stack."""
    level: Level
    """`warning` if an update has failed, but all replicas still run an earlier version."""
    state: State
    running: int
    """The replicas that run, in any version. It is never above `desired`."""
    desired: int
    """0 for a job, whose tasks are not meant to keep running."""
    image: str
    nodes: tuple[str, ...]
    """The host names of the nodes that run its tasks."""
    addresses: tuple[Address, ...]
    problem: Problem | None
    schedule: ScheduleSummary | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeSummary:
    name: str
    display_name: str
    """The name; for an anonymous volume, its replica and path, such as `db.1:/data`."""
    level: Level
    node: str
    """The host name of the node that has the data; "" if no single node has it."""
    backed_up_at: float
    copied_at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionSummary:
    number: int
    state: RevisionState
    at: float
    """When the deploy began."""
    description: str
    author: str
    commit: str
    image_changes: tuple[str, ...] = ()
    is_at_checkpoint: bool = False
    """Whether it is still taking its checkpoint, which is the first step of the state `pre_deploy`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewSummary:
    of: str
    name: str
    branch: str
    """Empty unless the managers deploy it from a branch."""
    created_at: float
    deployed_at: float
    expires_at: float | None
    """None for a copy that is kept."""
    private: bool
    is_copy: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class StackSummary:
    name: str
    level: Level
    state: State
    running: int
    desired: int
    is_compose_project: bool
    revision: RevisionSummary | None
    """The newest revision, which may have failed. None for a Compose project."""
    addresses: tuple[Address, ...]
    """Domains first, then other links. Services that are stopped or scaled to 0 are left out."""
    problems: tuple[Problem, ...]
    """The worst first."""
    services: tuple[ServiceSummary, ...]
    volumes: tuple[VolumeSummary, ...]
    preview: PreviewSummary | None = None
    """Set if the stack is a preview."""
    previews: tuple[StackSummary, ...] = ()
    """Its previews, which do not count towards its `level`."""
    waiting_branches: tuple[str, ...] = ()
    """The branches that should have a preview. `preview_obstacle` says why they have none."""
    preview_obstacle: str = ""
    warnings: tuple[str, ...] = ()
    """See `list_deploy_warnings`. They do not count towards its `level`."""
    maintenance: str = ""
    """One line on the maintenance that a user has turned on. It does not count towards its `level`."""
    closed: str = ""
    """See `describe_closed`. It does not count towards its `level`."""


def worst(levels: Iterable[Level]) -> Level:
    return _SEVERITY[max(map(_SEVERITY.index, levels), default=0)]


def names(cluster: Snapshot) -> list[str]:
    """Return the names of all stacks, including those that have only a history. Previews are part of
    their stacks' summaries."""
    stacks = {stack_of(service) for service in cluster.known.services.values()}
    stacks |= {revision.stack for revision in cluster.revisions}
    stacks |= {source.id for source in cluster.repositories if not explanations.repository(source).well}
    originals = original_stacks(cluster)
    stacks |= {preview.stack for record in cluster.previews for preview in record.active}
    return sorted({originals.get(stack, stack) for stack in stacks} - {""}, key=human.natural)


def original_stacks(cluster: Snapshot) -> dict[str, str]:
    """Map each preview's stack to the stack that it is a copy of."""
    return {preview.stack: preview.of for record in cluster.previews for preview in record.previews}


def summarize(name: str, cluster: Snapshot, entrance: Entrance = _NO_ENTRANCE) -> StackSummary:
    """Summarize a stack. Of the cluster's tasks, volumes, domains and revisions, only those of the stack and its
    previews are needed."""
    summary = _summarize(name, cluster, entrance)
    for record in cluster.previews:
        for preview in (preview for preview in record.previews if preview.stack == name):
            return _as_preview(summary, preview, cluster)
        if record.id == name:
            shown = sorted(
                (p for p in record.previews if p.state != "cleared"), key=lambda p: human.natural(p.name)
            )
            summary = replace(
                _unless_empty(summary) if shown else summary,
                previews=tuple(
                    _as_preview(_summarize(p.stack, cluster, entrance), p, cluster) for p in shown
                ),
                waiting_branches=tuple(branch.name for branch in record.branches if branch.waiting),
                preview_obstacle=record.obstacle,
            )
    return summary


def _as_preview(summary: StackSummary, preview: Preview, cluster: Snapshot) -> StackSummary:
    details = PreviewSummary(
        of=preview.of,
        name=preview.name,
        branch=preview.name if preview.from_branch else "",
        created_at=preview.created_at,
        deployed_at=preview.deployed_at,
        expires_at=None if preview.is_copy and not preview.lifetime else preview.expires_at,
        is_copy=preview.is_copy,
        private=preview.settings.is_private,
    )
    addresses = sorted(summary.addresses, key=lambda each: each.url.split("/")[2:3] != [preview.host])
    summary = replace(summary, preview=details, addresses=tuple(addresses))
    source = next((source for source in cluster.repositories if source.id == preview.stack), None)
    if preview.state != "active":
        return replace(summary, level="converging", state=State.REMOVING, problems=())
    if source and source.requested:
        return replace(
            summary, level="converging", state=State.DEPLOYING if source.preparing else State.WAITING
        )
    return (
        replace(summary, state=State.DEPLOY_FAILED) if source and source.failure else _unless_empty(summary)
    )


def _unless_empty(summary: StackSummary) -> StackSummary:
    return summary if summary.services or summary.revision else replace(summary, state=State.NOT_DEPLOYED)


def _summarize(name: str, cluster: Snapshot, entrance: Entrance) -> StackSummary:
    members = [
        service
        for service in sorted(cluster.known.services.values(), key=lambda each: human.natural(each.spec.name))
        if stack_of(service) == name and workload_of(service.spec) is not ONE_OFF
    ]
    services = [summarize_service(service, cluster, entrance) for service in members]
    revision = _find_newest_revision(name, cluster)
    volumes = without_kept(_volumes(name, members, cluster))
    problems = [service.problem for service in services if service.problem]
    release_problem = None if problems or revision is None else _release_problem(revision)
    problems += filter(None, (release_problem, *_other_problems(name, volumes, cluster)))
    deploying = revision is not None and revisions.in_progress(revision)
    level = worst(
        [*(each.level for each in (*services, *problems)), "converging" if deploying else "healthy"]
    )
    wanted_services = (
        service for service in services if service.state not in (State.SCALED_TO_0, State.STOPPED)
    )
    all_addresses = dict.fromkeys(address for service in wanted_services for address in service.addresses)
    state = _stack_state(services, level, deploying, release_problem is not None)
    maintenance = next(
        (each.maintenance for each in members if each.maintenance and not each.pending_delete), None
    )
    return StackSummary(
        name=name,
        level=level,
        state=State.MAINTENANCE if maintenance and state == State.HEALTHY else state,
        maintenance=_describe_maintenance(name, maintenance) if maintenance else "",
        closed=describe_closed(name, cluster),
        running=sum(service.running for service in services),
        desired=sum(service.desired for service in services),
        is_compose_project=any(is_project_service(service.spec) for service in members),
        revision=_revision_summary(revision) if revision else None,
        addresses=tuple(sorted(all_addresses, key=lambda each: (each.kind != "domain", not each.link))),
        problems=tuple(
            sorted(problems, key=lambda problem: (problem.level != "unhealthy", problem.indirect))
        ),
        services=tuple(services),
        volumes=tuple(_volume_summary(volume, cluster) for volume in volumes),
        warnings=tuple(list_deploy_warnings(name, cluster)),
    )


def describe_closed(stack: str, cluster: Snapshot) -> str:
    """Return why the stack is closed and how to open it, or "" if it is open."""
    closures = (s.closure for s in cluster.known.services.values() if s.closure and stack_of(s) == stack)
    return describe_closure(stack, closure) if (closure := next(closures, None)) else ""


def _describe_maintenance(stack: str, maintenance: Maintenance) -> str:
    message = f' ("{one_line(maintenance.message)}")' if maintenance.message else ""
    return advised(
        t"Visitors have been getting the maintenance page{message} since {utc(maintenance.since)}. "
        t"End it with `pyswarm stack maintenance off {stack}`."
    )


def list_deploy_warnings(stack: str, cluster: Snapshot) -> Iterator[str]:
    """Yield the warnings about a stack's automatic deploys, which no terminal has shown."""
    for source in cluster.repositories:
        if source.id == stack and (source.settings.follow or source.preview_of):
            yield from repositories.list_warnings(source)
    if revision := _find_newest_revision(stack, cluster):
        yield from (f"last image update: {text}" for text in revision.update_warnings)
        yield from revision.update_obstacles


def _find_newest_revision(stack: str, cluster: Snapshot) -> StackRevision | None:
    own = (revision for revision in cluster.revisions if revision.stack == stack)
    return max(own, key=lambda revision: revision.number, default=None)


def _stack_state(
    services: Sequence[ServiceSummary], level: Level, deploying: bool, deploy_failed: bool
) -> State:
    states = {service.state for service in services}
    if states == {State.REMOVING}:
        return State.REMOVING
    if failing := [service for service in services if service.level == "unhealthy"]:
        if not any(service.desired for service in failing):
            return State.JOB_FAILED
        if any(service.state == State.FAILING for service in failing):
            return State.FAILING
        return State.DEGRADED if any(service.running for service in services) else State.DOWN
    if deploying:
        return State.DEPLOYING
    for state in _STACK_WARNINGS:
        if state in states:
            return state
    if deploy_failed:
        return State.DEPLOY_FAILED
    if level == "converging":
        return next(
            (
                state
                for state in (State.UPDATING, State.STARTING, State.WAITING, State.RUNNING)
                if state in states
            ),
            State.UPDATING,
        )
    if level != "healthy":
        return State.NEEDS_ATTENTION
    if not services:
        return State.NOT_DEPLOYED
    idle = (State.SCHEDULED, State.PAUSED, State.STOPPED, State.SCALED_TO_0, State.COMPLETED)
    return next(state for state in idle if state in states) if states <= {*idle} else State.HEALTHY


# ---------------------------------------------------------------------------------------------- services


def judge_service(service: Service, tasks: Sequence[Task], cluster: Snapshot) -> ServiceVerdict:
    """Return the verdict on a service, given its own tasks."""
    spec = service.spec
    progress = health.progress_of(service, tasks, cluster.now, cluster.known)
    answer = explanations.judged(service, tasks, progress, cluster)
    idle = is_job(service) or spec.stopped or service.pending_delete
    desired = 0 if idle else max(0, progress.desired - count_tasks(service, tasks).completed)
    up = min(desired, len({task.slot or task.node_id for task in _serving(tasks, cluster)}))
    level, state = _service_state(service, progress, answer, up, desired)
    problem = _service_problem(answer, level, tasks) if level in ("warning", "unhealthy") else None
    if answer.crash_loop and desired and (problem is None or (answer.well and not answer.lapse)):
        level, state, problem = "warning", State.RESTARTING, _crash_loop(service, answer.crash_loop, cluster)
    if problem is None and desired:
        problem = _obstacle(service, tasks, cluster) or _overdue_start(service, tasks, cluster.now)
        if problem:
            level, state = problem.level, State.NOT_READY
    return ServiceVerdict(
        service=service,
        tasks=tasks,
        progress=progress,
        answer=answer,
        level=level,
        state=state,
        running=up,
        desired=desired,
        problem=problem,
    )


def _serving(tasks: Sequence[Task], cluster: Snapshot) -> list[Task]:
    return [
        task
        for task in tasks
        if running(task) and wanted(task) and not lost(cluster.known.node(task.node_id))
    ]


def summarize_service(
    service: Service, cluster: Snapshot, entrance: Entrance = _NO_ENTRANCE
) -> ServiceSummary:
    tasks = [task for task in cluster.tasks if task.service_id == service.id]
    return summarize_verdict(judge_service(service, tasks, cluster), cluster, entrance)


def summarize_verdict(verdict: ServiceVerdict, cluster: Snapshot, entrance: Entrance) -> ServiceSummary:
    service, tasks = verdict.service, verdict.tasks
    spec, nodes, serving = service.spec, cluster.known.nodes, _serving(tasks, cluster)
    return ServiceSummary(
        id=service.id,
        name=spec.name,
        short_name=member_key(stack_of(spec), spec.name),
        level=verdict.level,
        state=verdict.state,
        running=verdict.running,
        desired=verdict.desired,
        image=human.image(spec.task.container.image),
        nodes=tuple(sorted({cluster.host(task.node_id) for task in serving}, key=human.natural)),
        addresses=() if service.pending_delete else addresses.of_service(service, tasks, nodes, entrance),
        problem=verdict.problem,
        schedule=summarize_schedule(service, cluster.now),
    )


def _service_state(
    service: Service, progress: Progress, answer: Answer, up: int, desired: int
) -> tuple[Level, State]:
    level, notice = answer.health.level, answer.health.notice
    if service.pending_delete:
        return "converging", State.REMOVING
    if level == "unhealthy":
        if not desired:
            return level, State.FAILED
        if outage := answer.health.outage:
            return level, State.DEGRADED if outage.argument("replicas") else State.FAILING
        if up < desired:
            return level, State.DEGRADED if up else State.DOWN
        return ("warning", State.UPDATE_FAILED) if progress.outdated else (level, State.UNHEALTHY)
    if level == "converging":
        if service.spec.cron is not None:
            return level, State.WAITING
        if not desired:
            return level, State.RUNNING if is_job(service) else State.STOPPING
        return level, State.UPDATING if updating(service) or progress.outdated else State.STARTING
    if not answer.well:
        return "unhealthy", State.CUT_OFF
    if answer.lapse is not None:
        return "warning", _LAPSE_STATES[answer.lapse.kind]
    if notice is not None:
        if notice.code == Code.UPDATE_ROLLED_BACK:
            return "warning", State.ROLLED_BACK
        if notice.code == Code.RUN_MAY_OVERLAP:
            return "warning", State.MAY_OVERLAP
        if notice.code != Code.RUNS_SKIPPED:
            return "warning", State.CHECK_DATA
    if service.spec.stopped:
        return level, State.STOPPED
    if service.spec.cron is not None:
        idle = State.PAUSED if service.schedule_paused else State.SCHEDULED
        return level, State.RUNNING if progress.running else idle
    if desired:
        return level, State.HEALTHY
    return level, State.COMPLETED if progress.desired else State.SCALED_TO_0


def _service_problem(answer: Answer, level: Level, tasks: Sequence[Task]) -> Problem:
    state, remedy = answer.health, next(iter(answer.todo), "")
    if not state.healthy:
        cause = _service_cause(state.reasons, tasks) or answer.said[0]
    elif not answer.well or answer.lapse or state.notice is None:
        cause = answer.said[0]
    elif state.notice.code == Code.UPDATE_ROLLED_BACK:
        cause = f"its update was rolled back: {cause_text(state.notice)}"
        remedy = advised(
            t"Fix the cause and deploy again. `pyswarm why {answer.about}` lists the failed tasks."
        )
    else:
        cause, remedy = str(state.notice), remedy or advice(state.notice, name=answer.about)
    return Problem(
        about=answer.about,
        level=level,
        cause=cause,
        remedy=remedy,
        log_of=answer.log_of,
        indirect=explanations.waits_for_others(answer),
    )


def _crash_loop(service: Service, loop: CrashLoop, cluster: Snapshot) -> Problem:
    crashes, last = loop.crashes, loop.last
    return Problem(
        about=service.spec.name,
        level="warning",
        cause=f"restarted after {crashes} failures in a row: {cause_text(end_reason(last))}",
        remedy=explanations.advise(service, cluster, end_reason(last)),
        log_of=last.id if last.status.container_id else "",
    )


def _obstacle(service: Service, tasks: Sequence[Task], cluster: Snapshot) -> Problem | None:
    """Return what holds back a task that has not failed, such as its health check, as a waiting deploy reports it."""
    for task in filter(wanted, tasks):
        for root in filter(None, map(root_cause, obstacles(task, cluster.now))):
            cause = Cause(service.spec.name, root)
            return Problem(
                about=service.spec.name,
                level="warning",
                cause=": ".join(filter(None, (cause.symptom, cause.detail))),
                remedy=explanations.advise(service, cluster, root),
                log_of=task.id if task.status.container_id else "",
            )
    return None


def _overdue_start(service: Service, tasks: Sequence[Task], now: float) -> Problem | None:
    """Return a problem for a task that does not get ready, although it reports no error."""
    name = service.spec.name
    for task in tasks:
        if start_is_overdue(service, task, tasks, now) and not task.waiting_for:
            return Problem(
                about=name,
                level="warning",
                cause=f"a task is still {task.status.state.name.lower()} after the progress deadline",
                remedy=advised(t"Follow its progress with `pyswarm service ps {name}`."),
                log_of=task.id if task.status.container_id else "",
            )
    return None


def _service_cause(reasons: Sequence[Reason], tasks: Sequence[Task]) -> str:
    """Return the first reason that is more than a step of starting, or else why the latest failed task ended."""
    steps = (
        Code.IN_PROGRESS,
        Code.STOPPING,
        Code.FINISHING,
        Code.PREVIOUS_TASK_FINISHING,
        Code.WAITING_FOR_PREVIOUS_TASK,
        Code.WAITING_FOR_PRE_START,
        Code.PREFLIGHT,
    )
    causes = [reason for reason in reasons if (root := _root(reason)) and root.code not in steps]
    if not causes and (last := explanations.last_failed(tasks)):
        causes = [end_reason(last)]
    return next(map(cause_text, (*causes, *reasons)), "")


def _root(reason: Reason) -> Reason | None:
    is_run = reason.code == Code.LAST_RUN_FAILED and reason.causes
    return root_cause(reason.causes[0] if is_run else reason)


def cause_text(reason: Reason) -> str:
    """Return the cause behind a reason, without task ids and without the cluster's reaction to it."""
    return plain_text(_root(reason) or reason)


# ---------------------------------------------------------------------------------------------- other objects


def problem_of(answer: Answer, kind: Kind) -> Problem:
    """Return the problem of a node, volume, domain or repository whose diagnosis is not well. Only a node's can be
    worse than a warning: whether a stack is down depends on its services alone."""
    level: Level = "unhealthy" if kind == "node" and answer.health.level != "warning" else "warning"
    remedy = next(iter(answer.todo), "")
    return Problem(kind=kind, about=answer.about, level=level, cause=answer.said[0], remedy=remedy)


def attachment_problems(
    volumes: Iterable[Volume], domains: Iterable[Domain], cluster: Snapshot
) -> Iterator[Problem]:
    """Yield the problems of these volumes and domains."""
    for volume in volumes:
        if not (answer := explanations.volume(volume, cluster)).well:
            yield problem_of(answer, "volume")
    for answer in explanations.domain_problems(domains, cluster):
        yield problem_of(answer, "domain")


def _other_problems(stack: str, volumes: Sequence[Volume], cluster: Snapshot) -> Iterator[Problem]:
    yield from attachment_problems(
        volumes, (each for each in cluster.domains if each.stack == stack), cluster
    )
    answers = (explanations.repository(source) for source in cluster.repositories if source.id == stack)
    yield from (problem_of(answer, "stack") for answer in answers if not answer.well)


def _release_problem(revision: StackRevision) -> Problem | None:
    """Return a problem if the stack does not run what was last deployed, although its services are healthy."""
    if revision.automatic:
        cause = f"the last deploy did not finish, and the stack returned to revision {revision.restores}"
        remedy = advised(t"`pyswarm stack history {revision.stack}` shows why.")
    elif revision.state == "failed" and not revision.applied_at:
        cause, remedy = f"revision {revision.number} failed: {failure_text(revision)}", advice_for(revision)
    else:
        return None
    return Problem(kind="stack", about=revision.stack, level="warning", cause=cause, remedy=remedy)


def _revision_summary(revision: StackRevision) -> RevisionSummary:
    return RevisionSummary(
        number=revision.number,
        state=revision.state,
        at=revision.started_at,
        description=revisions.description(revision),
        author=revisions.author_of(revision),
        commit=revisions.short_commit(revision),
        image_changes=revisions.describe_image_changes(revision),
        is_at_checkpoint=is_at_checkpoint(revision),
    )


def _volumes(stack: str, services: Sequence[Service], cluster: Snapshot) -> list[Volume]:
    """Return the volumes that the stack owns or mounts."""
    mounted = {mount.source for service in services for mount in service.spec.task.container.mounts}
    volumes = (v for v in cluster.volumes if stack_of(v) == stack or v.spec.name in mounted)
    return sorted(volumes, key=lambda volume: human.natural(volume.spec.name))


def _volume_summary(volume: Volume, cluster: Snapshot) -> VolumeSummary:
    return VolumeSummary(
        name=volume.spec.name,
        display_name=display_name(volume),
        level=health.of_volume(volume, cluster.now).level,
        node=cluster.host(volume.node_id) if volume.node_id else "",
        backed_up_at=volume.backups.at,
        copied_at=copied_at(volume),
    )
