"""What people say about volumes, and what a deploy has to tell them about theirs."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from manager.control import query
from manager.orchestrator.volume_migration import begun, left_behind, together, users
from manager.orchestrator.volume_replication import copy_on, started_from_copy, too_few, with_new_series
from manager.planner import Transaction
from manager.scheduler.filters import node_reason
from manager.scheduler.volume_affinity import leaving, roams, spread_out, waiting_for_volume, writers
from manager.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import SLOT_OF_LABEL, Node, Service, Volume, VolumeMove
from pyswarm.specs import Mount, VolumeSpec
from pyswarm.status import reasons
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice


def bind_volume(tx: Transaction, volume: Volume, node: str) -> Volume:
    """Say which node has the volume's data; "" for none: it begins anew. NotFound when there is no such node."""
    node_id = query.find(tx.view, "node", node).id if node else ""
    moved = started_from_copy(volume, node_id) if node_id and node_id != volume.node_id else volume
    changed = replace(
        moved, node_id=node_id, scattered=False, anywhere=not node_id, move=None, trouble="", move_reason=None
    )
    if volume.node_id not in ("", node_id) and copy_on(volume, node_id) is None:
        changed = with_new_series(changed, tx.view.new_id(), tx.now)
    if volume.move is not None and volume.move.snapshot:
        changed = reasons.with_move_failure(
            replace(changed, stranded=False), reasons.reason(Code.RESTORE_CANCELLED), tx.now
        )
    if changed != volume:
        tx.put(changed)
    return changed


def move_volume(tx: Transaction, volume: Volume, node: str) -> Volume:
    """Let the volume move to a node, with those that its tasks have besides. Raises NotFound when there is no such
    node, Conflict when the volume is at home nowhere, or one of the two nodes cannot do its part."""
    to = query.find(tx.view, "node", node)
    assert isinstance(to, Node), "it is one"
    name = volume.spec.name
    if not volume.node_id:
        raise Conflict(
            f"volume {name} has no home that it could leave: each node has its own, or nobody has used it"
        )
    if not tx.view.is_ready(volume.node_id):
        host = tx.view.hostname(volume.node_id)
        raise Conflict(f"volume {name} cannot be copied: node {host}, which has its data, does not answer")
    if reason := node_reason((), to):
        raise Conflict(f"volume {name} cannot move to node {to.description.hostname}: it is {reason}")
    if volume.node_id == to.id:
        return volume
    group = together(tx.view, volume)
    if restored := [each.spec.name for each in group if each.move is not None and each.move.snapshot]:
        raise Conflict(f"volume {restored[0]} is being restored: move it when that is done")
    if reason := left_behind(tx.view, group, to):
        raise Conflict(f"volume {name} cannot move to node {to.description.hostname}: {reason}")
    for each in group:
        tx.put(begun(each, to.id, volume.id, tx.now))
    return tx.view.by_name(Volume, name) or volume


def ask_for_backup(tx: Transaction, volume: Volume) -> Volume:
    """Have the volume backed up now. Raises Conflict when nobody said where to, or its home does not answer."""
    if volume.spec.backup is None:
        raise Conflict(_NO_BACKUP.format(volume.spec.name))
    if not tx.view.is_ready(volume.node_id):
        raise Conflict(f"volume {volume.spec.name} cannot be backed up: no node that answers has its data")
    asked = replace(volume, backups=replace(volume.backups, asked=tx.now))
    tx.put(asked)
    return asked


