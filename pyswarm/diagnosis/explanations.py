"""Explain the health of a service, task, node, volume or stack in a few sentences, for troubleshooting with
`pyswarm why` and the web UI.

`pyswarm.diagnosis.health` decides whether an object is healthy. A diagnosis (`Answer`) adds how long the problem has
lasted, what the cluster has tried, what the user can do, and which task's log has the details."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pyswarm.api import DnsResponse, Domain
from pyswarm.diagnosis import channels, health
from pyswarm.diagnosis.health import Health
from pyswarm.docker import human
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.next_steps import advised, steps_of, with_steps
from pyswarm.objects import (
    Argument,
    Channel,
    GitSource,
    Node,
    NodeState,
    Reason,
    Service,
    StackPreviews,
    StackRevision,
    Task,
    TaskState,
    Volume,
    VolumeCopy,
    alive,
    terminal,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.bundles.names import FILE_LABEL
from pyswarm.rules.databases.database_versions import explain_failure
from pyswarm.rules.domains import descriptions, dns_status
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.nodes import disks
from pyswarm.rules.nodes.drains import describe_drain
from pyswarm.rules.nodes.reboots import describe_reboot
from pyswarm.rules.services.convergence.causes import obstacles, root_cause
from pyswarm.rules.services.convergence.progress import Progress, Verb
from pyswarm.rules.services.ignored_limits import limit_warnings
from pyswarm.rules.services.lapses import Lapse, find_lapse
from pyswarm.rules.services.rollouts import rollback_command
from pyswarm.rules.services.schedule_summary import resume_command, summarize_schedule
from pyswarm.rules.services.skipped_workers import notes_on_platforms, notes_on_sockets
from pyswarm.rules.stacks.failed_releases import advice_for, failure_text
from pyswarm.rules.stacks.repositories import describe_retry
from pyswarm.rules.tasks import serving, startup
from pyswarm.rules.tasks.pending_reasons import end_reason
from pyswarm.rules.tasks.restarts import STABLE, is_overcome
from pyswarm.rules.tasks.states import (
    PAUSED_UPDATE,
    WENT_WRONG,
    is_job,
    lost,
    may_be_cut_off,
    running,
    running_since,
    wanted,
)
from pyswarm.rules.tasks.stopping import describe_kill
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes import group_messages, left_data
from pyswarm.rules.volumes.backup_rules import find_logged_stack
from pyswarm.rules.volumes.data_loss import removal_warnings, unused_inherited_volume
from pyswarm.rules.volumes.generations import has_current_backup, outdated_replicas
from pyswarm.rules.volumes.kept_data import is_kept, without_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import (
    SLOW_FREEZE,
    copied_at,
    describe_stuck_swap,
    failures,
    lacks_reflinks,
    last_freeze,
    late,
    on_its_way,
)
from pyswarm.rules.volumes.volume_writers import shared_database
from pyswarm.specs import Dependency
from pyswarm.status.codes import Code
from pyswarm.status.reasons import is_among, reason, task_error, task_waiting, update_state
from pyswarm.status.wording import ACCEPT_LOST_HOME, advice, plain_text, point_to_dependency

RECENT = 3600.0
"""Seconds for which past failures of a healthy service are still mentioned."""
_HEALTHY = Health("healthy")


@dataclass(frozen=True, slots=True)
class CrashLoop:
    crashes: int
    """The number of crashes in a row."""
    last: Task
    """The task that crashed last."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The diagnosis of one object."""

    about: str
    well: bool
    """Whether the object is healthy."""
    said: tuple[str, ...]
    """The sentences of the diagnosis, the most important first."""
    todo: tuple[str, ...] = ()
    """What the user can do about the problem."""
    log_of: str = ""
    """The id of the task whose last log lines have the details; "" for none."""
    of_data: tuple[str, ...] = ()
    """The sentences of the diagnosis (the field `said`) that describe a volume failover."""
    health: Health = _HEALTHY
    crash_loop: CrashLoop | None = None
    """Set if a service runs or starts only since its latest of several crashes."""
    is_cut_off: bool = False
    """Whether some of a service's tasks lack a path to other nodes."""
    explained: tuple[Reason, ...] = ()
    """The reasons that a service's diagnosis states, and that further output need not repeat."""
    lapse: Lapse | None = None
    """How a service that is `well` fails to do its work nevertheless."""

    @property
    def summary(self) -> str:
        """Return a short form: the first two sentences, and any about a volume failover."""
        return " ".join(text for index, text in enumerate(self.said) if index < 2 or text in self.of_data)


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """A snapshot of the cluster."""

    known: Known
    tasks: Sequence[Task]
    now: float
    volumes: Collection[Volume] = ()
    domains: Sequence[Domain] = ()
    repositories: Sequence[GitSource] = ()
    revisions: Sequence[StackRevision] = ()
    """The newest revision of each stack."""
    paths: PathMap = field(default_factory=lambda: PathMap({}, {}))
    dns: DnsResponse | None = None
    """The state of the DNS records; None if the cluster keeps none, or they were not fetched."""
    previews: Sequence[StackPreviews] = ()
    channels: Sequence[Channel] = ()
    """The notification channels, which only administrators can see."""

    def host(self, node_id: str) -> str:
        node = self.known.node(node_id)
        return node.description.hostname if node is not None else "a removed node"

    def ago(self, moment: float) -> str:
        return human.ago(moment, self.now).lower()


def _duration(seconds: float) -> str:
    return human.duration(seconds).lower()


def _sentence(text: object) -> str:
    words = plain_text(text) if isinstance(text, Reason) else advised(t"{text}")
    return with_steps(f"{human.capitalize_word(words.rstrip('.'))}.", steps_of(words))


# ---------------------------------------------------------------------------------------------- services


def service(found: Service, cluster: Snapshot) -> Answer:
    tasks = [task for task in cluster.tasks if task.service_id == found.id]
    return judged(found, tasks, health.progress_of(found, tasks, cluster.now, cluster.known), cluster)


def advise(service: Service, cluster: Snapshot, *reasons: Reason | None) -> str:
    """Return the advice for these reasons of a service, in view of the services that it needs."""
    down = (entry.service for entry in service.spec.depends_on if _is_down(entry, cluster))
    return advice(*reasons, name=service.spec.name, down_dependency=next(down, ""))


