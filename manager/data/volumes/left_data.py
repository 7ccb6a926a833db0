"""Finds the data that a change has left behind in a volume, whatever the change was.

A volume records where services have written to it (`Volume.uses`). Its data is left behind if such a service no longer
has the volume at that path. A deploy asks `review` about its staged changes, and the reconciler stores the answer for
`why` and the notifications. If an anonymous volume only gets a name, its data is copied instead."""

import posixpath
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache

from manager.core.state import Changed, Key, Plan, View
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.left_mounts import LeftMount, find_successor, is_missed
from manager.mounts import replica_volumes
from manager.mounts.mount_contents import find_contents
from manager.mounts.mounted_volumes import is_on_a_node
from manager.mounts.volume_affinity import Homes, is_unbound
from manager.scheduler.filters import node_reason
from manager.tasks.records import blank_task
from pyswarm.identity.stack_names import has_stack_label, stack_filter, stack_of
from pyswarm.identity.workloads import HAS_REVISIONS, keeps_anonymous_volumes, recorded_stack
from pyswarm.objects import MountContent, Reason, Service, Task, TaskState, Volume, VolumeUse, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, is_anonymous, mounts_of, renewal_count
from pyswarm.rules.data.contents import database_in, server_contents
from pyswarm.rules.databases.database_versions import find_unreadable
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.changed_files import holds_unchanged_file
from pyswarm.rules.volumes.left_data import MountTable
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import DUMP_VOLUME_PATH, Mount
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.risks import RiskCode

_NextTask = Callable[[str, str, int, str], tuple[Task, MountTable]]
"""Returns the task that a stack's service would get in a slot and on a node, and its mounts."""
_ALL_STACKS = ("stacks", "")