def restore_volume(tx: Transaction, volume: Volume, snapshot: str, node: str) -> Volume:
    """Let the volume go on from a backup: on a node, or its home, or where its services can run. Tasks that have it go
    on until the backup has come. Raises Conflict when there are no backups, or no such node takes these tasks."""
    name = volume.spec.name
    if volume.spec.backup is None:
        raise Conflict(_NO_BACKUP.format(name))
    if volume.move is not None and not volume.move.snapshot:
        raise Conflict(f"volume {name} is on its way to another node: restore it when it is there")
    wanted = query.find(tx.view, "node", node).id if node else volume.node_id
    fitting = _fitting(tx.view, volume)
    to = tx.view.get(Node, wanted) or next(iter(fitting), None)
    if to is None:
        raise Conflict(f"volume {name} cannot be restored: no node takes its services; name one with --node")
    in_use = tx.view.is_ready(volume.node_id) and users(tx.view, name, volume.node_id)
    refused = f"volume {name} cannot be restored on node {to.description.hostname}"
    if reason := node_reason((), to):
        raise Conflict(f"{refused}: it is {reason}; name another one with --node")
    if fitting and to not in fitting:  # after the loss of all machines none fits, and the data come first
        raise Conflict(f"{refused}: its services may not run there, but on {fitting[0].description.hostname}")
    if in_use and to.id != volume.node_id and (reason := left_behind(tx.view, [volume], to)):
        raise Conflict(f"{refused}: {reason}")
    phase = "copying" if in_use and not leaving(volume) else "stopping"
    move = VolumeMove(to=to.id, group=volume.id, phase=phase, since=tx.now, snapshot=snapshot)
    restored = replace(
        volume, node_id=volume.node_id or to.id, move=move, trouble="", move_reason=None, anywhere=False
    )
    tx.put(restored)
    return restored


def _fitting(view: View, volume: Volume) -> list[Node]:
    """The nodes where the volume's services may run."""
    having = view.services_with_volume(volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name))
    services = [each for each in having if each.spec.mode.kind.startswith("replicated")]
    wanted = tuple(each for service in services for each in service.spec.task.placement.constraints)
    return [node for node in view.nodes() if not node_reason(wanted, node)]


_NO_BACKUP = (
    "volume {} has no backups: say `x-pyswarm: {{backup: {{to: PLACE, secret: NAME}}}}` on it, and deploy"
)


def forget_copies(tx: Transaction, volume: Volume) -> None:
    """A volume was removed, and its copies are going to be: another one of the name begins anew."""
    for node in list(tx.view.nodes()):
        said = node.description
        if volume.spec.name in said.volumes:
            kept = tuple(name for name in said.volumes if name != volume.spec.name)
            tx.put(replace(node, description=replace(said, volumes=kept)))


def declared_anew(volume: Volume, spec: VolumeSpec) -> Volume:
    """The volume as the file describes it now. Copies stay where they are; where each node is to have its own, there is
    no home any more."""
    if volume.spec.per_node == spec.per_node:
        return replace(volume, spec=spec)
    if spec.per_node:
        return replace(
            volume, spec=spec, node_id="", scattered=False, move=None, trouble="", move_reason=None
        )
    return replace(volume, spec=spec, scattered=False)


def notes_on_volumes(view: View, services: Iterable[Service]) -> list[str]:
    """What people should know before their services start: who waits for the node of a volume, and what several tasks
    have in common, or have not."""
    return [
        note
        for service in services
        if service.spec.mode.kind.startswith("replicated") and not service.spec.volumes_per_slot
        for mount in service.spec.task.container.mounts
        if mount.type == "volume" and mount.source and (note := _note(view, service, mount))
    ]


def _note(view: View, service: Service, mount: Mount) -> str:
    name, volume = mount.source, view.by_name(Volume, mount.source)
    elsewhere = roams(volume, mount)
    if (volume is not None and volume.scattered) or (not elsewhere and spread_out(view, name, volume)):
        return (
            f"volume {name}: each node has its own, with what {service.spec.name} writes there; `x-pyswarm: "
            "{per_node: true}` on the volume says that this is meant, `false` brings all tasks to one node"
        )
    if elsewhere:
        return ""
    if volume is not None and volume.node_id:
        node = view.get(Node, volume.node_id)
        reason = node_reason(service.spec.task.placement.constraints, node)
        if not reason:
            lack = too_few(view, volume)
            return f"volume {name}: {lack}" if lack else ""
        waiting = waiting_for_volume(view, name, volume.node_id, reason)
        return f"service {service.spec.name} is {waiting}. {advice(waiting)}"
    if service.replicas > 1 and writers(view, name):
        return (
            f"service {service.spec.name}: its {service.replicas} tasks share the volume {name}, on one node; "
            "`x-pyswarm: {per_node: true}` on the volume gives each node its own, `{volumes_per_slot: true}` on the "
            "service each task"
        )
    return ""
