"""Tests from the leader whether the proxies answer at the addresses that visitors would use. This finds what no agent
reports: a firewall, a proxy that hangs, and a dead machine before its heartbeats are overdue."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import cache

from manager.core.controller import Controller
from manager.core.state import View
from pyswarm.host.addresses import source_towards
from pyswarm.objects import DnsAddress, DnsName, ProxyReport
from pyswarm.rules.domains.syntax import HEALTH_PATH, HTTP_PORT, HTTPS_PORT

PERIOD, TIMEOUT = 2.0, 3.0
MAX_RATE = 20
"""The most addresses that are probed per second."""
FAILURES = 2
"""The number of failed probes in a row after which an address counts as not answering."""


async def answers(address: str) -> bool:
    """Return whether a proxy answers on one of its ports, or this machine cannot tell, as without IPv6."""
    # A connection's error does not tell a missing route here from a router that reports the address as unreachable.
    return (
        not source_towards([address])
        or await _answers_on(address, HTTP_PORT, None)
        or await _answers_on(address, HTTPS_PORT, _unverified())
    )


async def _answers_on(address: str, port: int, tls: ssl.SSLContext | None) -> bool:
    try:
        async with asyncio.timeout(TIMEOUT / 2):
            reader, writer = await asyncio.open_connection(address, port, ssl=tls)
            try:
                writer.write(f"GET {HEALTH_PATH} HTTP/1.0\r\n\r\n".encode())
                return (await reader.readexactly(len("HTTP/1.1 200"))).endswith(b" 200")
            finally:
                writer.transport.abort()  # close() would wait for a proxy that hangs to end the TLS session
    except OSError, EOFError:
        return False


@cache
def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


@dataclass(eq=False)
class AddressProber:
    controller: Controller
    reports: Mapping[str, ProxyReport]
    results: dict[str, bool]
    """Whether each address answers, for the reconciler. An address is missing until that is known."""
    probe: Callable[[str], Awaitable[bool]] = answers
    _probing: dict[str, asyncio.Task[None]] = field(init=False, default_factory=dict[str, asyncio.Task[None]])

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            while True:
                if not self._probing:
                    await self.controller.until(lambda view: next(view.all(DnsName), None) is not None)
                wanted = await self.controller.read(self._targets)
                for address in self._probing.keys() - wanted:
                    self._probing.pop(address).cancel()
                    self.results.pop(address, None)
                for address in sorted(wanted - self._probing.keys())[:MAX_RATE]:
                    self._probing[address] = group.create_task(self._follow(address))
                await asyncio.sleep(1.0)

    def _targets(self, view: View) -> set[str]:
        """Return the addresses at which a proxy should be running."""
        if all(name.unused_since for name in view.all(DnsName)):
            return set()
        return {
            each.id
            for each in view.all(DnsAddress)
            if each.probed
            and (
                each.id in self._probing
                or each.reason is None
                or self.reports.get(each.node_id, ProxyReport()).routes
            )
        }

    async def _follow(self, address: str) -> None:
        failures = 0
        while True:
            failures = 0 if await self.probe(address) else failures + 1
            if not 0 < failures < FAILURES:
                self.results[address] = not failures
            await asyncio.sleep(max(PERIOD, len(self._probing) / MAX_RATE))
