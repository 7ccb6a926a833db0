"""Deploys and rolls back stacks. Each deploy or rollback is recorded, with its outcome, as a revision in the stack's
history. Each step of a deploy is one store transaction."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from manager.control.auth.rbac import Access, stack_of
from manager.control.desired import RemovalPending, with_login
from manager.control.stacks import Builder, remove_unused_networks
from manager.orchestrator.config_gc import versions
from manager.planner import Transaction
from manager.releases import content as contents
from manager.releases import history, logs, pre_deploy
from manager.releases.outcome import Outcome
from manager.state import View
from pyswarm.api import KEPT_SECRET, DeployAction, DeployRequest, DeployResponse, RevisionContent
from pyswarm.errors import Conflict, Invalid, NoSuchObject, NotFound, PyswarmError
from pyswarm.objects import Config, Network, Reason, Secret, Service, StackRevision, UpdateStatus, Volume
from pyswarm.specs import STACK_LABEL, SecretSpec, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_update_reason
from pyswarm.status.revisions import current, recorded_stack, rollback_target

MAX_MESSAGE = 200
"""The maximum length of a revision's commit id and of its description."""


def find(view: View, stack: str, number: int) -> StackRevision:
    """Return a revision by its number. Raises NotFound."""
    revisions = view.revisions(stack)
    if not revisions:
        raise NoSuchObject("stack", stack)
    for revision in revisions:
        if revision.number == number:
            return revision
    kept = ", ".join(str(each.number) for each in revisions)
    raise NotFound(f"stack {stack} has no revision {number}: its history has {kept}")


# ---------------------------------------------------------------------------------------------- deploy


def deploy(tx: Transaction, builder: Builder, request: DeployRequest, access: Access) -> DeployResponse:
    """Deploy a stack, and record the deploy as a revision in the stack's history.

    Some services may have `pre_deploy` commands that must run first. In that case the whole deploy is validated and
    authorized now, but the services change only after the commands have succeeded."""
    stack, release = request.stack, request.release
    names = tuple(spec.name for spec in request.services if recorded_stack(spec) == stack)
    request = replace(request, secrets=tuple(_with_kept_value(tx.view, builder, s) for s in request.secrets))
    if not names and not (request.prune and tx.view.revisions(stack)):
        return builder.deploy(tx, request)
    _refuse_during_pre_deploy(tx.view, stack)
    if release.sources is not None:
        contents.check_names(release.sources)
    if not request.dry_run and not tx.view.revisions(stack):
        history.adopt(tx, builder, stack)
    mark = len(tx.changes)
    response = builder.deploy(tx, request)
    if request.dry_run:
        return response
    content, response = _deployed(tx.view, builder, request, response)
    if (same := _repeated(tx.view, builder, request, response, content)) is not None:
        return replace(response, stack_revision=_summary(same))
    revision = StackRevision(
        id="",
        stack=stack,
        author=access.name,
        author_id=access.user_id,
        trigger=release.trigger,
        commit=one_line(release.commit),
        message=one_line(release.message),
        commit_author=one_line(release.commit_author),
        log=logs.pack_build(builder, release.build_log),
        min_wait=max(0.0, release.min_wait),
        atomic=release.atomic,
        timeout=max(0.0, release.timeout),
        services=names,
        changed=_changed(response),
        pre_deploy=pre_deploy.due(tx.changes[mark:], content.services),
    )
    if revision.pre_deploy:
        access.authorize(tx.view, tx.changes[mark:])
        _keep_only_new_resources(tx, mark)
        revision = history.record(tx, builder, replace(revision, state="pre_deploy"), content)
        revision = pre_deploy.start(tx, revision, content.services)
        tx.put(revision)
    else:
        revision = history.record(tx, builder, replace(revision, applied_at=tx.now), content)
    return replace(response, stack_revision=_summary(revision))


def _with_kept_value(view: View, builder: Builder, spec: SecretSpec) -> SecretSpec:
    """If the secret's data is a placeholder from `stack export`, return the spec with the real value filled in.

    `stack export` does not write a secret's value, only a placeholder with the secret's id. A user could put another
    secret's id there to copy its value. So the value must match a current or earlier version of the secret in `spec`.
    Raises Invalid if it does not."""
    if not spec.data.startswith(KEPT_SECRET):
        return spec
    kept = view.get(Secret, spec.data.removeprefix(KEPT_SECRET).strip().decode(errors="replace"))
    stack = spec.labels.get(STACK_LABEL)
    past_values = (
        builder.content(each) for each in versions(view, Secret, spec.name) if stack_of(each) == stack
    )
    if kept is None or stack_of(kept) != stack or builder.content(kept) not in past_values:
        raise Invalid(
            f"secret {spec.name}: its file contains a placeholder from `stack export` instead of a value, and "
            "this stack has no such secret to take the value from: put the secret's value in the file"
        )
    return replace(spec, data=builder.content(kept))


