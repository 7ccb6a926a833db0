"""Finds the changes after which a service no longer has a volume's or a node directory's data at its path.

That is refused only if the service would then run on wrong data. A database has a risk of its own, so that a script
which accepts other files does not accept it."""

import posixpath
from collections.abc import Iterator
from dataclasses import replace

from manager.core.staged import Staged, list_created_services
from manager.data.volumes.left_data import review
from manager.data.volumes.left_mounts import LeftMount, find_mount, find_successor, is_missed
from manager.mounts.mount_contents import find_contents
from pyswarm.identity.workloads import HAS_REVISIONS, recorded_stack
from pyswarm.objects import Reason, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.mounts import is_written, written_sources
from pyswarm.rules.volumes.left_data import MountTable
from pyswarm.specs import Mount
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.risks import RiskCode, describe_risk, new_risk


def find_left_data(staged: Staged) -> Iterator[Reason]:
    for stack in _list_changed_stacks(staged):
        if not staged.find_restore():  # its plan lists the volumes that stay unused
            for left, notice in review(staged.view, {stack}, staged.tx.now).left:
                yield _weigh(staged, left, notice)
        for before, after in staged.updated(Service):
            if recorded_stack(before.spec) == stack:
                yield from _find_left_directories(staged, before, after)


def new_database_risk(notice: Reason, service: str, path: str) -> Reason:
    """Return the risk for a notice about left data that is a database."""
    return new_risk(RiskCode.DATABASE_LEFT_BEHIND, describe_risk(notice), service=service, path=path)


def _list_changed_stacks(staged: Staged) -> list[str]:
    """A user who removes a service by name expects its data to stay behind, so only a deploy's removals count."""
    stacks = {staged.deployed} if staged.deployed else set[str]()
    for before, after in staged.updated(Service):
        has_other_mounts = before.spec.task.container.mounts != after.spec.task.container.mounts
        if has_other_mounts and HAS_REVISIONS.holds(after.spec):
            stacks.add(recorded_stack(after.spec))
    return sorted(stacks)


def _weigh(staged: Staged, left: LeftMount, notice: Reason) -> Reason:
    if not _gets_wrong_data(staged, left):
        return replace(notice, code=RiskCode.DATA_UNUSED.value)
    return new_database_risk(notice, left.service, left.content.target) if left.has_database else notice


def _gets_wrong_data(staged: Staged, left: LeftMount) -> bool:
    successor = left.successor
    if successor is None or not is_missed(staged.view, left, staged.tx.now):
        return False
    if successor.spec.name != left.service and staged.tx.original(successor):
        return False  # it has run beside the removed service, with data of its own
    status = successor.update_status
    if staged.is_rollback or (status and status.state == "rollback_started"):
        # The service gets back the data that this version had, unless that has been removed since.
        mount = find_mount(successor, left.content.target)
        volume = staged.view.by_name(Volume, mount.source) if mount else None
        return left.has_database and volume is not None and not volume.node_id
    return True


def _find_left_directories(staged: Staged, before: Service, after: Service) -> Iterator[Reason]:
    view, name, mounts = staged.view, before.spec.name, before.spec.task.container.mounts
    tasks = (task for task in view.tasks_of_service(before.id) if task.spec.container.mounts == mounts)
    hosts = sorted({view.hostname(task.node_id) for task in tasks if task.status.started_at})
    for old in (mount for mount in mounts if mount.type == "bind" and is_written(mount)):
        place = place_of(old)
        if not hosts or _is_still_mounted(staged, after, place.target, place.source):
            continue
        content = next((c for c in find_contents(view, before.spec) if c.target == place.target), place)
        is_removed = after.pending_delete
        successor = find_successor(place.target, list_created_services(staged)) if is_removed else after
        notice = reason(
            Code.DATA_LEFT_ON_NODE,
            service=name,
            path=place.target,
            source=place.source,
            node=", ".join(hosts),
        )
        yield _weigh(staged, LeftMount(name, content, successor), notice)


def _is_still_mounted(staged: Staged, service: Service, path: str, source: str) -> bool:
    """Return whether the service, or after its removal another of its stack, has the node's `source` at `path`."""
    if staged.is_being_replaced(service) and source in written_sources(service.spec, "bind"):
        return True  # its files are made anew, at the path at which the new image wants them
    stack = recorded_stack(service.spec)
    remaining = (
        s for s in staged.view.services() if recorded_stack(s.spec) == stack and not s.pending_delete
    )
    for holder in remaining if service.pending_delete else [service]:
        mount = MountTable(holder.spec.task.container.mounts).at(path)
        if mount is not None and _provides(mount, path, source):
            return True
    return False


def _provides(mount: Mount, path: str, source: str) -> bool:
    """Return whether the mount has the node's `source` at `path`, or is the volume that `--bind` made of it."""
    below = posixpath.relpath(path, clean_path(mount.target))
    if mount.project_path:
        return source.endswith(clean_path(f"{mount.project_path.removeprefix('~')}/{below}").rstrip("/"))
    return mount.type == "bind" and clean_path(f"{mount.source}/{below}") == source
