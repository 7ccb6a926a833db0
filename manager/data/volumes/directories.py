"""Keeps a volume record for each node's directory that a stack writes to. See `pyswarm.rules.volumes.directories`.

Each stack has its own records, and so have all services outside stacks together. A directory inside another is part of
the outer one's record."""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import MountContent, Node, Service, Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.objects.volumes import DIRECTORY_PREFIX
from pyswarm.rules.data.mounts import is_system_path
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.states import age_order
from pyswarm.rules.volumes.directories import list_wanted_paths, written_path, written_paths
from pyswarm.specs import ServiceSpec, VolumeSpec

Place = tuple[str, str]
"""A node's id and a path on it."""


class DirectoryRecorder:
    """The reconciler of the directories' records. Its keys are the names of stacks."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        match change.obj:
            case Task() as task if task.status.contents and written_paths(task.spec.container.mounts):
                return [("stack", stack_of(task))]
            case Service() as service if view.directories():
                return [("stack", stack_of(service))]
            case Volume() as volume if volume.node_path:
                return [("stack", stack_of(volume))]
            case Node() if change.after is None:
                return self.everything(view)
            case _:
                return ()

    def everything(self, view: View) -> Iterable[Key]:
        return {("stack", stack_of(obj)) for obj in (*view.services(), *view.directories())}

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for _, stack in keys:
            _plan_stack(view, stack, plan)
        return plan


def list_services(view: View, stack: str) -> list[Service]:
    """Return the lasting services of a stack or, with "", those outside stacks."""
    members = view.stack(stack).members(Service) if stack else (s for s in view.services() if not stack_of(s))
    return [s for s in members if not s.pending_delete and workload_of(s.spec) is not ONE_OFF]


def list_places(view: View, specs: Sequence[ServiceSpec], paths: Collection[str]) -> list[Place]:
    """Return where the tasks of these services may find those of the paths that they write to."""
    places = {
        (node.id, path)
        for spec in specs
        for path in list_wanted_paths([spec]).intersection(paths)
        for node in view.nodes()
        if view.is_ready(node.id) and meets_placement(spec.task.placement, node) and not is_system_path(path)
    }
    return sorted(places)


def _plan_stack(view: View, stack: str, plan: Plan) -> None:
    services = list_services(view, stack)
    wanted = list_wanted_paths([service.spec for service in services])
    found = {place: content for place, content in _list_reports(view, services) if place[1] in wanted}
    # If a restore has brought a record to a node that had one for that path, the restored one counts.
    own = sorted(
        (v for v in view.directories() if stack_of(v) == stack), key=lambda v: (v.replaced_at[-1:], v.id)
    )
    records = {(volume.node_id, volume.node_path): volume for volume in own}
    # A checkpoint also records directories that no task has used, and perhaps none will.
    places = {*found, *(place for place, v in records.items() if place[1] in wanted and not v.is_unused)}
    used = {place for place in places if not _is_superseded(view, place, places)}
    new = [new_record(view, stack, place) for place in sorted(used - records.keys())]
    saved = {entry.name for point in view.stack(stack).restore_points for entry in point.volumes}
    if any(map(is_at_checkpoint, view.revisions(stack))):
        saved.update(volume.spec.name for volume in own)
    for volume in (*own, *new):
        place = volume.node_id, volume.node_path
        is_used = place in used and records.get(place, volume) is volume
        if not (is_used or volume.move or volume.spec.name in saved or (volume.backups.at and not stack)):
            plan.delete(volume)
            continue
        current = replace(volume, is_unused=not is_used, contents=_list_databases(volume, found))
        if current != view.get(Volume, volume.id):
            plan.put(current)


def _list_reports(view: View, services: Sequence[Service]) -> Iterator[tuple[Place, MountContent]]:
    """Yield what the services' tasks have found in directories on their nodes' own disks, the newest last.

    A node that is down does not count, because its directory may have been restored on another."""
    binding = (service for service in services if written_paths(service.spec.task.container.mounts))
    tasks = (
        task
        for service in binding
        for task in view.tasks_of_service(service.id)
        if view.is_ready(task.node_id)
    )
    for task in sorted(tasks, key=age_order):
        paths = {clean_path(mount.target): written_path(mount) for mount in task.spec.container.mounts}
        for content in task.status.contents:
            path = paths.get(content.target)
            # Each task may have another directory behind a template.
            if path is None or "{{" in path or not content.is_on_own_disk:
                continue
            if content.database or not is_system_path(path):
                yield (task.node_id, path), content


def _is_superseded(view: View, place: Place, places: Collection[Place]) -> bool:
    """Return whether an outer directory has the place's files, or its node was removed and another has the path."""
    node_id, path = place
    if view.node(node_id) is None and any(view.node(id) for id, other in places if other == path):
        return True
    return any(id == node_id and other != path and is_within(path, other) for id, other in places)


def new_record(view: View, stack: str, place: Place) -> Volume:
    (node_id, path), id = place, view.new_id()
    words = re.findall("[a-zA-Z0-9]+", f"{stack} {view.hostname(node_id)} {path}")
    name = f"{DIRECTORY_PREFIX}{'-'.join(words)[:100]}-{id[:6]}"
    spec = VolumeSpec(name=name, labels=stack_labels(stack) if stack else {})
    return Volume(id=id, spec=spec, node_path=path, node_id=node_id, stored_on=node_id)


def _list_databases(volume: Volume, found: dict[Place, MountContent]) -> tuple[MountContent, ...]:
    """Return the directory's `Volume.contents`. Like a volume's, they outlast the tasks that have found them."""
    contents = {content.subpath: content for content in volume.contents}
    for (node_id, path), content in found.items():
        if node_id == volume.node_id and is_within(path, volume.node_path):
            subpath = clean_path(posixpath.relpath(path, volume.node_path))
            contents[subpath] = replace(content, subpath=subpath)
    return tuple(contents[subpath] for subpath in sorted(contents) if contents[subpath].database)
