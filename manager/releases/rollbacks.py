"""Rolls a stack back, as a whole or only by one release's changes. A rollback is a new revision of stored specs."""

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from itertools import pairwise

from manager import risks
from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import unpack
from manager.core.staged import Staged
from manager.core.state import View
from manager.domains.handover import with_domains
from manager.domains.routing.previews import read_routed_specs
from manager.mounts.mount_contents import find_contents
from manager.releases import contents, history, order, rotated_secrets, scope, skipped_steps, stack_settings
from manager.releases.scope import Baseline, Specs
from manager.releases.views import RevisionOutcome, RevisionRequest, RevisionScope, updated
from manager.scheduler.filters import node_reason
from manager.services.desired import with_login
from manager.stacks import changes as stack_changes
from manager.stacks import notes as lasting_notes
from manager.stacks.changes import remove_unused_networks
from pyswarm.api import DeployAction, DeployRequest, DeployResponse, RestoredCode, RevisionContent
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import has_stack_label
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Reason, StackRevision, UpdateStatus, Volume
from pyswarm.rules.databases.database_versions import find_unreadable
from pyswarm.rules.databases.dump_setting import describe_kept_dumps, keep_dumps
from pyswarm.rules.domains.exposure import keep_in_rollback
from pyswarm.rules.domains.private_domains import describe_kept_guards
from pyswarm.rules.services.change_sentences import sentences
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.stacks.outside_changes import differences
from pyswarm.rules.stacks.revisions import (
    current,
    failure_is_undone,
    good_services,
    last_good,
    live_commit,
    rollback_target,
    warnings,
)
from pyswarm.rules.stacks.rollback import Change, restored_spec, same_version
from pyswarm.specs import ServiceSpec, domain_secrets, with_replicas
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_update_reason
from pyswarm.status.risks import RiskCode, name_refusing, require_accepted

_History = list[tuple[bool, Specs]]
"""For each of several revisions: whether it is an edit of single services, and the stack's services."""

_ACCEPTED_BY_UNDO = (RiskCode.DATABASE_LEFT_BEHIND,)
"""A user who asks for a failed release to be undone gives up a database that this release has started. It stays in its
volume, or becomes a restore point."""


def rollback(
    tx: Transaction,
    factory: ObjectFactory,
    stack: str,
    number: int,
    access: Access,
    *,
    keep_secrets: bool = False,
    skip: Sequence[str] = (),
) -> DeployResponse:
    """Return the whole stack to the revision `number`, or by default to the last one that worked. The steps named
    in `skip` do not run."""
    order.refuse_during_pre_deploy(tx.view, stack)
    before = history.baseline(tx, factory, stack)
    target = history.find(tx.view, stack, number) if number else _default_target(tx.view, stack)
    if not target.applied_at:
        raise Invalid(
            f"stack {stack}: revision {target.number} never ran, because its pre_deploy command failed: deploy its "
            "files again, or choose another revision"
        )
    earlier, undone = _split(tx.view.revisions(stack), target.number + 1)
    recorded = contents.specs_by_name(unpack(factory, target.content))
    origins = dict.fromkeys(recorded, target)
    if target.state == "succeeded":  # it may have succeeded beside a service that never worked
        for name in recorded.keys() - good_services(target) - before.proven(recorded):
            origins[name] = last_good(earlier, name) or last_good(undone, name) or target
    removed = before.running.keys() - recorded.keys()
    plan = _Plan(target, origins, removed, undone, keep_secrets=keep_secrets, skip=skip)
    return _restore(tx, factory, plan, before, access)


def restore(
    tx: Transaction, factory: ObjectFactory, target: StackRevision, code: RestoredCode, access: Access
) -> DeployResponse:
    """Return every service to its version in `target`, which its data had. That may have left the history."""
    order.refuse_during_pre_deploy(tx.view, target.stack)
    before = history.baseline(tx, factory, target.stack)
    recorded = contents.specs_by_name(unpack(factory, target.content))
    undone = [
        revision for revision in tx.view.revisions(target.stack) if revision.started_at > target.started_at
    ]
    plan = _Plan(
        target, dict.fromkeys(recorded, target), before.running.keys() - recorded.keys(), undone, code=code
    )
    return _restore(tx, factory, plan, before, access)


