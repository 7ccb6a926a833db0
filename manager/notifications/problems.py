"""Finds the cluster problems that users should be notified about. Does no I/O.

Each problem is described with the same text that the command `pyswarm why` prints.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.certificates import status as certificates
from manager.notifications.quoting import body_of
from manager.routing.reachability import UNREACHABLE
from manager.state import View
from pyswarm.api import Domain, StateBackup
from pyswarm.backups.protection import Status, protection
from pyswarm.backups.volume_state import failures, late, with_settings
from pyswarm.contexts import context_expiry
from pyswarm.diagnosis import dns, domains, explanations, health
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.diagnosis.peer_paths import PathMap
from pyswarm.diagnosis.reboots import describe_reboot
from pyswarm.objects import (
    DnsName,
    GitSource,
    ImageWatch,
    Node,
    NodeState,
    Notice,
    PathReport,
    ProxyReport,
    Service,
    Task,
    TaskState,
    Topic,
)
from pyswarm.objects.nodes import CLONE_CHECK
from pyswarm.risks import left_data
from pyswarm.rules import jobs
from pyswarm.rules.dns_providers import stop_reason
from pyswarm.rules.restarts import STABLE
from pyswarm.rules.revisions import current, in_progress, recorded_stack
from pyswarm.rules.startup import runs_with_slow_checks
from pyswarm.rules.tasks import (
    SELF_ENDED,
    WENT_WRONG,
    by_slot,
    ended_at,
    fits_nowhere,
    is_job,
    last_made,
    ran_for,
    running,
)
from pyswarm.rules.up_to_date import Known
from pyswarm.stack_kinds import REPORTS_PROBLEMS
from pyswarm.stack_names import read_stack_label, stack_of
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice
from pyswarm.volume_owners import display_name
from pyswarm.workloads import REPORTS_CRASHES

CRASH_LOOP_THRESHOLD = 3
"""The number of consecutive failures of one replica that count as a crash loop."""
CRASH_WINDOW = 3600.0
"""A replica that runs for a while between its crashes is reported if that many fall within these seconds."""
LONG_HOLD = 3600.0
"""A replica that `docker stop` has kept stopped for these seconds is reported. Backup tools cause shorter stops."""
TEMPORARY_CONTEXT = 2 * 86_400.0
"""A context that is valid for fewer seconds is meant to expire, which is not reported."""
_CHECKS: Mapping[str, Topic] = {
    "disk": "disk",
    "etcd": "disk",
    "etcd-data": "disk",
    "state-backup": "backup",
    "backup-destination": "backup",
    "certificate": "certificate",
    CLONE_CHECK: "node",
    "records": "disk",
}
"""The node health checks for which even a warning causes a notification, each mapped to its notification topic. Other
checks cause one only for severe problems."""
_BACKUP_TITLES: Mapping[Status, str] = {
    Status.FAILED: "has failed",
    Status.LATE: "is late",
    Status.UNREADABLE: "is unreadable",
    Status.UNVERIFIED: "could not be verified",
}
_EXPIRY = (Code.CERTIFICATE_EXPIRING, Code.CERTIFICATE_EXPIRED)


@dataclass(frozen=True, slots=True)
class Problem:
    key: str
    """Identifies the problem for as long as it lasts."""
    notice: Notice | None = None
    """The notification to send about this problem, or None if it is unclear whether the problem exists right now. With
    None, the problem is reported neither as new nor as resolved."""
    log_task_id: str = ""
    """The id of a task whose last log lines belong in the message."""
    other_stacks: tuple[Notice, ...] = ()
    """If the problem affects several stacks, the notices for channels whose stack filter rejects `notice`."""


def find(
    view: View,
    reports: Mapping[str, ProxyReport],
    now: float,
    paths: Sequence[PathReport] = (),
    state_backup: StateBackup | None = None,
) -> dict[str, Problem]:
    """Return the problems by their keys. `reports` has the latest report of each node's proxy."""
    known = Known({each.id: each for each in view.nodes()}, {each.id: each for each in view.services()})
    volumes = [with_settings(volume, view.cluster) for volume in view.volumes()]
    cluster = Snapshot(known=known, tasks=(), now=now, volumes=volumes)
    outages = (
        *(problem for service in view.services() for problem in _service_problems(view, service, cluster)),
        *_volume_problems(cluster),
        *_domain_problems(view, reports, cluster),
    )
    found = (
        *(problem for node in view.nodes() for problem in _node_problems(view, node, cluster)),
        *_excuse_reboots(view, outages),
        *_failed_reboots(view),
        *_path_problems(
            PathMap.of_nodes((node for node in view.nodes() if not node.is_expected_back), paths)
        ),
        *_cluster_backup_problems(view, state_backup, now),
        *_empty_starts(cluster),
        *_failovers(view, cluster),
        *_left_data(cluster),
        *_dns_problems(view),
        *_dns_stop(view),
        *_update_problems(view),
        *_long_holds(view, cluster),
        *_expiring_contexts(view, now),
    )
    return {each.key: each for each in found if not each.notice or _is_reported(view, each.notice.stack)}


