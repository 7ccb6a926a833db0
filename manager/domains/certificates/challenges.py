"""Proves control of a name to an ACME CA: with an HTTP challenge (HTTP-01), which the nodes' proxies answer, or a
DNS challenge (DNS-01), which needs the DNS provider or the user's command.
A wildcard certificate needs the DNS challenge."""

import asyncio
import logging
import socket
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Literal

from manager.core.controller import Controller
from manager.core.state import View
from manager.domains.certificates.schedule import AttemptFailed
from manager.domains.dns_records.challenges import ChallengeRecords, NotPublished
from manager.domains.routing.dns_names import is_public
from manager.domains.routing.targets import proxy_nodes
from manager.networks.members import serves_ingress
from pyswarm.host.subprocesses import spawn
from pyswarm.objects import DnsAddress, ProxyReport
from pyswarm.plumbing import printable
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.domains.dns_settings import zone_of
from pyswarm.rules.domains.syntax import HTTP_PORT
from pyswarm.specs import AcmeSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
lazy from manager.domains.dns_records.process import name_servers

log = logging.getLogger(__name__)

ChallengeKind = Literal["http-01", "dns-01"]
PROXY_WAIT = 20.0
"""Seconds to wait for all proxies to answer a challenge. After that, the order continues if at least one does."""
DNS_COMMAND_TIMEOUT = 300.0
_POLL = 0.1
_MAX_TEXT = 300


@dataclass(frozen=True, slots=True)
class Challenge:
    url: str
    token: str
    answer: str
    """The body of the HTTP response, or the value of the TXT record."""


def one_line(text: str) -> str:
    """Return another program's text as one short line without control characters."""
    return printable.one_line(text)[:_MAX_TEXT]


def kind_for(view: View, host: str) -> ChallengeKind:
    """Choose the ACME challenge type for a host. Raises AttemptFailed for a wildcard whose TXT record cannot be set."""
    acme, dns = view.settings.acme, view.settings.dns
    in_zone, wildcard = bool(zone_of(dns, host)), host.startswith("*.")
    if not (in_zone or acme.dns_command):
        if wildcard:
            raise AttemptFailed(reason(Code.WILDCARD_NEEDS_DNS))
        return "http-01"
    unreachable = in_zone and not any(is_public(address.id) for address in view.all(DnsAddress))
    return "dns-01" if wildcard or acme.dns_always or unreachable else "http-01"


# ---------------------------------------------------------------------------------------------- HTTP-01


async def until_served(
    controller: Controller, reports: Mapping[str, ProxyReport], tokens: Collection[str]
) -> None:
    """Wait until the reverse proxies serve the HTTP-01 challenges with these tokens.

    The CA may connect to any node, so this waits for all working proxies, for up to `PROXY_WAIT` seconds. It then
    succeeds if at least one proxy serves the challenges, and raises AttemptFailed otherwise."""

    def serves(node_id: str) -> bool:
        return node_id in reports and set(tokens) <= set(reports[node_id].challenges)

    def settled(view: View) -> bool:
        nodes = [node.id for node in proxy_nodes(view)]
        return bool(nodes) and all(serves(id) or (id in reports and _no_http(reports[id])) for id in nodes)

    async def poll() -> None:
        while not await controller.read(settled):  # noqa: ASYNC110 - reports are not commits, so nothing signals them
            await asyncio.sleep(_POLL)

    await within(PROXY_WAIT, poll())
    proxies = await controller.read(
        lambda view: [id for id in reports if serves_ingress(view, view.node(id))]
    )
    if not any(map(serves, proxies)):
        problem = next((each for id in proxies if id in reports for each in reports[id].problems), None)
        raise AttemptFailed(reason(Code.CHALLENGE_NOT_SERVED, problem))


def _no_http(report: ProxyReport) -> bool:
    """Return whether waiting for this proxy is pointless, because it cannot listen on port 80."""
    return any(
        each.code == Code.PROXY_NOT_INSTALLED
        or (each.code == Code.PROXY_PORT_HELD and each.argument("port") == str(HTTP_PORT))
        for each in report.problems
    )


async def resolve(host: str) -> list[str]:
    """Return the host's addresses from this manager's resolver, or else from its name servers; [] if it has none."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        if error.errno not in (socket.EAI_NONAME, socket.EAI_NODATA):
            return []
        # A resolver may repeat "no such name" for an hour after the record was added (RFC 2308). A CA does not.
        return await asyncio.to_thread(_ask_name_servers, host)
    return sorted({str(each[4][0]) for each in found})


def _ask_name_servers(host: str) -> list[str]:
    return sorted(set(name_servers.find_addresses(host)))


# ---------------------------------------------------------------------------------------------- DNS-01


@asynccontextmanager
async def published(
    settings: AcmeSettings,
    provider: ChallengeRecords,
    host: str,
    values: Sequence[str],
    *,
    urgent: bool = False,
) -> AsyncGenerator[None]:
    """Publish the TXT records of the host's DNS-01 challenges while the block runs."""
    name = f"_acme-challenge.{host.removeprefix('*.')}"
    try:
        if command := settings.dns_command:
            records = provider.cleaning_up(lambda: _clean_up(command, f"{name}.", values))
        else:
            records = provider.published(name, values, must_see=not settings.dns_wait, urgent=urgent)
        async with records:
            for value in values if command else ():
                await _run(command, "present", f"{name}.", value)
            await asyncio.sleep(settings.dns_wait)
            yield
    except NotPublished as error:
        raise AttemptFailed(error.reason) from None


async def _clean_up(command: str, name: str, values: Sequence[str]) -> None:
    for value in values:
        try:
            await _run(command, "cleanup", name, value)
        except AttemptFailed as failure:
            log.warning("could not remove the ACME challenge's TXT record %s: %s", name, failure)


async def _run(command: str, *arguments: str) -> None:
    def failure(detail: str) -> AttemptFailed:
        return AttemptFailed(reason(Code.DNS_COMMAND_FAILED, command=command, detail=one_line(detail)))

    try:
        async with (
            asyncio.timeout(DNS_COMMAND_TIMEOUT),
            spawn(command, *arguments, stdout=asyncio.subprocess.DEVNULL, group=True) as process,
        ):
            _, output = await process.communicate()
    except TimeoutError:
        raise failure(f"it did not finish in {DNS_COMMAND_TIMEOUT:.0f} s") from None
    except OSError as error:
        raise failure(error.strerror or str(error)) from None
    if process.returncode:
        last = output.decode(errors="replace").strip().splitlines()[-1:]
        raise failure(": ".join((f"exit code {process.returncode}", *last)))