def _is_down(entry: Dependency, cluster: Snapshot) -> bool:
    """Return whether a service that should run is known not to. A snapshot may lack its tasks."""
    needed = cluster.known.service_named(entry.service)
    if needed is None or is_job(needed) or entry.condition == "service_completed_successfully":
        return False
    tasks = [task for task in cluster.tasks if task.service_id == needed.id]
    is_up = any(
        running(task) and wanted(task) and not lost(cluster.known.node(task.node_id)) for task in tasks
    )
    is_scaled_to_0 = needed.spec.mode.kind == "replicated" and not needed.replicas
    return entry.required and not is_up and (bool(tasks) or is_scaled_to_0)


def _recent_crashes(tasks: Sequence[Task], now: float) -> int:
    """Return the crashes in a row before a task that has not yet run for long enough to end the loop; 0 for no loop."""
    for task in filter(wanted, tasks):
        if task.backoff < 2 or not alive(task.status.state):
            continue
        # A passed health check proves nothing if the task that crashed had passed it too.
        last = last_failed(tasks)
        got_further = task.status.health == "healthy" and not (last and running_since(last))
        if not (running(task) and (got_further or now - running_since(task) >= STABLE)):
            return task.backoff
    return 0


def last_failed(tasks: Sequence[Task]) -> Task | None:
    """Return the latest failed task whose replica has not recovered since."""
    failed = (t for t in tasks if t.status.state in WENT_WRONG and t.desired_state < TaskState.REMOVE)
    current = (task for task in failed if not is_overcome(task, tasks))
    return max(current, key=lambda task: task.status.timestamp, default=None)


def _with_crash_loop(answer: Answer, found: Service, tasks: Sequence[Task], cluster: Snapshot) -> Answer:
    """Keep a crash loop in the diagnosis while the latest task starts or runs, until it has been stable."""
    is_idle = is_job(found) or found.spec.stopped or found.pending_delete
    crashes, last = _recent_crashes(tasks, cluster.now), last_failed(tasks)
    if is_idle or not crashes or last is None or not (answer.well or answer.health.level == "converging"):
        return answer
    answer = replace(answer, crash_loop=CrashLoop(crashes, last))
    if not answer.well or answer.lapse:
        return answer
    return replace(
        answer,
        said=(f"Restarting: it runs now, after {crashes} failures in a row.", *answer.said[1:]),
        todo=tuple(filter(None, (advise(found, cluster, end_reason(last)),))),
        log_of=last.id if last.status.container_id else "",
    )


def _with_cut_off_tasks(answer: Answer, tasks: Sequence[Task], cluster: Snapshot) -> Answer:
    """Add to a service's diagnosis that some of its tasks have no path to most other nodes, or to a node that has
    traffic for them, if so."""
    node_ids = {task.node_id for task in tasks if not terminal(task.status.state)}
    cut_off = sorted(filter(cluster.paths.is_cut_off, node_ids))
    if cut_off:
        text = f"Its tasks on {cluster.paths.listed(cut_off)} are cut off from other nodes."
        remedy = advised(t"Run `pyswarm why {cluster.host(cut_off[0])}`.")
    elif blocked := cluster.paths.describe_blocked(tasks):
        text, remedy = _sentence(blocked.text), blocked.remedy
    else:
        return answer
    return replace(
        answer,
        well=False,
        is_cut_off=True,
        said=(text, *answer.said[1:]) if answer.well else (*answer.said, text),
        todo=(*answer.todo, remedy),
    )


def judged(found: Service, tasks: Sequence[Task], progress: Progress, cluster: Snapshot) -> Answer:
    """Return the diagnosis of a service, given its tasks and its progress (from `health.progress_of`). A caller that
    does not have those yet uses this module's function `service` instead."""
    answer = _with_full_disks(_judge_tasks(found, tasks, progress, cluster), cluster)
    return _with_crash_loop(_with_cut_off_tasks(answer, tasks, cluster), found, tasks, cluster)


def _with_full_disks(answer: Answer, cluster: Snapshot) -> Answer:
    """Add the data disks of the service that run out of space. A full one may be why it fails, so it comes first."""
    for node, finding in disks.of_service(answer.about, cluster.known.nodes.values()):
        cause, remedy = f"on {node.hostname_or_id}, {finding.text}", _sentence(finding.remedy)
        if answer.well and answer.lapse is None:
            answer = _with_lapse(answer, Lapse("disk", cause, remedy))
        elif finding.shortage is not None and finding.shortage.is_full:
            answer = replace(answer, todo=(advised(t"{_sentence(cause)} {remedy}"), *answer.todo))
        else:
            answer = replace(answer, said=(*answer.said, _sentence(cause)), todo=(*answer.todo, remedy))
    return answer


