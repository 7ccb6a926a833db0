"""Writes the planned DNS records to the provider while this manager is the leader, and stores what it finds there."""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.domains.dns_records import provider, status
from manager.domains.dns_records.neighbours import RecordsLost
from manager.domains.dns_records.pacing import Pacing
from manager.domains.dns_records.provider import Account, Connect, ProviderError
from manager.domains.dns_records.quotas import DEFAULT_QUOTA, QUOTAS
from manager.domains.dns_records.steps import Writer
from manager.domains.dns_records.sync import Outcome, Sync
from manager.store import Deposed
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Cluster, DnsAddress, DnsName, Reason, Secret
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.status.codes import Code
from pyswarm.status.reasons import same

log = logging.getLogger(__name__)

GATHER = 0.2
"""Seconds to wait before a visit, so that the changes which follow the first one share it."""


@dataclass(frozen=True, slots=True)
class _Work:
    account: Account
    writer: Writer
    zones: Mapping[str, Sequence[DnsName]]
    stopped: Reason | None


@dataclass(eq=False)
class DnsWorker:
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]
    connect: Connect = provider.connect
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _account: Account | None = field(init=False, default=None)
    _pacing: dict[str, Pacing] = field(init=False, default_factory=dict[str, Pacing])

    async def run(self) -> None:
        with self.controller.on_change(_affects_records, self._changed.set):
            while True:
                self._changed.clear()
                work = await self.controller.read(self._work)
                wait = await self._visit_due_zones(work) if work is not None else math.inf
                if wait > 0:
                    await within(None if wait == math.inf else wait, self._changed.wait())
                    await asyncio.sleep(GATHER)

    def _work(self, view: View) -> _Work | None:
        account, cluster = Account.of(view, self.unseal), view.cluster
        if account is None or cluster is None or is_rehearsal(cluster):
            return None
        writer = Writer(cluster.series, {each.id for each in view.all(DnsAddress)}, account.settings.ttl)
        zones = {
            zone: [name for name in view.all(DnsName) if name.zone == zone] for zone in account.settings.zones
        }
        return _Work(account, writer, zones, status.stopped(view))

    async def _visit_due_zones(self, work: _Work) -> float:
        """Returns the seconds until the next zone is due."""
        if work.stopped is not None:
            self._account = None  # all names are due once it resumes
            try:
                await self.controller.submit(_mark_stopped)
            except Conflict:
                return GATHER
            return math.inf
        now = self.clock.monotonic()
        if work.account != self._account:
            self._account = work.account
            quota, count = QUOTAS.get(work.account.settings.provider, DEFAULT_QUOTA), len(work.zones)
            self._pacing = {zone: Pacing(now, names, quota, count) for zone, names in work.zones.items()}
        due_at = {zone: self._pacing[zone].due_at(names) for zone, names in work.zones.items()}
        due = {
            zone: self._pacing[zone].begin(work.zones[zone], now)
            for zone in sorted(due_at, key=due_at.__getitem__)
            if due_at[zone] <= now
        }
        if not due:
            return min(due_at.values()) - now
        try:
            await self._visit(work, due)
        except Deposed:
            raise
        except (Unavailable, Conflict) as error:
            log.debug("the DNS names stay due: %s", error)
        return 0.0

    async def _visit(self, work: _Work, due: Mapping[str, Sequence[DnsName]]) -> None:
        try:
            async with self.connect(work.account) as session:
                for zone, names in due.items():
                    writer = replace(
                        work.writer, in_doubt=self._pacing[zone].in_doubt(self.clock.monotonic())
                    )
                    sync = Sync(session, zone, writer, partial(self._is_current, work.account))
                    await self._store(zone, names, await sync.run(names))
                    if sync.session_ended:
                        return  # the other zones stay due, and get a new session
        except RecordsLost as loss:
            await self.controller.submit(loss.stop_writes)
        except ProviderError as error:
            for zone, names in due.items():
                failed = [Outcome(replace(name, reason=error.reason(zone)), finished=True) for name in names]
                await self._store(zone, names, failed)

    async def _is_current(self, account: Account, name: DnsName) -> bool:
        def unchanged(view: View) -> bool:
            stored = view.get(DnsName, name.id)
            return (
                view.settings.dns == account.settings
                and status.stopped(view) is None
                and stored is not None
                and (stored.wanted, stored.removing) == (name.wanted, name.removing)
            )

        # A manager that has stalled while the confirmation was on its way may have been deposed since.
        deadline = self.clock.now() + provider.WRITE_DEADLINE
        return await self.controller.read_latest(unchanged) and self.clock.now() < deadline

    async def _store(self, zone: str, names: Sequence[DnsName], outcomes: Sequence[Outcome]) -> None:
        def write(tx: Transaction) -> None:
            for before, outcome in zip(names, outcomes, strict=True):
                _record(tx, before, outcome)

        await self.controller.submit(write)
        news = (
            now.name.reason
            for was, now in zip(names, outcomes, strict=True)
            if now.finished and not same(was.reason, now.name.reason)
        )
        for problem in dict.fromkeys(filter(None, news)):
            log.warning("%s", problem)
        for outcome in outcomes:
            if outcome.finished:
                self._pacing[zone].finished(outcome.name, self.clock.monotonic())


def _mark_stopped(tx: Transaction) -> None:
    """Give the names their reason, so that nothing waits for their records."""
    if stopped := status.stopped(tx.view):
        for name in [name for name in tx.view.all(DnsName) if name.reason != stopped]:
            tx.put(replace(name, reason=stopped))


def _record(tx: Transaction, before: DnsName, outcome: Outcome) -> None:
    """Store what a visit has found for a name that was `before` when it began."""
    found, stored = outcome.name, tx.view.get(DnsName, before.id)
    if stored is None or stored.zone != found.zone:
        return
    ttl = max(stored.ttl, found.ttl) or (tx.view.settings.dns.ttl if tx.view.settings.dns else 0)
    shortened = 0 < found.ttl < stored.ttl  # resolvers keep their answers for the earlier TTL
    for ip in stored.published:
        address = tx.view.get(DnsAddress, ip)
        if address and (shortened or ip not in found.published) and address.cached_until < tx.now + ttl:
            tx.put(replace(address, cached_until=tx.now + ttl))
    gone = found.removing and stored.removing and outcome.finished and not found.owned
    if gone and (found.reason is None or found.reason.code != Code.DNS_PROVIDER_FAILED):
        tx.delete(stored)
        return
    changed = replace(
        stored,
        take_over=found.take_over if before.take_over else stored.take_over,
        owned=found.owned,
        ours=tuple(sorted({*found.ours, *stored.wanted})),
        published=found.published,
        ttl=found.ttl,
        alias_of=found.alias_of,
        hides_wildcard=found.hides_wildcard,
        reason=found.reason if outcome.finished else stored.reason,
    )
    if changed != stored:
        tx.put(changed)


def _affects_records(change: Changed) -> bool:
    return isinstance(change.obj, (DnsName, Cluster, Secret))