class LeftData:
    """The reconciler that keeps `Volume.uses` current. Its keys are stacks, with "" for services outside any."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        match change.before, change.obj:
            case _, Task() as task if task.status.started_at:
                # Without volumes of its own, it still shows whether its image could take over left data.
                stack = stack_of(task)
                relevant = task.inherited_volumes or any(_written(task)) or view.has_unmounted_data(stack)
                return [("stack", stack)] if relevant else ()
            case Service() as old, Service() as new if (old.spec, _stays(old)) == (new.spec, _stays(new)):
                return ()
            case _, Service() as service:
                return [("stack", recorded_stack(service.spec))]
            case Volume() as old, Volume() as new if (old.node_id, old.move) != (new.node_id, new.move):
                return [_ALL_STACKS]
            case None, Volume(owner=None):  # tasks may have written to it already
                return [_ALL_STACKS]
            case _:
                return ()

    def everything(self, view: View) -> Iterable[Key]:
        return sorted({("stack", recorded_stack(service.spec)) for service in view.services()})

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        if _ALL_STACKS in keys:
            keys = {*keys, *self.everything(view)} - {_ALL_STACKS}
        plan, outcome = Plan(), review(view, {stack for _, stack in keys}, now)
        for volume in outcome.changed:
            plan.put(volume)
        for source, target in outcome.named:
            plan.put(target)
            # The update would stop these only once their successors are prepared, which wait for the copy.
            for task in filter(live, volume_copies.writing_tasks(view, source)):
                plan.put(replace(task, desired_state=TaskState.SHUTDOWN))
        return plan


@dataclass(slots=True)
class Review:
    changed: list[Volume] = field(default_factory=list[Volume])
    """The volumes whose `uses` have changed."""
    left: list[tuple[LeftMount, Reason]] = field(default_factory=list[tuple[LeftMount, Reason]])
    """Each path whose data is newly left behind, with its notice."""
    named: list[tuple[Volume, Volume]] = field(default_factory=list[tuple[Volume, Volume]])
    """Each anonymous volume that has got a name, and the named volume with the copy started."""


def review(view: View, stacks: Collection[str], now: float) -> Review:
    """Compare where the services of these stacks have written with what they mount now."""
    outcome = Review()
    volumes = list(view.volumes())
    members = [s for s in view.services() if recorded_stack(s.spec) in stacks] if volumes else []
    seen = _uses_in_tasks(view, members)
    staying: dict[str, dict[str, Service]] = {stack: {} for stack in stacks}
    for service in filter(_stays, members):
        staying[recorded_stack(service.spec)][service.spec.name] = service

    @cache
    def next_task(stack: str, name: str, slot: int, node_id: str) -> tuple[Task, MountTable]:
        task = blank_task(view, staying[stack][name], slot=slot, node_id=node_id)
        return task, MountTable(mounts_of(task))

    for volume in filter(_holds_data, volumes):
        known = seen.get(volume.spec.name, {}) | {(use.service, use.path): use for use in volume.uses}
        uses: list[VolumeUse] = []
        for _, use in sorted(known.items()):
            if use.stack not in stacks:
                uses.append(use)
                continue
            if (judged := _judge(view, volume, use, staying[use.stack], next_task)) is None:
                continue
            if judged.left and not use.left and (target := _named_successor(view, volume, use, now)):
                outcome.named.append((volume, target))
                judged = use
            elif notice := judged.left:
                left = _describe_mount(view, volume, use, staying[use.stack])
                # A removed service's data is left anew if that service returns without it.
                if not use.left or use.left.argument("heir") != notice.argument("heir") == use.service:
                    outcome.left.append((left, notice))
                if _was_unused(use, notice) or not is_missed(view, left, now):
                    judged = replace(judged, left=replace(notice, code=RiskCode.DATA_UNUSED.value))
            uses.append(judged)
        if tuple(uses) != volume.uses:
            outcome.changed.append(replace(volume, uses=tuple(uses)))
    return outcome


def _describe_mount(view: View, volume: Volume, use: VolumeUse, services: Mapping[str, Service]) -> LeftMount:
    newest_first = sorted(services.values(), key=lambda service: -service.meta.created_at)
    newer = [service for service in newest_first if service.meta.created_at > use.since]
    successor = services.get(use.service) or find_successor(use.path, newer)
    if successor is None and volume.owner:  # a new service's image may declare a volume at the path too
        successor = _renamed(view, use, newer)
    database = database_in(volume, use.subpath)
    content = MountContent(
        target=use.path, source=volume.spec.name, subpath=use.subpath, has_content=True, database=database
    )
    return LeftMount(use.service, content, successor)


def _was_unused(use: VolumeUse, notice: Reason) -> bool:
    """Return whether the same service has not missed the data before. The tasks that showed it may have ended."""
    earlier = use.left
    if earlier is None or earlier.code != RiskCode.DATA_UNUSED:
        return False
    return earlier.argument("heir") == notice.argument("heir")


def _stays(service: Service) -> bool:
    return HAS_REVISIONS.holds(service.spec) and not (service.pending_delete or service.retiring)


def _holds_data(volume: Volume) -> bool:
    return not holds_unchanged_file(volume) and volume.spec.driver.options.get("type") != "tmpfs"


def _written(task: Task) -> Iterator[Mount]:
    """The volume that only carries a service's dumps into its backups has no data."""
    mounts = (mount for mount in mounts_of(task) if not mount.read_only and mount.target != DUMP_VOLUME_PATH)
    return (mount for mount in mounts if volume_name(task, mount))


def _uses_in_tasks(view: View, services: Iterable[Service]) -> dict[str, dict[tuple[str, str], VolumeUse]]:
    """Return where the services' tasks have written, by volume name and then by service and path."""
    uses: dict[str, dict[tuple[str, str], VolumeUse]] = {}
    for service in (service for service in services if HAS_REVISIONS.holds(service.spec)):
        for task in (task for task in view.tasks_of_service(service.id) if task.status.started_at):
            for mount in _written(task):
                use = VolumeUse(
                    stack=recorded_stack(service.spec),
                    service=service.spec.name,
                    slot=task.slot,
                    path=clean_path(mount.target),
                    subpath=clean_path(mount.volume_subpath),
                    since=task.meta.created_at,
                )
                uses.setdefault(volume_name(task, mount), {})[use.service, use.path] = use
    return uses