def undo(
    tx: Transaction, factory: ObjectFactory, failed: StackRevision, names: Set[str], access: Access
) -> DeployResponse:
    """Return the named services of a failed revision to their last good versions, and remove those that it created."""
    number = tx.view.revisions(failed.stack)[-1].number + 1
    tx.put(updated(failed, replace(RevisionOutcome.of(failed), rolled_back_by=number)))
    before = history.baseline(tx, factory, failed.stack)
    since = RevisionScope.of(failed).inherited_since(names) or failed.number
    earlier, undone = _split(tx.view.revisions(failed.stack), since)
    created = {name for name in names if _was_created(name, undone)}
    origins = {name: origin for name in names - created if (origin := last_good(earlier, name))}
    # A database that has converted its files keeps its new version, and the other services still go back.
    converted = {name for name, origin in origins.items() if _cannot_open(tx.view, factory, origin, name)}
    if converted != origins.keys() or created:
        origins = {name: origin for name, origin in origins.items() if name not in converted}
    candidates = [*origins.values(), *(revision for revision in earlier if revision.state == "succeeded")]
    if not candidates or not (origins or created):
        raise _nothing_worked(failed.stack)
    target = max(candidates, key=lambda revision: revision.number)
    return _restore(tx, factory, _Plan(target, origins, created, undone, automatic=True), before, access)


@dataclass(frozen=True, slots=True)
class _Plan:
    target: StackRevision
    """The revision whose files and commit the rollback takes."""
    origins: Mapping[str, StackRevision]
    """For each service to restore: the revision that has its version."""
    removed: Set[str]
    undone: Sequence[StackRevision]
    automatic: bool = False
    keep_secrets: bool = False
    skip: Sequence[str] = ()
    code: RestoredCode | None = None
    """Set if the data goes back too."""


def _cannot_open(view: View, factory: ObjectFactory, revision: StackRevision, name: str) -> bool:
    """Return whether a service's version in the revision cannot open the database that is in its mounts now."""
    spec = contents.specs_by_name(unpack(factory, revision.content))[name]
    return (
        find_unreadable(spec, (content for content in find_contents(view, spec) if content.source))
        is not None
    )


def _split(
    revisions: Sequence[StackRevision], number: int
) -> tuple[Sequence[StackRevision], Sequence[StackRevision]]:
    """Return the revisions before `number`, and the rest."""
    index = sum(revision.number < number for revision in revisions)
    return revisions[:index], revisions[index:]


def _was_created(name: str, revisions: Sequence[StackRevision]) -> bool:
    """Return whether the first of these revisions to change the service created it."""
    return next(
        (name in each.created for each in map(RevisionScope.of, revisions) if name in each.changed), False
    )


def _default_target(view: View, stack: str) -> StackRevision:
    revisions = view.revisions(stack)
    if not revisions:
        raise NoSuchObject("stack", stack)
    live = current(revisions)
    if live and (failure_is_undone(revisions) or _failed_without_revision(view, live)):
        raise Invalid(
            t"stack {stack} already runs revision {live.number}, and its last deploy failed without leaving anything "
            t"to undo: to go further back, give a revision number from `pyswarm stack history {stack}`"
        )
    if (target := rollback_target(revisions)) is None:
        raise _nothing_worked(stack)
    return target


def _failed_without_revision(view: View, live: StackRevision) -> bool:
    """Return whether a deploy has failed since `live` without being recorded, for example in its build."""
    source = view.stack(live.stack).repository
    broken = source.broken if source and source.failure else ()
    abandoned = order.of_stack(view, live.stack).abandoned or any(
        commit.at > live.started_at for commit in broken
    )
    return abandoned and live.state != "failed"


def _nothing_worked(stack: str) -> Invalid:
    return Invalid(t"stack {stack} has no earlier revision that worked: see `pyswarm stack history {stack}`")


