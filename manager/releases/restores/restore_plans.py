"""Plans a stack's restore by trying its definition out in a transaction, which the caller undoes. Does no I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC

from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of, unpack
from manager.core.state import View, named_volumes
from manager.data.replacements.targets import choose_nodes, is_on_one_node
from manager.data.restore_points.checkpoint_plan import title
from manager.data.restore_points.definitions import find_definition_at, find_definition_of
from manager.data.restore_points.recording import has_database, list_binds
from manager.data.risks.notes import volume_warnings
from manager.data.volumes.copies import list_writers
from manager.data.volumes.users import is_data_missing
from manager.mounts.removed_volumes import awaits_removal
from manager.releases import contents
from manager.releases.restores import definition as restores
from manager.releases.scope import Specs, changed_services
from pyswarm.api import (
    DeployResponse,
    PlanRestoreRequest,
    RestoredCode,
    RestoredVolume,
    RestorePlan,
    RestorePointsResponse,
    RevisionContent,
    StayingCause,
    StayingData,
)
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.stack_names import member_key, stack_labels, stack_of
from pyswarm.objects import SLOT_OF_LABEL, RestorePoint, StackDefinition, Volume
from pyswarm.rules.backups.choice import Candidate, Goal, Past, choose_goal, choose_sources
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.data.contents import contents_of_service, holds_database
from pyswarm.rules.data.versions import server_of
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.services.change_sentences import summarize_service
from pyswarm.rules.stacks import revisions
from pyswarm.rules.tasks.states import is_job, lost
from pyswarm.rules.volumes.backup_rules import exclusion
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import ContainerSpec, ServiceSpec, TaskSpec


def plan_restore(
    tx: Transaction,
    factory: ObjectFactory,
    access: Access,
    request: PlanRestoreRequest,
    listing: RestorePointsResponse,
) -> RestorePlan:
    """Return the plan, without its `images`. Raises NotFound if there is nothing to return to."""
    view, stack = tx.view, request.stack
    unreachable = {v.spec.name for v in view.stack(stack).members(Volume) if not view.is_ready(v.node_id)}
    past = Past(
        stack=stack,
        restore_points=listing.restore_points,
        ranges=listing.ranges,
        revisions=view.revisions(stack),
        unreachable=unreachable | list_unsettled(view, stack),
    )
    goal = choose_goal(past, request)
    definition, warnings = _choose_definition(view, past, goal)
    past = past.of_one_stack(goal.point.removed_at if goal.point else definition.removed_at, goal.at)
    code = RestoredCode(
        stack=stack,
        revision=definition.revision.number,
        definition=definition.id if view.get(StackDefinition, definition.id) else "",
        at=goal.at,
    )
    running = contents.services_of(view, stack)
    before, old_values = _read_specs(view, stack), inputs_of(view, factory, stack).variables
    notes = _select_notes(view, stack, restores.restore(tx, factory, code, access))
    _record_removed_volumes(tx, past, unpack(factory, definition.revision.content))
    after, new_values = _read_specs(view, stack), inputs_of(view, factory, stack).variables
    sources, staying = _choose_data(view, past, goal, list(after.values()))
    if request.goal == "checkpoint":
        warnings += _describe_other_attempts(past, goal)
    return RestorePlan(
        code=replace(code, older_files=tuple(source.name for source in sources if source.is_too_old)),
        kind=goal.point.kind if goal.point else "log",
        cause=goal.point.cause if goal.point else "",
        is_removal=bool(goal.point and goal.point.is_removal),
        changes=(*_describe_services(stack, before, after), *_describe_variables(old_values, new_values)),
        volumes=tuple(sources),
        staying=tuple(staying),
        paused=tuple(s.spec.name for s in running if can_pause(s.spec) and not is_job(s)),
        warnings=(*listing.warnings, *warnings, *notes),
    )


def list_unsettled(view: View, stack: str) -> set[str]:
    """Return the kept volumes of the stack's removed volumes whose nodes have not renamed the data yet."""
    kept = (volume for volume in view.stack(stack).members(Volume) if volume.original and is_kept(volume))
    return {v.spec.name for v in kept if awaits_removal(view, v.spec.labels[KEPT_OF], v.node_id)}


def _select_notes(view: View, stack: str, response: DeployResponse) -> list[str]:
    """Return a rollback's warnings without those about lost nodes and unhealthy services, which a restore repairs."""
    repaired = {
        *volume_warnings(view, contents.services_of(view, stack)),
        *revisions.warnings(view.revisions(stack)[-1]),
    }
    return [text for text in response.warnings if text not in repaired]


def _choose_definition(view: View, past: Past, goal: Goal) -> tuple[StackDefinition, list[str]]:
    """Return the definition that was live at the goal or, with a warning, the present one if that is unknown."""
    stack = past.stack

    def find_in_history(at: float) -> StackDefinition | None:
        revision = revisions.current([revision for revision in past.revisions if revision.applied_at <= at])
        return revision and find_definition_of(
            view, RestorePoint(id="", stack=stack, revision=revision.number)
        )

    if goal.point:
        definition = find_definition_of(view, goal.point)
    else:
        definition = find_definition_at(view, stack, goal.at) or find_in_history(goal.at)
    if definition:
        return definition, []
    if definition := find_in_history(float("inf")):
        return definition, ["the code of that time is unknown, so the stack keeps its present code"]
    raise NotFound(
        f"stack {stack}: that backup has only data: deploy the stack's files first, and then restore"
    )


