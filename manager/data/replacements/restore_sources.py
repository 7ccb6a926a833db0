"""Decides whose backups a restore reads: the volume's own, or those of a volume with another name. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts import replica_volumes
from manager.mounts.backup_series import destination_of
from pyswarm.identity.stack_names import member_name, stack_of
from pyswarm.objects import Volume, VolumeBackups
from pyswarm.objects.volume_operations import Restore
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.volumes.volume_owners import display_name


def source_named(view: View, target: Volume, name: str) -> Volume:
    """Return the volume whose backups are read for `target`; "" names the target itself.

    A volume that was removed, or belongs to another cluster, is looked for in the target's repository."""
    if not name:
        return target
    absent = replace(target, spec=replace(target.spec, name=name), backups=VolumeBackups())
    return view.by_name(Volume, name) or absent


def source_of(view: View, target: Volume) -> Volume:
    """Return the volume whose backups the running restore of `target` reads."""
    match target.operation:
        case Restore(reference=reference):
            return source_named(view, target, BackupReference.parse(reference).volume)
        case _:
            return target


def sources(view: View, target: Volume, name: str, group: Sequence[Volume]) -> Mapping[str, str]:
    """Return the source's name by id of each volume of `group` that is restored when `target` is restored from `name`.

    Other volumes pair up by their key in the Compose file: with staging_db from shop_db, staging_wal comes from
    shop_wal, and staging_db:/keys from shop_db:/keys.
    They must be in the same stack as `name`, for which the user was authorized, and have backups."""
    if not name:
        return {volume.id: "" for volume in group if destination_of(view, volume)}
    prefix, source = member_name(stack_of(target), ""), source_named(view, target, name)
    names, key = {target.id: name}, display_name(target).removeprefix(prefix)
    shown = name if source.id == target.id else display_name(source)
    for volume in group if shown.endswith(f"_{key}") else ():
        ref = shown.removesuffix(key) + display_name(volume).removeprefix(prefix)
        matches = replica_volumes.named(view, ref) if volume.owner else [source_named(view, volume, ref)]
        if volume.id != target.id and display_name(volume).startswith(prefix) and len(matches) == 1:
            paired = matches[0]
            alike = (paired.id == volume.id, stack_of(paired)) == (source.id == target.id, stack_of(source))
            if alike and destination_of(view, paired):
                names[volume.id] = paired.spec.name
    return names
