"""Tells a user the risks that the leader finds in a client's writes, and sends the writes with the user's answer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from pyswarm.api import DeployResponse, Empty, ObjectBox, RisksResponse, SetUpBackupsResponse, Write
from pyswarm.errors import Unconfirmed
from pyswarm.objects import Reason, User

WriteT = TypeVar("WriteT", bound=Write)
AnswerT = TypeVar(
    "AnswerT", bound=ObjectBox | RisksResponse | DeployResponse | SetUpBackupsResponse | User | Empty
)
OnRisks = Callable[[Sequence[Reason]], object]


@dataclass(frozen=True, slots=True)
class Asking:
    find: Callable[[Sequence[Write]], Awaitable[Sequence[Reason]]]
    """Returns the risks of writes without making them."""
    ask: OnRisks
    """Gets risks before their change, and raises to cancel it."""


@dataclass(slots=True)
class Consent:
    """The risks that the user of one command has been told. See `Client.with_consent`."""

    warn: OnRisks
    """Gets the risks of a change that has been made, unless the user was asked about them."""
    asking: Asking | None = None
    """None if nobody can be asked, as with Docker's clients."""
    _told: set[str] = field(default_factory=set[str], init=False)
    _has_checked: bool = field(default=False, init=False)

    def announce(self, risks: Sequence[Reason]) -> None:
        """Begin a change whose risks are known, for example from its dry run. Earlier answers no longer count."""
        self._told.clear()
        self._tell(risks, self.asking.ask if self.asking else self.warn)
        self._has_checked = True

    async def expect(self, writes: Sequence[Write]) -> None:
        """Ask once about all the writes of a command, before the first."""
        if self.asking is None or not writes:
            return
        self.announce(await self.asking.find(writes))
        if len(writes) > 1:
            # The states between the writes have risks of their own, and stopping there would make those last.
            self.asking = None

    async def send(self, write: WriteT, call: Callable[[WriteT], Awaitable[AnswerT]]) -> AnswerT:
        """Make a write with `call`, once the user has accepted its risks."""
        if not self._has_checked:  # a manager before 0.8.0 would ignore the list, and make the change
            await self.expect([write])
        answer = await (self._send_accepted(self.asking, write, call) if self.asking else call(write))
        if not isinstance(answer, User | Empty):  # the answers about users have no field for risks
            self._tell(answer.all_risks if isinstance(answer, DeployResponse) else answer.risks, self.warn)
        return answer

    async def _send_accepted(
        self, asking: Asking, write: WriteT, call: Callable[[WriteT], Awaitable[AnswerT]]
    ) -> AnswerT:
        while True:
            try:
                return await call(replace(write, accepted_risks=tuple(sorted(self._told))))
            except Unconfirmed:  # the cluster has changed since the check
                if not self._tell(await asking.find([write]), asking.ask):
                    raise

    def _tell(self, risks: Sequence[Reason], show: OnRisks) -> bool:
        """Show the risks that the user does not know yet, and return whether there were any."""
        from pyswarm.status.risks import risk_id  # every connection has a Consent, but few commands write

        new = [risk for risk in risks if risk_id(risk) not in self._told]
        if new:
            show(new)
            self._told.update(map(risk_id, new))
        return bool(new)