def _notice(topic: Topic, title: str, answer: Answer, stack: str = "") -> Notice:
    return Notice(topic=topic, stack=stack, title=title, body=body_of(*answer.said, *answer.todo))


def _excuse_reboots(view: View, outages: Sequence[Problem]) -> Iterator[Problem]:
    """Hold back the notices about stacks that a rebooting node serves. An app often fails while its database pauses."""
    stacks: set[str] = set()
    for node in view.nodes():
        if node.reboot and node.is_expected_back:
            services = filter(None, (view.get(Service, service_id) for service_id in node.reboot.awaited))
            stacks.update(map(stack_of, services))
            for volume in view.volumes():
                if node.id in (volume.node_id, *(copy.node_id for copy in volume.copies)):
                    stacks.add(stack_of(volume))
    for problem in outages:
        yield Problem(problem.key) if problem.notice and problem.notice.stack in stacks else problem


def _failed_reboots(view: View) -> Iterator[Problem]:
    for node in view.nodes():
        if node.reboot and node.reboot.phase == "failed":
            title = f"The reboots have stopped at node {node.hostname_or_id}"
            notice = Notice(topic="node", title=title, body=body_of(describe_reboot(node.reboot)), final=True)
            yield Problem(f"node/{node.id}/reboot", notice)


def _node_problems(view: View, node: Node, cluster: Snapshot) -> Iterator[Problem]:
    name, ready = node.description.hostname, node.status.state == NodeState.READY
    manager_lost = node.manager_status is not None and node.manager_status.reachability == "unreachable"
    # The state is unknown while the node has not yet connected to a new leader.
    if node.status.state == NodeState.UNKNOWN or node.is_expected_back:
        yield Problem(f"node/{node.id}")
        yield Problem(f"node/{node.id}/paths")
    elif not ready or manager_lost:
        answer = explanations.node(node, replace(cluster, tasks=view.tasks_of_node(node.id)))
        title = f"The manager on {name} is unreachable" if ready else f"Node {name} is down"
        yield Problem(f"node/{node.id}", _notice("node", title, answer))
    for check in {each.check for each in node.description.findings if each.severe or each.check in _CHECKS}:
        findings = [each for each in node.description.findings if each.check == check]
        notice = Notice(
            topic=_CHECKS.get(check, "node"),
            level="failure" if any(each.severe for each in findings) else "warning",
            title=f"Node {name}: {findings[0].text.partition(': ')[0]}",
            body="\n".join(text for each in findings for text in (each.text, each.remedy) if text),
        )
        yield Problem(f"node/{node.id}/{check}", notice if ready else None)


