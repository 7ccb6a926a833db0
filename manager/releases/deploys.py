"""Accepts a deploy: checks its order, stages its changes, and records it as a revision, in one store transaction.

What a deploy would change is known only once it is staged. Staged changes are in memory, so two cases take them back:
a trial that fails (`_try_keeping_all_scaling`), and a deploy that must wait for its commands (`_start_pre_deploy`)."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from manager import risks
from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import unpack
from manager.core.staged import Staged
from manager.core.state import View
from manager.data.restore_points.checkpoint_plan import list_database_services
from manager.domains.dns_records import status as dns_status
from manager.releases import (
    checkpoint_need,
    contents,
    declared,
    history,
    kept_protection,
    logs,
    order,
    pre_deploy,
    scope,
    scrubs,
    stack_settings,
)
from manager.releases.scope import Baseline
from manager.releases.views import RevisionProgress, RevisionScope, updated, views
from manager.secrets.collector import versions
from manager.services.pauses import with_pause
from manager.stacks import changes as stack_changes
from manager.stacks import leftovers
from manager.stacks import notes as lasting_notes
from pyswarm.api import KEPT_SECRET, DeployRequest, DeployResponse, Release, RevisionContent
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Config, Network, PreviewSettings, Reason, Secret, Service, StackRevision, Volume
from pyswarm.plumbing.printable import plain
from pyswarm.rules.services.jobs import overlap_warnings
from pyswarm.rules.stacks import checkpoints, outside_changes
from pyswarm.rules.stacks.revisions import current, dns_names, in_progress, live_commit, warnings
from pyswarm.rules.tasks.states import may_be_cut_off
from pyswarm.specs import SecretSpec, ServiceSpec
from pyswarm.status.risks import name_refusing

MAX_MESSAGE = 200
"""The maximum length of a revision's commit id and of its description."""


@dataclass(frozen=True, slots=True)
class _Staged:
    """A deploy whose changes are in the transaction, but not yet in the stack's history."""

    mark: int
    """The number of changes that the transaction had before the deploy."""
    response: DeployResponse
    content: RevisionContent
    """The stack with the deploy's changes."""
    commands: tuple[str, ...]
    """The services whose `pre_deploy` command is due, in order."""

    @property
    def steps(self) -> tuple[str, ...]:
        """Return what has to end before the services change."""
        checkpoint = self.response.checkpoint
        return (checkpoints.STEP, *self.commands) if checkpoint and checkpoint.volumes else self.commands


def deploy(
    tx: Transaction,
    factory: ObjectFactory,
    request: DeployRequest,
    access: Access,
    *,
    author: str | None = None,
) -> DeployResponse:
    """Deploy a stack, and record the deploy as a revision by `author`, or else by the caller.

    A checkpoint or `pre_deploy` commands may have to come first. In that case the whole deploy is validated and
    authorized now, but the services change only after those steps."""
    stack, release = request.stack, request.release
    names = tuple(spec.name for spec in request.services if recorded_stack(spec) == stack)
    request = replace(request, secrets=tuple(_with_kept_value(tx.view, factory, s) for s in request.secrets))
    if not names and not (request.prune and tx.view.revisions(stack)):
        request, kept = kept_protection.complete(tx.view, factory, request)
        response = _stage_previews(tx, factory, request, stack_changes.deploy(tx, factory, request))
        return _with_kept(response, request, kept)
    order.check(order.of_stack(tx.view, stack), release)
    pending = next((each for each in tx.view.revisions(stack) if each.state == "pre_deploy"), None)
    if release.sources is not None:
        contents.check_names(release.sources)
    before = history.baseline(tx, factory, stack)
    staged = _stage_with_checkpoint(tx, factory, request, before)
    if pending is not None:
        if not request.dry_run:
            tx.undo(staged.mark)
        if _repeats_pending(tx.view, factory, pending, release, staged.content):
            return replace(staged.response, stack_revision=history.summary(pending), checkpoint=None)
    if request.dry_run:  # the deploy itself will wait for its turn
        recorded = history.merge_build_sources(tx.view.revisions(stack))
        same = (image for image, digest in release.build_sources.items() if recorded.get(image) == digest)
        return replace(staged.response, unchanged_builds=tuple(sorted(same)))
    order.refuse_during_pre_deploy(tx.view, stack)
    revision = _new_revision(tx.view, factory, request, access, staged.content)
    author = revision.author if author is None else author
    accepted = set(name_refusing(staged.response.all_risks))
    if staged.commands and checkpoints.RISK in (request.accepted_risks or ()):  # it may show only at its step
        accepted.add(checkpoints.RISK.value)
    revision = replace(revision, author=author, accepted_risks=tuple(sorted(accepted)))
    if (live := _repeated(factory, before, release, staged)) is not None:
        revision = _note_repetition(tx, live, revision, before)
    elif staged.steps:
        _refuse_unjudged_atomic(before)
        access.authorize(tx.view, tx.changes[staged.mark :])
        revision = _start_pre_deploy(tx, factory, revision, before, staged)
    else:
        revision = updated(revision, RevisionProgress.of(revision).applied(tx.now))
        revision = history.record(tx, factory, revision, before, staged.content)
    scrubs.retry(tx, stack)
    if release.trigger != "image":  # an image update finds only the notes of its own services
        lasting_notes.remember(tx, stack, staged.response.notes, release.notes)
    response = replace(staged.response, stack_revision=history.summary(revision))
    return _with_warnings(response, warnings(revision))


