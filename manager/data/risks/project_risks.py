"""Finds the databases that `compose up` would leave behind. A project's other mounts change freely, as with Docker
Compose."""

import posixpath
from collections.abc import Iterator

from manager.core.staged import Staged
from manager.core.state import View
from manager.data.risks.mount_risks import new_database_risk
from manager.mounts.mount_contents import find_contents
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import MountContent, Reason, Service
from pyswarm.objects.anonymous_volumes import ANONYMOUS, SLOT
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.mounts import is_lasting_database, written_sources
from pyswarm.rules.tasks.node_paths import pinned_node
from pyswarm.rules.volumes.left_data import MountTable
from pyswarm.rules.volumes.volume_writers import lasting_specs
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def find_left_databases(staged: Staged) -> Iterator[Reason]:
    view = staged.view
    for before, after in staged.updated(Service):
        old, new = before.spec, after.spec
        if old.task.container.mounts == new.task.container.mounts:
            continue
        if not (is_project_service(old) and is_project_service(new)) or staged.is_being_replaced(after):
            continue
        for content in find_contents(view, old):
            if is_lasting_database(content) and content.source and _is_left(view, content, old, new):
                yield new_database_risk(_describe(view, content, old), old.name, content.target)


def _is_left(view: View, content: MountContent, old: ServiceSpec, new: ServiceSpec) -> bool:
    mount = MountTable(new.task.container.mounts).at(content.target)
    if mount is None:  # it has moved to another path, or a sidecar leaves it to its server
        return not any(content.source in written_sources(spec) for spec in lasting_specs(view.services()))
    if ANONYMOUS in mount.volume_labels:
        # `--renew-anon-volumes` asks for an empty one. An image also gets one at the path that a mount has moved from.
        was_anonymous = any(
            ANONYMOUS in earlier.volume_labels
            for earlier in old.task.container.mounts
            if earlier.source == content.source
        )
        return not was_anonymous and content.source not in written_sources(new)
    place = place_of(mount)
    if (place.source, place.subpath) == (content.source, content.subpath):
        return False  # also at a parent path, as for PostgreSQL 18: the check of versions compares the directories
    return _locate(content.target, place) != _locate(content.target, content)


def _locate(path: str, place: MountContent) -> str:
    """Return where a path at or below a mount's target is stored."""
    return posixpath.normpath(f"{place.source}/{place.subpath}/{posixpath.relpath(path, place.target)}")


def _describe(view: View, content: MountContent, spec: ServiceSpec) -> Reason:
    about = {"service": spec.name, "path": content.target, "node": view.hostname(pinned_node(spec))}
    if content.source.startswith("/"):
        return reason(Code.DATA_LEFT_ON_NODE, source=content.source, **about)
    return reason(Code.DATA_LEFT_IN_VOLUME, volume=content.source.replace(SLOT, "1"), heir=spec.name, **about)