def _judge_tasks(found: Service, tasks: Sequence[Task], progress: Progress, cluster: Snapshot) -> Answer:
    name, state = found.spec.name, health.of_service(found, tasks, progress, cluster.known)
    if shared := shared_database(found, tasks, cluster.known.services.values()):
        # It comes before any other problem, because it destroys data for as long as it lasts.
        state, todo = Health("unhealthy", (shared,)), (advice(shared, name=name),)
        return Answer(about=name, well=False, said=(_sentence(shared),), todo=todo, health=state)
    notices = list(_find_notices(found, tasks, state, cluster))
    state = replace(state, notice=next(iter(notices), None))
    notes = (*map(_notice, notices), *_describe_operation(found, tasks, progress, cluster))
    volumes = _volumes_of(found, tasks, cluster)
    failovers = tuple(dict.fromkeys(text for volume in volumes for text in _failover(volume, cluster)))
    of_data = (*failovers, *_describe_offers(notices))
    failed = sorted((t for t in tasks if t.status.state in WENT_WRONG), key=lambda t: -t.status.timestamp)
    if state.healthy:
        nodes = cluster.known.nodes.values()
        skipped = (*notes_on_sockets(nodes, [found]), *notes_on_platforms(nodes, [found.spec]))
        recent = [task for task in failed if cluster.now - task.status.timestamp < RECENT]
        lapse = find_lapse(found, tasks, progress, cluster.now)
        signs = () if lapse else (*map(_sentence, progress.warnings), *_recent_memory_kills(tasks, cluster))
        details = (
            *notes,
            *signs,
            *_recent_kill(tasks, cluster),
            *map(_sentence, skipped),
            *_recent_failures(recent, cluster),
            *failovers,
        )
        answer = Answer(
            about=name,
            well=True,
            said=(_healthy(found, progress, cluster), *details),
            of_data=of_data,
            health=state,
            explained=(*notices, *map(end_reason, recent[:1])),
        )
        return _with_lapse(answer, lapse)
    causes = dict(_shortfall_causes(found, progress, state))
    if unreadable := explain_failure(found, tasks, volumes):
        state = replace(state, reasons=(unreadable, *state.reasons))
        causes = {_sentence(unreadable): unreadable} | causes
    shortfall = (_shortfall(found, progress, state, cluster), *causes)
    explained = [cause for cause in causes.values() if cause is not None]
    failed = [task for task in failed if not is_overcome(task, tasks)]
    attempts = tuple(_attempts(failed, tasks, cluster, explained))
    explained += map(end_reason, failed[:1])
    update = tuple(_update(found, progress, explained))
    if update and found.update_status and (update_reason := update_state(found.update_status)):
        explained.append(update_reason)
    last = failed[0] if failed else None
    if outage := state.outage:
        # What visitors get comes first, and is what the log has to explain.
        return Answer(
            about=name,
            well=False,
            said=(
                _sentence(outage),
                f"That began {cluster.ago(outage.since)}.",
                *_recent_memory_kills(tasks, cluster),
                *(() if progress.verdict == "stable" else shortfall),
                *update,
                *notes,
            ),
            todo=(advice(outage, name=name), *_offer_rollback(found, cluster, since=outage.since)),
            log_of=serving.list_failing(tasks)[0].id,
            of_data=of_data,
            health=state,
            explained=(*explained, outage, *notices),
        )
    if health.has_recovered(found, tasks, progress, cluster.now):
        since = _duration(cluster.now - progress.since)
        again = (
            "deploy the stack again"
            if recorded_stack(found.spec)
            else advised(t"run `pyswarm service update --force {name}`")
        )
        return Answer(
            about=name,
            well=False,
            said=(
                f"It has run the new version for {since}, but its update is still paused.",
                *attempts,
                *notes,
            ),
            todo=(advised(t"To complete the update, {again}."),),
            of_data=of_data,
            health=replace(state, reasons=(reason(Code.UPDATE_STILL_PAUSED),)),
            explained=(*explained, *notices),
        )
    suggested = _suggest_remedies(found, tasks, last, progress, state, cluster)
    remedies = tuple(dict.fromkeys(filter(None, suggested)))
    return Answer(
        about=name,
        well=False,
        said=(*shortfall, *failovers, *attempts, *update, *notes),
        todo=remedies or (advised(t"Follow its progress with `pyswarm service ps {name}`."),),
        log_of=last.id if last is not None and last.status.container_id else "",
        of_data=of_data,
        health=state,
        explained=(*explained, *notices),
    )


def _offer_rollback(service: Service, cluster: Snapshot, since: float) -> Iterable[str]:
    """Yield the way back, unless the update had long worked when the trouble began."""
    status = service.update_status
    if (
        status is not None
        and can_roll_back(service)
        and since - (status.completed_at or cluster.now) < STABLE
    ):
        yield advised(t"To return to the previous version, run `{rollback_command(service)}`.")


def _recent_memory_kills(tasks: Sequence[Task], cluster: Snapshot) -> Iterable[str]:
    killed = [task for task in serving.list_serving(tasks) if task.status.memory_killed_at]
    last = max(killed, key=lambda task: task.status.memory_killed_at[-1], default=None)
    if last is not None and cluster.now - (killed_at := last.status.memory_killed_at[-1]) < RECENT:
        yield _sentence(f"{serving.describe_memory_kills(last)}, most recently {cluster.ago(killed_at)}")


def _recent_kill(tasks: Sequence[Task], cluster: Snapshot) -> Iterable[str]:
    last = max(filter(describe_kill, tasks), key=lambda task: task.status.timestamp, default=None)
    if last is not None and cluster.now - last.status.timestamp < RECENT:
        yield _sentence(f"an earlier task was {describe_kill(last)}")


def _with_lapse(answer: Answer, lapse: Lapse | None) -> Answer:
    if lapse is None:
        return answer
    said, todo = (_sentence(lapse.cause), *answer.said[1:]), (lapse.remedy,) if lapse.remedy else ()
    return replace(answer, lapse=lapse, said=said, todo=todo, log_of=lapse.log_of)


def _find_notices(
    service: Service, tasks: Sequence[Task], state: Health, cluster: Snapshot
) -> Iterable[Reason]:
    """Yield the notices, most important first. Data that was left behind gets one even if the service is healthy."""
    volumes = _volumes_of(service, tasks, cluster)
    of_volumes = dict.fromkeys(notice for volume in volumes for notice in _data_notices(volume, cluster))
    own = state.notice or unused_inherited_volume(service, tasks, cluster.volumes)
    # Lost writes come first, except in a scheduled job, whose first notice raises the alarms about its runs.
    if service.spec.cron is None and any(notice.code == Code.VOLUME_WENT_BACK for notice in of_volumes):
        yield from filter(None, (*of_volumes, own))
    else:
        yield from filter(None, (own, *of_volumes))
    yield from left_data.in_volumes(cluster.volumes, service=service.spec.name)


def _data_notices(volume: Volume, cluster: Snapshot) -> list[Reason]:
    """Return the volume's notices. That of a failover is equal for all members that it covers."""
    named, *partners = group_messages.with_same_choice(volume, cluster.volumes)
    return left_data.notices(named, cluster.known.nodes, partners)


def _describe_offers(notices: Iterable[Reason]) -> list[str]:
    """Return the sentences that state a failover and offer the newer data."""
    return [_sentence(notice) for notice in notices if notice.code == Code.VOLUME_WENT_BACK]


def _describe_operation(
    service: Service, tasks: Sequence[Task], progress: Progress, cluster: Snapshot
) -> Iterable[str]:
    if progress.restart_loop is not None:
        yield _sentence(progress.restart_loop)
    node_ids = {task.node_id for task in tasks if not terminal(task.status.state)}
    nodes = [node for node in cluster.known.nodes.values() if node.id in node_ids]
    yield from map(_sentence, limit_warnings(nodes, [service]))
    if schedule := summarize_schedule(service, cluster.now):
        yield from (f"{label}: {text}" for label, text in schedule.facts(cluster.now).items())


