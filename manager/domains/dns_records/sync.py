"""Brings the names of one zone into line at the provider."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from manager.domains.dns_records.neighbours import list_again
from manager.domains.dns_records.provider import NoAnswer, Provider, ProviderError
from manager.domains.dns_records.steps import Step, Writer, next_step
from manager.domains.dns_records.zone import Change, Record, Zone
from pyswarm.objects import DnsName
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.domains.dns_status import record_type
from pyswarm.status.codes import Code

log = logging.getLogger(__name__)

MAX_FAILED_CHANGES = 3
"""A visit ends after this many failed changes in a row, because the provider may be limiting its rate."""


@dataclass(frozen=True, slots=True)
class Outcome:
    name: DnsName
    finished: bool
    """Whether the name is in line or has a reason. Otherwise the visit has ended before its turn."""


@dataclass(eq=False)
class Sync:
    """One visit to a zone. Each change is tried once, or again after a failed batch, and counts only when a later
    listing shows it."""

    provider: Provider
    zone: str
    writer: Writer
    is_current: Callable[[DnsName], Awaitable[bool]]
    """Confirms, before each change, that this manager still leads and that the name's plan is unchanged."""
    session_ended: bool = field(init=False, default=False)
    """Whether a call got no answer, after which the provider's session is of no use."""
    _tried: set[Change] = field(init=False, default_factory=set[Change])
    _errors: dict[str, ProviderError] = field(init=False, default_factory=dict[str, ProviderError])
    _outdated: set[str] = field(init=False, default_factory=set[str])
    _failed_in_a_row: int = field(init=False, default=0)
    _batching: bool = field(init=False, default=True)

    async def run(self, names: Sequence[DnsName]) -> list[Outcome]:
        """Raises RecordsLost, and changes nothing more, if a group of changes has cost someone else's record."""
        listing: Zone | None = None
        strays: list[Record] = []
        # After a failure, changes go one at a time, in case the provider has refused them for coming together.
        retrying = any(name.reason and name.reason.code == Code.DNS_PROVIDER_FAILED for name in names)
        known_ttls = {name.id: name.ttl for name in names}
        while True:
            try:
                listing = await (
                    list_again(self.provider, listing, strays)
                    if listing is not None and (self._tried or not self._batching)
                    else self.provider.list(self.zone)
                )
            except ProviderError as error:
                self.session_ended = isinstance(error, NoAnswer)
                if listing is not None and listing.batched and self._batching and not self.session_ended:
                    # One name's refused change fails the whole batch, and must not stop the others' failover.
                    self._batching = False
                    self._tried.clear()
                    continue
                return [self._failed(name, self._errors.get(name.id, error)) for name in names]
            steps = [next_step(name, listing, self.writer) for name in names]
            names = [step.name for step in steps]
            strays = [record for step in steps for record in step.strays]
            changes = [(step.name, change) for step in steps for change in self._untried(step)]
            if not changes or self._failed_in_a_row >= MAX_FAILED_CHANGES:
                outcomes = [self._outcome(step) for step in steps]
                return outcomes if listing.adapted else await self._with_ttls(outcomes, known_ttls)
            await self._apply_all(changes, 1 if retrying or self._errors else listing.parallelism)

    async def _with_ttls(self, outcomes: list[Outcome], known: Mapping[str, int]) -> list[Outcome]:
        """Fill in the TTLs that the provider does not list. They are the zone's default, so one name is looked up."""
        unlisted = {o.name.id: o.name for o in outcomes if o.name.published and not o.name.ttl}
        if not unlisted:
            return outcomes
        sample = unlisted[min(unlisted)]
        try:
            ttl = await self.provider.served_ttl(self.zone, sample.id, record_type(sample.published[0]))
        except ProviderError as error:
            ttl, self.session_ended = 0, isinstance(error, NoAnswer)
        filled = {host: replace(name, ttl=ttl or known[host]) for host, name in unlisted.items()}
        return [replace(outcome, name=filled.get(outcome.name.id, outcome.name)) for outcome in outcomes]

    async def _apply_all(self, changes: Sequence[tuple[DnsName, Change]], parallelism: int) -> None:
        """Change several record sets at once. One set's changes go in turn, since each may replace all of it."""
        record_sets: dict[tuple[str, str], list[tuple[DnsName, Change]]] = {}
        for name, change in changes:
            record_sets.setdefault((change.record.name, change.record.type), []).append((name, change))
        waiting = iter(record_sets.values())

        async def send() -> None:
            for record_set in waiting:
                for name, change in record_set:
                    if self._failed_in_a_row < MAX_FAILED_CHANGES:
                        await self._apply(name, change)

        if parallelism == 1:
            await send()
            return
        async with run_concurrently(*(send() for _ in range(parallelism))) as senders:
            await asyncio.wait(senders)  # one's error must not abandon the others' requests
        for sender in senders:
            sender.result()

    def _untried(self, step: Step) -> Sequence[Change]:
        groups = () if step.name.id in self._outdated else step.groups
        return next(
            filter(None, ([each for each in group if each not in self._tried] for group in groups)), ()
        )

    async def _apply(self, name: DnsName, change: Change) -> None:
        if not await self.is_current(name):
            self._outdated.add(name.id)
            return
        self._tried.add(change)
        log.info("DNS zone %s: %s %s %s", self.zone, change.action, change.record.name, change.record)
        try:
            await self.provider.apply(self.zone, replace(change, batched=self._batching))
            self._failed_in_a_row = 0
        except ProviderError as error:
            self._errors.setdefault(name.id, error)
            self._failed_in_a_row += MAX_FAILED_CHANGES if isinstance(error, NoAnswer) else 1

    def _outcome(self, step: Step) -> Outcome:
        left = [change for group in step.groups for change in group]
        ignored = next((change for change in left if change in self._tried), None)
        if ignored is None:
            return Outcome(step.name, finished=not left)
        verb = ignored.action.replace("_", " ")
        text = f"it accepted the change `{verb} {ignored.record.name} {ignored.record}`, but did not make it"
        return self._failed(step.name, self._errors.get(step.name.id, ProviderError(text)))

    def _failed(self, name: DnsName, error: ProviderError) -> Outcome:
        return Outcome(replace(name, reason=error.reason(self.zone)), finished=True)
