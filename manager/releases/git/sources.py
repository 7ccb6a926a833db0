"""The rules for a stack's connection to a git repository (the `GitSource` record): when the repository is polled, with
which permissions its commits are deployed, and how deploys and rollbacks update the record."""

from collections.abc import Sequence
from dataclasses import replace

from manager.auth import counts
from manager.auth.authors import InputDenied
from manager.auth.rbac import Access, access_of
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.images.lookup import OUTAGE
from manager.releases import deploys, retries
from manager.releases.rejected_images import record_settings
from pyswarm.api import PLAN_ATTEMPT, PRIVILEGED_PLAN_ATTEMPT, DeployRequest, DeployResponse
from pyswarm.errors import Conflict, NotFound, PermissionDenied
from pyswarm.objects import GitRedeploy, GitSource, Reason, Secret, StackRevision
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.stacks.git import describe_connection
from pyswarm.rules.stacks.repositories import running_commit
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.status.phrases import phrase
from pyswarm.transport.rpc import author_peer

MAX_NOTES, MAX_NOTE_LENGTH = 100, 500


def following(source: GitSource) -> bool:
    return source.settings.follow and not source.paused


def may_start(view: View, source: GitSource) -> bool:
    """Return whether the stack's git repository may be polled for a new commit now.

    An automatic poll waits while any deploy or rollback of the stack is in progress, and in a rehearsal. A poll that a
    user has requested waits only while an earlier deploy is running its `pre_deploy` commands.
    """
    revisions = view.revisions(source.id)
    if source.requested:
        return not any(each.state == "pre_deploy" for each in revisions)
    return following(source) and not is_rehearsal(view.cluster) and not any(map(in_progress, revisions))


def retry_time(source: GitSource, view: View) -> float | None:
    """Return when the last commit is tried again, if an outage or a missing image kept it from running. A user's later
    change to the stack ends the retries, since they would undo it."""
    revisions = view.revisions(source.id)
    if source.failure and source.broken:
        return _next_lookup(revisions, source.broken[-1].missed_attempts, source.broken[-1].at)
    for revision in reversed(revisions):
        if revision.number == source.revision and revision.state == "failed":
            return retries.retry_time(revision)
        if _is_by_user(revision):
            break
    return _next_lookup(revisions, source.missed_lookups, source.missed_lookup_at)


def _next_lookup(revisions: Sequence[StackRevision], attempts: int, last_at: float) -> float | None:
    later = (revision for revision in revisions if revision.started_at > last_at)
    return None if any(map(_is_by_user, later)) else retries.missing_image_retry_time(attempts, last_at)


def count_missed_lookup(tx: Transaction, before: GitSource | None, image_warnings: Sequence[Reason]) -> None:
    """Note whether a deploy went ahead without a registry's answer. `before` is the record from before the deploy."""
    if before is None or before.preview_of:
        return
    source = tx.view.stack(before.id).repository
    assert source is not None
    if any(warning.argument("cause") == OUTAGE for warning in image_warnings):
        earlier = before.missed_lookups if before.commit == source.commit else 0
        tx.put(replace(source, missed_lookups=earlier + 1, missed_lookup_at=tx.now))
    else:
        tx.put(replace(source, missed_lookups=0))


def _is_by_user(revision: StackRevision) -> bool:
    return not revision.automatic and revision.trigger != "image"


def needs_deploy(source: GitSource, commit: str, now: float, view: View) -> bool:
    """Return whether the repository's newest commit is requested, new, or due for a retry."""
    retry_at = retry_time(source, view)
    return source.requested or commit != source.commit or (retry_at is not None and retry_at <= now)


def chosen_commit(source: GitSource, view: View) -> str:
    """Return the commit that the requested deploy is for, or "" for the repository's latest."""
    return running_commit(view.revisions(source.id)) if source.keeps_commit else source.requested_commit


def with_outcome(
    source: GitSource, revision: int = 0, failure: str = "", refused_risks: tuple[str, ...] = ()
) -> GitSource:
    """End the deploy that is being prepared, and record its outcome."""
    commit, ended = source.preparing, replace(idle(source), trouble="")
    if is_redeploy(source):
        # The newer commit stays on record as tried. Otherwise the next poll would deploy it.
        outcome = GitRedeploy(commit=commit, revision=revision, failure=failure, refused_risks=refused_risks)
        return replace(ended, redeploy=outcome)
    return replace(
        ended, commit=commit, revision=revision, failure=failure, refused_risks=refused_risks, redeploy=None
    )


def is_redeploy(source: GitSource) -> bool:
    """Return whether the running commit is being prepared again, although a newer one has been tried."""
    return source.keeps_commit and source.commit not in ("", source.preparing)


def idle(source: GitSource) -> GitSource:
    """Cancel any requested or running deploy from git, and return the updated `GitSource` record.

    A running deploy is a child process, which may go on building images. If that process later submits the stack, the
    leader rejects the request.
    """
    return replace(
        source,
        requested=False,
        requested_by="",
        requested_commit="",
        keeps_commit=False,
        keep_changes=False,
        accepted_risks=(),
        attempt="",
        preparing="",
    )


def without_content(source: GitSource) -> GitSource:
    """Return the record without its encrypted fields."""
    broken = tuple(replace(commit, log=b"") for commit in source.broken)
    return replace(source, inputs=b"", webhook_key=b"", broken=broken)