def _stage_with_checkpoint(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest, before: Baseline
) -> _Staged:
    """Stage the deploy. If it may migrate, its response has the plan for a checkpoint, or why there is none."""
    for_migration = checkpoint_need.plan_for_migration(tx.view, request, before)
    for_new_image = checkpoint_need.plan_for_new_image(tx.view, request.stack, before)
    databases = {service.spec.name for service in list_database_services(tx.view, request.stack)}
    staged = _stage_against_files(tx, factory, request, before)
    unbuilt = request.pending_builds if request.dry_run else ()
    if staged.commands:
        plan = for_migration
    elif checkpoint_need.updates_database_user(before, staged.content.services, databases, unbuilt):
        plan = for_new_image
    else:
        plan = None
    if plan is None or not (plan.volumes or plan.unsaved or plan.unseen):
        return staged
    return replace(staged, response=checkpoint_need.add_to_response(staged.response, request.stack, plan))


def _stage_against_files(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest, before: Baseline
) -> _Staged:
    """Stage the deploy, and either keep the changes that were made outside the files, or warn of undoing them."""
    in_files, services = declared.services(tx.view, factory, request.stack), request.services
    if request.release.keep_changes:
        services = tuple(outside_changes.kept(in_files, before.running, services))
    completed, kept = kept_protection.complete(tx.view, factory, replace(request, services=services))
    staged, services = _stage(tx, factory, completed, before), completed.services
    content = staged.content
    if services != request.services:
        content = replace(
            content, declared=declared.without_kept_changes(content, request.services, services)
        )
    undone = tuple(outside_changes.warnings(in_files, before.running, content.services))
    response = replace(_with_warnings(staged.response, undone), undone_changes=undone)
    return replace(staged, content=content, response=_with_kept(response, completed, kept))


def _with_kept(response: DeployResponse, completed: DeployRequest, kept: Sequence[Reason]) -> DeployResponse:
    """Add the notices about kept protection, and for a plan the parts of the specs that hold it."""
    if completed.dry_run:
        services = (
            ServiceSpec(name=s.name, domains=s.domains, endpoint=s.endpoint) for s in completed.services
        )
        response = replace(
            response, completed=RevisionContent(services=tuple(services), volumes=completed.volumes)
        )
    return replace(_with_warnings(response, (notice.text for notice in kept)), kept_protection=tuple(kept))


