"""Brings the names of one zone into line at the provider."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from manager.dns_records.neighbours import list_again
from manager.dns_records.provider import NoAnswer, Provider, ProviderError
from manager.dns_records.steps import Step, Writer, next_step
from manager.dns_records.zone import Change, Record, Zone
from pyswarm.objects import DnsName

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
    """One visit to a zone. Each change is tried once, and counts only when a later listing shows it."""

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

    async def run(self, names: Sequence[DnsName]) -> list[Outcome]:
        """Raises RecordsLost, and changes nothing more, if a group of changes has cost someone else's record."""
        listing: Zone | None = None
        strays: list[Record] = []
        while True:
            try:
                listing = await (
                    list_again(self.provider, listing, strays)
                    if listing is not None and self._tried
                    else self.provider.list(self.zone)
                )
            except ProviderError as error:
                self.session_ended = isinstance(error, NoAnswer)
                return [self._failed(name, self._errors.get(name.id, error)) for name in names]
            steps = [next_step(name, listing, self.writer) for name in names]
            names = [step.name for step in steps]
            strays = [record for step in steps for record in step.strays]
            changes = [(step.name, change) for step in steps for change in self._untried(step)]
            if not changes or self._failed_in_a_row >= MAX_FAILED_CHANGES:
                return [self._outcome(step) for step in steps]
            for name, change in changes:
                if self._failed_in_a_row < MAX_FAILED_CHANGES:
                    await self._apply(name, change)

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
            await self.provider.apply(self.zone, change)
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
