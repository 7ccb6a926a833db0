"""Describes what a change does to nodes. Only administrators change them, so nothing is hidden here."""

from collections.abc import Iterator

from manager.core.effects import Draft, list_names, quote_name
from manager.core.staged import Staged, list_queued
from manager.data.volumes.users import local_volumes
from manager.nodes.drain_effects import describe_group
from manager.nodes.reboot_waits import can_move
from pyswarm.docker.human import count
from pyswarm.objects import Cluster, Node, Task
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.kept_data import list_ordinary
from pyswarm.status.phrases import phrase


def describe_availability(staged: Staged) -> Iterator[Draft]:
    for before, node in staged.updated(Node):
        if node.spec.availability == before.spec.availability:
            continue
        if node.spec.availability == "pause":
            yield Draft("changes", phrase("Node {} keeps its tasks, and gets no new ones", quote_name(node)))
        elif node.spec.availability == "active":
            yield Draft("changes", phrase("Node {} gets new tasks again", quote_name(node)))


def describe_reboots(staged: Staged) -> Iterator[Draft]:
    view = staged.view
    for node, _ in list_queued(staged):
        name, tasks = quote_name(node), list(filter(live, view.tasks_of_node(node.id)))
        yield Draft("pauses", phrase("Node {}, while it reboots", name))
        if moving := [task for task in tasks if can_move(view, task)]:
            yield Draft("changes", phrase("Other nodes first take over {}", describe_group(view, moving)))
        if staying := [task for task in tasks if task not in moving]:
            yield Draft("pauses", phrase("{}, until {} is back", describe_group(view, staying), name))
        if volumes := list_ordinary(volume for volume in view.volumes() if volume.node_id == node.id):
            yield Draft("stays", phrase("The volumes on {}: {}", name, list_names(volumes)))


def describe_roles(staged: Staged) -> Iterator[Draft]:
    changed = [(old, new) for old, new in staged.changed(Node) if _is_manager(old) != _is_manager(new)]
    for node in (new for _, new in changed if new):
        yield Draft("changes", phrase("Node {} becomes a {}", quote_name(node), node.spec.role))
    if changed:
        managers = sum(map(_is_manager, staged.view.nodes()))
        tolerated = count(max(0, (managers - 1) // 2), "manager failure")
        advice = "" if managers % 2 else ". An odd number of managers is recommended"
        yield Draft(
            "changes", f"The cluster has {count(managers, 'manager')}, and tolerates {tolerated}{advice}"
        )


def _is_manager(node: Node | None) -> bool:
    return node is not None and node.spec.role == "manager"


def describe_removals(staged: Staged) -> Iterator[Draft]:
    view = staged.view
    for node in staged.deleted(Node):
        text = "Node {} and its certificate. Do this only if the machine is gone for good"
        yield Draft("goes", phrase(text, quote_name(node)))
        tasks = [
            task for task, _ in staged.updated(Task) if task.node_id == node.id and live(task) and task.slot
        ]
        homed = {volume.id for volume in view.volumes() if volume.node_id == node.id}
        waiting = [task for task in tasks if any(volume.id in homed for volume in local_volumes(view, task))]
        if waiting:
            yield Draft("pauses", phrase("{}, whose volumes are on it", describe_group(view, waiting)))
        yield Draft("changes", "Its tasks without a volume on it start on other nodes that can take them")


def describe_join_tokens(staged: Staged) -> Iterator[Draft]:
    for before, cluster in staged.updated(Cluster):
        if before.root_ca.join_tokens != cluster.root_ca.join_tokens:
            yield Draft("goes", "The present join tokens, with which no machine can join any more")
            yield Draft("stays", "The nodes that have joined")