def _judge(
    view: View, volume: Volume, use: VolumeUse, services: Mapping[str, Service], next_task: _NextTask
) -> VolumeUse | None:
    """Return the use as it stands with the stack's remaining `services`, or None to forget it."""
    service = services.get(use.service)
    if service is not None and _still_mounts(view, volume, use, next_task):
        return replace(use, left=None, left_in_version=0, settled=False, stack_removed=False)
    if use.settled or view.is_copy_source(volume.spec.name):
        return use
    in_use = volume_copies.writing_services(view, volume)
    if service is None and (in_use or not use.stack):
        return None
    if (
        service
        and service.spec.name in in_use
        and find_unreadable(service.spec, _contents_in(view, service, volume))
    ):
        return replace(use, left=None)  # it has moved the mount for a version that awaits `database upgrade`
    successor = service or _renamed(view, use, services.values())
    if not services or (use.stack_removed and successor is None):  # `stack rm` has listed the volume
        has_run_without = use.left is not None and bool(use.left.argument("heir"))
        return replace(use, left=None, stack_removed=True, settled=has_run_without)
    if service is None and use.left and use.left.argument("heir") == use.service:
        return replace(use, left=None, settled=True)  # it ran without the data before its removal
    version = service.spec_version if service else 0
    if in_use and use.left and version != use.left_in_version:  # it cannot be removed to end the notice
        return replace(use, left=None, settled=True)
    target = (
        _copy_target(view, successor, use)
        if successor and not volume_copies.source_obstacle(view, volume)
        else ""
    )
    # A task cannot mount the volume again if its other volumes have gone to another node since.
    homes = (
        Homes(view).of(next_task(use.stack, use.service, use.slot, "")[0]) if service and not target else ()
    )
    move_to = next((id for _, id in homes if volume.node_id not in ("", id)), None)
    conflict = _find_conflict(view, volume, successor, use) if successor and target else ""
    target = "" if conflict == "version" else target
    can_copy_first = successor is not None and _can_copy_first(view, volume, target, successor, use)
    notice = reason(
        Code.DATA_LEFT_IN_VOLUME,
        service=use.service,
        path=use.path,
        volume=replica_volumes.alias(view, volume.spec.name) or volume.spec.name,
        node=volume.node_id and view.hostname(volume.node_id),
        heir=successor.spec.name if successor else "",
        target=target and shlex.quote(target),
        target_label=stack_filter(use.stack)[1] if can_copy_first else "",
        returned="yes" if _has_earlier_data(view, target, use) else "",
        conflict=conflict,
        writers=volume_copies.mention_writers(view, volume),
        move_to=view.hostname(move_to) if move_to else "",
    )
    return replace(use, left=notice, left_in_version=version)


def _contents_in(view: View, service: Service, volume: Volume) -> list[MountContent]:
    return [content for content in find_contents(view, service.spec) if content.source == volume.spec.name]


def _find_conflict(view: View, source: Volume, successor: Service, use: VolumeUse) -> str:
    """Return what speaks against a copy of the left data, or "": it would be unreadable, or replace a database."""
    copied = MountContent(target=use.path, has_content=True, database=database_in(source, use.subpath))
    if find_unreadable(successor.spec, [copied]):
        return "version"
    contents = server_contents(find_contents(view, successor.spec))
    return "database" if any(content.target == use.path for content in contents) else ""


def _can_copy_first(view: View, source: Volume, name: str, successor: Service, use: VolumeUse) -> bool:
    """Return whether a user can remove the service, create the volume `name` and fill it before the change.

    Until a service mounts it, a copy cannot know of a subpath, or of volumes for each replica."""
    target = view.by_name(Volume, name)
    if target is None or target.owner or source.owner or not use.stack or stack_of(target) != use.stack:
        return False
    is_whole = use.subpath == volume_copies.mounted_part(view, name) == "/"
    is_only_writer = volume_copies.writing_services(view, target) == [successor.spec.name]
    return is_whole and is_only_writer and not successor.spec.volumes_per_slot


def _has_earlier_data(view: View, target: str, use: VolumeUse) -> bool:
    """Return whether the volume `target` was written before this use began, as it was after a rollback."""
    volumes = filter(None, (view.by_name(Volume, target), *replica_volumes.named(view, target)))
    return any(earlier.since < use.since for volume in volumes for earlier in volume.uses)


