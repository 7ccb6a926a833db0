"""Plans a stack's restore by trying its definition out in a transaction, which the caller undoes. Does no I/O."""

import math
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC

from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of, unpack
from manager.core.state import View
from manager.data.restore_points.checkpoint_plan import title
from manager.data.restore_points.definitions import find_definition_at, find_definition_of
from manager.data.risks.notes import volume_warnings
from manager.mounts.removed_volumes import awaits_removal
from manager.releases import contents
from manager.releases.restores import definition as restores
from manager.releases.restores.data_plans import plan_data
from manager.releases.scope import Specs, changed_services
from pyswarm.api import (
    DeployResponse,
    PlanRestoreRequest,
    RestoredCode,
    RestorePlan,
    RestorePointsResponse,
    RevisionContent,
    StayingCause,
    StayingData,
)
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import member_key
from pyswarm.objects import RestorePoint, Service, StackDefinition, Volume
from pyswarm.rules.backups.choice import Goal, Past, choose_goal
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.data.versions import server_of
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.services.change_sentences import summarize_service
from pyswarm.rules.stacks import revisions
from pyswarm.rules.tasks.states import is_job
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_writers import mounts_volume


def plan_restore(
    tx: Transaction,
    factory: ObjectFactory,
    access: Access,
    request: PlanRestoreRequest,
    listing: RestorePointsResponse,
    *,
    takes_all: bool = False,
) -> RestorePlan:
    """Return the plan, without its `images`. Raises NotFound if there is nothing to return to.

    `takes_all` stands for a request that names every volume."""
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
    running = contents.services_of(view, stack)
    before, old_values = _read_specs(view, stack), inputs_of(view, factory, stack).variables
    present, mark = _find_in_history(view, past, math.inf), len(tx.changes)

    def stage(definition: StackDefinition) -> tuple[RestoredCode, list[str]]:
        id = definition.id if view.get(StackDefinition, definition.id) else ""
        is_migrated = _is_exact_undo(goal, request) or _undoes_deploy(goal, definition)
        number = definition.revision.number
        code = RestoredCode(stack=stack, revision=number, definition=id, at=goal.at, is_migrated=is_migrated)
        notes = _select_notes(view, stack, restores.restore(tx, factory, code, access))
        _record_removed_volumes(tx, past, unpack(factory, definition.revision.content))
        return code, notes

    code, notes = stage(definition)
    choice = plan_data(view, past, goal, request, is_admin=access.everything, takes_all=takes_all)
    if keeps_code := bool(choice.keeps_code and present):
        tx.undo(mark)
        code, notes = stage(present or definition)
        choice, warnings = (
            plan_data(view, past, goal, request, is_admin=access.everything, takes_all=takes_all),
            [],
        )
    after, new_values = _read_specs(view, stack), inputs_of(view, factory, stack).variables
    if request.goal == "checkpoint":
        warnings += _describe_other_attempts(past, goal)
    changed = [view.by_name(Volume, name) for name in (*choice.replaced, *choice.completed)]
    return RestorePlan(
        code=replace(code, older_files=tuple(s.name for s in choice.replaced.values() if s.is_too_old)),
        kind=goal.point.kind if goal.point else "log",
        cause=goal.point.cause if goal.point else "",
        is_removal=bool(goal.point and goal.point.is_removal),
        keeps_code=keeps_code,
        changes=(*_describe_services(stack, before, after), *_describe_variables(old_values, new_values)),
        volumes=tuple(choice.replaced.values()),
        completed=tuple(choice.completed.values()),
        staying=tuple(choice.staying.values()),
        paused=tuple(service.spec.name for service in running if _pauses(service, filter(None, changed))),
        warnings=(*listing.warnings, *warnings, *notes),
    )


def for_0_10_0(plan: RestorePlan) -> RestorePlan:
    """Return the plan for a client of 0.10.0, which knows fewer causes, and can neither merge nor empty a volume."""
    known: Mapping[StayingCause, StayingCause] = {
        "older": "not-saved",
        "database": "newest",
        "unchecked": "newest",
    }
    copied = tuple(source for source in plan.volumes if source.kept or source.snapshot)
    staying = (
        *(replace(data, cause=known.get(data.cause, data.cause)) for data in plan.staying),
        *(StayingData(title=files.title, cause="newest") for files in plan.completed),
        *(StayingData(title=source.title) for source in plan.volumes if source not in copied),
    )
    return replace(plan, volumes=copied, completed=(), staying=staying)


def _is_exact_undo(goal: Goal, request: PlanRestoreRequest) -> bool:
    """Return whether the stack gets back all that a command has replaced."""
    if goal.point is None or goal.point.is_removal or request.only or request.excluded:
        return False
    return goal.is_undo and all(omission.cause != "failed" for omission in goal.point.omitted)


def _undoes_deploy(goal: Goal, definition: StackDefinition) -> bool:
    """Return whether the code is that of the deploy which took the checkpoint, because the stack had none before."""
    point = goal.point
    is_first = point is not None and point.kind == "checkpoint" and not point.revision
    return is_first and definition.revision.started_at <= goal.at


def _pauses(service: Service, changed: Iterable[Volume]) -> bool:
    """A database server whose data stays keeps running, since it may have a queue only in its memory."""
    if server_of(service.spec.task) and not any(mounts_volume(service.spec, volume) for volume in changed):
        return False
    return can_pause(service.spec) and not is_job(service)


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
    if goal.point:
        definition = find_definition_of(view, goal.point)
    else:
        definition = find_definition_at(view, stack, goal.at) or _find_in_history(view, past, goal.at)
    if definition:
        return definition, []
    if definition := _find_in_history(view, past, math.inf):
        return definition, ["the code of that time is unknown, so the stack keeps its present code"]
    saved = (view.by_name(Volume, entry.name) for entry in (goal.point.volumes if goal.point else ()))
    commands = (
        f"\n  pyswarm volume restore --at '{format_time(goal.at, UTC)}' {shlex.quote(title(volume))}"
        for volume in filter(None, saved)
    )
    raise NotFound(
        f"stack {stack}: that restore point has only data. Deploy the stack's files first, or restore each volume"
        + "".join(commands)
    )


def _find_in_history(view: View, past: Past, at: float) -> StackDefinition | None:
    revision = revisions.current([revision for revision in past.revisions if revision.applied_at <= at])
    point = revision and RestorePoint(id="", stack=past.stack, revision=revision.number)
    return point and find_definition_of(view, point)


def _read_specs(view: View, stack: str) -> Specs:
    return contents.specs_by_name(contents.snapshot(view, stack))


def _record_removed_volumes(tx: Transaction, past: Past, content: RevisionContent) -> None:
    """Stand in for the replacement, which creates the removed volumes that no definition declares."""
    for name in sorted(past.saved_volumes()):
        volume = restores.describe_removed(tx.view, past.stack, name, content)
        if volume and tx.view.by_name(Volume, name) is None:
            tx.put(replace(volume, id=tx.view.new_id()))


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