def _restore(
    tx: Transaction, factory: ObjectFactory, plan: _Plan, before: Baseline, access: Access
) -> DeployResponse:
    target, stack = plan.target, plan.target.stack
    content, notes = _planned_content(tx, factory, plan, before.running)
    content, kept = _with_restored_settings(tx.view, factory, plan, content, access)
    services, kept_guards = _keep_guards(tx.view, content.services, plan.removed, before.running)
    kept += kept_guards
    content, notes = replace(content, services=services), [*notes, *(notice.text for notice in kept)]
    response = apply_stored(tx, factory, stack, content, plan.removed, is_rollback=True)
    if plan.automatic:
        require_accepted(response.all_risks, _ACCEPTED_BY_UNDO)
    restored = replace(contents.snapshot(tx.view, stack), sources=content.sources, declared=content.declared)
    steps = find_steps(restored.services) & contents.specs_by_name(restored).keys()
    skipped_before = (name for name, origin in plan.origins.items() if name in origin.skipped_steps)
    skipped = skipped_steps.resolve_names(stack, (*plan.skip, *steps.intersection(skipped_before)), steps)
    # Data that is migrated needs no step, but a later return to this revision may bring other data.
    response = skipped_steps.apply(
        tx, sorted(steps) if plan.code and plan.code.is_migrated else skipped, response
    )
    revision = StackRevision(
        id="",
        stack=stack,
        author=access.name,
        author_id=access.user_id,
        trigger="rollback",
        commit=_restored_commit(factory, plan, tx.view.revisions(stack), contents.specs_by_name(restored)),
        restores=target.number,
        restored_to=plan.code.at if plan.code else 0.0,
        older_files=plan.code.older_files if plan.code else (),
        applied_at=tx.now,
        worked=tuple(
            name
            for name, origin in plan.origins.items()
            if name in good_services(origin) and not plan.keep_secrets
        ),
        declared_replicas=target.declared_replicas,
        declared_names=target.declared_names,
        steps=tuple(sorted(steps)),
        skipped_steps=tuple(skipped),
        keeps_secrets=plan.keep_secrets,
        automatic=plan.automatic,
        accepted_risks=name_refusing(response.all_risks),
        from_watch=plan.automatic and plan.undone[-1].from_watch,
        reported=plan.automatic,  # the failed revision's notification covers it
    )
    revision = history.record(tx, factory, revision, before, restored)
    if not plan.automatic:  # nobody reads an automatic rollback's warnings
        lasting_notes.remember(tx, stack, response.notes, project_notes=None)
    _skip_canaries(tx, scope.changed_services(before.running, contents.specs_by_name(restored)))
    return replace(
        response,
        stack_revision=history.summary(revision),
        warnings=(*response.warnings, *notes, *warnings(revision)),
    )


def _keep_guards(
    view: View, restored: Sequence[ServiceSpec], removed: Set[str], in_stack: Specs
) -> tuple[tuple[ServiceSpec, ...], list[Reason]]:
    """Return the services to deploy, and notices about the guards and dumps that stay."""
    running, touched = read_routed_specs(view), removed | {spec.name for spec in restored}
    # One of these may get a removed service's requests, and then needs its guard.
    others = [spec for name, spec in in_stack.items() if name not in touched and spec.domains]
    wanted = (*restored, *others)
    kept = keep_in_rollback(running, wanted, removed)
    services, notices = list[ServiceSpec](), list(describe_kept_guards(running, wanted, kept, removed))
    for spec in kept:
        if spec not in others:
            services.append(keep_dumps(in_stack.get(spec.name), spec))
            notices += describe_kept_dumps(spec, services[-1])
    return tuple(services), notices


def _restored_commit(
    factory: ObjectFactory, plan: _Plan, revisions: Sequence[StackRevision], restored: Specs
) -> str:
    """Return the target's commit, or "" if a service has its version from another commit's or deploy's files."""
    recorded = contents.specs_by_name(unpack(factory, plan.target.content))
    _, later = _split(revisions, plan.target.number + 1)
    origins = {
        name: revision
        for revision in later
        if revision.applied_at and not RevisionRequest.of(revision).edits_services
        for name in revision.changed
    } | dict(plan.origins)
    different = restored.keys() - scope.same_versions(recorded, restored)
    commit = live_commit([plan.target])
    return (
        commit if all(live_commit([origins.get(name, plan.target)]) == commit for name in different) else ""
    )