def _refuse_during_pre_deploy(view: View, stack: str) -> None:
    for revision in view.revisions(stack):
        if revision.state == "pre_deploy" and (job := view.get(Service, revision.job)) is not None:
            raise Conflict(
                f"stack {stack}: the pre_deploy command of revision {revision.number} is still running: wait for it, "
                f"or cancel that revision with `pyswarm service rm {job.spec.name}`"
            )
        if revision.state == "pre_deploy":
            raise Conflict(f"stack {stack}: revision {revision.number} is being cancelled: try again")


def _deployed(
    view: View, builder: Builder, request: DeployRequest, response: DeployResponse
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
        sources = contents.unpack(builder, last.content).sources  # the files name tags, so they still apply
    if sources is None or contents.size_of(sources) <= contents.MAX_SOURCES:
        return replace(content, sources=sources), response
    warning = (
        f"the stack's Compose and environment files exceed {contents.MAX_SOURCES >> 20} MiB, so its history does not "
        "keep them; rollbacks are not affected"
    )
    return content, replace(response, warnings=(*response.warnings, warning))


def _repeated(
    view: View, builder: Builder, request: DeployRequest, response: DeployResponse, content: RevisionContent
) -> StackRevision | None:
    """Return the newest revision if the deploy is identical to it. Rerunning a CI job then adds no revision."""
    revisions, release = view.revisions(request.stack), request.release
    if not revisions or any(each.action != "unchanged" for each in response.actions):
        return None
    last = revisions[-1]
    if last.state != "succeeded" and (last.state, last.atomic, last.timeout) != (
        "deploying",
        release.atomic,
        release.timeout,
    ):
        return None
    if release.commit and one_line(release.commit) != last.commit:
        return None
    recorded = contents.unpack(builder, last.content).sources
    if content.sources is None or recorded is None:
        return last if content.sources is None else None
    return last if replace(recorded, root=content.sources.root) == content.sources else None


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


def _changed(response: DeployResponse) -> tuple[str, ...]:
    return tuple(sorted(a.name for a in response.actions if a.kind == "service" and a.action != "unchanged"))


def one_line(text: str) -> str:
    """Return the printable characters of the text's first line, at most `MAX_MESSAGE`."""
    return "".join(filter(str.isprintable, text.partition("\n")[0]))[:MAX_MESSAGE]


def _summary(revision: StackRevision) -> StackRevision:
    return replace(revision, content=b"", log=b"", output="")


# ---------------------------------------------------------------------------------------------- rollback


def rollback(tx: Transaction, builder: Builder, stack: str, number: int, access: Access) -> DeployResponse:
    """Roll the stack back to the revision `number`, and record that as a new revision. If `number` is 0, the last
    successful revision is used."""
    _refuse_during_pre_deploy(tx.view, stack)
    target = find(tx.view, stack, number) if number else _last_successful(tx.view, stack)
    if not target.applied_at:
        raise Invalid(
            f"stack {stack}: revision {target.number} never ran, because its pre_deploy command failed: deploy its "
            "files again, or choose another revision"
        )
    content = contents.unpack(builder, target.content)
    _refuse_removed_files(tx.view, target, content)
    kept = {spec.name for spec in content.services}
    surplus = {each.spec.name for each in contents.services_of(tx.view, stack)} - kept
    missing = tuple(spec for spec in content.volumes if tx.view.by_name(Volume, spec.name) is None)
    services = tuple(_with_current_login(tx.view, spec) for spec in content.services)
    response = _apply(tx, builder, stack, replace(content, services=services, volumes=missing), surplus)
    _skip_canaries(tx, _changed(response))
    revision = StackRevision(
        id="",
        stack=stack,
        author=access.name,
        author_id=access.user_id,
        trigger="rollback",
        commit=target.commit,
        restores=target.number,
        services=tuple(sorted(kept)),
        changed=_changed(response),
        applied_at=tx.now,
    )
    restored = replace(contents.snapshot(tx.view, stack), sources=content.sources)
    return replace(response, stack_revision=_summary(history.record(tx, builder, revision, restored)))


def _skip_canaries(tx: Transaction, names: Iterable[str]) -> None:
    """Skip the canary phase of these services' updates. During a rollback, a canary phase would keep most traffic on
    the bad release."""
    for service in filter(None, [tx.view.service_named(name) for name in names]):
        if (
            service.spec.canary is not None
            and service.update_status is None
            and service.previous_spec is not None
        ):
            status = UpdateStatus(state="updating", started_at=tx.now, progressed_at=tx.now)
            status = with_update_reason(status, reason(Code.UPDATING), None, tx.now)
            tx.put(replace(service, in_canary=False, update_status=status))


def _last_successful(view: View, stack: str) -> StackRevision:
    revisions = view.revisions(stack)
    if not revisions:
        raise NoSuchObject("stack", stack)
    target = rollback_target(revisions)
    if target is None:
        raise Invalid(
            f"stack {stack} has no earlier revision that worked: see `pyswarm stack history {stack}`"
        )
    return target


def _refuse_removed_files(view: View, target: StackRevision, content: RevisionContent) -> None:
    """Raise Invalid if the revision `target` needs a secret or config that has been removed.

    An external secret or config does not count as removed if it was recreated under the same name, because that is how
    users change its value."""
    removed_objects = [
        f"{type(each).__name__.lower()} {each.spec.name}"
        for each in (*content.secrets, *content.configs)
        if view.get(type(each), each.id) is None
        and (STACK_LABEL in each.spec.labels or view.by_name(type(each), each.spec.name) is None)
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


def _apply(
    tx: Transaction, builder: Builder, stack: str, content: RevisionContent, surplus: Collection[str]
) -> DeployResponse:
    """Deploy a revision's stored specs, and remove the `surplus` services."""
    removed: list[DeployAction] = []
    for service in filter(None, map(tx.view.service_named, sorted(surplus))):
        tx.put(replace(service, pending_delete=True))
        removed.append(DeployAction(kind="service", name=service.spec.name, id=service.id, action="remove"))
    request = DeployRequest(
        stack=stack, services=content.services, networks=content.networks, volumes=content.volumes
    )
    response = builder.deploy(tx, request)
    removed += remove_unused_networks(tx, stack, {each.name for each in content.networks})
    return replace(response, actions=(*response.actions, *removed))


# ---------------------------------------------------------------------------------------------- outcome


def conclude(
    tx: Transaction, builder: Builder, revision: StackRevision, outcome: Outcome, author: Callable[[], Access]
) -> None:
    """Record the outcome of the current step of a stack deploy (`revision`), and start the next step.

    A deploy runs each `pre_deploy` command and then the rollout. A failed rollout may be followed by an automatic
    rollback.

    The next step runs with the current permissions of the user who started the deploy. The callback `author` returns
    those permissions. Raises RemovalPending if the step would create an object while an old one of the same name is
    still being removed."""
    if revision.state == "pre_deploy":
        pre_deploy.remove(tx, [revision.job])
        revision = replace(revision, job="")
        failure = outcome.failure or _attempt(tx, author, lambda _: _continue(tx, builder, revision))
        if failure is not None:
            pre_deploy.remove(tx, revision.started_early)
            tx.put(replace(revision, state="failed", reason=failure, finished_at=tx.now))
        return
    state = "succeeded" if outcome.failure is None else "failed"
    ended = replace(revision, state=state, reason=outcome.failure, finished_at=tx.now)
    tx.put(ended)
    if outcome.failure is not None and revision.atomic:
        refusal = _attempt(tx, author, lambda access: rollback(tx, builder, revision.stack, 0, access))
        if refusal is not None:
            tx.put(replace(ended, rollback_refusal=refusal))
            return
        rollback_revision = tx.view.revisions(revision.stack)[-1]
        tx.put(replace(ended, rolled_back_by=rollback_revision.number))
        tx.put(replace(rollback_revision, reported=True))  # the failed revision's notification covers it


def _continue(tx: Transaction, builder: Builder, revision: StackRevision) -> None:
    """Start the revision's next `pre_deploy` command or, after the last one, update its services."""
    content = contents.unpack(builder, revision.content)
    revision = replace(revision, pre_deploy=revision.pre_deploy[1:])
    if revision.pre_deploy:
        tx.put(pre_deploy.start(tx, revision, content.services))
        return
    deployed = tuple(spec for spec in content.services if spec.name in revision.services)
    pruned = set(revision.changed) - set(revision.services)
    _apply(tx, builder, revision.stack, replace(content, services=deployed), pruned)
    revision = replace(revision, state="deploying", applied_at=tx.now, started_early=())
    content = replace(contents.snapshot(tx.view, revision.stack), sources=content.sources)
    tx.put(history.with_content(builder, revision, content))


def _attempt(
    tx: Transaction, author: Callable[[], Access], step: Callable[[Access], object]
) -> Reason | None:
    """Run one step of a deploy with the permissions of the user who started the deploy. The callback `author` returns
    those permissions. If the step is refused, undo its changes and return the reason."""
    mark = len(tx.changes)
    try:
        access = author()
        tx.by = access.name
        step(access)
        access.authorize(tx.view, tx.changes[mark:])
    except RemovalPending:
        raise
    except PyswarmError as error:
        tx.undo(mark)
        return reason(Code.ERROR, detail=str(error))
    return None