def credentials(view: View, factory: ObjectFactory, source: GitSource, now: float) -> bytes:
    """Return the token or SSH key for a stack's git repository, read from the secret configured for that repository.

    The permissions of the user who connected the repository apply. Raises PermissionDenied if that user may no longer
    deploy the stack. Raises NotFound if the secret is missing or the user may not use it.
    """
    stack, name = source.id, source.settings.secret
    try:
        access = access_of(view, author_peer(source.author, source.author_id), now)
        access.authorize_stack(view, DeployRequest(stack=stack))
    except PermissionDenied:
        raise PermissionDenied(
            f"{source.author}, who connected the repository, may no longer deploy stack {stack}: as a user who may "
            "deploy the stack, reconnect the repository with `pyswarm stack deploy --git`"
        ) from None
    if not name:
        return b""
    secret = view.by_name(Secret, name)
    if secret is None or not access.may_use(secret, stack):
        raise NotFound(
            f"stack {stack} has no secret {name} for its repository: create it, or share it with the stack"
        )
    access.authorize_secrets(view, [name])
    return factory.content(secret)


def deploy(tx: Transaction, factory: ObjectFactory, request: DeployRequest, access: Access) -> DeployResponse:
    """Deploy a stack from a git commit, and mark the commit as deployed in the stack's `GitSource` record.

    The commit is the one in the record's `preparing` field. Both changes are in one store transaction, so a commit is
    deployed only once, even if the leader fails.
    """
    attempt = request.release.git_attempt
    if is_plan(request):
        return _deploy(tx, factory, request, access)
    source = tx.view.stack(request.stack).repository
    if source is None or source.attempt != attempt:
        raise Conflict(f"stack {request.stack}: the deploy of this commit was cancelled")
    tx.by = source.requested_by or access.name
    request = replace(request, release=replace(request.release, keep_changes=source.keep_changes))
    response = _deploy(tx, factory, request, access)
    notes = tuple(line[:MAX_NOTE_LENGTH] for line in request.release.git_notes[:MAX_NOTES])
    number = response.stack_revision.number if response.stack_revision is not None else 0
    record_settings(tx, request, number)
    tx.put(replace(with_outcome(source, number), notes=notes, has_new_variables=False))
    return response


def is_plan(request: DeployRequest) -> bool:
    return request.dry_run and request.release.git_attempt in (PLAN_ATTEMPT, PRIVILEGED_PLAN_ATTEMPT)


def is_confined(view: View, request: DeployRequest) -> bool:
    """Return whether the request deploys a commit that has only its stack's rights."""
    if is_plan(request):
        return request.release.git_attempt == PLAN_ATTEMPT
    source = view.stack(request.stack).repository
    return bool(request.release.git_attempt) and not (source and source.settings.privileged)


def _deploy(
    tx: Transaction, factory: ObjectFactory, request: DeployRequest, access: Access
) -> DeployResponse:
    """Deploy with only the stack's rights, or with the user's own if the repository is `privileged`."""
    own = access
    if is_confined(tx.view, request):  # a refusal is not about the user, who may have more rights
        own = replace(access.limited_to(request.stack), name="a commit")
    try:
        own.authorize_stack(tx.view, request)
        if not own.everything:
            counts.check_request(tx.view, request, own.sees)
        response = deploys.deploy(tx, factory, request, own, author=tx.by)
        own.authorize(tx.view, tx.changes)
    except PermissionDenied as error:
        if own.everything or isinstance(error, InputDenied) or tx.view.stack(request.stack).preview:
            raise  # --privileged would not help
        raise PermissionDenied(phrase("{}.\n{}", error, _explain_limit(tx.view, request))) from None
    return response


def _explain_limit(view: View, request: DeployRequest) -> str:
    stack, source = request.stack, view.stack(request.stack).repository
    retry, remedy = "", "add --privileged"
    if source and not is_plan(request):
        retry = f" Once the cause is gone, `pyswarm stack git deploy {stack}` tries again."
        remedy = f"run `{describe_connection(stack, replace(source.settings, privileged=True))}`"
    return (
        f"A commit has only the rights of an operator of stack {stack}.{retry} To give all commits access to every "
        f"stack and node instead, an administrator can {remedy}"
    )


def with_note(view: View, stack: str, response: DeployResponse) -> DeployResponse:
    """Add a warning to the response of a manual deploy if the stack is deployed automatically from git, because the
    next commit will overwrite the manual deploy."""
    source = view.stack(stack).repository
    if source is None or not following(source):
        return response
    note = (
        f"stack {stack} follows {source.settings.url}, so its next commit replaces this deploy; "
        f"`pyswarm stack git pause {stack}` prevents that"
    )
    return replace(response, warnings=(*response.warnings, note))


def pause_after_rollback(tx: Transaction, stack: str, response: DeployResponse) -> DeployResponse:
    """Pause deploys from git after a manual rollback, because the next commit would bring the bad change back."""
    source = tx.view.stack(stack).repository
    if source is None:
        return response
    tx.put(replace(idle(source), paused=source.settings.follow))
    note = f"a rollback pauses deploys from {source.settings.url}; `pyswarm stack git resume {stack}` resumes them"
    return replace(response, warnings=(*response.warnings, note)) if following(source) else response
