"""Summarizes the whole cluster for `pyswarm status`: its stacks, and whatever else needs attention. Does no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from pyswarm.diagnosis import explanations, stacks
from pyswarm.diagnosis.backup_protection import Protection
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.health import Level
from pyswarm.diagnosis.stacks import Problem, ServiceSummary, StackSummary, problem_of
from pyswarm.docker import human
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, RUN, workload_of
from pyswarm.next_steps import advised, steps_of, with_steps
from pyswarm.objects import Node, Task
from pyswarm.rules.domains.addresses import Entrance
from pyswarm.rules.networks.encryption import plain_text_reminder
from pyswarm.rules.nodes.reboots import describe_reboot
from pyswarm.rules.tasks.states import lost
from pyswarm.specs import ClusterSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Overview:
    level: Level
    stacks: tuple[StackSummary, ...]
    services: tuple[ServiceSummary, ...]
    """The services outside stacks. A standalone container is listed only if it has a problem."""
    problems: tuple[Problem, ...]
    """The problems that belong to no stack or service above: nodes first, then backups, volumes and domains."""


def summarize_stacks(names: Iterable[str], cluster: Snapshot, entrance: Entrance) -> list[StackSummary]:
    """Summarize several stacks in one pass over the cluster's tasks."""
    tasks: dict[str, list[Task]] = defaultdict(list)
    for task in cluster.tasks:
        if service := cluster.known.services.get(task.service_id):
            for stack in (stack_of(service), service.preview_of):
                tasks[stack].append(task)
    return [stacks.summarize(name, replace(cluster, tasks=tasks[name]), entrance) for name in names]


def summarize_cluster(
    cluster: Snapshot, spec: ClusterSpec, backups: Iterable[Protection], entrance: Entrance
) -> Overview:
    summaries = summarize_stacks(stacks.names(cluster), cluster, entrance)
    services = tuple(_services_outside_stacks(cluster, entrance))
    stack_volumes = {v.name for stack in summaries for each in (stack, *stack.previews) for v in each.volumes}
    nodes = sorted(cluster.known.nodes.values(), key=lambda node: human.natural(node.hostname_or_id))
    node_answers = (explanations.node(node, cluster) for node in nodes if not node.is_expected_back)
    problems = (
        *(problem_of(answer, "node") for answer in node_answers if not answer.well),
        *(_inactive_node(node) for node in nodes if node.spec.availability != "active" and not lost(node)),
        *filter(None, map(_reboot_note, nodes)),
        *_encryption_note(spec, nodes),
        # A volume's diagnosis already covers its backups.
        *(_backup_problem(backup) for backup in backups if backup.is_problem and backup.kind != "volume"),
        *(problem_of(answer, "domain") for answer in explanations.dns_provider(cluster)),
        *(problem_of(answer, "channel") for answer in explanations.failing_channels(cluster)),
        *stacks.attachment_problems(
            [volume for volume in cluster.volumes if volume.spec.name not in stack_volumes],
            [domain for domain in cluster.domains if not domain.stack],
            cluster,
        ),
    )
    return Overview(
        level=stacks.worst(part.level for part in (*summaries, *services, *problems)),
        stacks=tuple(summaries),
        services=services,
        problems=problems,
    )


def _services_outside_stacks(cluster: Snapshot, entrance: Entrance) -> Iterator[ServiceSummary]:
    for service in sorted(cluster.known.services.values(), key=lambda each: human.natural(each.spec.name)):
        workload = workload_of(service.spec)
        if not stack_of(service) and workload is not ONE_OFF:
            summary = stacks.summarize_service(service, cluster, entrance)
            if workload is not RUN or summary.problem:
                yield summary


def _inactive_node(node: Node) -> Problem:
    """Return a reminder. It leaves the cluster healthy, because managers are often drained permanently."""
    name, cause = node.hostname_or_id, "Drained." if node.spec.availability == "drain" else "Paused."
    remedy = advised(t"To use it again, run `pyswarm node update --availability active {name}`.")
    return Problem(kind="node", about=name, level="healthy", cause=cause, remedy=remedy)


def _reboot_note(node: Node) -> Problem | None:
    """Return a note on a reboot that is planned, has failed or is needed. Real damage has its own problem."""
    name = node.hostname_or_id
    if node.reboot and node.reboot.phase not in ("done", "cancelled"):
        level = "converging" if node.has_reboot_pending else "healthy"
        return Problem(kind="node", about=name, level=level, cause=f"{describe_reboot(node.reboot)}.")
    if node.description.reboot_required and not lost(node):
        remedy = "Run `pyswarm node reboot --all --if-required`."
        return Problem(kind="node", about=name, level="healthy", cause="Asks for a reboot.", remedy=remedy)
    return None


def _encryption_note(spec: ClusterSpec, nodes: Iterable[Node]) -> Iterator[Problem]:
    if plain := plain_text_reminder(spec, nodes):
        yield Problem(kind="cluster", about="network", level="healthy", cause=plain.text, remedy=plain.remedy)


def _backup_problem(backup: Protection) -> Problem:
    return Problem(
        kind="backup",
        about="the cluster's state" if backup.kind == "state" else f"{backup.kind} {backup.name}",
        level="warning",
        cause=backup.detail or backup.status,
        remedy=backup.remedy
        and with_steps(f"{backup.remedy[0].upper()}{backup.remedy[1:]}.", steps_of(backup.remedy)),
    )