def _suggest_remedies(
    service: Service,
    tasks: Sequence[Task],
    failed: Task | None,
    progress: Progress,
    state: Health,
    cluster: Snapshot,
) -> Iterable[str | None]:
    volumes = _volumes_of(service, tasks, cluster)
    yield from dict.fromkeys(held_back_failover(volume, cluster) for volume in volumes)
    if any(_time_until_failover(volume, cluster) for volume in volumes):
        yield "Wait for the automatic failover to a copy, or bring the node back before it starts."
    volume_wait = _wait_with_group(state, cluster)
    if state.level == "converging" and not any(_is_held_back(task, cluster.now) for task in tasks):
        remedy = advise(service, cluster, volume_wait, *state.reasons, _canary(service))
        yield remedy
        yield from _other_restores(volumes, cluster, remedy)
        yield _point_to_dependency(health.update_wait(service))
        return  # nothing has gone wrong, so neither an earlier task's failure nor a rollback is relevant
    reasons = (volume_wait, *state.reasons, _canary(service), task_error(failed.status) if failed else None)
    if service.spec.cron is not None and progress.running:  # do not advise a run beside the active one
        unfinished = (Code.RUN_LOST, Code.RUN_UNREACHABLE, Code.RUN_DRAINED, Code.RUN_INTERRUPTED)
        reasons = [why for why in reasons if why and not any(map(why.find, unfinished))]
    held_back = (obstacle for task in tasks for obstacle in obstacles(task, cluster.now))
    image_lost = failed is not None and _lacks_built_image(failed, service)
    remedy = (
        _REBUILD if image_lost else advise(service, cluster, *reasons) or advise(service, cluster, *held_back)
    )
    yield remedy
    yield _point_to_dependency(state.find(Code.DEPENDENCY_UNMET))
    if state.find(Code.WAITING_FOR_DISK):
        return  # the data is intact, so neither a restore nor a rollback is called for
    if state.find(Code.WAITING_FOR_CLUSTER_RESTORE):
        return  # the cluster's restore brings the data back
    yield from _other_restores(volumes, cluster, remedy)
    stack = recorded_stack(service.spec)
    if any(newest.stack == stack and newest.automatic and newest.restores for newest in cluster.revisions):
        return  # the previous version already runs
    # A rollback brings back neither a volume's node nor an image.
    if can_roll_back(service) and not image_lost and not state.find(Code.WAITING_FOR_VOLUME_NODE):
        yield advised(t"To return to the previous version, run `{rollback_command(service)}`.")


def _other_restores(volumes: Iterable[Volume], cluster: Snapshot, remedy: str) -> list[str]:
    """Return the advice to restore these volumes, except for the commands that `remedy` gives."""
    return [_restore_advice(volume, cluster) for volume in volumes if _restore_command(volume) not in remedy]


def _point_to_dependency(wait: Reason | None) -> str | None:
    unmet = wait and wait.find(Code.DEPENDENCY_UNMET)
    return unmet and point_to_dependency(unmet.argument("service"))


def _wait_with_group(state: Health, cluster: Snapshot) -> Reason | None:
    """Return the wait for a volume's node, with what its advice needs to know of the group's replicas and backups."""
    if (wait := state.find(Code.WAITING_FOR_VOLUME_NODE)) is None:
        return None
    awaited = next((each for each in cluster.volumes if each.spec.name == wait.argument("volume")), None)
    if awaited is None:
        return wait
    group = group_messages.members(awaited, cluster.volumes)
    facts = {"logged_stack": max(map(find_logged_stack, group))}
    if saved := next((member for member in group if member.backups.at), None):
        facts |= {"backed_up": display_name(saved), "backup_age": _describe_backup_age(saved, cluster)}
    if len(group) > 1:
        facts["members"] = ", ".join(map(display_name, group))
        facts["uncopied"] = ", ".join(
            display_name(member)
            for member in group
            if not any(cluster.host(copy.node_id) == wait.argument("copy") for copy in member.copies)
        )
    added = (Argument(name=name, value=value) for name, value in facts.items())
    return replace(wait, arguments=(*wait.arguments, *added))


def _is_held_back(task: Task, now: float) -> bool:
    """Return whether the task has an obstacle, or has waited for longer than another service's usual start."""
    if not wanted(task):
        return False
    waiting = task_waiting(task)
    if waiting is not None and now - waiting.since >= startup.USUAL_START:
        return True
    return any(obstacles(task, now))


def _notice(notice: Reason) -> str:
    if notice.code == Code.UPDATE_ROLLED_BACK and notice.causes:
        return f"Its last update failed and was undone: {plain_text(notice.causes[0])}."
    return _sentence(notice)


def _healthy(found: Service, progress: Progress, cluster: Snapshot) -> str:
    if found.schedule_paused:
        active = " A run is still active." if progress.running else ""
        return advised(t"Paused until `{resume_command(found)}`.{active}")
    if found.spec.cron is not None and found.spec.stopped:
        return "Stopped: no run is scheduled until it is started again."
    if progress.desired == 0:
        idle = (
            "waiting for its next scheduled run" if found.spec.cron is not None else "no tasks are requested"
        )
        return f"Healthy: {idle}."
    since = f", the newest for {_duration(cluster.now - progress.since)}" if progress.since else ""
    return f"Healthy: {progress.running} of {progress.desired} {progress.verb}{since}."


def _recent_failures(recent: Sequence[Task], cluster: Snapshot) -> Iterable[str]:
    if recent:
        tasks = human.count(len(recent), "task")
        yield f"{tasks} failed in the last hour, most recently {_failure(recent[0], cluster)}"


def _failure(task: Task, cluster: Snapshot, explained: Sequence[Reason] = ()) -> str:
    """Return when and where a task failed, and why, unless the cause is already `explained`."""
    occasion = f"{cluster.ago(task.status.timestamp)} on {cluster.host(task.node_id)}"
    cause = end_reason(task)
    return f"{occasion}." if is_among(cause, explained) else f"{occasion}: {plain_text(cause).rstrip('.')}."


def _shortfall(found: Service, progress: Progress, state: Health, cluster: Snapshot) -> str:
    """Say how many of the service's tasks are missing, and for how long."""
    duration = f", for {_duration(cluster.now - state.since)}" if state.since else ""
    if found.spec.cron is not None:
        return f"The scheduled job is {'failing' if state.level == 'unhealthy' else 'waiting'}{duration}."
    done = f"{progress.running} of {progress.desired}"
    if progress.outdated and progress.verb == Verb.RUNNING:
        return f"{done} updated{duration}; {progress.outdated} still running an earlier version."
    return f"{done} {progress.verb}{duration}."


def _shortfall_causes(
    found: Service, progress: Progress, state: Health
) -> Iterable[tuple[str, Reason | None]]:
    """Yield one sentence per reason for the missing tasks, however many share it, together with that reason."""
    of_health = [(_sentence(why), why) for why in state.reasons if why.code != Code.REQUESTS_FAIL]
    if found.spec.cron is not None:
        yield from of_health
        return
    lagging = [slot for slot in progress.lagging if slot.reason]
    if state.reasons and state.reasons[0].code in (Code.LAST_RUN_FAILED, Code.JOB_WITHOUT_NODE):
        yield of_health[0]
    elif progress.verdict == "stable":  # a task is left running unhealthy
        yield from of_health
    elif progress.why and not lagging:
        yield _sentence(progress.failure or progress.why), progress.failure
    by_text = group_by(
        lagging, lambda slot: plain_text(slot.shown_cause) if slot.shown_cause else slot.reason
    )
    for text, slots in by_text.items():
        yield f"{human.list_first([slot.name for slot in slots], 3)}: {text}.", slots[0].shown_cause


