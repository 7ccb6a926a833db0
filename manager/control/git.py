"""The Control service's methods for stacks that are deployed from git."""

from __future__ import annotations

import hmac
import re
import secrets
from contextlib import suppress
from dataclasses import dataclass, replace

from manager.control.auth.rbac import access_of
from manager.control.stacks import Builder
from manager.controller import Controller
from manager.git import sources
from manager.git.follower import GitFollower
from manager.git.remote import GitFailed
from manager.planner import Transaction
from manager.state import View
from pyswarm.api import (
    ChangeGitRequest,
    ConnectGitRequest,
    DeployRequest,
    Empty,
    GitSourcesResponse,
    GitWebhookKeyRequest,
    GitWebhookKeyResponse,
    GitWebhookRequest,
    PlanGitRequest,
    PlanReport,
)
from pyswarm.clock import Clock
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.objects import GitSource
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes
from pyswarm.validation.git import check_settings

MAX_INPUTS = 256 * 1024
STACK_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


@dataclass(frozen=True, slots=True)
class GitService:
    controller: Controller
    builder: Builder
    clock: Clock
    follower: GitFollower

    async def sources(self, request: Empty, peer: Peer) -> GitSourcesResponse:
        def read(view: View) -> GitSourcesResponse:
            access = access_of(view, peer, self.clock.now())
            seen = sorted(filter(access.sees, view.all(GitSource)), key=lambda each: each.id)
            hidden = (replace(each, inputs=b"", webhook_key=b"", attempt="") for each in seen)
            return GitSourcesResponse(sources=tuple(hidden))

        return await self.controller.read_latest(read)

    async def connect(self, request: ConnectGitRequest, peer: Peer) -> Empty:
        """Connect a stack to a repository. Raises Invalid if the leader cannot read it with these settings."""
        _check(request)
        source = await self.controller.read_latest(lambda view: self._new_source(view, request, peer))
        try:
            async with self.follower.opened(source) as repository:
                await repository.head()
                source = replace(source, host_keys=repository.host_keys)
        except GitFailed as error:
            raise Invalid(str(error)) from None
        await self.controller.submit(lambda tx: tx.put(source))
        self.follower.check_soon(request.stack)
        return Empty()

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
                sources.credentials(view, self.builder, source, now)
                return source
        return self._new_source(view, request, peer)

    def _new_source(self, view: View, request: ConnectGitRequest, peer: Peer) -> GitSource:
        access = access_of(view, peer, self.clock.now())
        access.authorize_stack(view, DeployRequest(stack=request.stack))
        if request.settings.privileged:
            access.need("admin", "give a repository access to the nodes")
        source = GitSource(
            id=request.stack,
            settings=request.settings,
            author=access.name,
            author_id=access.user_id,
            inputs=self.builder.seal(to_bytes(request.inputs)),
            webhook_key=self._new_key(),
            requested=True,
        )
        previous = view.get(GitSource, request.stack)
        if previous is None or previous.settings.url != request.settings.url:
            return source
        return replace(
            source, webhook_key=previous.webhook_key, host_keys=previous.host_keys, broken=previous.broken
        )

    def _new_key(self) -> bytes:
        return self.builder.seal(secrets.token_hex(32).encode())

    def _own_source(self, tx: Transaction, stack: str, peer: Peer) -> GitSource:
        access_of(tx.view, peer, tx.now).authorize_stack(tx.view, DeployRequest(stack=stack))
        source = tx.view.get(GitSource, stack)
        if source is None:
            raise NotFound(
                f"stack {stack} has no repository: connect one with `pyswarm stack deploy --git URL --follow {stack}`"
            )
        return source

    async def change(self, request: ChangeGitRequest, peer: Peer) -> Empty:
        def write(tx: Transaction) -> None:
            source = self._own_source(tx, request.stack, peer)
            if request.action == "disconnect":
                tx.delete(source)
            elif request.action == "deploy":
                tx.put(replace(source, requested=True, trouble=""))
            elif not source.settings.follow:
                raise Invalid(
                    f"stack {request.stack} does not follow its repository (new commits are not deployed "
                    "automatically): deploy it with --follow"
                )
            elif request.action == "pause":
                tx.put(replace(sources.idle(source), paused=True))
            else:
                tx.put(replace(source, paused=False))

        await self.controller.submit(write)
        self.follower.check_soon(request.stack)
        return Empty()

    async def webhook_key(self, request: GitWebhookKeyRequest, peer: Peer) -> GitWebhookKeyResponse:
        def read_or_rotate(tx: Transaction) -> bytes:
            source = self._own_source(tx, request.stack, peer)
            if request.rotate:
                tx.put(source := replace(source, webhook_key=self._new_key()))
            return source.webhook_key

        sealed = await self.controller.submit(read_or_rotate)
        return GitWebhookKeyResponse(key=self.builder.unseal(sealed).decode())

    async def webhook(self, request: GitWebhookRequest, peer: Peer) -> Empty:
        """Verify a webhook's signature and poll the repository now. The payload is ignored, so a replayed request
        cannot choose what is deployed."""
        source = await self.controller.read(lambda view: view.get(GitSource, request.stack))
        if source is None or not _signed(request, self.builder.unseal(source.webhook_key)):
            raise PermissionDenied(
                "the webhook's signature is wrong, or this stack has no repository: sign the request with the "
                "secret that `pyswarm stack git webhook STACK` prints"
            )
        self.follower.check_soon(request.stack)
        return Empty()


def _check(request: ConnectGitRequest) -> None:
    if not STACK_NAME.fullmatch(request.stack):
        raise Invalid(f"invalid stack name: {request.stack!r}: use at most 63 letters, digits, - and _")
    check_settings(request.settings)
    if len(to_bytes(replace(request.inputs, env_files=()))) > MAX_INPUTS:
        raise Invalid(
            f"the variables and registry logins exceed {MAX_INPUTS >> 10} KiB: use secrets for large values"
        )
    if sum(len(to_bytes(file)) for file in request.inputs.env_files) > MAX_INPUTS:
        raise Invalid(f"the environment files exceed {MAX_INPUTS >> 10} KiB: use secrets for large values")


def _signed(request: GitWebhookRequest, key: bytes) -> bool:
    signature = "sha256=" + hmac.new(key, request.body, "sha256").hexdigest()
    return hmac.compare_digest(request.signature.encode(), signature.encode()) or hmac.compare_digest(
        request.token.encode(), key
    )