def _planned_content(
    tx: Transaction, factory: ObjectFactory, plan: _Plan, running: Specs
) -> tuple[RevisionContent, list[str]]:
    """Return the specs to deploy, and warnings about them."""
    view = tx.view
    revisions = {revision.number: revision for revision in (*plan.origins.values(), plan.target)}
    stored = {number: unpack(factory, revisions[number].content) for number in sorted(revisions)}
    in_use = contents.snapshot(view, plan.target.stack).secrets
    services: list[ServiceSpec] = []
    notes: set[str] = set()
    history = _since_last_release(factory, plan)
    for name, origin in sorted(plan.origins.items()):
        content = stored[origin.number]
        good = contents.specs_by_name(content)[name]
        spec = restored_spec(good, _later_edits(history, good))
        spec = replace(
            spec, mode=good.mode, stopped=good.stopped
        )  # scaling makes no revision: see `restored_count`
        if kept := "; ".join(sentences(differences(good, spec), values=False)):
            notes.add(f"service {name} keeps these later changes: {kept}")
        rotated = rotated_secrets.find(spec, content.secrets, running.get(name), in_use)
        if plan.keep_secrets:
            spec = rotated_secrets.keep(spec, rotated)
        elif plan.code is None:  # restored data needs the secrets of its time
            notes.update(map(rotated_secrets.warning, rotated.values()))
        if origin.number != plan.target.number:
            notes.add(f"service {name} gets its version from revision {origin.number}, in which it worked")
        if name in running:
            count = scope.restored_count(name, running[name].mode.replicas, plan.undone)
            keeps_count = count == running[name].mode.replicas != spec.mode.replicas
            if keeps_count and spec.mode.kind == "replicated" and not (plan.automatic or spec.autoscale):
                notes.add(_kept_count_warning(spec, count))
            spec = replace(with_replicas(spec, count), stopped=spec.stopped and running[name].stopped)
            if plan.code and not _has_node(view, spec) and _has_node(view, running[name]):
                spec = replace(spec, task=replace(spec.task, placement=running[name].task.placement))
                notes.add(f"service {name} keeps its present placement, because no node fits the earlier one")
        if taken := _taken_routes(tx, plan.target.stack, spec):
            notes.update(
                phrase("domain {} stays with service {}", address, owner) for address, owner in taken.items()
            )
            spec = with_domains(spec, tuple(route for route in spec.domains if route.address not in taken))
        _refuse_removed_files(view, origin, content, spec)
        services.append(_with_current_login(view, spec))
    networks = {spec.name: spec for content in stored.values() for spec in content.networks}
    volumes = {spec.name: spec for content in stored.values() for spec in content.volumes}
    target = stored[plan.target.number]
    planned = RevisionContent(
        services=tuple(services),
        networks=tuple(networks.values()),
        volumes=tuple(spec for name, spec in volumes.items() if view.by_name(Volume, name) is None),
        sources=target.sources,
        declared=(target.declared or target.services) if target.sources else (),
    )
    return planned, sorted(notes)


def _has_node(view: View, spec: ServiceSpec) -> bool:
    return any(node_reason([spec.task.placement], node) is None for node in view.nodes())


def _since_last_release(factory: ObjectFactory, plan: _Plan) -> _History:
    """Return the undone revisions whose edits may stay. A user's rollback also undoes the edits between releases."""
    history: _History = []
    for revision in (revision for revision in plan.undone if revision.applied_at):
        is_edit = revision.trigger == "service"
        if not (is_edit or plan.automatic):
            history.clear()
        history.append((is_edit, contents.specs_by_name(unpack(factory, revision.content))))
    return history


def _later_edits(history: _History, good: ServiceSpec) -> Iterable[Change]:
    """Yield a service's edits, such as `service update`, that followed the change which is rolled back."""
    undoes_release = not all(is_edit for is_edit, _ in history)
    for (_, earlier), (is_edit, later) in pairwise(history):
        before, after = earlier.get(good.name), later.get(good.name)
        # If there is neither a release nor a new version to undo, the edits themselves are meant.
        if is_edit and before and after and (undoes_release or not same_version(before, good)):
            yield before, after


def _with_restored_settings(
    view: View, factory: ObjectFactory, plan: _Plan, content: RevisionContent, access: Access
) -> tuple[RevisionContent, list[Reason]]:
    """Add the settings of previews and volumes, and return notices about the protection that stays. An automatic
    rollback undoes only the settings of the failed release."""
    source = plan.target
    undone = running = contents.snapshot(view, source.stack)
    if plan.automatic:
        source = current(_split(view.revisions(source.stack), plan.undone[0].number)[0]) or source
        failed = next((revision for revision in reversed(plan.undone) if revision.atomic), plan.undone[-1])
        undone = unpack(factory, failed.content)
    good = unpack(factory, source.content)
    volumes, kept = stack_settings.restored_volumes(view, good, undone, access)
    previews, kept_guards = stack_settings.restored_previews(good, undone, running)
    return replace(content, volumes=(*content.volumes, *volumes), previews=previews), kept + kept_guards