def _attempts(
    failed: Sequence[Task], tasks: Sequence[Task], cluster: Snapshot, explained: Sequence[Reason]
) -> Iterable[str]:
    if failed:
        count = max(len(failed), *(task.backoff for task in tasks))  # the history keeps only the latest tasks
        times = "once" if count == 1 else f"{count} times"
        yield f"It failed {times}, most recently {_failure(failed[0], cluster, explained)}"


def _update(found: Service, progress: Progress, explained: Sequence[Reason]) -> Iterable[str]:
    status = found.update_status
    if status is not None and found.in_canary:
        yield _sentence(status.message)
    if (wait := health.update_wait(found)) and not is_among(wait, explained):
        yield _sentence(f"its update is {plain_text(wait)}")
    reported = bool(progress.why) and not any(each.reason for each in progress.lagging)
    if status is not None and status.state in (*PAUSED_UPDATE, "rollback_started") and not reported:
        state = update_state(status)
        if state and (root := root_cause(state)) and root != state and is_among(root, explained):
            state = replace(state, causes=())
        yield _sentence(state or status.state.replace("_", " "))


def _canary(found: Service) -> Reason | None:
    return found.update_status.reason if found.update_status is not None and found.in_canary else None


def can_roll_back(found: Service) -> bool:
    """Return whether the service was updated, and could go back to its previous version."""
    status = found.update_status
    return found.previous_spec is not None and status is not None and not status.state.startswith("rollback")


_REBUILD = "Its image was built in the cluster. Bring back a node that has it, or deploy again to rebuild it."


def _lacks_built_image(failed: Task, service: Service) -> bool:
    error, template = task_error(failed.status), service.spec.task
    built = template.pull_policy == "build" and failed.spec.container.image == template.container.image
    return built and error is not None and bool(error.find(Code.IMAGE_UNAVAILABLE))


# ---------------------------------------------------------------------------------------------- tasks


def task(found: Task, cluster: Snapshot) -> Answer:
    name, status = f"{found.service_name}.{found.slot or cluster.host(found.node_id)}", found.status
    host, state = cluster.host(found.node_id), health.of_task(found, cluster.known.node(found.node_id))
    why = state.reasons[0] if state.reasons else None
    if why is not None and why.code == Code.NODE_DOWN:
        text = f"Its node {host} has been down for {_duration(cluster.now - state.since)}."
        return Answer(
            about=name, well=False, said=(text,), todo=(advised(t"Run `pyswarm why {host}`."),), health=state
        )
    if port_wait := startup.port_wait(found, cluster.now):
        why, state = port_wait, Health("converging", (port_wait,), status.started_at)
    text = f"{status.state.name.capitalize()}{f' on {host}' if found.node_id else ''}"
    text += f", for {_duration(cluster.now - (state.since or status.timestamp))}"
    owner = cluster.known.services.get(found.service_id)
    remedy = advise(owner, cluster, why) if owner else advice(why, name=found.service_name)
    return Answer(
        about=name,
        well=state.healthy,
        said=(f"{text}: {plain_text(why)}." if why else f"{text}.",),
        todo=(remedy,) if remedy else (),
        log_of=found.id if not state.healthy and status.container_id else "",
        health=state,
    )


# ---------------------------------------------------------------------------------------------- nodes


def node(found: Node, cluster: Snapshot) -> Answer:
    name, status, state = found.description.hostname, found.status, health.of_node(found)
    tasks = [t for t in cluster.tasks if t.node_id == found.id and not terminal(t.status.state)]
    same_name = sum(each.description.hostname == name for each in cluster.known.nodes.values())
    ref = found.id if same_name > 1 else name
    sentences: list[str] = []
    todo: list[str] = []
    if found.reboot and found.has_reboot_pending:
        sentences.append(f"{describe_reboot(found.reboot)}.")
    if status.state != NodeState.READY and not found.is_expected_back:
        why = f": {status.message}" if status.message else ""
        sentences.append(
            f"{status.state.name.capitalize()} for {_duration(cluster.now - status.since)}{why}."
        )
        restored = status.reason is not None and status.reason.code == Code.NOT_REJOINED
        remedy = (
            f"If the original cluster is lost, run `pyswarm rejoin MANAGER` on {name}; a former manager must leave "
            "and join again instead"
            if restored
            else advised(t"Run `pyswarm start` and `pyswarm doctor` on {name}")
        )
        todo.append(advised(t"{remedy}. If it is gone permanently, run `pyswarm node rm --force {ref}`."))
        known = cluster.known
        volume_warnings = removal_warnings(
            found,
            list(known.nodes.values()),
            without_kept(cluster.volumes),
            list(known.services.values()),
        )
        sentences += [f"{each}." for each in volume_warnings]
    sentences += [_sentence(each) for each in state.reasons if each.code == Code.MANAGER_UNREACHABLE]
    if found.manager_status is not None and found.manager_status.reachability == "unreachable":
        todo.append(f"If the cluster uses autolock and {name} has restarted, run `pyswarm unlock` there.")
    prefix = "" if status.state == NodeState.READY else "Earlier, it reported: "
    for finding in found.description.findings:
        if (
            finding in found.leader_findings
        ):  # it explains why the node is down, and `status` shows only the first
            sentences.insert(0, _sentence(finding.text))
            todo.insert(0, finding.remedy)
        else:
            sentences.append(_sentence(prefix + finding.text))
            todo.append(finding.remedy)
    if found.spec.availability != "active":
        sentences.append(f"It takes no new tasks: its availability is {found.spec.availability}.")
        sentences += describe_drain(found.drain)
        todo.append(advised(t"To use it again, run `pyswarm node update --availability active {ref}`."))
    outages = cluster.paths.outages_of(found.id)
    unreachable = [each for each in dns_status.unreachable_addresses(cluster.dns) if each.node_id == found.id]
    well = state.healthy and not outages and not unreachable
    position = 0 if unreachable else len(sentences) + 1
    sentences.append(f"{'Healthy: it' if well else 'It'} has {human.count(len(tasks), 'task')}.")
    sentences[position:position] = _dns_addresses(found, cluster.dns)
    todo.append(advice(*(each.reason for each in unreachable)))
    if cluster.paths.reported:
        sentences += map(_sentence, (*cluster.paths.lines(found.id), *cluster.paths.speed_notes(found.id)))
    if outages:
        # `status` shows only the first sentence and the first remedy, so they must belong together.
        sentences.insert(
            0, f"Its containers cannot reach those on {human.count(len(outages), 'other node')}."
        )
        todo[:0] = dict.fromkeys(outage.remedy for outage in outages)
    return Answer(about=name, well=well, said=tuple(sentences), todo=tuple(filter(None, todo)), health=state)


