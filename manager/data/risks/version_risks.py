"""Finds the changes that run a database's server on files that do not fit its version or its C library."""

import posixpath
from collections.abc import Iterator
from dataclasses import replace

from manager.core.staged import Staged
from manager.core.state import View
from manager.mounts import replica_volumes
from manager.mounts.mount_contents import find_contents
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import MountContent, Reason, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.c_libraries import find_c_library
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.versions import Mismatch, server_of
from pyswarm.rules.databases.database_remedies import describe_conversion, find_remedy
from pyswarm.rules.databases.database_versions import find_unreadable
from pyswarm.rules.databases.sort_order import describe_harm, find_other_order
from pyswarm.rules.tasks.states import running
from pyswarm.specs import Mount
from pyswarm.status.risks import RiskCode, new_risk


def list_changed_servers(staged: Staged) -> Iterator[tuple[Service | None, Service]]:
    """Yield the services whose next task differs from their last, as they are before and after the change.

    One that gets new data is left out, because that data comes with its own version and password."""
    for before, after in staged.changed(Service):
        if after is None or after.pending_delete or workload_of(after.spec) is ONE_OFF:
            continue
        if not (before and before.spec.task == after.spec.task) and not staged.is_being_replaced(after):
            yield before, after


def find_unreadable_databases(staged: Staged) -> Iterator[Reason]:
    """Find the services whose new server cannot open their database's files."""
    view = staged.view
    for before, after in list_changed_servers(staged):
        if server_of(after.spec.task) is None or staged.awaits_build(after.spec):
            continue
        problem = find_unreadable(after.spec, list_next_contents(view, before, after))
        if problem is None or (
            before and problem == find_unreadable(before.spec, _list_contents(view, before))
        ):
            continue
        name = after.spec.name
        outcome = (
            "start empty" if problem.argument("mismatch") == Mismatch.OTHER_DIRECTORY.value else "be down"
        )
        text = f"service {name} would {outcome}: {problem.text}. {find_remedy(after, problem)}"
        if not any(map(running, view.tasks_of_service(after.id))):  # only a running task refreshes the record
            text += ". If you have removed those files since its last task saw them, continue"
        # The server's version would change the risk's id, as it gets more exact once the image is looked up.
        subject = {key: problem.argument(key) for key in ("files", "path")}
        yield new_risk(RiskCode.DATABASE_VERSION_MISMATCH, text, service=name, **subject)


def _list_contents(view: View, service: Service) -> list[MountContent]:
    """Return what the next task of a service finds in its mounts, including the anonymous volumes that it inherits."""
    inherited = replica_volumes.of_replica(view, service, 1, "")
    on_volumes = (
        content
        for name in inherited.values()
        if (volume := view.by_name(Volume, name))
        for content in volume.contents
    )
    found = (c for c in find_contents(view, service.spec) if c.source or c.target in inherited)
    return [*on_volumes, *found]


def list_next_contents(view: View, before: Service | None, after: Service) -> list[MountContent]:
    """Add the data that the service still has after a change to its mounts, which the records do not connect yet."""
    earlier = _list_contents(view, before) if before else []
    mounts = [mount for mount in after.spec.task.container.mounts if mount.source and not mount.read_only]
    moved = (_follow(view, content, mount) for content in earlier for mount in mounts)
    return [*filter(None, moved), *_list_contents(view, after)]


def _follow(view: View, content: MountContent, mount: Mount) -> MountContent | None:
    """Return the content at its path below a mount that has it from now on."""
    place = place_of(mount)
    if not content.source:  # a new named volume gets a copy of the anonymous one that it replaces
        volume = view.by_name(Volume, mount.source)
        is_copied = place.target == content.target and volume is not None and not volume.node_id
        return content if is_copied else None
    old, new = (clean_path(f"{each.source}/{each.subpath}") for each in (content, place))
    if not old.startswith(f"{new}/"):
        return None
    return replace(content, target=posixpath.join(place.target, posixpath.relpath(old, new)))


def find_changed_c_libraries(staged: Staged) -> Iterator[Reason]:
    """Find the changes that run PostgreSQL on files whose indexes another C library has sorted."""
    view = staged.view
    for before, after in list_changed_servers(staged):
        if staged.awaits_build(after.spec) or not find_c_library(after.spec.task):
            continue
        earlier = before.spec.task if before else None
        contents = (_with_image(view, content) for content in list_next_contents(view, before, after))
        change = find_other_order(after.spec.task, contents, earlier)
        if change is None:
            continue
        if before and change == find_other_order(before.spec.task, _list_contents(view, before), earlier):
            continue  # an earlier change has brought this library
        name = after.spec.name
        text = (
            f"service {name} would run {describe_harm(change)}. Keep an image with {change.old}, or convert "
            f"the data. {describe_conversion(after.spec, change.files, change.path)}"
        )
        yield new_risk(RiskCode.SORT_ORDER_CHANGES, text, service=name, library=change.new)


def _with_image(view: View, content: MountContent) -> MountContent:
    """Add the image that last opened the content. Only its volume records that, also after the service is gone."""
    volume = view.by_name(Volume, content.source)
    records = (record for record in volume.contents if record.subpath == content.subpath) if volume else ()
    return next((replace(content, image=record.image) for record in records), content)
