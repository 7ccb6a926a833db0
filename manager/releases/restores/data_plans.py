"""Plans what a stack's restore does to its volumes, from the cluster's records. Does no I/O."""

import shlex
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from datetime import UTC

from manager.core.state import View, named_volumes
from manager.data.replacements.targets import choose_nodes, is_on_one_node
from manager.data.restore_points.checkpoint_plan import title
from manager.data.restore_points.recording import has_database, list_binds
from manager.data.volumes.copies import list_writers
from manager.data.volumes.users import is_data_missing
from manager.releases import contents
from pyswarm.api import (
    PlanRestoreRequest,
    RestoredVolume,
    StayingCause,
    StayingData,
)
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.stack_names import member_name, stack_labels, stack_of
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.rules.backups.choice import Goal, Past
from pyswarm.rules.backups.sources import Candidate, Choice, choose_data
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.data.contents import contents_of_service, holds_database
from pyswarm.rules.data.versions import server_of
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.backup_rules import as_used_by, exclusion
from pyswarm.rules.volumes.directories import has_stand_in, is_recorded
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import ContainerSpec, ServiceSpec, TaskSpec


def plan_data(
    view: View,
    past: Past,
    goal: Goal,
    request: PlanRestoreRequest,
    *,
    is_admin: bool,
    takes_all: bool = False,
) -> Choice:
    """Return what happens to all data of the stack, in the order of its names. `view` has the restored services.

    Raises Invalid if nothing would."""
    stack = past.stack
    specs = list(contents.specs_by_name(contents.snapshot(view, stack)).values())
    members = sorted(view.stack(stack).members(Volume), key=lambda volume: volume.spec.name)
    own = {volume.spec.name: volume for volume in members if _holds_live_data(volume)}
    used = {name: v for name, v in own.items() if any(mounts_volume(spec, v) for spec in specs)}
    # The undone restore or deploy may have changed a volume that only its own code used.
    if goal.point and goal.point.kind != "backup" and not goal.point.is_removal:
        used |= {entry.name: own[entry.name] for entry in goal.point.volumes if entry.name in own}
    only = tuple(own) if takes_all else resolve_names(stack, request.only, own)
    directories = [
        volume
        for volume in used.values()
        if volume.node_path and is_admin and _can_replace_directory(view, volume, goal, only)
    ]
    restorable = [v for v in used.values() if v in directories or (is_on_one_node(v) and not v.node_path)]
    candidates = [_describe_candidate(view, goal, volume, used) for volume in restorable]
    found = (
        content for service in contents.services_of(view, stack) for content in contents_of_service(service)
    )
    databases = {content.source for content in found if holds_database([content])}
    binds = [bind.name for bind in list_binds(view, stack) if not _is_within_any(bind.name, directories)]
    request = replace(request, only=only, excluded=resolve_names(stack, request.excluded, own))
    choice = choose_data(past, goal, candidates, request, has_other_database=not databases.isdisjoint(binds))

    volumes = {name: volume for name, volume in own.items() if name in choice.replaced}
    if not volumes and not (goal.point and goal.point.is_removal):
        raise Invalid(_explain_no_change(past, own, choice.staying))
    nodes = choose_nodes(view, list(volumes.values()))
    replaced = {name: _with_place(view, choice.replaced[name], v, nodes[name]) for name, v in volumes.items()}
    completed = {name: replace(files, title=title(own[name])) for name, files in choice.completed.items()}
    staying: dict[str, StayingData] = {}
    for name, volume in own.items():
        is_scattered = as_used_by(volume, (spec for spec in specs if mounts_volume(spec, volume))).scattered
        has_data = volume.node_id or is_scattered or volume.spec.driver.options
        if (volume.node_path and volume not in directories) or has_stand_in(volume, directories):
            continue  # its path has an entry
        if has_data and name not in replaced and name not in completed:
            cause = _find_cause(view, goal, volume) if name in used else "unused"
            data = choice.staying.get(name) or StayingData(title=name, cause=cause)
            staying[name] = replace(data, title=title(volume))
    mounted = {name for spec in specs for name in named_volumes(spec.task)}
    staying |= {name: StayingData(title=name, cause="foreign") for name in sorted(mounted - own.keys())}
    staying |= {path: StayingData(title=path, cause="bind") for path in binds}
    return Choice(replaced, completed, staying, choice.keeps_code)


def _can_replace_directory(view: View, directory: Volume, goal: Goal, named: Collection[str]) -> bool:
    """Return whether restoring a node's directory harms no other data at its path."""
    stack, path = stack_of(directory), directory.node_path
    if lost(
        view.node(directory.node_id)
    ):  # it goes to another node, whose replica may have its own files there
        others = (v for v in view.directories() if v.id != directory.id and v.meta.created_at < goal.at)
        return not is_recorded(others, stack, path)
    in_use = (v.node_path for v in view.directories() if stack_of(v) == stack and not v.is_unused)
    if directory.is_unused and path in in_use:  # the services have chosen another node's
        return False
    neighbours = (v for v in view.directories() if v.node_id == directory.node_id and stack_of(v) != stack)
    is_shared = any(is_within(other.node_path, path) and not other.is_unused for other in neighbours)
    return directory.spec.name in named or not is_shared