def _dns_addresses(found: Node, state: DnsResponse | None) -> list[str]:
    if state is None or not state.names:
        return []
    own = (address for address in state.addresses if address.node_id == found.id)
    return [f"DNS address {address.id}: {dns_status.address_state(address, state)}." for address in own]


# ---------------------------------------------------------------------------------------------- stacks


def stack(name: str, cluster: Snapshot) -> list[Answer]:
    """Return the diagnoses of the stack's services and volumes that need attention. Services that only wait for other
    services come last."""
    services = [member for member in cluster.known.services.values() if stack_of(member) == name]
    revisions = [revision for revision in cluster.revisions if revision.stack == name]
    answers = [service(member, cluster) for member in services]
    answers += [listed_volume(member, cluster) for member in cluster.volumes if stack_of(member) == name]
    answers += domain_problems((member for member in cluster.domains if member.stack == name), cluster)
    answers += [repository(source) for source in cluster.repositories if source.id == name]
    if all(service.pending_delete for service in services):
        answers += [_never_started(revision) for revision in revisions if revision.state == "failed"]
    answers.sort(key=lambda answer: (waits_for_others(answer), answer.about))
    said, todo = ("All services are healthy." if services else "The stack has no services.",), ()
    newest = max(revisions, key=lambda revision: revision.number, default=None)
    if newest and newest.state == "failed" and not newest.applied_at:
        said += (_sentence(f"Revision {newest.number} failed, and changed nothing: {failure_text(newest)}"),)
        todo = (advice_for(newest),)
    elif newest and newest.automatic:
        said += (f"The last deploy failed, and the stack returned to revision {newest.restores}.",)
        todo = (advised(t"`pyswarm stack history {name}` shows why."),)
    return _noteworthy(answers, Answer(about=name, well=True, said=said, todo=todo))


def _never_started(revision: StackRevision) -> Answer:
    text = f"The stack has no services, because revision {revision.number} failed: {failure_text(revision)}"
    return Answer(about=revision.stack, well=False, said=(_sentence(text),), todo=(advice_for(revision),))


def repository(found: GitSource) -> Answer:
    """Diagnose a stack's git repository. It counts as unhealthy if the stack deploys new commits automatically, and the
    newest commit cannot be fetched or deployed."""
    name, url = found.id, found.settings.url
    follows = found.preview_of or (found.settings.follow and not found.paused)
    if not follows or not (found.trouble or found.failure):
        return Answer(about=name, well=True, said=(f"The stack is deployed from {url}.",))
    if found.trouble:
        text, todo = (
            f"The stack cannot follow its repository: {found.trouble}",
            "The managers try again at their next check of the repository.",
        )
    else:
        failure = "; ".join(filter(None, map(str.strip, found.failure.splitlines())))
        state, retry = (
            ("is held back", "go ahead") if found.refused_risks else ("cannot be deployed", "try again")
        )
        text = f"Commit {found.commit[:7]} of {url} {state}: {failure.replace(':; ', ': ')}"
        todo = advised(t"Push a fix, or {retry} with `{describe_retry(found)}`.")
    return Answer(about=name, well=False, said=(_sentence(text),), todo=(todo,))


def waits_for_others(answer: Answer) -> bool:
    return answer.health.find(Code.WAITING_FOR_DEPENDENCIES) is not None


def everything(cluster: Snapshot) -> list[Answer]:
    """Return all objects that need attention, nodes first."""
    answers = [node(each, cluster) for each in cluster.known.nodes.values()]
    answers += [service(each, cluster) for each in cluster.known.services.values()]
    answers += [listed_volume(each, cluster) for each in cluster.volumes]
    answers += dns_provider(cluster)
    answers += [replace(answer, about=f"channel {answer.about}") for answer in failing_channels(cluster)]
    answers += domain_problems(cluster.domains, cluster)
    answers += map(repository, cluster.repositories)
    return _noteworthy(
        answers, Answer(about="cluster", well=True, said=("All nodes and services are healthy.",))
    )


def failing_channels(cluster: Snapshot) -> Iterable[Answer]:
    """Yield an answer for each notification channel that does not reach all its recipients."""
    for channel in cluster.channels:
        if channel.error:
            cause, remedy = channels.describe_failure(channel), channels.remedy_for(channel)
            yield Answer(about=channel.id, well=False, said=(cause,), todo=(remedy,))


def _noteworthy(answers: Sequence[Answer], all_healthy: Answer) -> list[Answer]:
    """Return the diagnoses that are worth showing to the user.

    Those of unhealthy objects come first, then those of healthy objects with a notice for the user. If there are
    neither, `all_healthy` takes their place.
    """
    notices = [
        each
        for each in answers
        if each.well and (each.crash_loop or each.lapse or each.health.notice is not None)
    ]
    return [*(each for each in answers if not each.well), *notices] or [all_healthy]


# ---------------------------------------------------------------------------------------------- domains


def dns_provider(cluster: Snapshot) -> Iterable[Answer]:
    """Yield an answer if the cluster has stopped writing to its DNS provider."""
    if cluster.dns is not None and cluster.dns.settings is not None and (stop := cluster.dns.stopped):
        zones = ", ".join(cluster.dns.settings.zones)
        yield Answer(about=zones, well=False, said=(f"{stop}.",), todo=(advice(stop),))


def domain_problems(listed: Iterable[Domain], cluster: Snapshot) -> list[Answer]:
    """Diagnose the domains that need attention for a list with their services, which report failed requests."""
    own = (route for route in listed if {why.code for why in route.reasons} != {Code.REQUESTS_FAIL})
    return [answer for answer in (domain(route, cluster) for route in own) if not answer.well]


