"""The Control service's methods for stacks that are deployed from git."""

import binascii
import hmac
import secrets
from contextlib import suppress
from dataclasses import dataclass, replace

from manager.auth import authors
from manager.auth.rbac import access_of
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of
from manager.core.state import View
from manager.releases.git import sources
from manager.releases.git.follower import GitFollower
from manager.releases.git.remote import GitFailed
from manager.stacks import previews, variables
from pyswarm.api import (
    ChangeGitRequest,
    ConnectGitRequest,
    DeployRequest,
    Empty,
    GitInputs,
    GitSourcesResponse,
    GitWebhookKeyRequest,
    GitWebhookKeyResponse,
    GitWebhookRequest,
    PlanGitRequest,
    PlanReport,
)
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
from pyswarm.identity.stack_kinds import CHOOSES_REPOSITORY
from pyswarm.identity.stack_names import previewed_name
from pyswarm.objects import GitSource, StackPreviews
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.stacks import repositories
from pyswarm.rules.stacks.git import COMMIT, check_settings
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import from_bytes, to_bytes

MAX_INPUTS = 256 * 1024


@dataclass(frozen=True, slots=True)
class GitService:
    controller: Controller
    factory: ObjectFactory
    clock: Clock
    follower: GitFollower

    async def sources(self, request: Empty, peer: Peer) -> GitSourcesResponse:
        def read(view: View) -> GitSourcesResponse:
            access = access_of(view, peer, self.clock.now())
            seen = sorted(filter(access.sees, view.all(GitSource)), key=lambda each: each.id)
            hidden = (replace(sources.without_content(source), attempt="") for source in seen)
            return GitSourcesResponse(sources=tuple(hidden))

        return await self.controller.read_latest(read)

    async def connect(self, request: ConnectGitRequest, peer: Peer) -> Empty:
        """Connect a stack to a repository. Raises Invalid if the leader cannot read it with these settings."""
        _check(request)
        source = await self.controller.read_latest(lambda view: self._new_source(view, request, peer))
        try:
            async with self.follower.opened(source) as repository:
                head = await repository.head()
                host_keys = repository.host_keys
        except GitFailed as error:
            raise Invalid(str(error)) from None

        def write(tx: Transaction) -> None:
            # The stored inputs may have changed while the repository was read.
            latest = self._new_source(tx.view, request, peer)
            if self._is_deploying(tx.view, latest, head.commit):
                return
            variables.adopt(tx, request.stack, request.inputs.variables)
            variables.attach(tx, self.factory, replace(latest, host_keys=host_keys))
            if not request.settings.previews:
                previews.forget_branches(tx, request.stack)
            access_of(tx.view, peer, tx.now).check_quota(tx.view, tx.changes)

        await self.controller.submit(write)
        self.follower.check_soon(request.stack)
        return Empty()

    def _is_deploying(self, view: View, wanted: GitSource, commit: str) -> bool:
        """Return whether the same request is still being built or rolled out, so that its repetition only waits."""
        source = view.stack(wanted.id).repository
        if source is None or source.has_new_variables or source.trouble or source.redeploy:
            return False
        if _describe_request(source) != _describe_request(wanted):
            return False
        if inputs_of(view, self.factory, wanted.id) != from_bytes(
            GitInputs, self.factory.unseal(wanted.inputs)
        ):
            return False
        if source.requested or source.preparing:
            return source.requested and (source.preparing, source.accepted_risks) == (
                commit,
                wanted.accepted_risks,
            )
        running = (revision.number for revision in view.revisions(source.id) if in_progress(revision))
        return source.commit == commit and source.revision in running

    async def plan(self, request: PlanGitRequest, peer: Peer) -> PlanReport:
        """Plan a connection's first deploy. This needs the same permissions as connecting, and stores nothing."""
        _check(request.connection)
        new_source = self._unnamed_source if request.name_only else self._new_source
        source = await self.controller.read_latest(lambda view: new_source(view, request.connection, peer))
        try:
            return await self.follower.plan(source, request)
        except GitFailed as error:
            raise Invalid(str(error)) from None

    def _unnamed_source(self, view: View, request: ConnectGitRequest, peer: Peer) -> GitSource:
        """Return a source with which to read a project's name. Its stack is not known yet, so any will do that the user
        could connect. One that already has this URL comes first, because it knows the server's host key."""
        now = self.clock.now()
        connected = sorted(
            source.id for source in view.all(GitSource) if source.settings.url == request.settings.url
        )
        granted = [grant.stack for grant in access_of(view, peer, now).grants or () if grant.stack]
        for stack in (*connected, *granted):
            with suppress(PermissionDenied, NotFound):
                source = self._new_source(view, replace(request, stack=stack), peer)
                sources.credentials(view, self.factory, source, now)
                return source
        return self._new_source(view, request, peer)

    def _new_source(self, view: View, request: ConnectGitRequest, peer: Peer) -> GitSource:
        access = access_of(view, peer, self.clock.now())
        access.authorize_stack(view, DeployRequest(stack=request.stack))
        stack = view.stack(request.stack)
        if not CHOOSES_REPOSITORY.holds(stack.kind):
            raise Invalid(
                f"stack {request.stack} is a preview: connect {stack.owner} with --previews instead"
            )
        if request.settings.privileged:
            access.need("admin", "give a repository access to the nodes")
        previous = stack.repository
        stored = inputs_of(view, self.factory, request.stack)
        recorded = authors.recorded(view, request.stack)
        if previous and _chooses_files(request, previous):
            kept = replace(stored, logins=authors.own_logins(recorded, access, stored))
            stored, recorded = kept, authors.without(recorded, stored.names() - kept.names())
        if previous:
            recorded = authors.without(recorded, [f"git secret {previous.settings.secret}"])
        given = request.inputs.names() | {"git connection"}
        given |= {f"git secret {name}" for name in [request.settings.secret] if name}
        inputs = _merged(stored, request.inputs)
        _check_size(inputs)
        source = GitSource(
            id=request.stack,
            settings=request.settings,
            author=access.name,
            author_id=access.user_id,
            inputs=self.factory.seal(to_bytes(inputs)),
            # A repository that is renamed or moved keeps its webhooks, so a new URL keeps the key.
            webhook_key=previous.webhook_key if previous else self._new_key(),
            requested=True,
            cancellations=previous.cancellations + 1 if previous else 0,  # ends the build of an older commit
            accepted_risks=request.accepted_risks,
            authors=authors.credited(recorded, access, request.stack, given),
        )
        if previous and request.keeps_commit:
            source = _with_running_commit(source, previous, view)
        if previous is None or previous.settings.url != request.settings.url:
            return source
        return replace(
            source,
            host_keys=previous.host_keys,
            broken=previous.broken,
            warnings=previous.warnings,
            phrases=previous.phrases,
        )

    def _new_key(self) -> bytes:
        return self.factory.seal(secrets.token_hex(32).encode())

    def _own_source(self, tx: Transaction, stack: str, peer: Peer) -> GitSource:
        access_of(tx.view, peer, tx.now).authorize_stack(tx.view, DeployRequest(stack=stack))
        source = tx.view.stack(stack).repository
        if source is None and (owner := tx.view.get(StackPreviews, previewed_name(stack))):
            raise NotFound(
                t"{stack} is not the preview of a branch: see `pyswarm preview ls {owner.id}`. A branch whose preview "
                t"was removed gets a new one with its next push"
            )
        if source is None:
            raise NotFound(
                f"stack {stack} has no repository: connect one with `pyswarm stack deploy --git URL --follow {stack}`"
            )
        return source

    async def change(self, request: ChangeGitRequest, peer: Peer) -> Empty:
        await self.controller.submit(lambda tx: self.stage_change(tx, request, peer))
        self.follower.check_soon(request.stack)
        return Empty()

    def stage_change(self, tx: Transaction, request: ChangeGitRequest, peer: Peer) -> None:
        source = self._own_source(tx, request.stack, peer)
        if request.action == "disconnect":
            variables.detach(tx, self.factory, request.stack)
            tx.delete(source)
            previews.forget_branches(tx, request.stack)
        elif request.action == "deploy":
            _check_commit(tx.view, request)
            user = access_of(tx.view, peer, tx.now).name
            # A running fetch or build may have an older commit, so it ends and the request gets its own.
            tx.put(
                replace(
                    sources.idle(source),
                    cancellations=source.cancellations + 1,
                    requested=True,
                    requested_by=user,
                    requested_commit=request.commit,
                    keeps_commit=request.keeps_commit and _runs_commit(tx.view, request.stack),
                    keep_changes=request.keep_changes,
                    accepted_risks=request.accepted_risks,
                    trouble="",
                )
            )
        elif not CHOOSES_REPOSITORY.holds(tx.view.stack(request.stack).kind):
            raise Invalid(
                f"a preview follows its branch for as long as --previews of stack {source.preview_of} matches it"
            )
        elif not source.settings.follow:
            raise Invalid(
                f"stack {request.stack} does not follow its repository (new commits are not deployed "
                "automatically): deploy it with --follow"
            )
        elif request.action == "pause":
            tx.put(replace(sources.idle(source), paused=True))
        else:
            tx.put(replace(source, paused=False))

    async def webhook_key(self, request: GitWebhookKeyRequest, peer: Peer) -> GitWebhookKeyResponse:
        def read_or_rotate(tx: Transaction) -> bytes:
            source = self._own_source(tx, request.stack, peer)
            if request.rotate:
                tx.put(source := replace(source, webhook_key=self._new_key()))
            return source.webhook_key

        sealed = await self.controller.submit(read_or_rotate)
        return GitWebhookKeyResponse(key=self.factory.unseal(sealed).decode())

    async def webhook(self, request: GitWebhookRequest, peer: Peer) -> Empty:
        """Verify a webhook's signature and poll the repository now. The payload is ignored, so a replayed request
        cannot choose what is deployed."""
        source = await self.controller.read(lambda view: view.stack(request.stack).repository)
        if source is None or not _signed(request, self.factory.unseal(source.webhook_key)):
            raise PermissionDenied(
                "the webhook's signature is wrong, or this stack has no repository: sign the request with the "
                "secret that `pyswarm stack git webhook STACK` prints"
            )
        if await self.controller.read(lambda view: rehearsal.is_rehearsal(view.cluster)):
            raise Conflict(rehearsal.WARNING)
        self.follower.check_soon(request.stack)
        return Empty()


