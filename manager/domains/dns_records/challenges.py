"""Publishes the TXT records of DNS-01 challenges through the DNS provider, and waits for the zone's name servers."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Literal

from manager.core.controller import Controller
from manager.core.state import View
from manager.domains.dns_records import provider, status
from manager.domains.dns_records.neighbours import RecordsLost, list_again
from manager.domains.dns_records.provider import Account, Connect, Provider, ProviderError
from manager.domains.dns_records.steps import challenge_obstacle
from manager.domains.dns_records.zone import Change, Record
from manager.domains.routing.dns_names import is_public
from pyswarm.errors import PyswarmError
from pyswarm.objects import DnsName, Reason
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.domains.dns_providers import stop_reason
from pyswarm.rules.domains.dns_settings import zone_of
from pyswarm.rules.domains.dns_status import record_type
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

log = logging.getLogger(__name__)

RECORDS_WAIT, POLL, MAX_POLL = 60.0, 1.0, 30.0
PROPAGATION_TIMEOUT, SLOW_PROPAGATION_TIMEOUT = 300.0, 3600.0
_PROMPT = ("cloudflare", "ddns", "hetzner", "powerdns", "route53")
"""The providers that get the shorter timeout. Others may update their name servers only a few times an hour."""


class NotPublished(PyswarmError):
    def __init__(self, why: Reason) -> None:
        super().__init__(why.text)
        self.reason = why


@dataclass(eq=False)
class ChallengeRecords:
    controller: Controller
    unseal: Callable[[bytes], bytes]
    connect: Connect = provider.connect
    _writing: asyncio.Lock = field(init=False, default_factory=asyncio.Lock)
    """A name and its wildcard share a record set, which some providers can only replace as a whole."""
    stopping: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    """Set when this manager stops leading."""

    @asynccontextmanager
    async def cleaning_up(self, remove: Callable[[], Awaitable[None]]) -> AsyncGenerator[None]:
        """Remove a challenge's records however the block ends, unless the next leader may be continuing the order."""
        try:
            yield
        finally:
            try:
                if not self.stopping.is_set():
                    await remove()
            except asyncio.CancelledError:
                if not self.stopping.is_set():  # the order was dropped during the removal
                    await remove()
                raise

    @asynccontextmanager
    async def published(
        self, name: str, values: Sequence[str], *, must_see: bool, urgent: bool = False
    ) -> AsyncGenerator[None]:
        """Publish TXT records while the block runs. Raises NotPublished; with `must_see`, also if no name server can be
        reached. The same account removes the records, even if the settings have changed since."""
        records = [Record(name, "TXT", value) for value in values]
        account = await self.controller.read(lambda view: Account.of(view, self.unseal))
        async with self.cleaning_up(lambda: self._remove(account, name, records)):
            async with self._session(account, name) as (session, zone):
                await self._write(session, zone, "create", records, urgent=urgent)
                seconds = await self.controller.read(_propagation_timeout)
                seen = await _until_served(
                    session, zone, name, "TXT", lambda found: {*values} <= {*found}, seconds
                )
            if must_see and not seen:
                raise NotPublished(reason(Code.DNS_SERVERS_UNREACHABLE, zone=zone))
            yield

    async def wait_for_addresses(self, host: str) -> None:
        """Wait until the name servers answer for a host that is getting public records. A CA or resolver that asks
        earlier caches their absence, or the addresses that they replace."""
        if host.startswith("*."):
            return
        await within(RECORDS_WAIT, self.controller.until(lambda view: not _is_pending(view, host)))
        name = await self.controller.read(lambda view: view.get(DnsName, host))
        if name is None or not any(map(is_public, name.published)):
            return

        def leads_here(found: Collection[str]) -> bool:
            # Without a TTL of its own, a name may be behind the provider's proxy, whose addresses are served instead.
            return bool({*found} & {*name.published} if name.ttl else found)

        account = await self.controller.read(lambda view: Account.of(view, self.unseal))
        with suppress(NotPublished):  # the challenge then shows whether it matters
            async with self._session(account, name.id) as (session, zone):
                await session.list(zone)
                seconds = await self.controller.read(_propagation_timeout)
                await _until_served(
                    session, zone, name.id, record_type(name.published[0]), leads_here, seconds
                )

    @asynccontextmanager
    async def _session(self, account: Account | None, name: str) -> AsyncGenerator[tuple[Provider, str]]:
        if account is None or not (zone := zone_of(account.settings, name)):
            raise NotPublished(reason(Code.WILDCARD_NEEDS_DNS))
        try:
            async with self.connect(account) as session:
                yield session, zone
        except ProviderError as error:
            raise NotPublished(error.reason(zone)) from None
        except RecordsLost as loss:
            await self.controller.submit(loss.stop_writes)
            raise NotPublished(loss.reason) from None

    async def _write(
        self,
        session: Provider,
        zone: str,
        action: Literal["create", "delete"],
        records: Sequence[Record],
        *,
        urgent: bool = False,
    ) -> None:
        async with self._writing:
            if stop := await self.controller.read(lambda view: stop_reason(view.cluster, challenges=True)):
                raise NotPublished(stop)
            listing = await session.list(zone)
            for record in records:
                if action == "create" and (
                    obstacle := challenge_obstacle(record.name, listing, urgent=urgent)
                ):
                    raise NotPublished(obstacle)
                if (record in listing.at(record.name)) != (action == "create"):
                    await session.apply(zone, Change(action, record))
                    listing = await list_again(session, listing)

    async def _remove(self, account: Account | None, name: str, records: Sequence[Record]) -> None:
        try:
            async with self._session(account, name) as (session, zone):
                await self._write(session, zone, "delete", records)
        except NotPublished as error:
            log.warning("could not remove the ACME challenge's TXT record %s: %s", name, error)


def _is_pending(view: View, host: str) -> bool:
    name = view.get(DnsName, host)
    finding = status.finding(view, name) if name is not None else None
    return finding is not None and finding[0] == "pending"


def _propagation_timeout(view: View) -> float:
    prompt = view.settings.dns is not None and view.settings.dns.provider in _PROMPT
    return (PROPAGATION_TIMEOUT if prompt else SLOW_PROPAGATION_TIMEOUT) + view.settings.acme.dns_wait


async def _until_served(
    session: Provider,
    zone: str,
    name: str,
    type: str,
    complete: Callable[[Collection[str]], bool],
    seconds: float,
) -> bool:
    """Wait until every name server that answers has the records. Returns False if none answers."""
    now = asyncio.get_running_loop().time
    deadline, pause = now() + seconds, POLL
    answers: dict[str, Collection[str]] = {}
    while True:
        answers |= await session.served(zone, name, type)  # a server that is behind may miss a query
        if not (behind := sorted(server for server, found in answers.items() if not complete(found))):
            return bool(answers)
        if now() >= deadline:
            raise NotPublished(reason(Code.DNS_NOT_PROPAGATED, host=name, servers=", ".join(behind)))
        await asyncio.sleep(pause)
        pause = min(pause * 1.1, MAX_POLL)