def domain(found: Domain, cluster: Snapshot) -> Answer:
    """Diagnose a domain. It counts as healthy even if its service has no task, because the service's own diagnosis says
    whether that is a problem."""
    sentences = [f"{found.state.capitalize()}: {descriptions.problem(found)}."] if found.reasons else []
    sentences = sentences or [
        f"Healthy: {found.url} goes to {human.count(found.tasks, 'task')} of {found.service}."
    ]
    if found.not_after > cluster.now:
        sentences.append(
            f"Its certificate ({descriptions.certificate(found)}) expires {descriptions.expiry(found, cluster.now)}."
        )
    if found.dns_addresses:
        sentences.append(f"Its DNS records point at {', '.join(found.dns_addresses)}.")
    todo = tuple(filter(None, (descriptions.remedy(found, cluster.now),)))
    return Answer(
        about=found.address, well=not descriptions.needs_attention(found), said=tuple(sentences), todo=todo
    )


# ---------------------------------------------------------------------------------------------- volumes


_FAILURE_INTRO: Mapping[str, str] = dict.fromkeys(
    (
        Code.FAILOVER_BLOCKED,
        Code.VOLUME_UNPROTECTED,
        Code.PRUNE_FAILED,
        Code.LOG_FAILED,
        Code.LOG_GAP,
        Code.BACKUP_UNREADABLE,
        Code.BACKUP_UNVERIFIED,
    ),
    "The volume needs attention",
)


def volume(found: Volume, cluster: Snapshot) -> Answer:
    name, failed, state = found.spec.name, failures(found), health.of_volume(found, cluster.now)
    home_lost = lost(cluster.known.node(found.node_id))
    sentences = [
        f"{_FAILURE_INTRO.get(why.code, f'Its last {kind} failed')}: {why}." for kind, why in failed.items()
    ]
    sentences += [f"Its {kind} is overdue." for kind in late(found, cluster.now) if kind not in failed]
    if found.removed_home is not None and found.removed_home.id == found.node_id:
        sentences.append(f"Its data is on {found.removed_home.hostname}, which was removed from the cluster.")
    elif found.node_id:
        sentences.append(
            f"Its data is on {cluster.host(found.node_id)}{', which is unreachable' if home_lost else ''}."
        )
    if found.move is not None:
        elapsed = _duration(cluster.now - found.move.since)
        sentences.append(
            f"It has been {on_its_way(found)} to {cluster.host(found.move.to)} for {elapsed}: {found.move.step}."
        )
    for kind, when in (("copy", copied_at(found)), ("backup", found.backups.at)):
        if when and not (kind == "copy" and (home_lost or found.spec.copies <= 1)):
            sentences.append(f"Its newest {kind} is from {cluster.ago(when)}.")
    if found.verification.at and "verification" not in failed:
        sentences.append(f"A backup was last verified {cluster.ago(found.verification.at)}.")
    data = tuple(_failover(found, cluster))
    left = (*_data_notices(found, cluster), *left_data.in_volumes([found], with_unused=True))
    sentences += [
        *_freeze_cost(found, cluster),
        *data,
        *map(_sentence, left),
        *_restore_points(found, cluster),
    ]
    sentences += _describe_successors(found, cluster)
    retry = {
        "backup": advised(t"To try again, run `pyswarm volume backup {name}`."),
        "verification": advised(
            t"Fix the cause, then run `pyswarm volume backup {name}` and `pyswarm volume verify {name}`."
        ),
        "log": advised(
            t"The log resumes by itself. `pyswarm stack backups {stack_of(found)}` shows the times that it reaches."
        ),
        "copy": advised(t"The copy is retried automatically. Check the nodes with `pyswarm doctor --all`."),
    }
    retried = [
        kind
        for kind, why in failed.items()
        if why.code not in (Code.FAILOVER_BLOCKED, Code.VOLUME_UNPROTECTED)
    ]
    remedies = (
        describe_stuck_swap(found, cluster.known.nodes),
        held_back_failover(found, cluster),
        *(retry[kind] for kind in retried),
        _restore_advice(found, cluster),
    )
    return Answer(
        about=display_name(found),
        well=state.healthy,
        said=tuple(sentences)
        or (
            "The volume has no home node: either each node has its own volume, or no task has written to it.",
        ),
        todo=tuple(filter(None, remedies)),
        of_data=(*data, *_describe_offers(left)),
        health=state,
    )


def listed_volume(found: Volume, cluster: Snapshot) -> Answer:
    """Diagnose a volume for a list of diagnoses, in which it must not be taken for a service of the same name."""
    answer = volume(found, cluster)
    has_namesake = any(each.spec.name == answer.about for each in cluster.known.services.values())
    return replace(answer, about=f"volume {answer.about}") if has_namesake else answer


def _restore_points(volume: Volume, cluster: Snapshot) -> Iterable[str]:
    name = volume.spec.name
    if any(is_kept(kept) and kept.spec.labels[KEPT_OF] == name for kept in cluster.volumes):
        yield advised(t"Its nodes have restore points of it: `pyswarm volume backups {name}` lists them.")


def _describe_successors(volume: Volume, cluster: Snapshot) -> Iterable[str]:
    """Yield the way back to a volume that a service has left without a notice: after a copy, or by renewing it."""
    for use in volume.uses:
        for other in cluster.volumes:
            is_renewed = volume.owner and other.owner and volume.owner.renewed < other.owner.renewed
            places = ((u.service, u.slot, u.path) for u in other.uses if not (u.left or u.settled))
            if (use.settled or is_renewed) and (use.service, use.slot, use.path) in places:
                yield (
                    advised(
                        t"{use.service} has had another volume at {use.path} since: `pyswarm volume copy "
                        t"{volume.spec.name} {other.spec.name}` brings this one's data back."
                    )
                )


def _freeze_cost(found: Volume, cluster: Snapshot) -> Iterable[str]:
    if found.spec.copies <= 1 and found.spec.backup is None:
        return
    if seconds := last_freeze(found):
        yield f"The last snapshot froze its services for {seconds:.2f} s."
    home = cluster.known.node(found.node_id)
    if home is not None and lacks_reflinks(home) and FILE_LABEL not in found.spec.labels:
        yield f"On {home.description.volume_filesystem}, each snapshot freezes the volume's services {SLOW_FREEZE}."


def _volumes_of(found: Service, tasks: Sequence[Task], cluster: Snapshot) -> list[Volume]:
    names = {
        volume_name(task, mount)
        for task in tasks
        for mount in (*found.spec.task.container.mounts, *mounts_of(task))
    }
    return [each for each in cluster.volumes if each.spec.name in names]


