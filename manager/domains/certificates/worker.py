"""Obtains TLS certificates while this manager is the leader.

The certificate reconciler decides when a certificate is needed, and adds an order to its `Certificate` record. This
module carries out those orders.
"""

import asyncio
import hashlib
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from weakref import WeakValueDictionary

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed
from manager.domains.certificates import challenges, dns, pem, schedule
from manager.domains.certificates.acme_order import AcmeOrder
from manager.domains.certificates.reconciler import is_paused
from manager.domains.certificates.schedule import AttemptFailed, Issued
from manager.domains.dns_records.challenges import ChallengeRecords
from manager.domains.routing.certificate_sources import LETS_ENCRYPT
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.objects import Certificate, CertificateOrder, Cluster, Issuer, ProxyReport, Reason, Secret
from pyswarm.plumbing import user_text
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.domains.descriptions import utc
from pyswarm.specs import AcmeSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import pki
lazy from manager.domains.certificates.acme_client import AcmeClient

log = logging.getLogger(__name__)

STORE_RETRY_DELAY = 1.0
"""Seconds before a job starts again after the store has failed."""
DNS_PERIOD = 10.0
"""Seconds between look-ups of the names whose HTTP challenge has failed."""
DNS_WAIT = 2.0
"""Seconds for which an attempt waits to learn its name's addresses."""
URGENT = 7 * schedule.DAY
"""Seconds before a certificate's expiry from which its renewal matters more than a short gap in DNS."""
_Job = tuple[str, str, float]
"""Identifies one job of the certificate worker, as a tuple of the host name, a digest of the certificate's settings
(`Certificate.inputs`), and the time at which its order was opened. That time is 0 for a job that orders nothing and
only asks the CA when to renew."""


def _job(record: Certificate) -> _Job:
    return record.id, record.inputs, record.order.started_at if record.order is not None else 0.0


