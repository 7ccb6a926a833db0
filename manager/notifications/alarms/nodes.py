"""The alarms of nodes, and of the paths between them."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, is_reported, notice_of
from manager.notifications.quoting import body_of
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.docker import human
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Finding,
    Node,
    NodeState,
    Notice,
    Service,
    Topic,
)
from pyswarm.objects.nodes import CLONE_CHECK, DATA_DISK_CHECK
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.nodes.reboots import describe_reboot
from pyswarm.status.codes import Code
from pyswarm.status.reasons import node_status

_CHECKS: Mapping[str, Topic] = {
    "disk": "disk",
    DATA_DISK_CHECK: "disk",
    "etcd": "disk",
    "etcd-data": "disk",
    "state-backup": "backup",
    "backup-destination": "backup",
    "certificate": "certificate",
    CLONE_CHECK: "node",
    "records": "disk",
}
"""The topics of the health checks whose warnings are urgent. Other checks have the topic `node`."""
_MAX_LISTED = 10


def node_alarms(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    for node in view.nodes():
        # Paths have alarms of their own, and describing each node's would take long in a large cluster.
        tasks = view.tasks_of_node(node.id)
        answer = explanations.node(node, replace(cluster, tasks=tasks, paths=PathMap({}, {})))
        if not answer.well or node.is_expected_back:
            alarms = [*_absence_alarms(node, answer), *_finding_alarms(node)]
            if not alarms and not cluster.paths.outages_of(node.id):
                notice = notice_of("node", f"Node {answer.about} needs attention", answer)
                alarms = [
                    Alarm(f"node/{node.id}/other", replace(notice, level="warning"), extra_grace=MINOR_GRACE)
                ]
            yield from (replace(alarm, subject_id=node.id) for alarm in alarms)
    yield from _path_alarms(cluster.paths.only(plain=False))
    yield from _blocked_port_alarms(view, cluster.paths.only(plain=True))
    yield from _failed_reboots(view)


def _absence_alarms(node: Node, answer: Answer) -> Iterator[Alarm]:
    key = f"node/{node.id}"
    # The state is unknown while the node has not yet connected to a new leader.
    if node.status.state == NodeState.UNKNOWN or node.is_expected_back:
        yield from (Alarm(key), Alarm(f"{key}/paths"), Alarm(f"{key}/other"))
    elif node.status.state != NodeState.READY:
        why = node_status(node.status)
        # After `pyswarm leave`, the administrator needs time for `node rm`.
        grace = MINOR_GRACE if why and why.code == Code.LEFT_CLUSTER else 0.0
        yield Alarm(key, notice_of("node", f"Node {answer.about} is down", answer), extra_grace=grace)
        yield from (Alarm(f"{key}/paths"), Alarm(f"{key}/other"))
    elif answer.health.find(Code.MANAGER_UNREACHABLE):
        yield Alarm(key, notice_of("node", f"The manager on {answer.about} is unreachable", answer))


def _finding_alarms(node: Node) -> Iterator[Alarm]:
    for subject, findings in group_by(node.description.findings, _subject_of).items():
        check = findings[0].check
        is_severe = any(
            finding.severe or (finding.shortage and finding.shortage.is_full) for finding in findings
        )
        notice = Notice(
            topic=_CHECKS.get(check, "node"),
            level="failure" if is_severe else "warning",
            title=f"Node {node.description.hostname}: {findings[0].text.partition(': ')[0]}",
            body="\n".join(text for finding in findings for text in (finding.text, finding.remedy) if text),
        )
        yield Alarm(
            f"node/{node.id}/{subject}",
            notice if node.status.state == NodeState.READY else None,
            extra_grace=0.0 if is_severe or check in _CHECKS else MINOR_GRACE,
        )


def _subject_of(finding: Finding) -> str:
    """Return what a finding's alarm is about: its check, except that each data disk has its own."""
    return f"{finding.check}{finding.shortage.mount_point}" if finding.shortage else finding.check


def _path_alarms(paths: PathMap) -> Iterator[Alarm]:
    outages = paths.outages()
    unreported = {
        node_id for pair, path in paths.reported.items() if path.state == "unknown" for node_id in pair
    }
    yield from (Alarm(f"node/{node_id}/paths") for node_id in sorted(unreported - outages.keys()))
    for node_id, findings in outages.items():
        yield Alarm(f"node/{node_id}/paths", _outage_notice(paths, {node_id: findings}))


def _blocked_port_alarms(view: View, paths: PathMap) -> Iterator[Alarm]:
    """Yield one alarm for all blocked plain paths, which one firewall rule usually causes. It stands for the alarms of
    the services that are cut off, so it also goes to the channels that would get only those."""
    if not (outages := paths.outages()):
        return
    services = [
        service
        for service in view.services()
        if paths.blocked_paths_to(view.tasks_of_service(service.id)) and is_reported(view, stack_of(service))
    ]
    notice = _outage_notice(paths, outages)
    for_stacks = tuple(
        replace(_with_services(notice, members), topic="service", stack=stack)
        for stack, members in sorted(group_by(services, stack_of).items())
    )
    yield Alarm("paths/blocked", _with_services(notice, services), other_stacks=for_stacks)


def _with_services(notice: Notice, services: Sequence[Service]) -> Notice:
    names = human.list_first(sorted(service.spec.name for service in services), _MAX_LISTED)
    return replace(notice, body=f"Tasks of {names} are cut off.\n{notice.body}") if services else notice


def _outage_notice(paths: PathMap, outages: Mapping[str, Sequence[Finding]]) -> Notice:
    findings = [finding for of_node in outages.values() for finding in of_node]
    if len(outages) > 1:
        title = "Several nodes have no path to each other"
    else:
        title = f"Node {paths.listed(outages)} has no path to {'another node' if len(findings) == 1 else 'other nodes'}"
    lines = (*(finding.text for finding in findings[:_MAX_LISTED]), *(finding.remedy for finding in findings))
    return Notice(topic="node", title=title, body="\n".join(filter(None, dict.fromkeys(lines))))


def _failed_reboots(view: View) -> Iterator[Alarm]:
    for node in view.nodes():
        if node.reboot and node.reboot.phase == "failed":
            title = f"The reboots have stopped at node {node.hostname_or_id}"
            notice = Notice(topic="node", title=title, body=body_of(describe_reboot(node.reboot)), final=True)
            yield Alarm(f"node/{node.id}/reboot", notice)