def _failover(found: Volume, cluster: Snapshot) -> Iterable[str]:
    """Yield sentences that tell the user how old a volume's replica is, after the volume's node was lost.

    If the failover to that replica is still to come, they say when it starts, or that automatic failover is off. If it
    has happened, they say that writes made after the replica was taken are missing.
    """
    name, home = found.spec.name, cluster.known.node(found.node_id)
    if found.copies and lost(home):
        age = cluster.ago(copied_at(found))
        if found.spec.copies > 1:
            yield f"The volume {name} has a copy from {age}. {_failover_outlook(found, cluster)}."
        else:
            yield f"The volume {name} is no longer replicated. Its former copy was last updated {age}."
    elif outdated_replicas(found) and lost(home):
        host = cluster.host(max(outdated_replicas(found), key=lambda copy: copy.at).node_id)
        yield advised(
            t"The volume {name} does not fail over, because its copy on {host} is from before its data was replaced. "
            t"If its node is off, `pyswarm volume update --node {host} {ACCEPT_LOST_HOME} {name}` "
            t"starts from that older data."
        )
    elif found.started_from:
        if _describe_offers(left_data.notices(found, cluster.known.nodes)):  # that notice states the failover
            yield from _failover_caveats(group_messages.with_same_failover(found, cluster.volumes), cluster)
        else:
            yield lost_writes(found, cluster)


def _failover_outlook(volume: Volume, cluster: Snapshot) -> str:
    home = cluster.known.node(volume.node_id)
    if home is not None and home.is_expected_back:
        return "It does not fail over during its node's planned reboot"
    if volume.spec.failover is None:
        return "Automatic failover is off"
    if held_back_failover(volume, cluster):
        return "Failover waits for your decision"
    if left := _time_until_failover(volume, cluster):
        return f"Failover starts in {_duration(left)}"
    return (
        "Failover waits for a node with a copy that can run its services, and that the present leader has reached "
        f"for {_duration(volume.spec.failover)}"
    )


def _time_until_failover(volume: Volume, cluster: Snapshot) -> float | None:
    """Return the seconds until the volume fails over, or None unless only that time has to pass."""
    home, copy = cluster.known.node(volume.node_id), _newest_reachable_copy(volume, cluster)
    if volume.spec.failover is None or copy is None or home is None or not lost(home):
        return None
    if home.is_expected_back or held_back_failover(volume, cluster):
        return None
    waiting_since = max(home.status.since, cluster.known.nodes[copy.node_id].status.since)
    left = waiting_since + volume.spec.failover - cluster.now
    return left if left > 0 else None


def _newest_reachable_copy(volume: Volume, cluster: Snapshot) -> VolumeCopy | None:
    reachable = (copy for copy in volume.copies if not lost(cluster.known.node(copy.node_id)))
    return max(reachable, key=lambda copy: copy.at, default=None)


def held_back_failover(volume: Volume, cluster: Snapshot) -> str | None:
    """Describe the user's choice, if the volume does not fail over because its replica is stale.

    The text is equal for all such members of a group."""
    if _stale_replica_choice(volume, cluster) is None:
        return None
    group = group_messages.members(volume, cluster.volumes)
    return next(filter(None, (_stale_replica_choice(member, cluster) for member in group)))


def _stale_replica_choice(volume: Volume, cluster: Snapshot) -> str | None:
    home, copy = cluster.known.node(volume.node_id), _newest_reachable_copy(volume, cluster)
    is_home_lost = lost(home) and not (home is not None and home.is_expected_back)
    if volume.spec.failover is None or not is_home_lost or copy is None or not copy.is_stale:
        return None
    name, host = volume.spec.name, cluster.host(copy.node_id)
    return advised(
        t"The failover of {name} is held back, because its copy on {host} was already far overdue. Bring its node "
        t"back, or turn it off and run `pyswarm volume update --node {host} {ACCEPT_LOST_HOME} {name}` to go back to "
        t"{left_data.format_moment(copy.at)}."
    )


def lost_writes(volume: Volume, cluster: Snapshot) -> str:
    """Say what the failover of a volume's group has cost, and where that data is unless a notice offers it."""
    group = group_messages.with_same_failover(volume, cluster.volumes)
    volume, *partners = group
    text = (
        f"The volume {volume.spec.name} failed over to a copy from {left_data.format_moment(volume.started_from)}. "
        "Writes made on its previous node after that time are missing."
    )
    if partners:
        text += f" {', '.join(map(display_name, partners))} failed over with it."
    previous = cluster.known.node(volume.failed_over_from)
    if previous and not left_data.holds_offered_data(previous.id, volume):
        text += advised(
            t" That data stays on {previous.hostname_or_id}: see `pyswarm volume backups {volume.spec.name}`."
        )
        # `volumes_move_after` and `volume update` do not wait for the node to fence itself.
        is_fenced = volume.spec.failover and previous.status.since + volume.spec.failover <= cluster.now
        if may_be_cut_off(previous) and not is_fenced:
            text += " That node is unreachable, and may still be writing."
    return " ".join((text, *_failover_caveats(group, cluster)))


def _failover_caveats(group: Sequence[Volume], cluster: Snapshot) -> Iterable[str]:
    """Yield a sentence for a revision and for a backup that are newer than the replicas which took over."""
    volume = group[0]
    stack, failed_over_at = stack_of(volume), max(volume.replaced_at, default=0.0)
    for revision in cluster.revisions:
        if revision.stack == stack and volume.started_from < revision.applied_at < failed_over_at:
            yield (
                f"The copy is older than revision {revision.number}: repeat any `pre_deploy` migration with "
                "`pyswarm stack run`, and any change of the database's password."
            )
    if saved := next((member for member in group if member.backups.ahead_of_failover), None):
        backup = saved.backups.ahead_of_failover[:8]
        yield advised(
            t"A backup is newer than the copy: `pyswarm volume restore --snapshot {backup} {saved.spec.name}`."
        )


def _restore_advice(found: Volume, cluster: Snapshot) -> str:
    if not (found.node_id and found.backups.at and lost(cluster.known.node(found.node_id))):
        return ""
    if find_logged_stack(found):
        return advised(t"{_restore_command(found)} restores its backup and its log on another node.")
    return advised(t"{_restore_command(found)} restores its backup{_describe_backup_age(found, cluster)}.")


def _restore_command(volume: Volume) -> str:
    if stack := find_logged_stack(volume):
        return advised(t"`pyswarm stack restore {stack}`")
    return f"`pyswarm volume restore --node NODE {volume.spec.name}`"


def _describe_backup_age(volume: Volume, cluster: Snapshot) -> str:
    age = f" from {cluster.ago(volume.backups.at)}"
    return age if has_current_backup(volume) else f"{age}, before its data was replaced"
