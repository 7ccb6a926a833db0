"""Visitors who use the apps all the time, and note what they get."""

import asyncio
import itertools
import socket
import ssl
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

PATIENCE = 20
"""Seconds that a visitor waits for an answer."""


class VisitFailed(Exception):
    pass


class MaintenancePage(VisitFailed):
    pass


FAILURES = (VisitFailed, aiohttp.ClientError, OSError)


@dataclass(frozen=True)
class Visit:
    started: float
    ended: float
    error: str | None

    @property
    def got_maintenance_page(self) -> bool:
        return str(self.error).startswith(MaintenancePage.__name__)


@dataclass
class Visitor:
    """Repeats one request, with a pause after each."""

    name: str
    request: Callable[[], Awaitable[object]]
    needs: Sequence[str]
    """The services with data that the request needs. It may fail while one of them restarts."""
    pause: float
    visits: list[Visit] = field(default_factory=list)

    async def run(self) -> None:
        while True:
            await self.visit()
            await asyncio.sleep(self.pause)

    async def visit(self) -> None:
        started, error = time.time(), None
        try:
            async with asyncio.timeout(PATIENCE):
                await self.request()
        except FAILURES as failure:
            error = f"{type(failure).__name__}: {failure}"
        self.visits.append(Visit(started, time.time(), error))

    def take_visits(self) -> list[Visit]:
        """Return the visits since the last call, so that each belongs to one routine."""
        taken = self.visits[:]
        del self.visits[: len(taken)]
        return taken

    def is_served_since(self, moment: float) -> bool:
        """Return whether the last visits succeeded, and the very last began after the moment."""
        last = self.visits[-6:]
        return bool(last) and last[-1].started > moment and not any(visit.error for visit in last)


class Crowd(Visitor):
    """Visitors who keep arriving while earlier ones wait, as at a public site. Visits are noted as they end."""

    async def run(self) -> None:
        async with asyncio.TaskGroup() as visits:
            while True:
                visits.create_task(self.visit())
                await asyncio.sleep(self.pause)


def longest_outage(visits: Sequence[Visit]) -> float:
    """Return the longest time from a request to the next good answer. A request that a proxy holds counts too."""
    longest, waiting_since = 0.0, None
    for visit in visits:
        if waiting_since is None:
            waiting_since = visit.started
        longest = max(longest, visit.ended - waiting_since)
        if not visit.error:
            waiting_since = None
    return longest


class Records(AbstractResolver):
    """The A records of every domain. Each answer starts with the next address, as in round-robin DNS."""

    def __init__(self) -> None:
        self.addresses: list[str] = []
        self._turns = itertools.count()

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        first = next(self._turns) % len(self.addresses)
        return [
            ResolveResult(hostname=host, host=address, port=port, family=socket.AF_INET, proto=0, flags=0)
            for address in self.addresses[first:] + self.addresses[:first]
        ]

    async def close(self) -> None:
        pass


class Browser:
    """Sends the visitors' requests from a thread of its own, each on a new connection.

    Like a real browser, it tries a domain's next address when one does not connect. It never repeats a request."""

    def __init__(self) -> None:
        self.records = Records()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self.session = self.call(self._open())

    async def _open(self) -> aiohttp.ClientSession:
        connector = aiohttp.TCPConnector(
            resolver=self.records, use_dns_cache=False, force_close=True, ssl=self.tls
        )
        return aiohttp.ClientSession(connector=connector, middlewares=[_without_retries])

    def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result()

    async def fetch(self, url: str, data: object = None) -> str:
        """Return the body of a GET, or with `data` of a POST."""
        async with self.session.request("GET" if data is None else "POST", url, data=data) as response:
            body = await response.text()
            if response.status == 503 and "Retry-After" in response.headers:
                raise MaintenancePage(url)
            if not response.ok:
                raise VisitFailed(f"{response.status} for {url}")
            return body

    async def _close(self) -> None:
        await self.session.close()
        # aiohttp forgets a TLS connection that still awaits its peer's goodbye, which would then outlive the loop.
        for transport in list(self.loop._transports.values()):
            transport.abort()
        await asyncio.sleep(0)

    def close(self) -> None:
        self.call(self._close())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()


async def _without_retries(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """aiohttp repeats a GET after these errors, which would hide them."""
    try:
        return await send(request)
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise VisitFailed(f"{error} for {request.url}") from error