def _stage(tx: Transaction, factory: ObjectFactory, request: DeployRequest, before: Baseline) -> _Staged:
    mark = len(tx.changes)
    response = _try_keeping_all_scaling(tx, factory, request, before)
    if response is None:
        response = _stage_keeping_later_scaling(tx, factory, request)
    response = _stage_previews(tx, factory, request, response)
    content, response = _deployed(tx.view, factory, request, response)
    commands = pre_deploy.due(tx.changes[mark:], content.services, tx.view, request.services)
    response = pre_deploy.with_due_actions(tx.view, response)
    if request.dry_run:
        response = replace(response, actions=tuple(with_pause(tx, action) for action in response.actions))
    response = _with_warnings(response, _check_leftovers(request, before, commands))
    unreachable = list(filter(may_be_cut_off, tx.view.nodes()))
    tasks = (task for node in unreachable for task in tx.view.tasks_of_node(node.id))
    own = (task for task in tasks if stack_of(task) == request.stack)
    response = _with_warnings(response, overlap_warnings(own, unreachable))
    records = tuple(dns_status.planned(tx.view, request.stack, request.services))
    return _Staged(mark, replace(response, dns_records=records), content, commands)


def _stage_previews(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest, response: DeployResponse
) -> DeployResponse:
    """Stage the settings for previews, which come last, and add the risks of the whole deploy to the response.

    Like a service, the settings outlast a deploy without them unless it prunes."""
    settings = request.previews or (PreviewSettings() if request.prune else None)
    stack_settings.apply_previews(tx, request.stack, None if request.preview else settings)
    staged = Staged(tx, factory, request.stack, unbuilt=request.pending_builds, request=request)
    return risks.add_to_response(staged, response, request.release.risks)


def _try_keeping_all_scaling(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest, before: Baseline
) -> DeployResponse | None:
    """Stage a new commit whose only effect would be to revert manual scaling, such as one that edits a README, so that
    it changes nothing. For any other deploy, leave the transaction as it was and return None."""
    live, mark = before.revision, len(tx.changes)
    as_scaled = contents.with_current_scale(tx.view, request.services, before.running)
    if live is None or as_scaled == request.services or not _is_new_commit(request.release, live):
        return None
    if live.declared_replicas != contents.replica_counts(request.services):
        return None
    response = stack_changes.deploy(tx, factory, replace(request, services=as_scaled))
    if _changes_nothing(before, response, contents.snapshot(tx.view, request.stack)):
        return response
    tx.undo(mark)
    return None


def _stage_keeping_later_scaling(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest
) -> DeployResponse:
    """Stage the deploy with the replica counts in its files, except for services that were scaled after it started."""
    scaled = order.scaled_since(order.of_stack(tx.view, request.stack), request.release.start)
    services = contents.with_current_scale(tx.view, request.services, scaled)
    notes = (
        f"service {kept.name} was scaled after this deploy started, and keeps that scale"
        for kept, requested in zip(services, request.services, strict=True)
        if kept != requested
    )
    return _with_warnings(stack_changes.deploy(tx, factory, replace(request, services=services)), notes)


def _note_repetition(
    tx: Transaction, live: StackRevision, repetition: StackRevision, before: Baseline
) -> StackRevision:
    """Record an unchanged deploy on the current revision, instead of creating a new one, and return that revision.
    If it has finished, the returned copy excuses the services that were already failing before this deploy."""
    live = replace(
        live,
        declared_replicas=repetition.declared_replicas,
        declared_names=repetition.declared_names,
        build_node=repetition.build_node or live.build_node,
        build_sources={**live.build_sources, **repetition.build_sources},
    )
    tx.put(live)
    order.note_change(tx, replace(repetition, number=live.number))
    if in_progress(live):
        return live
    return updated(live, RevisionScope.of(live).excusing(before.health.failing))


def _start_pre_deploy(
    tx: Transaction, factory: ObjectFactory, revision: StackRevision, before: Baseline, staged: _Staged
) -> StackRevision:
    """Take back the staged changes to services, record the revision, and start its first step. After the last
    one, `steps` applies the changes from the revision's content."""
    _keep_only_new_resources(tx, staged.mark)
    revision = updated(revision, RevisionProgress.of(revision).waiting_for(staged.steps))
    revision = history.record(tx, factory, revision, before, staged.content)
    if not checkpoints.is_at_checkpoint(revision):
        revision = pre_deploy.start(tx, revision, staged.content.services)
        tx.put(revision)
    return revision