def _is_within_any(path: str, directories: Iterable[Volume]) -> bool:
    return any(is_within(path, directory.node_path) for directory in directories)


def resolve_names(stack: str, names: Iterable[str], own: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return the full names of the volumes that a user has named. Raises NotFound."""
    resolved: list[str] = []
    for name in names:
        spellings = {name, member_name(stack, name)}
        matches = [
            full for full, v in own.items() if spellings & {full, title(v), v.spec.labels.get(SLOT_OF_LABEL)}
        ]
        if not matches:
            raise NotFound(f"stack {stack} has no volume {name}, only {', '.join(map(title, own.values()))}")
        resolved += matches
    return tuple(resolved)


def _explain_no_change(past: Past, own: Mapping[str, Volume], staying: Mapping[str, StayingData]) -> str:
    stack = past.stack
    times = {title(own[name]): data.copy_at for name, data in staying.items() if data.cause == "older"}
    if not times:
        return f"stack {stack}: none of the volumes to restore has a copy that its services of that time use"
    # A restore point has the time of its oldest volume.
    newest = max(times.values())
    points = (point.at for point in past.restore_points if any(v.at == newest for v in point.volumes))
    time = format_time(next(points, newest), UTC)
    left_out = (title(own[name]) for name, data in staying.items() if data.cause == "excluded")
    narrowing = "".join(f" --except {shlex.quote(name)}" for name in left_out)
    return (
        f"stack {stack}: nothing is restored, because the last copies of {', '.join(times)} are older than that time. "
        f"To go back to them, run `pyswarm stack restore {stack} --at '{time}'{narrowing}`"
    )


def _holds_live_data(volume: Volume) -> bool:
    return not volume.is_scratch and KEPT_OF not in volume.spec.labels


def _describe_candidate(view: View, goal: Goal, volume: Volume, used: Mapping[str, Volume]) -> Candidate:
    # An image that has an app beside its database may write uploads too, which must not go back to the base copy.
    writers = {service.id for service in list_writers(view, volume) if server_of(service.spec.task)}
    # The volumes of another replica have another server.
    companions = [
        name
        for name, other in used.items()
        if other.id != volume.id
        and _replica_of(other) == _replica_of(volume)
        and any(service.id in writers for service in list_writers(view, other))
    ]
    origin = generation_of(volume).origin
    began_at = max((volume.meta.created_at, *(volume.replaced_at if origin == "empty" else ())))
    # A database that has opted out of backups is a cache, whose entries refer to nothing that must exist.
    counts = exclusion(volume) != "opted-out"
    # Unscrubbed files must not stay beside restored ones. An undo keeps none anyway, but may have to empty them.
    is_worthless = volume.scrub is not None and not goal.is_undo
    return Candidate(
        name=volume.spec.name,
        has_database=counts and has_database(volume),
        contents=volume.contents if counts else (),
        has_data=view.is_ready(volume.node_id) and not (is_worthless or is_data_missing(view, volume)),
        replaced_at=volume.replaced_at,
        began_at=0.0 if origin in ("restore", "copy") else began_at,
        companions=companions,
    )


def _replica_of(volume: Volume) -> str:
    if volume.owner:
        return volume.owner.replica
    return volume.spec.name.rpartition(".")[2] if SLOT_OF_LABEL in volume.spec.labels else "1"


def _with_place(view: View, source: RestoredVolume, volume: Volume, node_id: str) -> RestoredVolume:
    new_node = view.hostname(node_id) if node_id != volume.node_id else ""
    database = _describe_server(view, volume) if source.log_of == source.name else None
    return replace(source, title=title(volume), new_node=new_node, database=database)


def _describe_server(view: View, volume: Volume) -> ServiceSpec:
    """Return what a replay of the volume's log needs to know of its server."""
    writers = [service.spec for service in list_writers(view, volume)]
    spec = next((spec for spec in writers if server_of(spec.task)), next(iter(writers), None))
    if spec is None:
        raise Invalid(f"the log of volume {display_name(volume)} cannot be replayed: no service writes to it")
    own = spec.task.container
    container = ContainerSpec(image=own.image, pull_policy=own.pull_policy, mounts=own.mounts)
    task = TaskSpec(container=container, built_image=spec.task.built_image)
    return ServiceSpec(name=spec.name, labels=stack_labels(stack_of(spec)), task=task)


def _find_cause(view: View, goal: Goal, volume: Volume) -> StayingCause:
    if volume.node_id and lost(view.node(volume.node_id)):
        return "lost"
    if goal.point and goal.is_undo:
        is_omitted = any(omission.name == volume.spec.name for omission in goal.point.omitted)
        return "not-saved" if is_omitted else "unchanged"
    return "not-saved"