@dataclass(eq=False)
class CertificateWorker:
    controller: Controller
    clock: Clock
    reports: Mapping[str, ProxyReport]
    """The latest report of each node's proxy, which the dispatcher keeps current."""
    seal: Callable[[bytes], bytes]
    unseal: Callable[[bytes], bytes]
    resolve: Callable[[str], Awaitable[list[str]]] = challenges.resolve
    _wake: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _records_changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _account: asyncio.Lock = field(init=False, default_factory=asyncio.Lock)
    """Keeps concurrent orders from creating the same account twice."""
    _renewal_info: asyncio.Lock = field(init=False, default_factory=asyncio.Lock)
    """Makes the requests for renewal times go to the CA one at a time."""

    def __post_init__(self) -> None:
        self.dns_provider = ChallengeRecords(self.controller, self.unseal)
        self._host_locks = WeakValueDictionary[str, asyncio.Lock]()

    async def run(self) -> None:
        self.controller.observe(self._observe)
        running: dict[_Job, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group, AsyncExitStack() as on_exit:
            on_exit.callback(self.dns_provider.stopping.set)  # before the group cancels the jobs
            group.create_task(self._watch_dns())
            while True:
                self._wake.clear()
                used = await self.controller.read(
                    lambda view: [c for c in view.all(Certificate) if not c.unused and not is_paused(view, c)]
                )
                now = self.clock.now()
                due = {_job(each): each for each in used if each.order is not None or 0 < each.ask_at <= now}
                for job in [job for job, task in running.items() if task.done() or job not in due]:
                    running.pop(job).cancel()
                for job in due.keys() - running.keys():
                    running[job] = group.create_task(self._work(due[job]))
                    running[job].add_done_callback(lambda _: self._wake.set())
                waits = [each.ask_at - now for each in used if each.ask_at > now]
                await within(min(waits, default=None), self._wake.wait())

    def _observe(self, _revision: int, changes: Sequence[Changed]) -> None:
        if any(isinstance(change.obj, (Certificate, Cluster)) for change in changes):
            self._wake.set()
            self._records_changed.set()

    async def _watch_dns(self) -> None:
        """Retry failed certificates when their names' addresses change."""
        while True:
            self._records_changed.clear()
            hosts = await self.controller.read(
                lambda view: [record.id for record in view.all(Certificate) if dns.is_watched(record)]
            )
            for host in hosts:
                with suppress(Unavailable, Conflict):  # the next round tries again
                    await self._retry_if_moved(host)
            await (asyncio.sleep(DNS_PERIOD) if hosts else self._records_changed.wait())

    async def _retry_if_moved(self, host: str) -> None:
        addresses = await self.resolve(host)

        def retry(tx: Transaction) -> None:
            if record := dns.early_retry(tx.view, host, addresses, tx.now):
                tx.put(record)

        if await self.controller.read(lambda view: dns.early_retry(view, host, addresses, self.clock.now())):
            log.info("%s now resolves to %s: ordering its certificate again", host, ", ".join(addresses))
            await self.controller.submit(retry)

    async def _addresses(self, record: Certificate) -> tuple[str, ...]:
        """Return the addresses at which an ACME CA would look for the host, or the last known ones if DNS is slow."""
        if record.source.kind == "acme" and not record.id.startswith("*."):
            with suppress(TimeoutError):
                async with asyncio.timeout(DNS_WAIT):
                    return tuple(await self.resolve(record.id))
        return record.addresses

    async def _work(self, record: Certificate) -> None:
        try:
            await (self._attempt(record) if record.order is not None else self._fetch_renewal_time(record))
        except (Unavailable, Conflict) as error:
            log.warning("could not store the certificate state of domain %s: %s", record.id, error)
            await asyncio.sleep(STORE_RETRY_DELAY)

    async def update(self, record: Certificate, change: Callable[[Certificate, float], Certificate]) -> None:
        """Update a certificate's record in the store to `change(stored record, current time)`.

        Does nothing if `record` is out of date: the stored record has been deleted, has a different certificate order
        in progress, or has different settings (`inputs`).
        """

        def write(tx: Transaction) -> None:
            current = tx.view.get(Certificate, record.id)
            if current is not None and _job(current) == _job(record):
                tx.put(change(current, tx.now))

        await self.controller.submit(write)

    async def _attempt(self, record: Certificate) -> None:
        obtain = {"acme": self._from_acme, "cluster": self._from_cluster_ca, "secret": self._from_secrets}
        if record.source.kind == "acme" and not record.chain:
            await self.dns_provider.wait_for_addresses(record.id)
        addresses = await self._addresses(record)  # first, so that a change during the attempt is noticed
        try:
            new = await obtain[record.source.kind](record)
        except Unavailable, Conflict:
            raise
        except AttemptFailed as error:
            failure = error
        except Exception as error:  # an uncaught error would end this manager's leadership
            log.exception("ordering a certificate for %s failed unexpectedly", record.id)
            failure = AttemptFailed(reason(Code.ERROR, detail=challenges.one_line(repr(error))))
        else:
            log.info(
                "obtained a certificate for %s, issued by %s and valid until %s",
                record.id,
                new.issuer,
                utc(new.not_after),
            )
            await self.update(
                record, lambda stored, now: schedule.issued(stored, new, self.seal(new.key), now)
            )
            return
        log.warning("could not obtain a certificate for %s: %s", record.id, failure)
        await self.update(
            record, lambda stored, now: schedule.failed(replace(stored, addresses=addresses), failure, now)
        )

    async def _from_cluster_ca(self, record: Certificate) -> Issued:
        issuer = await self.controller.read(lambda view: view.get(Issuer, pem.CLUSTER_CA))
        issuer = issuer or await self.controller.submit(lambda tx: pem.cluster_ca(tx, self.seal))
        root = pki.KeyPair(issuer.root.encode(), self.unseal(issuer.key))
        return await asyncio.to_thread(pem.sign, root, record.id, self.clock.now())

    async def _from_secrets(self, record: Certificate) -> Issued:
        names = record.source.secrets
        text = b"\n".join([await self._secret(name) for name in names])
        try:
            new = await asyncio.to_thread(pem.checked, text, record.id, now := self.clock.now())
            if record.chain and record.not_before <= now < record.not_after:
                await asyncio.to_thread(pem.check_replacement, record, new, now)
            return new
        except Invalid as error:
            raise AttemptFailed(
                reason(Code.CERTIFICATE_UNUSABLE, secret=" and ".join(names), detail=error)
            ) from None

    async def _secret(self, name: str) -> bytes:
        secret = await self.controller.read(lambda view: view.by_name(Secret, name))
        if secret is None:
            raise AttemptFailed(reason(Code.SECRET_MISSING, secret=name))
        return self.unseal(secret.spec.data)

    # ------------------------------------------------------------------------------ ACME

    async def _eab_key(self, secret: str) -> str:
        try:
            return user_text.decode(await self._secret(secret), f"secret {secret}").strip()
        except Invalid as error:
            raise AttemptFailed(reason(Code.ERROR, detail=str(error))) from None

    async def _from_acme(self, record: Certificate) -> Issued:
        assert record.order is not None
        host, settings = record.id, await self.controller.read(lambda view: view.settings.acme)
        kind = await self.controller.read(partial(challenges.kind_for, host=host))
        # A public CA asks the same name servers, so a name without an address would only use up its limits
        if kind == "http-01" and record.source.directory == LETS_ENCRYPT and not await self.resolve(host):
            raise AttemptFailed(reason(Code.DOMAIN_NOT_RESOLVED, host=host))
        eab_key = await self._eab_key(settings.eab_secret) if settings.eab_secret else ""
        stored = replace(record.order, key=self.unseal(record.order.key) if record.order.key else b"")
        # A cancelled order may still be removing a TXT record that the CA asks for again.
        host_lock = self._host_locks.setdefault(host, asyncio.Lock())
        try:
            async with host_lock, self._client(record, settings) as client:
                async with self._account:
                    await asyncio.to_thread(client.log_in, eab_key)
                order = AcmeOrder(client, _StoredProgress(self, record, settings), host, kind, stored)
                text = await order.complete(record.chain if record.issued_by == record.source else "")
        except AttemptFailed as failure:
            if failure.reason.code == Code.CHALLENGE_FAILED and kind == "http-01":
                raise AttemptFailed(await self._with_dns_hint(host, failure.reason)) from None
            raise
        try:
            return await asyncio.to_thread(pem.checked, text, host, self.clock.now())
        except Invalid as error:
            raise AttemptFailed(reason(Code.CA_REFUSED, detail=f"in its response, {error}")) from None

    async def _with_dns_hint(self, host: str, failure: Reason) -> Reason:
        addresses = await self.resolve(host)
        hint = await self.controller.read(
            lambda view: dns.hint(view, host, addresses, failure.argument("type"))
        )
        return reason(Code.CHALLENGE_FAILED, hint, **{each.name: each.value for each in failure.arguments})

    async def _fetch_renewal_time(self, record: Certificate) -> None:
        suggested = None
        if record.issued_by == record.source:
            settings = await self.controller.read(lambda view: view.settings.acme)
            try:
                async with self._renewal_info, self._client(record, settings) as client:
                    suggested = await asyncio.to_thread(client.renewal_time, record.chain)
            except Exception as error:  # the information is optional
                log.info("could not ask the CA when to renew the certificate of %s: %s", record.id, error)
        await self.update(record, lambda stored, now: schedule.with_suggested_renewal(stored, suggested, now))

    @asynccontextmanager
    async def _client(self, record: Certificate, settings: AcmeSettings) -> AsyncGenerator[AcmeClient]:
        """Yield a client for the cluster's ACME account. A new account key is stored before it is first used."""
        directory = record.source.directory
        id = hashlib.sha256(f"{directory} {settings.eab_key_id} {settings.email}".encode()).hexdigest()[:25]

        def account(tx: Transaction) -> Issuer:
            found = tx.view.get(Issuer, id)
            if found is None:
                tx.put(found := Issuer(id=id, key=self.seal(pki.new_key())))
            return found

        def connect(key: bytes) -> AcmeClient:
            return AcmeClient(directory, settings, key)

        key = self.unseal((await self.controller.submit(account)).key)
        with closing(await asyncio.to_thread(connect, key)) as client:
            yield client


@dataclass(frozen=True, slots=True)
class _StoredProgress:
    """Saves the progress of an ACME order in the certificate's record in the store. Implements
    `acme_order.Progress`."""

    worker: CertificateWorker
    record: Certificate
    settings: AcmeSettings

    async def save(self, order: CertificateOrder) -> None:
        sealed = replace(order, key=self.worker.seal(order.key))
        await self.worker.update(
            self.record, lambda stored, now: replace(stored, order=sealed, ordered_at=now)
        )

    def until_served(self, tokens: Sequence[str]) -> Awaitable[None]:
        return challenges.until_served(self.worker.controller, self.worker.reports, tokens)

    def published(self, values: Sequence[str]) -> AbstractAsyncContextManager[None]:
        record = self.record
        urgent = bool(record.chain) and record.not_after - self.worker.clock.now() < URGENT
        return challenges.published(self.settings, self.worker.dns_provider, record.id, values, urgent=urgent)