def _kept_count_warning(recorded: ServiceSpec, count: int) -> str:
    return (
        f"service {recorded.name} stays scaled to {count}, because a rollback does not undo scaling. To undo it, "
        f"run `pyswarm service scale {recorded.name}={recorded.mode.replicas}`"
    )


def _taken_routes(tx: Transaction, stack: str, spec: ServiceSpec) -> dict[str, str]:
    """Return the spec's addresses that now belong to a service outside the stack, each with that service's name.
    A route that names the service in `take_from` moves instead."""
    sources = {route.address: route.take_from for route in spec.domains}
    return {
        route.address: mention(other)
        for other in tx.view.services_with_domains()
        if not other.pending_delete and recorded_stack(other.spec) != stack
        for route in other.spec.domains
        if route.address in sources and other.spec.name not in (spec.name, sources[route.address])
    }


def _skip_canaries(tx: Transaction, names: Iterable[str]) -> None:
    """Skip the canary phase of these services' updates. During a rollback, a canary phase would keep most traffic on
    the bad release."""
    for service in filter(None, [tx.view.service_named(name) for name in sorted(names)]):
        if (
            service.spec.canary is not None
            and service.update_status is None
            and service.previous_spec is not None
        ):
            status = UpdateStatus(state="updating", started_at=tx.now, progressed_at=tx.now)
            status = with_update_reason(status, reason(Code.UPDATING), None, tx.now)
            tx.put(replace(service, in_canary=False, update_status=status))


def _refuse_removed_files(
    view: View, target: StackRevision, content: RevisionContent, spec: ServiceSpec
) -> None:
    """Raise Invalid if a service of the revision `target` needs a secret or config that has been removed.

    An external secret or config does not count as removed if it was recreated under the same name, because that is how
    users change its value."""
    container = spec.task.container
    needed = {*(file.source_name for file in (*container.secrets, *container.configs)), *domain_secrets(spec)}
    removed_objects = [
        f"{type(each).__name__.lower()} {each.spec.name}"
        for each in (*content.secrets, *content.configs)
        if each.spec.name in needed
        and view.get(type(each), each.id) is None
        and (has_stack_label(each.spec.labels) or view.by_name(type(each), each.spec.name) is None)
    ]
    if removed_objects:
        raise Invalid(
            f"stack {target.stack}: revision {target.number} cannot be restored, because it needs the removed "
            f"{', '.join(removed_objects)}: choose another revision, or deploy its files again"
        )


def _with_current_login(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with the deployed service's registry credentials, if that service has any. The credentials in
    `spec` may have expired, because `spec` comes from a stored revision of the stack."""
    service = view.service_named(spec.name)
    login = with_login(replace(spec, task=replace(spec.task, registry_auth="")), service)
    return login if login.task.registry_auth else spec


def apply_stored(
    tx: Transaction,
    factory: ObjectFactory,
    stack: str,
    content: RevisionContent,
    surplus: Collection[str],
    *,
    is_rollback: bool = False,
) -> DeployResponse:
    """Deploy a revision's stored specs, and remove the `surplus` services."""
    removed: list[DeployAction] = []
    for service in filter(None, map(tx.view.service_named, sorted(surplus))):
        if stack_changes.belongs_to_other(
            service, stack
        ):  # it has taken the name since the revision was planned
            continue
        tx.put(replace(service, pending_delete=True))
        removed.append(DeployAction(kind="service", name=service.spec.name, id=service.id, action="remove"))
    request = DeployRequest(
        stack=stack, services=content.services, networks=content.networks, volumes=content.volumes
    )
    response = stack_changes.deploy(tx, factory, request)
    removed += remove_unused_networks(tx, stack, {each.name for each in content.networks})
    stack_settings.apply_previews(tx, stack, content.previews)
    response = replace(response, actions=(*response.actions, *removed))
    return risks.add_to_response(Staged(tx, factory, stack, is_rollback=is_rollback), response)
