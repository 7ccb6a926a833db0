"""Finds the risks of moving, restoring, copying and reassigning volumes."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from manager.core.staged import Staged
from manager.core.state import View
from manager.data.replacements.restore_sources import source_of
from manager.data.volumes.groups import restore_group, staged_group
from manager.data.volumes.users import is_data_missing, is_disk_awaited
from manager.mounts.backup_series import destination_of
from manager.mounts.volume_affinity import writers
from manager.mounts.volume_generations import copy_on
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import SLOT_OF_LABEL, Node, Reason, Volume, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.objects.volume_operations import Copy, Move, Operation, Restore
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.backup_rules import exclusion, find_logged_stack
from pyswarm.rules.volumes.data_loss import second_writer_warning
from pyswarm.rules.volumes.generations import generation_of, has_data
from pyswarm.rules.volumes.held_volumes import title
from pyswarm.rules.volumes.left_data import format_moment
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.status.phrases import join, phrase
from pyswarm.status.risks import RiskCode, new_risk
from pyswarm.status.wording import ACCEPT_LOST_HOME


class ArrivingData(NamedTuple):
    """Data with which a restore or a copy replaces that of `volumes`."""

    volumes: Sequence[Volume]
    source: str
    """The name of the volume to which it was written."""
    written_at: float | None
    """None for the source's present data, and 0 if unknown."""


def find_arriving_data(staged: Staged) -> Iterator[ArrivingData]:
    """A load is left out, because its data is made for the service as it will run."""
    for volume, copy in _list_started(staged, Copy):
        yield ArrivingData([volume], copy.source, None)
    for named, restore, others in _list_restores(staged):
        source = BackupReference.parse(restore.reference).volume or named.spec.name
        is_own_latest = restore.reference == LATEST
        written_at = restore.expected_time or (named.backups.at if is_own_latest else 0.0)
        yield ArrivingData([named, *others], source, written_at)


def find_stopped_runs(staged: Staged) -> Iterator[Reason]:
    """Find the jobs and one-off commands that a move would stop halfway."""
    for volume, _ in _list_started(staged, Move):
        for task in filter(running, staged.view.tasks_of_node(volume.node_id)):
            mounted = (volume_name(task, mount) for mount in mounts_of(task))
            if task.job_iteration is not None and volume.spec.name in mounted:
                job = mention(task, task.service_name)
                text = phrase(
                    "{} is working on {}, and is stopped unless it ends before the final sync",
                    job,
                    title(volume),
                )
                yield new_risk(RiskCode.RUN_STOPPED_BY_MOVE, text, service=job, volume=mention(volume))


def find_empty_starts(staged: Staged) -> Iterator[Reason]:
    """Find the volumes that give up their data, because their new home node has none of it."""
    view = staged.view
    for before, after in staged.updated(Volume):
        name, home = before.spec.name, view.node(after.node_id)
        if after.generation == before.generation or generation_of(after).origin != "empty":
            continue
        is_other_node = after.node_id != before.node_id
        if home and is_other_node and name in home.description.volumes:
            continue  # as after a node has joined again under a new id
        replicas = ", ".join(
            view.hostname(copy.node_id) for copy in before.copies if view.is_ready(copy.node_id)
        )
        if home and is_other_node and replicas:
            text = (
                f"{home.hostname_or_id} has no copy of {name}, but there is one on {replicas}: start it there"
            )
            yield new_risk(RiskCode.REPLICA_PASSED_OVER, text, volume=name, node=home.id)
        elif has_data(before):
            place = home.hostname_or_id if home else "any node without its data"
            way = _describe_way_to_data(view, before, home)
            text = f"{display_name(before)} would start empty on {place}. "
            text += way if home else str(way)  # with the placeholder NODE, it is no step
            yield new_risk(RiskCode.VOLUME_STARTS_EMPTY, text, volume=name, node=after.node_id)


def _describe_way_to_data(view: View, volume: Volume, target: Node | None) -> str:
    name, host = volume.spec.name, target.hostname_or_id if target else "NODE"
    if (
        view.is_ready(volume.node_id)
        and not is_data_missing(view, volume)
        and not is_disk_awaited(view, volume)
    ):
        return advised(t"To move it with its data, run `pyswarm volume move {name} {host}`")
    accept = f" {ACCEPT_LOST_HOME}" if second_writer_warning(volume, view.nodes()) else ""
    if stack := find_logged_stack(volume):
        return advised(t"To start from its backup and its log, run `pyswarm stack restore {stack}{accept}`")
    if volume.backups.at:
        return advised(t"To start from its backup, run `pyswarm volume restore --node {host}{accept} {name}`")
    return f"To keep its data, bring back {view.hostname(volume.node_id)} with the disk that has it"


def find_needless_failovers(staged: Staged) -> Iterator[Reason]:
    """Find the volumes that go back to a replica, although their home node could send the present data."""
    view = staged.view
    for before, after in staged.updated(Volume):
        replica = copy_on(before, after.node_id)
        if replica is None:
            continue
        if view.is_ready(before.node_id) and not is_data_missing(view, before):
            name, host = before.spec.name, view.hostname(after.node_id)
            text = advised(
                t"{name} goes back to its copy from {format_moment(replica.at)}, although its node is up; "
                t"`pyswarm volume move {name} {host}` would move it without losing writes"
            )
            yield new_risk(RiskCode.LIVE_DATA_PASSED_OVER, text, volume=name, node=after.node_id)