def _path_problems(paths: PathMap) -> Iterator[Problem]:
    outages = paths.outages()
    unreported = {
        node_id for pair, path in paths.tunnels.items() if path.state == "unknown" for node_id in pair
    }
    yield from (Problem(f"node/{node_id}/paths") for node_id in sorted(unreported - outages.keys()))
    for node_id, findings in outages.items():
        lines = (*(finding.text for finding in findings[:10]), *(finding.remedy for finding in findings))
        title = f"Node {paths.names[node_id]} has no path to {'another node' if len(findings) == 1 else 'other nodes'}"
        body = "\n".join(filter(None, dict.fromkeys(lines)))
        yield Problem(f"node/{node_id}/paths", Notice(topic="node", title=title, body=body))


def _service_problems(view: View, service: Service, cluster: Snapshot) -> Iterator[Problem]:
    tasks, key = view.tasks_of_service(service.id), f"service/{service.id}"
    if service.spec.cron is not None or jobs.cannot_run(service, tasks, cluster.known):
        yield from _job_problems(service, tasks, cluster)
        return
    crash_looping = any(_in_crash_loop(task, cluster.now) for task in tasks)
    one_off = not REPORTS_CRASHES.holds(service.spec)  # its user sees the failure directly
    crash = None if one_off else _repeated_crash(service, tasks, cluster.now)
    unplaced = not one_off and _has_no_node(service, tasks)
    interrupted = not one_off and bool(jobs.interrupted_tasks(service, tasks))
    # Nothing restarts such a task, so someone has to find out whether it hangs.
    times_out = any(_wanted(task) and runs_with_slow_checks(task) for task in tasks)
    suspect = (
        crash_looping
        or times_out
        or interrupted
        or unplaced
        or (not one_off and any(task.status.state in WENT_WRONG for task in tasks))
    )
    held = bool(tasks) and all(task.held for task in tasks)
    if not suspect or service.pending_delete or service.spec.stopped or held:
        return
    progress = health.progress_of(service, tasks, cluster.now, cluster.known)
    answer = explanations.judged(service, tasks, progress, cluster)
    name, stack = service.spec.name, stack_of(service)
    if unplaced and _blamed_on_deploy(view, service, answer.health.since, by_name=True):
        yield Problem(f"{key}/unplaced")  # it may be older than the deploy, and has not ended
    elif unplaced:
        if answer.well:  # a global service is complete without tasks
            answer = replace(answer, said=("No available node meets its placement constraints.",))
        yield Problem(
            f"{key}/unplaced", _notice("service", f"Service {name} has no running task", answer, stack)
        )
        return
    if times_out:
        yield Problem(key, _notice("service", f"The health check of service {name} times out", answer, stack))
        return
    if crash is not None:
        yield Problem(key, _notice("service", f"Service {name} keeps crashing", answer, stack), crash.id)
        return
    if answer.well and not crash_looping:
        return
    given_up = answer.health.level == "unhealthy" and not any(map(_wanted, tasks))
    failing = crash_looping or given_up or interrupted
    if not failing or answer.well or _blamed_on_deploy(view, service, answer.health.since):
        yield Problem(key)
        return
    state = "keeps crashing" if crash_looping else "has failed"
    yield Problem(key, _notice("service", f"Service {name} {state}", answer, stack), answer.log_of)


def _job_problems(service: Service, tasks: Sequence[Task], cluster: Snapshot) -> Iterator[Problem]:
    """Yield the problems of a job that is scheduled or cannot run. One cause leads to the next, as a lost run does to a
    missed one, so they share a key until the job is healthy again."""
    if service.pending_delete or service.spec.stopped:
        return
    answer = explanations.service(service, replace(cluster, tasks=tasks))
    key, name, stack = f"service/{service.id}", service.spec.name, stack_of(service)
    if answer.health.level == "unhealthy":
        if jobs.cannot_run(service, tasks, cluster.known):
            title = f"Job {name} cannot run"
        elif _has_no_node(service, tasks):
            title = f"Service {name} has no running task"
        elif any(cause.code == Code.LAST_RUN_FAILED for cause in answer.health.reasons):
            title = f"Service {name} has failed"
        else:
            title = f"Job {name} has missed a run"
        yield Problem(key, _notice("service", title, answer, stack), answer.log_of)
    elif not answer.well:
        yield Problem(key)
    code = answer.health.notice and answer.health.notice.code
    if code == Code.RUNS_SKIPPED:
        yield Problem(f"{key}/missed", _notice("service", f"Job {name} has missed a run", answer, stack))
    elif code == Code.RUN_MAY_OVERLAP:
        yield Problem(f"{key}/overlap", _notice("service", f"Runs of job {name} may overlap", answer, stack))