def _still_mounts(view: View, volume: Volume, use: VolumeUse, next_task: _NextTask) -> bool:
    """Return whether the service's next task finds the data at the same path, or was told to start afresh."""
    task, mounts = next_task(use.stack, use.service, use.slot, volume.owner.node_id if volume.owner else "")
    if volume.owner is not None and (owner := view.service_named(volume.owner.service)):
        renewed = volume.owner.renewed < renewal_count(owner.spec.task.container.labels)
        if renewed or (owner.id == task.service_id and use.path in task.inherited_volumes):
            return True
    mount = mounts.at(use.path)
    if mount is None or volume_name(task, mount) != volume.spec.name:
        return False
    below = posixpath.relpath(use.path, clean_path(mount.target))
    return clean_path(f"{mount.volume_subpath}/{below}") == use.subpath


def _renamed(view: View, use: VolumeUse, services: Iterable[Service]) -> Service | None:
    """Return the service that seems to replace a removed one: the only newer one with a volume at the same path."""
    newer = [s for s in services if s.meta.created_at > use.since and _copy_target(view, s, use)]
    return newer[0] if len(newer) == 1 else None


def _copy_target(view: View, service: Service, use: VolumeUse) -> str:
    """Return how `volume copy` names the service's volume at the path, or "" if it has none that can be filled."""
    task = blank_task(view, service, slot=use.slot, node_id="")
    mount = _mount_of(task, use)
    if not use.slot or service.spec.mode.kind == "global":
        return ""
    shared = (view.by_name(Volume, m.source) for m in task.shared_mounts if m.target == use.path)
    if volume := next(shared, None):
        return display_name(volume)
    if mount is None or is_anonymous(mount):
        started = [t for t in view.tasks_of_service(service.id) if t.status.started_at]
        current = [t for t in started if t.spec.container.image == task.spec.container.image]
        if (
            mount is None
            and started
            and not any(use.path in map(clean_path, t.status.image_volumes) for t in current)
        ):
            return ""
        replica = f".{use.slot}" if use.slot > 1 else ""
        return f"{service.spec.name}{replica}:{use.path}" if keeps_anonymous_volumes(service.spec) else ""
    name = volume_name(task, mount)
    whole = volume_copies.mounted_part(view, mount.source) == clean_path(mount.volume_subpath)
    return name if whole and not is_unbound(view.by_name(Volume, name), mount) else ""


def _mount_of(task: Task, use: VolumeUse) -> Mount | None:
    return next((mount for mount in task.spec.container.mounts if clean_path(mount.target) == use.path), None)


def _named_successor(view: View, source: Volume, use: VolumeUse, now: float) -> Volume | None:
    """If a new named volume takes the place of this anonymous one, return it with a copy started.

    A `pre_deploy` command would write to the new volume first, and several replicas' data does not fit into one."""
    service = view.service_named(use.service)
    if source.owner is None or service is None or not _stays(service) or service.spec.pre_deploy:
        return None
    task, homes = blank_task(view, service, slot=use.slot, node_id=source.node_id), Homes(view)
    mount, name = _mount_of(task, use), _copy_target(view, service, use)
    if mount is None or not mount.source or mount.bundle or not name:
        return None
    rivals = [
        volume
        for user in view.services_with_volume(mount.source)
        for volume in view.inherited_volumes(user.spec.name, str(use.slot) if task.slot_volumes else "")
        for other in user.spec.task.container.mounts
        if volume.owner and (other.source, clean_path(other.target)) == (mount.source, volume.owner.path)
    ]
    earlier = view.by_name(Volume, name)
    # A copy that was abandoned, as in a rollback, has given the volume a home but no data.
    abandoned = earlier is not None and earlier.trouble and earlier.node_id == source.node_id
    target = earlier if abandoned else homes.settled(task, name, mount)
    if rivals != [source] or target is None or target.uses or target.scattered:
        return None
    same_stack = has_stack_label(target.spec.labels) and stack_of(target) == use.stack
    tied_elsewhere = any(node_id != source.node_id for _, node_id in homes.of(task))
    if (
        not same_stack
        or is_on_a_node(view, name)
        or tied_elsewhere
        or node_reason([task.spec.placement], view.node(source.node_id))
    ):
        return None
    return (
        None if volume_copies.obstacle(view, source, target) else volume_copies.started(source, target, now)
    )
