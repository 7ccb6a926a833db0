"""Decides which group a backup records, and which volumes a restore of that backup replaces. Does no I/O.

A record covers only the volume's own stack, which is the unit of users' roles. So it neither shows nor replaces another
stack's volume, whoever has written it. Such a volume is restored only as a member of the present group."""

from collections.abc import Collection, Sequence

from manager import query
from manager.core.state import View
from manager.data.replacements.restore_sources import sources
from manager.data.volumes.groups import has_lost_home, restore_group
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume


def group_to_record(view: View, volume: Volume, backed_up: Sequence[Volume]) -> tuple[str, ...]:
    """Return the `Backup.group` of a volume that is one of those `backed_up` at one moment."""
    group = restore_group(view, volume)
    if len(group) == 1 and not query.services_with_volume(view, volume):
        return ()  # without a service, nothing shows that its data stands alone
    saved = {member.id for member in backed_up if stack_of(member) == stack_of(volume)}
    return tuple(member.spec.name for member in group if member.id in saved)


def members_to_restore(
    view: View, target: Volume, source: str, recorded: Collection[str]
) -> Sequence[Volume]:
    """Return the volumes that go back in time with `target`, including itself.

    `recorded` is the chosen backup's `Backup.group`. `source` names the volume that was backed up, or is "" for
    `target` itself."""
    present = restore_group(view, target)
    if not recorded:
        return present
    members = {target.id: target}
    for volume in present:
        # A volume cannot stay behind on a lost node, where its service would wait for it.
        if stack_of(volume) != stack_of(target) or has_lost_home(view, volume):
            members[volume.id] = volume
    former = _find_recorded(view, target, source, recorded)
    home = first_home([target, *former])
    # A restore runs on one node, and must not pull a former member away from its new services.
    members |= {volume.id: volume for volume in former if volume.node_id in ("", home)}
    return sorted(members.values(), key=lambda volume: volume.spec.name)


def first_home(volumes: Sequence[Volume]) -> str:
    """Return the home node's id of the first volume that has one, or "". A recreated volume has none yet."""
    return next((volume.node_id for volume in volumes if volume.node_id), "")


def _find_recorded(view: View, target: Volume, source: str, recorded: Collection[str]) -> list[Volume]:
    """Return the volumes of the target's stack that would be restored from one of the `recorded` volumes."""
    in_stack = [volume for volume in view.volumes() if stack_of(volume) == stack_of(target)]
    source_names = sources(view, target, source, in_stack)
    restorable = (volume for volume in in_stack if volume.id in source_names)
    return [volume for volume in restorable if (source_names[volume.id] or volume.spec.name) in recorded]
