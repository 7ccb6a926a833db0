"""Authorization: enforces role-based access control in front of the leader's Control service. Users may call only the
methods that their role allows, and their open streams are closed as soon as their role changes. Administrators are not
checked."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Any, cast

from manager import query
from manager.auth import command_permissions
from manager.auth.rbac import REQUIRED_ROLES, Access, access_of
from manager.control.service import Control
from manager.controller import Controller
from manager.state import Changed, View
from pyswarm.api import METHODS, ExecInputMessage, NodeCommand
from pyswarm.api.methods import AnyMethod
from pyswarm.clock import Clock
from pyswarm.concurrency import until_cut
from pyswarm.errors import PermissionDenied, PyswarmError
from pyswarm.objects import Cluster, Task
from pyswarm.transport.rpc import Peer, snake

log = logging.getLogger(__name__)

# `Any`: the requests and responses of every method.


class Guard:
    """Wraps the Control service, and checks that the user's role allows each method call. Access to individual objects
    is checked by the Control service itself."""

    def __init__(self, control: Control, controller: Controller, clock: Clock) -> None:
        self._controller = controller
        self._clock = clock
        self._streams: dict[tuple[Peer, Access], set[asyncio.Task[None]]] = {}
        controller.observe(self._observe)
        for method in METHODS:
            if method.service == "Control":
                handler = getattr(control, snake(method.name))
                make = self._streaming if method.server_stream else self._unary
                setattr(self, snake(method.name), make(method, handler))

    def _unary(
        self, method: AnyMethod, handler: Callable[..., Awaitable[Any]]
    ) -> Callable[..., Awaitable[Any]]:
        async def call(request: Any, peer: Peer) -> Any:
            if peer.role == "user":
                await self._admit(method, peer)
            return await handler(request, peer)

        return call

    def _streaming(
        self, method: AnyMethod, handler: Callable[..., AsyncIterator[Any]]
    ) -> Callable[..., AsyncIterator[Any]]:
        async def call(request: Any, peer: Peer) -> AsyncGenerator[Any, None]:
            if peer.role == "user":
                access = await self._admit(method, peer)
                authorized = self._authorized_stream(request, peer) if method.client_stream else request
                messages = self._while_allowed(
                    cast("AsyncGenerator[Any, None]", handler(authorized, peer)), peer, access
                )
            else:
                messages = cast("AsyncGenerator[Any, None]", handler(request, peer))
            async with aclosing(messages):
                async for message in messages:
                    yield message

        return call

    async def _admit(self, method: AnyMethod, peer: Peer) -> Access:
        access = await self._controller.read(lambda view: access_of(view, peer, self._clock.now()))
        try:
            access.need(REQUIRED_ROLES.get(method.name, "admin"), "do this")
        except PermissionDenied as error:
            log.warning("refused the API request %s: %s", method.name, error)
            raise
        return access

    async def _authorized_stream(self, messages: AsyncIterator[Any], peer: Peer) -> AsyncGenerator[Any, None]:
        """Authorize the first message of an exec or node command stream, then pass all messages on."""
        first = await anext(messages, None)
        if first is None:
            return
        yield await self._controller.read_latest(lambda view: self._authorize_first(view, first, peer))
        async for message in messages:
            yield message

    def _authorize_first(
        self, view: View, first: NodeCommand | ExecInputMessage, peer: Peer
    ) -> NodeCommand | ExecInputMessage:
        """Authorize the first message of an exec or node command stream, and return the message to pass on.

        An exec message may refer to its task by name or id prefix. That reference is replaced by the full id of the
        task that was authorized, so that it cannot resolve to another task later."""
        access = access_of(view, peer, self._clock.now())
        if isinstance(first, NodeCommand):
            return command_permissions.authorize(access, view, first)
        if first.start is None:
            return first
        task = query.find(view, "task", first.start.task, access.sees)
        if not isinstance(task, Task) or not command_permissions.may_enter(access, task):
            raise PermissionDenied(
                f"{access.name} may not exec in or attach to {query.display_name(task)}: this requires the "
                "operator role "
                "for its stack, or the admin role if the container has privileges on its node"
            )
        if first.start.privileged:
            access.need("admin", "run a privileged command")
        return replace(first, start=replace(first.start, task=task.id))

    # -------------------------------------------------------------- permission changes during a stream

    async def _while_allowed(
        self, stream: AsyncGenerator[Any, None], peer: Peer, access: Access
    ) -> AsyncGenerator[Any, None]:
        tasks = self._streams.setdefault((peer, access), set())
        end: asyncio.TimerHandle | None = None

        def cancel_when_session_ends() -> None:
            nonlocal end
            if (current := self._current_access(peer)) is None:
                _cancel(tasks)
            else:  # check again when the session expires, because it may have been renewed
                left = current.until - self._clock.now()
                end = asyncio.get_running_loop().call_later(left, cancel_when_session_ends)

        if access.until:
            end = asyncio.get_running_loop().call_later(0, cancel_when_session_ends)
        try:
            async with aclosing(until_cut(stream, tasks, _access_changed_error)) as messages:
                async for message in messages:
                    yield message
        finally:
            if end is not None:
                end.cancel()
            if not tasks:
                self._streams.pop((peer, access), None)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        if not self._streams or not any(_affects_users(changed) for changed in changes):
            return
        for (peer, access), tasks in self._streams.items():
            if self._current_access(peer) != access:
                _cancel(tasks)

    def _current_access(self, peer: Peer) -> Access | None:
        try:
            return access_of(self._controller.state.view, peer, self._clock.now())
        except PyswarmError:
            return None


def _cancel(tasks: Iterable[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()


def _access_changed_error() -> PermissionDenied:
    return PermissionDenied("your permissions changed while the request was running: try again")


def _affects_users(changed: Changed) -> bool:
    before, after = changed.before, changed.after
    return isinstance(before, Cluster) and isinstance(after, Cluster) and before.users != after.users
