"""A DNS provider in memory, which remembers who may change each record and fails in the ways that real ones do."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Literal

from manager.domains.dns_records.provider import CALL_TIMEOUT, Account, NoAnswer, ProviderError
from manager.domains.dns_records.zone import Change, Record, Zone
from tests.sim.dns import invariants
from tests.sim.dns.cluster import TOKEN, ZONE, Term, now
from tests.sim.dns.invariants import Entry, Records, require

Fault = Literal["", "error", "ignored", "lost answer", "late"]
FAULTS: tuple[Fault, ...] = ("error", "ignored", "lost answer", "late")
MAX_DELAY = 50.0
"""The most seconds that a late request is on its way."""


@dataclass(eq=False)
class MemoryProvider:
    rng: random.Random
    group: asyncio.TaskGroup
    log: list[str]
    exercised: set[str]
    records: Records = field(default_factory=dict)
    parallelism: int = 1
    down: bool = False
    fault_rate: float = 0.0
    delay_next_write: bool = False
    calls: Counter[tuple[str, str]] = field(default_factory=Counter)
    """By cluster, and `list` or `write`."""
    writes: list[tuple[Term | None, Record]] = field(default_factory=list)
    """Each change and its writer, which is None for a person."""

    @asynccontextmanager
    async def connect(self, term: Term, account: Account) -> AsyncGenerator[_Session]:
        assert account.secret == TOKEN
        term.visits.append(now())
        invariants.check_visit(term)
        yield _Session(self, term, {name.id for name in term.cluster.names() if name.take_over})

    def record(self, text: str) -> None:
        self.log.append(f"{now():7.2f} {text}")


@dataclass(eq=False)
class _Session:
    provider: MemoryProvider
    term: Term
    requested: set[str]
    """The hosts that an administrator has asked to take over."""
    _listed: Records = field(default_factory=dict)
    _writes_listed: int = 0
    _sent: set[Change] = field(default_factory=set)
    _changing: set[tuple[str, str]] = field(default_factory=set)
    _ended: bool = False

    async def list(self, zone: str) -> Zone:
        require("calls", not self._changing, "the zone is listed during a change")
        fault = await self._send("list")
        invariants.hand_over(self.provider.records, self.term.cluster, self.requested)
        self._own_restored_records()
        self._listed, self._writes_listed = dict(self.provider.records), len(self.provider.writes)
        listing = Zone(ZONE, self._listed, adapted=True, parallelism=self.provider.parallelism)
        await self._answer(fault)
        return listing

    def _own_restored_records(self) -> None:
        """A cluster cannot tell a failed removal from a record that a person has restored before the next listing."""
        cluster, records = self.term.cluster, self.provider.records
        unconfirmed = {(name.id, ip) for name in cluster.names() for ip in name.ours}
        for writer, record in self.provider.writes:
            if writer in cluster.terms and record in records and (record.name, record.content) in unconfirmed:
                records[record].owners.add(cluster.name)

    async def apply(self, zone: str, change: Change) -> None:
        record_set = change.record.name, change.record.type
        allowed = record_set not in self._changing and len(self._changing) < self.provider.parallelism
        require("calls", allowed, f"{change} is sent while {sorted(self._changing)} change")
        if self._changing:
            self.provider.exercised.add("changes were sent together")
        self._changing.add(record_set)
        try:
            await self._apply(change)
        finally:
            self._changing.remove(record_set)

    async def _apply(self, change: Change) -> None:
        require("calls", change not in self._sent, f"{change} is repeated in one visit")
        self._sent.add(change)
        invariants.check_sent(self.term, change, self._listed)
        served = self.term.cluster.serves(change.record.name)
        fault = await self._send("write")
        if fault == "late":
            self.provider.group.create_task(self._arrive_late(change, served))
        elif fault != "ignored":
            self._arrive(change, served)
        await self._answer(fault)

    async def _arrive_late(self, change: Change, served: bool) -> None:
        await asyncio.sleep(self.provider.rng.choice((1.0, 20.0, 40.0, MAX_DELAY)))
        self._arrive(change, served, late=True)

    def _arrive(self, change: Change, served: bool, *, late: bool = False) -> None:
        provider, record, cluster = self.provider, change.record, self.term.cluster
        provider.record(f"{self.term}: {change.action} {record.name} {record}{' (late)' * late}")
        # Nothing can recall a request. If another writer has overtaken it, only a repair is possible.
        overtaken = any(
            writer is not self.term and invariants.host_of(other.name) == invariants.host_of(record.name)
            for writer, other in provider.writes[self._writes_listed :]
        )
        provider.writes.append((self.term, record))
        if change.action == "create":
            entry = Entry({cluster.name}, unfenced=late or overtaken or self.term.deposed_at < now())
            provider.records.setdefault(record, entry)
        elif change.action == "delete" and provider.records.pop(record, None) and served:
            if not overtaken:
                invariants.check_reachable(provider.records, record)
            elif not invariants.addresses(provider.records, record.name):
                provider.exercised.add("an overtaken request removed a name's last address")

    async def _send(self, kind: str) -> Fault:
        provider, rng = self.provider, self.provider.rng
        if self._ended:
            raise NoAnswer("an earlier call got no answer")
        provider.calls[self.term.cluster.name, kind] += 1
        await asyncio.sleep(rng.uniform(0.02, 0.3))
        fault = rng.choice(FAULTS) if rng.random() < provider.fault_rate else ""
        if kind == "write" and provider.delay_next_write:
            fault, provider.delay_next_write = "late", False
        if fault:
            provider.record(f"{self.term}: {kind}: {fault}")
            provider.exercised.add(f"provider: {fault}")
        if provider.down or fault == "error":
            await self.term.running.wait()
            raise ProviderError("HTTP status 503")
        return fault

    async def _answer(self, fault: Fault) -> None:
        lost = fault in ("lost answer", "late")
        await asyncio.sleep(CALL_TIMEOUT if lost else self.provider.rng.uniform(0.02, 0.3))
        await self.term.running.wait()
        if lost:
            self._ended = True
            raise NoAnswer("no answer")


def by_hand(provider: MemoryProvider, record: Record) -> None:
    """Add a person's record, or remove it if it exists."""
    provider.writes.append((None, record))
    removed = provider.records.pop(record, None)
    if removed is None:
        provider.records[record] = Entry(set())
    provider.record(f"person: {'delete' if removed else 'create'} {record.name} {record}")