def find_members_without_replica(staged: Staged) -> Iterator[Reason]:
    """Find the volumes that stay on their node while another of their group switches to a replica."""
    view = staged.view
    for before, after in staged.updated(Volume):
        if copy_on(before, after.node_id) is None:
            continue
        for member in staged_group(view, before):
            if member.id != before.id:
                text = phrase(
                    "{} is used together with {}, but has no copy on {}. It stays behind, so their services cannot "
                    "start",
                    mention_name(member),
                    display_name(after),
                    view.hostname(after.node_id),
                )
                yield new_risk(RiskCode.GROUP_SPLIT, text, volume=mention(after), other=mention(member))


def find_cut_off_writers(staged: Staged) -> Iterator[Reason]:
    """Find the unreachable nodes that lose a volume without knowing it."""
    for before, after in staged.updated(Volume):
        is_restored = after.move != before.move and isinstance(after.operation, Restore)
        leaves_home = is_restored or after.node_id != before.node_id
        if leaves_home and (text := second_writer_warning(before, staged.view.nodes())):
            yield new_risk(RiskCode.HOME_MAY_STILL_WRITE, text, volume=before.spec.name, node=before.node_id)


def find_other_services_data(staged: Staged) -> Iterator[Reason]:
    """Find the volumes that are restored with the named one, and have the data of services that do not write to it."""
    for named, _, members in _list_restores(staged):
        for member in members:
            if others := join(", ", sorted(_name_writers(staged, member) - _name_writers(staged, named))):
                text = phrase(
                    "this also takes the data of {} in {} back, because services use these volumes together; "
                    "--only restores just {}",
                    others,
                    display_name(member),
                    display_name(named),
                )
                yield new_risk(RiskCode.OTHER_DATA_RESTORED, text, volume=mention(member), services=others)


def find_unrestored_members(staged: Staged) -> Iterator[Reason]:
    """Find the volumes that a restore leaves as they are, although they belong to the group, or did at the backup."""
    for named, restore, others in _list_restores(staged):
        if not restore.expected_group:
            continue
        restored = [named, *others]
        texts = _describe_new_members(staged, restored)
        restored_sources = {source_of(staged.view, volume).spec.name for volume in restored}
        for name in sorted(set(restore.expected_group) - restored_sources):
            member = staged.view.by_name(Volume, name)
            shown = mention(member) if member else mention(named, name)
            texts[shown] = _describe_former_member(staged, named, shown)
        for name, text in texts.items():
            yield new_risk(RiskCode.MEMBER_NOT_RESTORED, text, volume=name)


def _describe_new_members(staged: Staged, restored: Sequence[Volume]) -> dict[str, str]:
    """Return a warning, by name, for each volume that is written with a restored one and has not opted out."""
    restored_ids = {volume.id for volume in restored}
    texts: dict[str, str] = {}
    for volume in restored:
        for member in restore_group(staged.view, volume):
            if member.id not in restored_ids and exclusion(member) != "opted-out":
                texts[mention(member)] = phrase(
                    "{} stays as it is: it is now written together with {}, but is not part of this backup. "
                    "--only restores just the volume that you name",
                    mention_name(member),
                    display_name(volume),
                )
    return texts


def _describe_former_member(staged: Staged, named: Volume, name: str) -> str:
    """Return why the volume `name`, which the backup has recorded, is not restored with the `named` one."""
    view = staged.view
    member = view.by_name(Volume, name)
    if source_of(view, named).spec.name != named.spec.name:
        cause = f"it has no counterpart beside {display_name(named)}"
    elif member is None or stack_of(member) != stack_of(named):
        cause = "it was removed. To include it, create it again first, for example by deploying its stack"
    elif not destination_of(view, member):
        cause = "its backups have been turned off"
    else:
        cause = f"it is now on another node, {view.hostname(member.node_id)}"
    return phrase("{} is part of this backup, but is not restored: {}", name, cause)


def find_split_groups(staged: Staged) -> Iterator[Reason]:
    """Find the copies that bring back the kept data of only one of the volumes that are written together."""
    view = staged.view
    for target, copy in _list_started(staged, Copy):
        source = view.by_name(Volume, copy.source)
        if source is None or KEPT_OF not in source.spec.labels:
            continue
        with_kept_data = {kept.spec.labels.get(KEPT_OF) for kept in view.volumes()}
        for member in restore_group(view, target):
            if member.move is not None:
                continue
            text = phrase(
                "{} is written together with {}, which this copy does not change",
                display_name(target),
                mention_name(member),
            )
            if member.spec.name in with_kept_data:
                text = phrase(
                    "{}. Keep their services stopped until both have data of the same time: "
                    "`pyswarm volume backups {}` lists its restore points",
                    text,
                    mention(member),
                )
            elif exclusion(member) == "opted-out":
                continue  # its data is disposable
            yield new_risk(RiskCode.GROUP_SPLIT, text, volume=mention(target), other=mention(member))


def _list_started[Kind: Operation](staged: Staged, kind: type[Kind]) -> Iterator[tuple[Volume, Kind]]:
    """Yield the operations of this kind that the change starts."""
    for before, after in staged.changed(Volume):
        if after and isinstance(after.operation, kind) and (before is None or before.move != after.move):
            yield after, after.operation


def _list_restores(staged: Staged) -> Iterator[tuple[Volume, Restore, list[Volume]]]:
    """Yield the volume that each started restore names, its operation, and the other volumes of its group."""
    started = list(_list_started(staged, Restore))
    for named, restore in started:
        group = [volume for volume, _ in started if volume.move and volume.move.group == named.id]
        if named in group:
            yield named, restore, [volume for volume in group if volume != named]


def _name_writers(staged: Staged, volume: Volume) -> set[str]:
    if volume.owner:
        return {mention(volume, volume.owner.service)}
    source = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    return {mention(service) for service in writers(staged.view, source)}