def _new_revision(
    view: View, factory: ObjectFactory, request: DeployRequest, access: Access, content: RevisionContent
) -> StackRevision:
    release = request.release
    revision = StackRevision(
        id="",
        stack=request.stack,
        author=access.name,
        author_id=access.user_id,
        trigger=release.trigger,
        commit=one_line(release.commit),
        message=one_line(release.message),
        commit_author=one_line(release.commit_author),
        log=logs.pack_build(factory, release.build_log),
        build_node=one_line(release.build_node),
        build_sources=_select_build_sources(release, content),
        min_wait=max(0.0, release.min_wait),
        atomic=release.atomic,
        from_watch=release.from_watch,
        timeout=max(0.0, release.timeout),
        start=order.effective_start(order.of_stack(view, request.stack), release.start),
        declared_replicas=contents.replica_counts(request.services),
        declared_names=dns_names(request.services),
    )
    retried = scope.retried(view.revisions(request.stack), contents.digest(content))
    return updated(revision, RevisionScope(awaited=retried))


def _select_build_sources(release: Release, content: RevisionContent) -> dict[str, str]:
    given = release.build_sources
    return {image: one_line(given[image]) for image in contents.images(content) if given.get(image)}


def _check_leftovers(request: DeployRequest, before: Baseline, commands: Sequence[str]) -> list[str]:
    """Return a warning for each service that stays although the deploy does not define it. Raises Invalid if such a
    service would share a volume with a new one."""
    if request.release.trigger == "image":
        return []
    defined = {spec.name for spec in request.services}
    left = [spec for name, spec in before.running.items() if name not in defined]
    created = [spec for spec in request.services if spec.name not in before.running]
    if not request.prune:
        leftovers.refuse_shared_volumes(
            left, created, "deploy with --prune, which stops the old service first"
        )
        return list(map(leftovers.warning, left))
    early = pre_deploy.dependencies_of(commands, request.services)
    advice = (
        "a pre_deploy command needs the new service before the prune, "
        "so first remove the old one with `pyswarm service rm`"
    )
    leftovers.refuse_shared_volumes(left, [spec for spec in created if spec.name in early], advice)
    return []


def _refuse_unjudged_atomic(before: Baseline) -> None:
    """Keep `pre_deploy` commands from starting while an automatic rollback may still be needed."""
    live = before.revision
    if live is not None and in_progress(live) and views(live).guarded:
        raise Conflict(
            t"stack {live.stack}: pre_deploy commands cannot start while revision {live.number} may still be rolled "
            t"back: wait for it, or cancel it with `pyswarm stack cancel {live.stack}`"
        )


def _is_new_commit(release: Release, live: StackRevision) -> bool:
    committed = bool(release.commit) and not release.commit.endswith("-dirty")
    return committed and one_line(release.commit) != live_commit([live])


def _changes_nothing(before: Baseline, response: DeployResponse, content: RevisionContent) -> bool:
    return before.running == contents.specs_by_name(content) and all(
        action.action == "unchanged" for action in response.actions if action.kind != "service"
    )


def _repeats_pending(
    view: View, factory: ObjectFactory, pending: StackRevision, release: Release, content: RevisionContent
) -> bool:
    """Return whether the deploy is the same as the revision that is at its checkpoint or `pre_deploy` command."""
    job, recorded = view.get(Service, pending.job), unpack(factory, pending.content)
    is_cancelled = not checkpoints.is_at_checkpoint(pending) and (job is None or job.pending_delete)
    old = pending.digest, recorded.networks, recorded.volumes, pending.atomic
    new = contents.digest(content), content.networks, content.volumes, release.atomic
    return old == new and not is_cancelled


