"""Finds what a node's removal costs. Only administrators change nodes, so nothing is hidden here."""

from collections.abc import Iterator

from manager.core.staged import Staged
from pyswarm.objects import Node, Reason, Task
from pyswarm.rules.nodes.held_images import name_images
from pyswarm.rules.services.jobs import overlap_warnings
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.data_loss import removal_warnings
from pyswarm.rules.volumes.kept_data import cause_of, is_kept, list_ordinary, title_of
from pyswarm.status.risks import RiskCode, new_risk


def find_removed_data(staged: Staged) -> Iterator[Reason]:
    for node in list_removed(staged):
        nodes, services = list(staged.view.nodes()), list(staged.view.services())
        for volume in list_ordinary(staged.view.volumes()):
            for text in removal_warnings(node, nodes, [volume], services):
                yield new_risk(RiskCode.NODE_HAS_DATA, text, node=node.id, volume=volume.spec.name)
        points = (v for v in staged.view.volumes() if v.node_id == node.id and is_kept(v))
        if titles := sorted(
            {title_of(v) for v in points if cause_of(v) in ("removed", "replaced", "failover")}
        ):
            text = (
                f"{node.hostname_or_id} has restore points with the only copy of earlier data of {', '.join(titles)}: "
                "`pyswarm volume purge` gives them up"
            )
            yield new_risk(RiskCode.NODE_HAS_DATA, text, node=node.id)


def find_removed_images(staged: Staged) -> Iterator[Reason]:
    for node in list_removed(staged):
        if images := staged.disks.only_images.get(node.id):
            text = f"{node.hostname_or_id} {'may have' if lost(node) else 'has'} the only copy of {name_images(images)}"
            yield new_risk(RiskCode.NODE_HAS_IMAGES, text, node=node.id)


def find_overlapping_runs(staged: Staged) -> Iterator[Reason]:
    for node in list_removed(staged):
        for task in map(staged.tx.original, staged.view.tasks_of_node(node.id)):  # the removal orphans them
            if isinstance(task, Task):
                for text in overlap_warnings([task], [node]):
                    yield new_risk(RiskCode.RUN_MAY_OVERLAP, text, node=node.id, service=task.service_name)


def list_removed(staged: Staged) -> list[Node]:
    return staged.deleted(Node)