def _long_holds(view: View, cluster: Snapshot) -> Iterator[Problem]:
    for service in view.services():
        tasks = view.tasks_of_service(service.id)
        if service.pending_delete or service.spec.stopped or not any(task.held for task in tasks):
            continue
        newest = filter(None, map(last_made, by_slot(tasks)))
        if any(task.held and cluster.now - ended_at(task) >= LONG_HOLD for task in newest):
            answer = explanations.service(service, replace(cluster, tasks=tasks))
            title = f"Service {service.spec.name} has a stopped replica"
            notice = _notice("service", title, answer, stack_of(service))
            yield Problem(f"service/{service.id}/held", None if answer.well else notice)


def _expiring_contexts(view: View, now: float) -> Iterator[Problem]:
    if view.cluster is None:
        return
    by_user = {"": view.cluster.contexts} | {user.name: user.contexts for user in view.cluster.users}
    for user, contexts in by_user.items():
        for context in contexts:
            if context.expires_at - context.issued_at > TEMPORARY_CONTEXT and context_expiry.is_near(
                context, now
            ):
                title = f"Context {context.name}{f' of {user}' if user else ''} {context_expiry.state(context, now)}"
                notice = Notice(
                    topic="certificate",
                    level="warning",
                    title=title,
                    body=context_expiry.remedy(context.name, user),
                )
                yield Problem(f"context/{user}/{context.name}", notice)


def _has_no_node(service: Service, tasks: Sequence[Task]) -> bool:
    """Return whether the service should have tasks, but no node can take any."""
    if wanted := list(filter(_wanted, tasks)):
        return any(map(fits_nowhere, wanted)) and not any(map(running, wanted))
    ended = any(task.status.state in SELF_ENDED for task in tasks)
    return service.spec.mode.kind == "global" and not ended


def _repeated_crash(service: Service, tasks: Sequence[Task], now: float) -> Task | None:
    """Return the last crashed task of a replica that keeps crashing, too slowly to count as a crash loop.

    The restart counter is used, because the task history may be too short to hold all crashes."""
    if is_job(service) or not any(task.restarts >= CRASH_LOOP_THRESHOLD for task in tasks):
        return None
    for slot in by_slot(tasks):
        restarted = any(_wanted(task) and task.restarts >= CRASH_LOOP_THRESHOLD for task in slot)
        latest = sorted((task for task in slot if not _wanted(task)), key=ended_at)[-CRASH_LOOP_THRESHOLD:]
        recent = all(t.status.state == TaskState.FAILED and now - ended_at(t) < CRASH_WINDOW for t in latest)
        if restarted and recent and any(STABLE <= (ran_for(task) or 0.0) < CRASH_WINDOW for task in latest):
            return latest[-1]
    return None


def _wanted(task: Task) -> bool:
    return task.desired_state <= TaskState.COMPLETE and task.status.state <= TaskState.RUNNING


def _in_crash_loop(task: Task, now: float) -> bool:
    stable = running(task) and now - task.status.running_since >= STABLE
    return task.backoff >= CRASH_LOOP_THRESHOLD and _wanted(task) and not stable