def _repeated(
    factory: ObjectFactory, before: Baseline, release: Release, staged: _Staged
) -> StackRevision | None:
    """If the deploy is no new release, return the current revision with the deploy's commit and files noted."""
    live = before.revision
    if live is None or staged.commands or not _changes_nothing(before, staged.response, staged.content):
        return None
    if scope.same_versions(before.recorded, before.running) != set(before.running):
        return None
    if before.failed_steps(before.running):
        return None
    same_wait = (live.state, live.atomic, live.timeout) == ("deploying", release.atomic, release.timeout)
    if live.state != "succeeded" and not same_wait:
        return None
    recorded, sources = unpack(factory, live.content), staged.content.sources
    if recorded.previews not in (None, staged.content.previews):
        return None
    if _is_new_commit(release, live):
        noted = replace(recorded, sources=sources, declared=staged.content.declared) if sources else recorded
        live = history.with_content(factory, live, noted)
    elif sources and (not recorded.sources or replace(recorded.sources, root=sources.root) != sources):
        return None
    return replace(live, live_commit=one_line(release.commit) or live.live_commit)


def _with_warnings(response: DeployResponse, notes: Iterable[str]) -> DeployResponse:
    return replace(response, warnings=(*response.warnings, *notes))


def _with_kept_value(view: View, factory: ObjectFactory, spec: SecretSpec) -> SecretSpec:
    """If the secret's data is a placeholder from `stack export`, return the spec with the real value filled in.

    `stack export` does not write a secret's value, only a placeholder with the secret's id. A user could put another
    secret's id there to copy its value. So the value must match a current or earlier version of the secret in `spec`.
    Raises Invalid if it does not."""
    if not spec.data.startswith(KEPT_SECRET):
        return spec
    kept = view.get(Secret, spec.data.removeprefix(KEPT_SECRET).strip().decode(errors="replace"))
    stack = stack_of(spec)
    past_values = (
        factory.content(each) for each in versions(view, Secret, spec.name) if stack_of(each) == stack
    )
    if kept is None or not stack or stack_of(kept) != stack or factory.content(kept) not in past_values:
        raise Invalid(
            f"secret {spec.name}: its file contains a placeholder from `stack export` instead of a value, and "
            "this stack has no such secret to take the value from: put the secret's value in the file"
        )
    return replace(spec, data=factory.content(kept))


def _deployed(
    view: View, factory: ObjectFactory, request: DeployRequest, response: DeployResponse
) -> tuple[RevisionContent, DeployResponse]:
    """Take a snapshot of the stack for its revision history, after a deploy's changes have been staged. Returns the
    snapshot and the response for the client.

    If the Compose and environment files are too large to store, the snapshot omits them and the response gets a
    warning."""
    content, sources = (
        contents.snapshot(view, request.stack),
        contents.stored_sources(request, response.actions),
    )
    if request.release.trigger == "image" and (last := current(view.revisions(request.stack))) is not None:
        earlier = unpack(factory, last.content)  # the files name tags, so they still apply
        content, sources = replace(content, declared=earlier.declared), earlier.sources
    if sources is None or contents.size_of(sources) <= contents.MAX_SOURCES:
        return replace(content, sources=sources), response
    warning = (
        f"the stack's Compose and environment files exceed {contents.MAX_SOURCES >> 20} MiB, so its history does not "
        "keep them; rollbacks are not affected"
    )
    return content, replace(response, warnings=(*response.warnings, warning))


def _keep_only_new_resources(tx: Transaction, mark: int) -> None:
    """Undo a staged deploy, but keep the networks, volumes, secrets and configs that it created. `mark` is the number
    of changes that the transaction had before the deploy.

    The services must not change until their `pre_deploy` commands have succeeded. These commands need the new objects,
    and creating those affects no running task."""
    new = [change.obj for change in tx.changes[mark:] if change.before is None]
    tx.undo(mark)
    for obj in new:
        if isinstance(obj, (Network, Volume, Secret, Config)):
            tx.put(obj)


def one_line(text: str) -> str:
    """Return the text's first line without controls, cut to `MAX_MESSAGE` characters."""
    return plain(text.partition("\n")[0]).rstrip()[:MAX_MESSAGE]
