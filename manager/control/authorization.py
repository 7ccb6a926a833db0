"""Authorization: enforces role-based access control in front of the leader's Control service. Users may call only the
methods that their role allows, and their open streams are closed as soon as their role changes. Administrators are not
checked. Only unary calls write, and their writes are attributed to the caller here, not in each handler."""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterable, Sequence
from contextlib import aclosing, contextmanager
from dataclasses import replace
from typing import Any

from manager import query
from manager.auth import command_permissions, counts, deployers
from manager.auth.rbac import Access, access_of
from manager.auth.visibility import filter_error, filter_response
from manager.auth.withholding import Withholding
from manager.core.controller import Controller, requested_by
from manager.core.state import Changed, View
from pyswarm.api import ExecInputMessage, NodeCommand, methods
from pyswarm.api.methods import AnyMethod, Duplex, ServerStream, Unary
from pyswarm.errors import Conflict, PermissionDenied, PyswarmError
from pyswarm.identity.mentions import display_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, StackOrder, Task
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import until_cut
from pyswarm.transport.rpc import Peer, Servicer

log = logging.getLogger(__name__)

_SESSION_METHODS = (methods.SIGN_IN, methods.FINISH_SSO, methods.SIGN_OUT, methods.RENEW_SESSION)
"""Sessions have no events. They are in the cluster's record, so their users would be named for other changes to it."""
MAX_STREAMS = 5_000
"""The most streams, such as logs, events and exec, that one user may have open on all connections together."""


class Authorizer:
    """Wraps the Control service, and checks that the user's role allows each method call. Access to individual objects
    is checked by the Control service itself."""

    def __init__(
        self, control: Servicer, controller: Controller, clock: Clock, withholding: Withholding
    ) -> None:
        self._control = control
        self._withholding = withholding
        self._controller = controller
        self._clock = clock
        self._streams: dict[tuple[Peer, Access], set[asyncio.Task[None]]] = {}
        self._stream_counts = Counter[str]()
        controller.observe(self._observe)

    async def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> ResponseT:
        access = await self._admit(method, request, peer) if peer.role == "user" else Access(name=peer.by)
        author = "" if method in _SESSION_METHODS else access.name
        with requested_by(author), self._filtering_errors(access):
            response = await self._control.unary(method, request, self._acting(access, method, request, peer))
        return self._for_reader(access, request, response)

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        return self._admitted_stream(
            method, request, peer, lambda acting: self._control.stream(method, request, acting)
        )

    def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT], peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        received: list[RequestT] = []  # gets the first message, which says what is requested
        authorized = self._authorized_stream(requests, received, peer) if peer.role == "user" else requests
        return self._admitted_stream(
            method, received, peer, lambda _: self._control.duplex(method, authorized, peer)
        )

    async def _admitted_stream[ResponseT](
        self,
        method: AnyMethod,
        request: object,
        peer: Peer,
        open_stream: Callable[[Peer], AsyncGenerator[ResponseT]],
    ) -> AsyncGenerator[ResponseT]:
        if peer.role == "user":
            access = await self._admit(method, request, peer)
            stream = open_stream(self._acting(access, method, request, peer))
            messages = self._while_allowed(stream, request, peer, access)
        else:
            messages = open_stream(peer)
        async with aclosing(messages):
            async for message in messages:
                yield message

    def _acting(self, access: Access, method: AnyMethod, request: object, peer: Peer) -> Peer:
        """Return the caller as the handler gets her."""
        view = self._controller.state.view
        if not access.everything and deployers.is_deploying(view, access, method, request):
            return replace(peer, is_deploying=True)
        return peer

    def _for_reader[ResponseT](self, access: Access, request: object, reply: ResponseT) -> ResponseT:
        """Return a response or a stream's item as the caller may read it. All of them pass here."""
        view = self._controller.state.view
        return self._withholding.reply(access, view, request, filter_response(access, view, reply))

    @contextmanager
    def _filtering_errors(self, access: Access) -> Generator[None]:
        try:
            yield
        except PyswarmError as error:
            filtered = filter_error(access, self._controller.state.view, error)
            if filtered is error:
                raise
            raise filtered from None

    async def _admit(self, method: AnyMethod, request: object, peer: Peer) -> Access:
        access = await self._controller.read(
            lambda view: access_of(view, peer, self._clock.now(), allow_idle=method.user_role == "guest")
        )
        try:
            if method.user_role != "guest":
                access.need(method.user_role, "do this")
        except PermissionDenied as error:
            log.warning("refused the API request %s: %s", method.name, error)
            raise
        if not access.everything:
            await self._controller.read(lambda view: counts.check_request(view, request, access.sees))
        return access

    async def _authorized_stream(
        self, messages: AsyncIterator[Any], received: list[Any], peer: Peer
    ) -> AsyncGenerator[Any]:
        """Authorize the first message of an exec or node command stream, then pass all messages on. `Any` is
        the request of either method."""
        first = await anext(messages, None)
        if first is None:
            return
        received.append(first)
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
            if deployers.is_deploying(view, access, methods.COMMAND, first):
                access = access.for_deploying()
            return command_permissions.authorize(access, view, first)
        if first.start is None:
            return first
        task = query.find(view, "task", first.start.task, access.sees)
        access.authorize_data(stack_of(task))
        if not isinstance(task, Task) or not command_permissions.may_enter(access, view, task):
            raise PermissionDenied(
                f"{access.name} may not exec in or attach to {display_name(task)}: this requires the "
                "operator role for its stack, "
                "or the admin role if the container has privileges on its node or a reserved secret or host"
            )
        if first.start.privileged:
            access.need("admin", "run a privileged command")
        return replace(first, start=replace(first.start, task=task.id))

    # -------------------------------------------------------------- permission changes during a stream

    async def _while_allowed[ResponseT](
        self, stream: AsyncGenerator[ResponseT], request: object, peer: Peer, access: Access
    ) -> AsyncGenerator[ResponseT]:
        if self._stream_counts[access.user_id] >= MAX_STREAMS:
            raise Conflict(f"{access.name} already has {MAX_STREAMS:,} open streams: close some of them")
        self._stream_counts[access.user_id] += 1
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
            with self._filtering_errors(access):
                async with aclosing(until_cut(stream, tasks, _access_changed_error)) as messages:
                    async for message in messages:
                        # A role for one stack also covers the previews that were opened since the stream began.
                        reader = access if access.may("operator") else self._current_access(peer) or access
                        yield self._for_reader(reader, request, message)
        finally:
            self._stream_counts -= Counter([access.user_id])
            if end is not None:
                end.cancel()
            if not tasks:
                self._streams.pop((peer, access), None)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        affects_users, closes = any(map(_affects_users, changes)), any(map(_closes_stack, changes))
        for (peer, access), tasks in self._streams.items() if affects_users or closes else ():
            current = self._current_access(peer)
            if current is None or current.withheld - access.withheld or (affects_users and current != access):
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


def _closes_stack(changed: Changed) -> bool:
    before, after = changed.of(StackOrder)
    return after is not None and after.copy.is_closed and (before is None or before.copy != after.copy)