def _blamed_on_deploy(view: View, service: Service, since: float, *, by_name: bool = False) -> bool:
    """Return whether a deploy caused the service's failures. That deploy's notification then reports them.

    With `by_name`, a failed deploy counts only if its cause names the service."""
    history = view.revisions(recorded_stack(service.spec))
    last = current(history)
    if last is None or service.spec.name not in last.changed:
        return False
    is_named = last.reason is not None and last.reason.argument("service") == service.spec.name
    return in_progress(last) or (
        last.state == "failed" and since <= last.finished_at and (is_named or not by_name)
    )


def _volume_problems(cluster: Snapshot) -> Iterator[Problem]:
    for volume in cluster.volumes:
        failed = failures(volume)
        for kind in {*failed, *late(volume, cluster.now)}:
            title = f"The {kind} of volume {volume.spec.name} {'has failed' if kind in failed else 'is late'}"
            if kind in failed and failed[kind].code == Code.BACKUP_UNREADABLE:
                title = f"The backup of volume {volume.spec.name} is unreadable"
            elif kind in failed and failed[kind].code == Code.PRUNE_FAILED:
                title = f"Old backups of volume {volume.spec.name} were not removed"
            stack = stack_of(volume)
            yield Problem(
                f"volume/{volume.id}/{kind}",
                _notice("backup", title, explanations.volume(volume, cluster), stack),
            )


def _cluster_backup_problems(view: View, state: StateBackup | None, now: float) -> Iterator[Problem]:
    """Yield the problems of the backups of the state and the images."""
    for entry in protection(view.cluster, state, (), (), now) if view.cluster is not None else ():
        key, is_state = f"{entry.kind}-backup/{entry.name}", entry.kind == "state"
        if is_state and state is not None and entry.status in (Status.FAILED, Status.PENDING):
            # No notice: the leader's node reports a failure, and a new leader has no result yet.
            yield Problem(key)
        elif entry.is_problem:
            subject = "the cluster's state" if is_state else f"image {entry.name.partition('@')[0]}"
            title = f"The backup of {subject} {_BACKUP_TITLES[entry.status]}"
            body = body_of(entry.detail, entry.remedy)
            yield Problem(key, Notice(topic="backup", title=title, body=body))


def _empty_starts(cluster: Snapshot) -> Iterator[Problem]:
    for volume in cluster.volumes:
        if notices := left_data.notices(volume, cluster.known.nodes):
            labels = volume.spec.labels
            title = (
                f"Volume {display_name(volume)} started on {cluster.host(volume.node_id)} without its data"
            )
            if volume.owner and not volume.other_data:
                title = f"Replica {volume.owner.service}.{volume.owner.replica} started with an empty volume"
            notice = Notice(
                topic="service",
                level="warning",
                stack=read_stack_label(labels),
                title=title,
                body="\n".join(reason.text for reason in notices),
            )
            yield Problem(f"volume/{volume.id}/left/{volume.node_id}", notice)


def _failovers(view: View, cluster: Snapshot) -> Iterator[Problem]:
    for volume in cluster.volumes:
        if volume.started_from and volume.failed_over_from:
            newest = view.revisions(stack_of(volume))[-1:]
            notice = Notice(
                topic="service",
                level="warning",
                stack=stack_of(volume),
                title=f"Volume {display_name(volume)} failed over to its copy from {domains.utc(volume.started_from)}",
                body=explanations.lost_writes(volume, replace(cluster, revisions=newest)),
                final=True,
            )
            yield Problem(f"volume/{volume.id}/failover/{volume.node_id}", notice)


def _left_data(cluster: Snapshot) -> Iterator[Problem]:
    for volume in cluster.volumes:
        for use in volume.uses:
            if use.left is not None:
                title = f"The data of {use.service} at {use.path} was left in volume {display_name(volume)}"
                notice = Notice(
                    topic="service", level="warning", stack=use.stack, title=title, body=use.left.text
                )
                yield Problem(f"volume/{volume.id}/left/{use.service}{use.path}", notice)