def _check(request: ConnectGitRequest) -> None:
    variables.check_stack_name(request.stack)
    check_settings(request.settings)


def _check_commit(view: View, request: ChangeGitRequest) -> None:
    if request.commit and not COMMIT.fullmatch(request.commit):
        raise Invalid(f"{request.commit[:80]!r} is not the full id of a commit")
    if request.keeps_commit and repositories.runs_other_files(view.revisions(request.stack)):
        raise Invalid(
            t"stack {request.stack} runs files that are not from its repository: deploy them again, or replace them "
            t"with `pyswarm stack git deploy {request.stack}`"
        )


def _describe_request(source: GitSource) -> object:
    return source.settings, source.author_id, source.paused, source.keeps_commit, source.keep_changes


def _runs_commit(view: View, stack: str) -> bool:
    return bool(repositories.running_commit(view.revisions(stack)))


def _with_running_commit(source: GitSource, previous: GitSource, view: View) -> GitSource:
    """Return a connection with new settings that holds back the same commits as the `previous` one."""
    history, old, new = view.revisions(source.id), previous.settings, source.settings
    # A new URL may be that of the same repository, after a move.
    is_same_branch = new.ref == old.ref and (
        new.url == old.url or repositories.holds_back_commit(previous, history)
    )
    runs_other_files = repositories.runs_other_files(history)
    if not is_same_branch or not (runs_other_files or _runs_commit(view, source.id)):
        return source
    return replace(
        source,
        requested=not runs_other_files,
        keeps_commit=not runs_other_files,
        keep_changes=not runs_other_files,
        paused=previous.paused and new.follow,
        commit=previous.commit,
        revision=previous.revision,
        failure=previous.failure,
        refused_risks=previous.refused_risks,
        broken=previous.broken,
    )


