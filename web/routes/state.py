"""Stream the cluster's current state and its changes to open browsers."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Hashable
from contextlib import aclosing
from typing import cast

from aiohttp import web

from pyswarm.api import EventMessage
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import first_result
from pyswarm.rules.domains.addresses import Entrance
from web.auth.authenticator import Authenticator, SignedInUser
from web.request import Call, Route
from web.views.watch import SIGN_IN_TIMEOUT, Watch


class Watches:
    """Shares one event stream among all users who may see the same objects."""

    def __init__(self, auth: Authenticator, clock: Clock, entrance: Entrance) -> None:
        self._entrance = entrance
        self._auth = auth
        self._clock = clock
        self._watches: dict[Hashable, Watch] = {}

    def of(self, user: SignedInUser) -> Watch:
        key, client = self._auth.view(user)
        if key not in self._watches:
            self._watches = {each: watch for each, watch in self._watches.items() if not watch.idle}
            self._watches[key] = Watch(client, self._clock, self._entrance)
        return self._watches[key]

    async def close(self) -> None:
        for watch in self._watches.values():
            await watch.close()


PERMISSIONS_CHANGED = "your permissions have changed; reconnecting"
RETRY_DELAY = 1.0
"""Seconds to wait before retrying when the managers do not answer."""
KEY = web.AppKey("watches", Watches)


def invite(app: web.Application, user: SignedInUser) -> None:
    """Start loading the cluster's state for a user who has just been given a sign-in link."""
    app[KEY].of(user).begin(SIGN_IN_TIMEOUT)


def watching(
    auth: Authenticator, clock: Clock, entrance: Entrance
) -> Callable[[web.Application], AsyncIterator[None]]:
    """Return an aiohttp cleanup context that creates the application's `Watches` (its shared copies of the cluster's
    state) at startup, and closes them at shutdown.
    """

    async def cleanup_context(app: web.Application) -> AsyncIterator[None]:
        app[KEY] = watches = Watches(auth, clock, entrance)
        yield
        await watches.close()

    return cleanup_context


async def follow(call: Call) -> web.StreamResponse:
    """Stream the cluster's state to one browser, and end the stream with an error if the user's permissions change.

    This handler must watch the permissions itself. The state comes from an event stream that the web server shares
    among several users, so the managers cannot end that stream for just one of them.
    """
    user = await call.auth.refresh(call.user)
    if user is None:
        raise PermissionDenied(PERMISSIONS_CHANGED)
    watch = call.request.app[KEY].of(user)

    async def send_state() -> None:
        async with aclosing(watch.messages()) as messages:
            async for message in messages:
                await socket.send_json(message)

    async with call.socket() as socket:
        await first_result(send_state(), _wait_for_permission_change(call, user))
        raise PermissionDenied(PERMISSIONS_CHANGED)
    return socket.response


async def _wait_for_permission_change(call: Call, user: SignedInUser) -> None:
    """Return when the user's permissions change or their session ends. This opens a separate event stream as that user,
    and checks the permissions at each event.
    """
    while True:
        events = cast(
            "AsyncGenerator[EventMessage]", call.client.events([("type", "cluster")], snapshot=True)
        )
        try:
            async with aclosing(events) as changes:
                async for _ in changes:
                    if await call.auth.refresh(user) != user:
                        return
        except PermissionDenied:
            return
        except Unavailable:
            await asyncio.sleep(RETRY_DELAY)


ROUTES = (Route("GET", "/api/state", follow),)