def _domain_problems(view: View, reports: Mapping[str, ProxyReport], cluster: Snapshot) -> Iterator[Problem]:
    found = certificates.domains(view, reports, cluster.now, lambda service: True)
    yield from _unreachable_domains(found, cluster)
    for each in found:
        expiring = any(why.code in _EXPIRY for why in each.reasons)
        if expiring or each.attempt_failed:
            state = (
                f"expire{'s' if each.not_after > cluster.now else 'd'} {domains.expiry(each, cluster.now)}"
            )
            title = f"The certificate of {each.host} {state if expiring else 'could not be obtained'}"
            yield Problem(
                f"certificate/{each.host}",
                _notice("certificate", title, explanations.domain(each, cluster), each.stack),
            )
        elif any(why.code == Code.CERTIFICATE_PENDING for why in each.reasons):
            yield Problem(f"certificate/{each.host}")


def _unreachable_domains(routes: Sequence[Domain], cluster: Snapshot) -> Iterator[Problem]:
    """Yield one problem for each service, however many domains it has."""
    problems: dict[str, Problem] = {}
    for domain in reversed(routes):
        key = f"service/{domain.service_id}/unreachable"
        if any(why.code in (*UNREACHABLE, Code.UI_UNREACHABLE) for why in domain.reasons):
            title = f"Requests for {domain.address} cannot reach a task of {domain.service}"
            problems[key] = Problem(
                key, _notice("service", title, explanations.domain(domain, cluster), domain.stack)
            )
        elif domain.probing or domain.state in ("pending", "idle"):
            problems.setdefault(key, Problem(key))
    yield from problems.values()


def _dns_stop(view: View) -> Iterator[Problem]:
    if stop := stop_reason(view.cluster):
        title = "pyswarm has stopped writing to the DNS provider"
        notice = Notice(topic="certificate", title=title, body=f"{stop}\n{advice(stop)}")
        stacks = sorted({name.stack for name in view.all(DnsName)})
        yield Problem(
            "dns/stopped", notice, other_stacks=tuple(replace(notice, stack=stack) for stack in stacks)
        )


def _dns_problems(view: View) -> Iterator[Problem]:
    """Yield one problem for each name's conflict, and one for each zone at which the provider fails."""
    failures_by_zone: dict[str, dict[str, Notice]] = {}
    for name in sorted((n for n in view.all(DnsName) if _is_reported(view, n.stack)), key=lambda n: n.id):
        key, state = f"dns/name/{name.id}", dns.name_state(name)
        body = body_of(str(name.reason), advice(name.reason, name=name.id))
        notice = Notice(topic="certificate", stack=name.stack, body=body)
        if state == "conflict" and not name.unused_since:
            yield Problem(key, replace(notice, title=f"The DNS records of {name.id} are in conflict"))
        elif state in ("failed", "pending", "stopped"):  # a conflict may still exist
            yield Problem(key)
        if state == "failed":
            notice = replace(notice, title=f"The DNS provider fails for zone {name.zone}")
            failures_by_zone.setdefault(name.zone, {}).setdefault(name.stack, notice)
    for zone, by_stack in failures_by_zone.items():
        first, *others = by_stack.values()
        yield Problem(f"dns/zone/{zone}", first, other_stacks=tuple(others))


def _update_problems(view: View) -> Iterator[Problem]:
    for source in view.all(GitSource):
        if source.trouble and source.settings.follow and not source.paused:
            title = f"Stack {source.id} cannot follow its repository"
            yield Problem(
                f"git/{source.id}",
                Notice(topic="deploy-failure", stack=source.id, title=title, body=body_of(source.trouble)),
            )
    for watch in view.all(ImageWatch):
        if watch.trouble and (service := view.get(Service, watch.id)) is not None:
            title, stack = f"The image of {service.spec.name} cannot be updated", recorded_stack(service.spec)
            yield Problem(
                f"image/{watch.id}",
                Notice(topic="deploy-failure", stack=stack, title=title, body=body_of(watch.trouble)),
            )


def _is_reported(view: View, stack: str) -> bool:
    return REPORTS_PROBLEMS.holds(view.stack(stack).kind)
