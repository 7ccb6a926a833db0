"""Produces a deploy's warnings and lasting notes about where volumes are, and how they are protected. Does no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache

from manager.core.state import View
from manager.data.replicas.replication import replica_shortfall
from manager.data.volumes.groups import staged_group
from manager.data.volumes.users import eligible_nodes
from manager.mounts.backup_series import destination_of
from manager.mounts.volume_affinity import is_unbound, spread_out, waiting_for_volume, writers
from manager.scheduler.filters import node_reason
from pyswarm.identity.mentions import mention
from pyswarm.objects import Node, Reason, Service, Volume
from pyswarm.rules.bundles.names import FILE_LABEL
from pyswarm.rules.volumes.backup_rules import exclusion
from pyswarm.rules.volumes.group_settings import extend_settings, is_source
from pyswarm.rules.volumes.volume_groups import advise_on_binds, declared_followers
from pyswarm.rules.volumes.volume_state import SLOW_FREEZE, lacks_reflinks
from pyswarm.rules.volumes.volume_titles import (
    describe_volume,
    mention_volume,
    mention_volumes,
)
from pyswarm.specs import Mount, ServiceSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note, select_new
from pyswarm.status.phrases import join, phrase
from pyswarm.status.reasons import quote, reason
from pyswarm.status.wording import advice


def volume_warnings(view: View, services: Iterable[Service]) -> Iterator[str]:
    """Yield a warning if a service must wait for the node that has its volume, or the volume lacks a replica."""
    for service, mount, is_spread in _list_mounts(view, services):
        volume = view.by_name(Volume, mount.source)
        if is_spread or volume is None or not volume.node_id or is_unbound(volume, mount):
            continue
        if obstacle := node_reason([service.spec.task.placement], view.get(Node, volume.node_id)):
            waiting = waiting_for_volume(view, mount.source, volume.node_id, obstacle)
            yield f"service {service.spec.name} is {waiting}. {advice(waiting)}"
        elif not volume.settings_from and (shortfall := replica_shortfall(view, volume)):
            yield phrase("{}: {}", describe_volume(volume), quote(shortfall))


def notes_on_spread_volumes(view: View, services: Iterable[Service]) -> Iterator[Reason]:
    for service, mount, is_spread in _list_mounts(view, services):
        if is_spread:
            name, subject = service.spec.name, mount.project_path or f"volume {mount.source}"
            text = (
                f"{subject}: each node has its own volume, with only the data that {name} writes on that node; "
                "set `x-pyswarm: {per_node: true}` on the volume if this is intended, or `per_node: false` to run "
                "all tasks on one node"
            )
            yield lasting_note(NoteCode.VOLUME_ON_EACH_NODE, text, service=name, volume=mount.source)


def _list_mounts(view: View, services: Iterable[Service]) -> Iterator[tuple[Service, Mount, bool]]:
    """Yield each volume mount that a service's replicas share, and whether nodes get separate volumes unasked."""

    @cache
    def has_spread_users(name: str) -> bool:
        return spread_out(view, name, view.by_name(Volume, name))

    for service in services:
        if not service.spec.mode.kind.startswith("replicated") or service.spec.volumes_per_slot:
            continue
        for mount in service.spec.task.container.mounts:
            if mount.type == "volume" and mount.source:
                volume = view.by_name(Volume, mount.source)
                is_scattered = volume is not None and volume.scattered
                will_scatter = not is_unbound(volume, mount) and has_spread_users(mount.source)
                yield service, mount, is_scattered or will_scatter


def notes_on_followers(
    view: View, specs: Sequence[VolumeSpec], services: Sequence[ServiceSpec]
) -> Iterator[Reason]:
    """Yield a note for each volume whose settings extend to others, including those that no task has used yet."""
    declared = declared_followers(specs, services)
    volumes = filter(None, (view.by_name(Volume, spec.name) for spec in specs))
    for source in filter(is_source, volumes):
        name = source.spec.name
        named = [volume for volume in declared if volume.settings_from == name]
        group = extend_settings(staged_group(view, source))
        anonymous = [member for member in group if member.owner and member.settings_from == name]
        if named or anonymous:
            text = phrase(
                "`copies` and `failover` of {} also apply to {}, because they have to fail over together",
                mention_volume(source),
                mention_volumes([*named, *anonymous]),
            )
            yield lasting_note(
                NoteCode.FAILOVER_EXTENDED, text, volume=mention(source), volumes=_join_names(named)
            )