def _read_specs(view: View, stack: str) -> Specs:
    return contents.specs_by_name(contents.snapshot(view, stack))


def _record_removed_volumes(tx: Transaction, past: Past, content: RevisionContent) -> None:
    """Stand in for the replacement, which creates the removed volumes that no definition declares."""
    for name in sorted(past.saved_volumes()):
        volume = restores.describe_removed(tx.view, past.stack, name, content)
        if volume and tx.view.by_name(Volume, name) is None:
            tx.put(replace(volume, id=tx.view.new_id()))


def _choose_data(
    view: View, past: Past, goal: Goal, specs: Sequence[ServiceSpec]
) -> tuple[list[RestoredVolume], list[StayingData]]:
    """Return what the volumes get, and what stays. `view` has the restored services, whose specs are `specs`."""
    stack = past.stack
    own = {v.spec.name: v for v in view.stack(stack).members(Volume) if _holds_live_data(v)}
    used = {name: v for name, v in own.items() if any(mounts_volume(spec, v) for spec in specs)}
    candidates = [
        _describe_candidate(view, volume, used) for volume in used.values() if is_on_one_node(volume)
    ]
    found = (
        content for service in contents.services_of(view, stack) for content in contents_of_service(service)
    )
    databases = {content.source for content in found if holds_database([content])}
    binds = [omission.name for omission in list_binds(view, stack)]
    sources = choose_sources(past, goal, candidates, has_other_database=not databases.isdisjoint(binds))
    sources = [source for source in sources if source.name in own]
    if not sources and not (goal.point and goal.point.is_removal):
        raise Invalid(f"stack {stack}: its services of that time use none of the saved volumes")
    nodes = choose_nodes(view, [own[source.name] for source in sources])
    sources = [_with_place(view, source, own[source.name], nodes[source.name]) for source in sources]

    restored = {source.name for source in sources}
    mounted = {name for spec in specs for name in named_volumes(spec.task)}
    staying = [
        StayingData(title=title(v), cause=_find_cause(view, past, goal, v) if name in used else "unused")
        for name, v in sorted(own.items())
        if name not in restored and (v.node_id or v.scattered or v.spec.driver.options)
    ]
    staying += [StayingData(title=name, cause="foreign") for name in sorted(mounted - own.keys())]
    return sources, staying + [StayingData(title=path, cause="bind") for path in binds]


def _holds_live_data(volume: Volume) -> bool:
    return not volume.is_scratch and KEPT_OF not in volume.spec.labels


def _describe_candidate(view: View, volume: Volume, used: Mapping[str, Volume]) -> Candidate:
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
    emptied = volume.replaced_at if generation_of(volume).origin == "empty" else ()
    return Candidate(
        name=volume.spec.name,
        # A database that has opted out of backups is a cache, whose entries refer to nothing that must exist.
        has_database=has_database(volume) and exclusion(volume) != "opted-out",
        has_data=view.is_ready(volume.node_id) and not is_data_missing(view, volume),
        replaced_at=volume.replaced_at,
        began_at=max((volume.meta.created_at, *emptied)),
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


def _find_cause(view: View, past: Past, goal: Goal, volume: Volume) -> StayingCause:
    if volume.node_id and lost(view.node(volume.node_id)):
        return "lost"
    if goal.point and goal.is_undo:
        is_omitted = any(omission.name == volume.spec.name for omission in goal.point.omitted)
        return "not-saved" if is_omitted else "unchanged"
    saved = past.saved_volumes().get(volume.spec.name)
    return "newest" if saved and not saved.has_database else "not-saved"


def _describe_services(stack: str, before: Specs, after: Specs) -> Iterator[str]:
    names = sorted(changed_services(before, after))
    texts = (summarize_service(member_key(stack, name), before.get(name), after.get(name)) for name in names)
    yield from dict.fromkeys(text for own in texts for text in own)


def _describe_variables(before: Mapping[str, str], after: Mapping[str, str]) -> Iterator[str]:
    for name in sorted({*before, *after}):
        if before.get(name) != after.get(name):
            yield f"{'Set' if name in after else 'Removed'} stored variable {name}"


def _describe_other_attempts(past: Past, goal: Goal) -> list[str]:
    """Name the other choice, if several deploys have each taken a checkpoint of the goal's revision."""
    revision = goal.point and goal.point.revision
    times = [m.at for m in past.restore_points if m.kind == "checkpoint" and m.revision == revision]
    if times[0] < goal.at:
        at, content = times[0], "from before an earlier, failed deploy, which may have changed the data"
    elif times[-1] > goal.at:
        at, content = times[-1], "with later writes, but also with what a failed deploy did to the data"
    else:
        return []
    command = f"pyswarm stack restore {past.stack} --at '{format_time(at, UTC)}'"
    return [f"`{command}` returns to another checkpoint, {content}"]
