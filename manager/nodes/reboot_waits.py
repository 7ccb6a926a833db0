"""Finds what a phase of a planned reboot still waits for. Does no I/O."""

from collections.abc import Iterable
from dataclasses import replace

from manager.core.state import View
from manager.networks.members import healthy
from manager.nodes import rebalance
from manager.scheduler.filters import reason_against, request_of
from manager.scheduler.usage import Usage
from manager.services.rollouts import drain
from manager.tasks.depends import unmet
from pyswarm.objects import DnsAddress, DnsName, Node, NodeReboot, Reason, Service, Task
from pyswarm.rules.domains.dns_status import withdrawal
from pyswarm.rules.nodes.reboots import awaits_program, is_present
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.tasks.states import (
    WENT_WRONG,
    age_order,
    by_slot,
    fits_nowhere,
    holds_resources,
    is_job,
    live,
    wanted,
)
from pyswarm.rules.tasks.stopping import has_long_stop, shutdown_time
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def find_awaited(view: View, node: Node, reboot: NodeReboot, now: float) -> Reason | None:
    """Return what keeps the reboot in its phase, or None if the phase is complete."""
    recorded = filter(None, (view.get(Service, service_id) for service_id in reboot.awaited))
    services = [service for service in recorded if not is_job(service) and not service.pending_delete]
    if reboot.phase == "leaving":
        moving = [service for service in services if _is_moving(view, node, service)]
        # A replica that is merely unhealthy has the time limit of the whole phase.
        stuck = (service for service in moving if _has_stuck_move(view, service, reboot, now))
        return (
            _count_services(Code.REBOOT_MOVE_FAILED, stuck)
            or _count_services(Code.REBOOT_AWAITS_MOVES, moving)
            or _find_dns_wait(view, node, now)
        )
    if awaits_program(reboot) and node.status.boot_id == reboot.boot_id and view.is_ready(node.id):
        return reboot.reason  # `manager.nodes.reboot_sender` keeps it current
    if node.status.boot_id == reboot.boot_id or not view.is_ready(node.id):
        return reason(Code.REBOOT_AWAITS_NODE)
    if reboot.phase == "rebooting":
        return None
    if not is_present(node):
        return reason(Code.REBOOT_AWAITS_MANAGER)
    if reboot.phase == "returning":
        starting = (service for service in services if not _has_recovered(view, service, reboot))
        return _count_services(Code.REBOOT_AWAITS_SERVICES, starting)
    uneven = (service for service in services if rebalance.has_moves_left(view, service, now))
    return _count_services(Code.REBOOT_AWAITS_MOVES, uneven)


def find_limit_start(view: View, node: Node, reboot: NodeReboot) -> float:
    """Return the time from which the phase's time limit counts: after the waits that its services' settings ask for."""
    if reboot.phase == "rebooting":  # the machine stops its remaining containers without the managers
        remaining = [
            task for task in view.tasks_of_node(node.id) if holds_resources(task) and has_long_stop(task)
        ]
        return reboot.since + shutdown_time(remaining)
    start = reboot.since
    for service in filter(None, (view.get(Service, service_id) for service_id in reboot.awaited)):
        tasks = view.tasks_of_service(service.id)
        if (moved_at := drain.last_progress(tasks)) > reboot.since:
            start = max(start, moved_at + update_settings(service).delay)
    return start


def can_move(view: View, task: Task) -> bool:
    """Return whether the task is a stateless replica that could start on another node."""
    service = view.get(Service, task.service_id)
    if service is None or not drain.is_stateless_replica(view, task) or unmet(view, service):
        return False
    request = request_of(replace(task, node_id=""), view)
    others = (node for node in view.nodes() if node.id != task.node_id)
    return any(not reason_against(request, node, Usage.of(view.tasks_of_node(node.id))) for node in others)


def _is_moving(view: View, node: Node, service: Service) -> bool:
    for task in view.tasks_of_service(service.id):
        # A task without a node may be waiting for this one, which takes it only after the reboot.
        if live(task) and not healthy(task) and not fits_nowhere(task):
            return True
        if task.node_id == node.id and holds_resources(task) and (not wanted(task) or can_move(view, task)):
            return True
    return False


def _has_stuck_move(view: View, service: Service, reboot: NodeReboot, now: float) -> bool:
    tasks = view.tasks_of_service(service.id)
    new = [task for task in tasks if live(task) and task.meta.created_at >= reboot.since]
    began_at = min(
        (task.meta.created_at for task in tasks if task.meta.created_at >= reboot.since), default=now
    )
    return not all(map(healthy, new)) and now >= drain.deadline(service, began_at, drain.last_progress(tasks))


def _has_recovered(view: View, service: Service, reboot: NodeReboot) -> bool:
    """Return whether all replicas are healthy, except those that their restart policy has left stopped."""
    for slot in by_slot(view.tasks_of_service(service.id)):
        newest = max(slot, key=age_order)
        has_failed_again = newest.status.state in WENT_WRONG and newest.meta.updated_at > reboot.since
        if (live(newest) or has_failed_again) and not any(map(healthy, slot)):
            return False
    return True


def _find_dns_wait(view: View, node: Node, now: float) -> Reason | None:
    remains = withdrawal(node.id, view.all(DnsAddress), view.all(DnsName), now)
    if remains.pending:
        return reason(Code.REBOOT_AWAITS_DNS)
    return reason(Code.REBOOT_AWAITS_CACHES) if remains.seconds else None


def _count_services(code: Code, services: Iterable[Service]) -> Reason | None:
    """The reason names no service, because the users of every stack can read a node's record."""
    count = sum(1 for _ in services)
    return reason(code, count=count) if count else None
