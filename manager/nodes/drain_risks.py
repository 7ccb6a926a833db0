"""Finds what a node's drain costs. Only administrators change nodes, so nothing is hidden here."""

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import replace

from manager.core.staged import Staged, list_drained
from manager.core.state import View
from manager.data.volumes.users import eligible_targets, move_group, volumes_moving_with
from manager.raft.addresses import voters
from manager.scheduler.filters import claim_generic, reason_against, request_of
from manager.scheduler.usage import Usage
from manager.tasks.depends import unmet
from pyswarm.docker.human import decimal_size
from pyswarm.objects import Node, Reason, Service, Task, Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.states import age_order, live, lost, running
from pyswarm.rules.volumes.held_volumes import tasks_to_drain, title
from pyswarm.status.reasons import no_suitable_node
from pyswarm.status.risks import RiskCode, new_risk


def find_last_drain(staged: Staged) -> Iterator[Reason]:
    view = staged.view
    for node in list_drained(staged):
        if not _has_available_node(view) and tasks_to_drain(node, view.tasks_of_node(node.id)):
            text = (
                f"no other node is available, so the services on {node.hostname_or_id} stop until it is active "
                "again. A reboot needs no drain"
            )
            yield new_risk(RiskCode.LAST_NODE_DRAINED, text, node=node.id)


def find_stranded_services(staged: Staged) -> Iterator[Reason]:
    view, drained = staged.view, list_drained(staged)
    if not drained or not _has_available_node(view):  # `find_last_drain` says that once for all services
        return
    usage = Usage.of(view.tasks())
    for node in drained:
        tasks = sorted(tasks_to_drain(node, view.tasks_of_node(node.id)), key=age_order)
        movable = (task for task in tasks if task.slot and live(task))
        by_service, stopped = group_by(movable, lambda task: task.service_name), set[str]()
        for name, replicas in by_service.items():
            obstacles = [obstacle for task in replicas if (obstacle := reserve_place(view, usage, task))]
            if obstacles:
                total = sum(map(live, view.tasks_of_service(replicas[0].service_id)))
                effect = (
                    "stops" if len(obstacles) == total else f"loses {len(obstacles)} of its {total} replicas"
                )
                text = f"{name} {effect} while {node.hostname_or_id} is drained: {obstacles[0]}"
                yield new_risk(RiskCode.SERVICE_STRANDED, text, node=node.id, service=name)
                if len(obstacles) == total:
                    stopped.add(name)
        serving = {name for name, replicas in by_service.items() if any(map(running, replicas))}
        yield from _find_blocked_dependents(view, node, serving - stopped, stopped)


def _find_blocked_dependents(
    view: View, node: Node, moving: Collection[str], stopped: Collection[str]
) -> Iterator[Reason]:
    """Find the moving services whose replacements cannot start, because a dependency is down or is `stopped`."""
    blocked: set[str] = set()
    also_stopped: set[str] = set()
    for service in filter(None, map(view.service_named, sorted(moving))):
        name, waiting = service.spec.name, unmet(view, service)
        missing = {entry.service for entry in service.spec.depends_on if entry.service in stopped}
        missing.update(cause.argument("service") for cause in (waiting.causes if waiting else ()))
        if not missing:
            continue
        text = f"{name} stops on {node.hostname_or_id}, and cannot start elsewhere without {', '.join(sorted(missing))}"
        yield new_risk(RiskCode.DEPENDENCY_STRANDED, text, node=node.id, service=name)
        blocked.add(name)
        if all(task.node_id == node.id for task in filter(live, view.tasks_of_service(service.id))):
            also_stopped.add(name)
    if also_stopped:
        yield from _find_blocked_dependents(view, node, set(moving) - blocked, also_stopped)


def reserve_place(view: View, usage: Usage, task: Task) -> str | None:
    """Count the task in `usage` on the emptiest node that can take it, or return why there is none."""
    if service := view.get(Service, task.service_id):  # a change of placement alone has not replaced the task
        task = replace(task, spec=replace(task.spec, placement=service.spec.task.placement))
    # Its volumes, and the tasks whose namespaces it joins, move too.
    request = replace(request_of(task, view), volumes=(), stopping=frozenset(), namespace_owners=())
    others = [node for node in view.nodes() if node.id != task.node_id]
    refusals = {node.id: refusal for node in others if (refusal := reason_against(request, node, usage))}
    suitable = [node for node in others if node.id not in refusals]
    if not suitable:
        return no_suitable_node(Counter(refusals.values())).text
    if (volumes := volumes_moving_with(view, task)) and not eligible_targets(view, volumes):
        return "no other node can run all the services that share its volumes"
    target = min(suitable, key=lambda node: (usage.load(node.id).total, node.id))
    generic = claim_generic(target, usage.load(target.id), request.generic)
    usage.replace(task.id, replace(task, node_id=target.id, assigned_generic=generic))
    return None


def find_full_targets(staged: Staged) -> Iterator[Reason]:
    view, free = staged.view, dict(staged.disks.free_space)
    sizes = dict(staged.disks.volume_sizes)
    for volume in [view.get(Volume, volume_id) for volume_id in sizes]:
        if volume is None or volume.id not in sizes:  # removed meanwhile, or counted with its group
            continue
        group = move_group(view, volume)
        size = sum(sizes.pop(member.id, 0) for member in group)
        targets = {node.id for node in eligible_targets(view, group)}
        has_replica = any(copy.node_id in targets for member in group for copy in member.copies)
        if has_replica or not targets or not targets <= free.keys():  # a replica has its space already
            continue
        roomiest = max(sorted(targets), key=free.__getitem__)
        if size <= free[roomiest]:
            free[roomiest] -= size
            continue
        text = (
            f"no node has space for {', '.join(map(title, group))} ({decimal_size(size)}): "
            f"{view.hostname(roomiest)} would have {decimal_size(free[roomiest])} free"
        )
        yield new_risk(RiskCode.TARGET_DISK_FULL, text, volume=volume.spec.name)


def find_fragile_quorum(staged: Staged) -> Iterator[Reason]:
    for node in list_drained(staged):
        managers = voters(staged.view.nodes())
        if len(managers) == 1 or not _is_reachable_voter(node):  # the only manager has no quorum to keep
            continue
        absent = sorted(manager.hostname_or_id for manager in managers if not _is_reachable_voter(manager))
        remaining = len(managers) - len(absent) - 1
        if 2 * remaining <= len(managers):
            cause = f"{', '.join(absent)} cannot be reached" if absent else "there are only two"
            text = (
                f"a reboot of {node.hostname_or_id} would end the managers' quorum, because {cause}: "
                "nothing could be changed or rescheduled until it is back"
            )
            yield new_risk(RiskCode.QUORUM_NEEDS_NODE, text, node=node.id)


def _is_reachable_voter(node: Node) -> bool:
    status = node.manager_status
    return status is not None and bool(status.raft_id) and status.reachability == "reachable"


def _has_available_node(view: View) -> bool:
    return any(node.spec.availability == "active" and not lost(node) for node in view.nodes())