def notes_on_protection(view: View, specs: Iterable[VolumeSpec]) -> list[Reason]:
    """Return the notes about volumes with replication or backups. Those about a whole group appear once."""
    extended: dict[str, tuple[Volume, Sequence[Volume]]] = {}
    notes: list[Reason] = []
    for volume in filter(None, (view.by_name(Volume, spec.name) for spec in specs)):
        if volume.id not in extended:
            # A staged deploy has not yet changed the settings that volumes take from their group.
            group = extend_settings(staged_group(view, volume))
            extended |= {member.id: (member, group) for member in group}
        notes += _protection_notes(view, *extended[volume.id])
    return select_new(notes, ())


def _protection_notes(view: View, volume: Volume, group: Sequence[Volume]) -> Iterator[Reason]:
    spec = volume.spec
    if not _is_protected(volume):
        if (spec.before or spec.after) and not destination_of(view, volume):
            text = (
                f"{describe_volume(volume)}: `before` and `after` are meant for copies and backups, and it has "
                "neither: set `copies: 2`, or run `pyswarm backup --to`"
            )
            yield lasting_note(NoteCode.VOLUME_HOOKS_UNUSED, text, volume=spec.name)
        return
    yield from _anonymous_members(view, volume, group)
    yield from _unprotected_members(view, volume, group)
    home = view.get(Node, volume.node_id)
    nodes = [home] if home is not None else eligible_nodes(view, [volume])
    if home is None and 0 < len(nodes) < spec.copies:
        missing = spec.copies - len(nodes)
        text = f"{describe_volume(volume)}: {reason(Code.COPIES_MISSING, count=missing)}"
        yield lasting_note(NoteCode.TOO_FEW_NODES_FOR_COPIES, text, volume=spec.name, count=missing)
    yield from _slow_freeze(group, nodes)


def _anonymous_members(view: View, volume: Volume, group: Sequence[Volume]) -> Iterator[Reason]:
    for member in group:
        lacking: list[str] = []
        if volume.spec.copies > 1 and member.spec.copies <= 1:
            lacking.append("copies")
        if volume.spec.own_destination and not destination_of(view, member):
            lacking.append("backups")
        if (owner := member.owner) and lacking:
            text = phrase(
                "{} has no {}, although it is used together with {}: mount a named volume there",
                mention_volume(member),
                " or ".join(lacking),
                mention_volume(volume),
            )
            service, path = mention(member, owner.service), mention(member, owner.path)
            yield lasting_note(NoteCode.GROUP_PARTLY_PROTECTED, text, service=service, path=path)


def _unprotected_members(view: View, volume: Volume, group: Sequence[Volume]) -> Iterator[Reason]:
    written = [member for member in group if writers(view, member.spec.name)]
    lacking: dict[str, list[Volume]] = {}
    if volume.spec.copies > 1:
        lacking["copies"] = [member for member in written if member.spec.copies <= 1]
    if volume.spec.own_destination:
        lacking["backup"] = [
            m for m in written if not destination_of(view, m) and exclusion(m) != "opted-out"
        ]
    for key, members in lacking.items():
        if members:
            has, it_is = ("has", "it is") if len(members) == 1 else ("have", "they are")
            text = phrase(
                "{} {} no {}, although {} used together with {}: set `{}` on each",
                mention_volumes(members),
                has,
                key,
                it_is,
                mention_volume(volume),
                key,
            )
            text = join(". ", (text, *advise_on_binds(members)))
            yield lasting_note(NoteCode.GROUP_PARTLY_PROTECTED, text, key=key, volumes=_join_names(members))


def _slow_freeze(group: Sequence[Volume], nodes: Iterable[Node]) -> Iterator[Reason]:
    filesystems = sorted({node.description.volume_filesystem for node in nodes if lacks_reflinks(node)})
    # A single bound file is nearly always a few settings, which take no time to read.
    copied = [member for member in group if _is_protected(member) and FILE_LABEL not in member.spec.labels]
    if filesystems and copied:
        # An anonymous volume that appears later must not make the note a new one.
        named = [member for member in copied if not member.owner] or copied
        text = phrase(
            "{}: {} cannot clone files, so each copy or backup freezes the service {}. `pyswarm why {}` shows the "
            "measured time",
            mention_volumes(copied),
            " and ".join(filesystems),
            SLOW_FREEZE,
            mention(named[0]),
        )
        yield lasting_note(NoteCode.FREEZE_SLOW, text, volumes=_join_names(named))


def _is_protected(volume: Volume) -> bool:
    return volume.spec.copies > 1 or volume.spec.backup is not None


def _join_names(volumes: Iterable[Volume]) -> str:
    return join(", ", map(mention, volumes))
