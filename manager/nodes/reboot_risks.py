"""Finds what a planned reboot costs. Only administrators reboot nodes, so nothing is hidden here."""

from collections.abc import Iterable, Iterator

from manager.core.staged import Staged, list_queued
from manager.core.state import View
from manager.nodes.reboot_waits import can_move
from pyswarm.docker import human
from pyswarm.objects import Node, NodeReboot, Reason, Service
from pyswarm.rules.nodes.reboots import sort_for_reboot
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.tasks.states import is_job, live, running
from pyswarm.status.risks import RiskCode, new_risk

RECENT = 3600.0
"""Seconds after a node's reboot in which another one is probably a mistake."""


def find_repeated_reboots(staged: Staged) -> Iterator[Reason]:
    """A user who lost the connection may repeat the command, not knowing that the series has ended."""
    for before, node in staged.updated(Node):
        last = before.reboot
        if last and last.phase == "done" and node.has_reboot_pending and staged.tx.now < last.since + RECENT:
            text = (
                f"{node.hostname_or_id} was already rebooted {human.ago(last.since, staged.tx.now).lower()}"
            )
            yield new_risk(RiskCode.REBOOT_REPEATED, text, node=node.id)


def find_paused_services(staged: Staged) -> Iterator[Reason]:
    view = staged.view
    for node, reboot in list_queued(staged):
        paused = [service for service in view.services() if _pauses(view, service, node, reboot)]
        if names := _join_names(paused):
            text = f"these services pause for the reboot of {node.hostname_or_id}: {names}"
            moved = (s for s in paused if any(can_move(view, task) for task in view.tasks_of_service(s.id)))
            if _is_first_of_all(view, node) and (twice := _join_names(moved)):
                text += f". {twice} may pause a second time, because no other node has been rebooted yet"
            yield new_risk(RiskCode.REBOOT_PAUSES_SERVICES, text, node=node.id, services=names)


def find_stopped_runs(staged: Staged) -> Iterator[Reason]:
    for node, _ in list_queued(staged):
        for task in filter(running, staged.view.tasks_of_node(node.id)):
            if task.job_iteration is not None:
                job, host = task.service_name, node.hostname_or_id
                text = f"{job} is working on {host}, and is stopped unless it ends before the reboot"
                yield new_risk(RiskCode.RUN_STOPPED_BY_REBOOT, text, node=node.id, service=job)


def find_fenced_volumes(staged: Staged) -> Iterator[Reason]:
    """Fewer than three managers have no leader during a reboot, and a node without one fences its volumes."""
    view = staged.view
    for node, _ in list_queued(staged):
        if (
            node.manager_status is None
            or sum(other.manager_status is not None for other in view.nodes()) >= 3
        ):
            continue
        for volume in view.volumes():
            if volume.spec.failover is not None and volume.node_id not in ("", node.id):
                text = (
                    f"the services of volume {volume.spec.name} pause if the manager {node.hostname_or_id} is away "
                    "for more than half of the volume's `failover` time"
                )
                yield new_risk(RiskCode.REBOOT_PAUSES_SERVICES, text, node=node.id, volume=volume.spec.name)


def _pauses(view: View, service: Service, node: Node, reboot: NodeReboot) -> bool:
    serving = [task for task in view.tasks_of_service(service.id) if live(task) and running(task)]
    if is_job(service) or {task.node_id for task in serving} != {node.id}:
        return False
    if service.id in reboot.excused or not any(can_move(view, task) for task in serving):
        return True
    settings = update_settings(service)
    moves_all_at_once = not 0 < settings.parallelism < len(serving)
    return moves_all_at_once and settings.order != "start-first"


def _is_first_of_all(view: View, node: Node) -> bool:
    nodes = sort_for_reboot(view.nodes())
    return nodes[0].id == node.id and all(other.has_reboot_pending for other in nodes)


def _join_names(services: Iterable[Service]) -> str:
    return ", ".join(sorted(service.spec.name for service in services))