def _chooses_files(request: ConnectGitRequest, previous: GitSource) -> bool:
    """Return whether the request changes which files are deployed. An env file can stand in for a Compose file."""
    old, new = ((s.url, s.ref, s.path, s.files, s.profiles) for s in (previous.settings, request.settings))
    return old != new or bool(request.inputs.env_files)


def _merged(stored: GitInputs, given: GitInputs) -> GitInputs:
    """Return the stored inputs, with each given variable, login and file in place of the one of that name."""
    files = {file.name: file for file in (*stored.env_files, *given.env_files)}
    kept_files = set(stored.variable_files) - {file.name for file in given.env_files}
    return replace(
        variables.with_values(stored, given.variables),
        logins={**stored.logins, **given.logins},
        env_files=tuple(files.values()),
        variable_files=tuple(sorted({*kept_files, *given.variable_files})),
    )


def _check_size(inputs: GitInputs) -> None:
    if (
        sum(len("".join(entry).encode()) for entry in (*inputs.variables.items(), *inputs.logins.items()))
        > MAX_INPUTS
    ):
        raise Invalid(
            f"the variables and registry logins exceed {MAX_INPUTS >> 10} KiB: use secrets for large values"
        )
    if sum(len(to_bytes(file)) for file in inputs.env_files) > MAX_INPUTS:
        raise Invalid(f"the environment files exceed {MAX_INPUTS >> 10} KiB: use secrets for large values")


def _signed(request: GitWebhookRequest, key: bytes) -> bool:
    """Return whether the request has the key, or a signature of its body. Gitea and Forgejo sign only the `payload`
    field of a form."""
    contents = [request.body]
    if request.body.startswith(b"payload="):
        # Anyone can send this body, and `unquote_to_bytes` would block the leader on one that is full of escapes.
        # Quoted-printable has the same escapes with `=` for `%`, and its decoder is written in C.
        field = request.body.removeprefix(b"payload=")
        contents.append(binascii.a2b_qp(field.replace(b"+", b" ").replace(b"%", b"=")))
    signatures = (f"sha256={hmac.new(key, content, 'sha256').hexdigest()}" for content in contents)
    return hmac.compare_digest(request.token.encode(), key) or any(
        hmac.compare_digest(request.signature.encode(), signature.encode()) for signature in signatures
    )
