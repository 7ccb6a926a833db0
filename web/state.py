"""The cluster as it is now, and every change of it, to the pages that are open."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Hashable
from contextlib import aclosing
from typing import cast

from aiohttp import web

from pyswarm.api import EventMessage
from pyswarm.clock import Clock
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import PermissionDenied, Unavailable
from web.auth import Authenticator, SignedInUser
from web.request import Call, Route
from web.watch import INVITED, Watch


class Watches:
    """One stream of events for all who see the same."""

    def __init__(self, auth: Authenticator, clock: Clock) -> None:
        self._auth = auth
        self._clock = clock
        self._watches: dict[Hashable, Watch] = {}

    def of(self, person: SignedInUser) -> Watch:
        key, client = self._auth.view(person)
        if key not in self._watches:
            self._watches = {each: watch for each, watch in self._watches.items() if not watch.idle}
            self._watches[key] = Watch(client, self._clock)
        return self._watches[key]

    async def close(self) -> None:
        for watch in self._watches.values():
            await watch.close()


CHANGED = "what you may see was changed: look again"
AGAIN = 1.0
"""Seconds until the managers are asked again when they do not answer."""
KEY = web.AppKey("watches", Watches)


def invite(app: web.Application, person: SignedInUser) -> None:
    """Have the cluster ready for somebody who was given the page's address just now."""
    app[KEY].of(person).begin(INVITED)


def watching(auth: Authenticator, clock: Clock) -> Callable[[web.Application], AsyncIterator[None]]:
    """For the application's life."""

    async def living(app: web.Application) -> AsyncIterator[None]:
        app[KEY] = watches = Watches(auth, clock)
        yield
        await watches.close()

    return living


async def follow(call: Call) -> web.StreamResponse:
    """For as long as they may see it: the watch is not theirs alone, so the managers cannot end it for one."""
    person = await call.auth.anew(call.person)
    if person is None:
        raise PermissionDenied(CHANGED)
    watch = call.request.app[KEY].of(person)
    async with (
        call.socket() as socket,
        run_concurrently(_changed(call, person)) as (changed,),
        aclosing(watch.messages()) as messages,
    ):
        async for message in messages:
            if changed.done():
                raise PermissionDenied(CHANGED)
            await socket.send_json(message)
    return socket.response


async def _changed(call: Call, person: SignedInUser) -> None:
    """Returns when they may see something else, or nothing: the managers end what they follow themselves then."""
    while True:
        events = cast(
            "AsyncGenerator[EventMessage]", call.client.events([("type", "cluster")], snapshot=True)
        )
        try:
            async with aclosing(events) as changes:
                async for _ in changes:
                    if await call.auth.anew(person) != person:
                        return
        except PermissionDenied:
            return
        except Unavailable:
            await asyncio.sleep(AGAIN)


ROUTES = (Route("GET", "/api/state", follow),)
