"""Sends a client's writes with the risks that its user accepts, and tells or asks the user about the others."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from pyswarm.api import (
    DeployResponse,
    Empty,
    ObjectBox,
    ReplacementResponse,
    RisksResponse,
    SetUpBackupsResponse,
    Write,
)
from pyswarm.errors import Unconfirmed, reworded
from pyswarm.objects import Reason, User
lazy from pyswarm.status.phrases import split
lazy from pyswarm.status.risks import is_refusing, require_accepted, risk_id, select_questions

type WriteResponse = (
    ObjectBox | RisksResponse | ReplacementResponse | DeployResponse | SetUpBackupsResponse | User | Empty
)
OnRisks = Callable[[Sequence[Reason]], object]
FindRisks = Callable[[Sequence[Write]], Awaitable[Sequence[Reason]]]
"""Returns the risks that writes have together, without making them."""


@dataclass(slots=True)
class Consent:
    """What the user of one command accepts, and has been told. See `Client.with_consent`."""

    warn: OnRisks
    """Gets the risks that need no question."""
    ask: OnRisks | None = None
    """Gets risks before their change, and raises to cancel it. None if nobody can be asked."""
    accepted: tuple[str, ...] = ()
    """The names of the risks that were accepted in advance, or `ALL_RISKS`."""
    checks_first: bool = False
    """Whether to learn the risks before the first write, so that the user can also decline one that only warns."""
    last_risks: Sequence[Reason] = field(default=(), init=False)
    """The risks of the last write that was made."""
    reviewed: Sequence[Write] = field(default=(), init=False)
    """The writes whose risks were looked up last."""
    _told: set[str] = field(default_factory=set[str], init=False)
    """The ids of the risks that the user has seen, and has accepted unless they only warn."""
    _expected: Sequence[Write] = field(default=(), init=False)
    _has_checked: bool = field(default=False, init=False)

    @property
    def acceptances(self) -> tuple[str, ...]:
        """Return a request's `accepted_risks`."""
        return (*self.accepted, *sorted(self._told))

    def announce(self, risks: Sequence[Reason]) -> None:
        """Begin a change whose risks a dry run has shown. Raises Unconfirmed if the leader would."""
        self._review(risks)
        self._has_checked = True

    def record_answer(self, risks: Sequence[Reason]) -> None:
        """Note that the user has seen and accepted these risks."""
        self._told.update(map(risk_id, risks))

    async def expect(self, writes: Sequence[Write], find: FindRisks) -> None:
        """Review all the writes of a command together, before the first."""
        self._expected = writes
        if writes and self.checks_first:
            self.announce(await self._find(writes, find))

    async def send[WriteT: Write, AnswerT: WriteResponse](
        self, write: WriteT, call: Callable[[WriteT], Awaitable[AnswerT]], find: FindRisks
    ) -> AnswerT:
        """Make a write with `call`. Raises Unconfirmed if the leader refuses it, and the user cannot be asked."""
        if self.checks_first and not self._has_checked:
            self.announce(await self._find([write], find))
        own = write.accepted_risks or ()
        while True:
            try:
                answer = await call(replace(write, accepted_risks=(*own, *self.acceptances)))
                break
            except Unconfirmed:
                if not await self._review_refused(write, find):
                    raise
        if not isinstance(answer, User | Empty):  # the answers about users have no field for risks
            self.last_risks = answer.all_risks if isinstance(answer, DeployResponse) else answer.risks
            self._warn(self.last_risks)
        return answer

    async def _find(self, writes: Sequence[Write], find: FindRisks) -> Sequence[Reason]:
        self.reviewed = writes
        return await find(writes)

    async def _review_refused(self, write: Write, find: FindRisks) -> bool:
        """Review the risks of a write that the leader has refused, and return whether more is accepted now."""
        known, risks = len(self._told), await self._find([write], find)
        # A risk that the command's other writes remove again is not part of its effect.
        self._review(await find([*self._expected, write]) if len(self._expected) > 1 else risks)
        self.record_answer(risks)
        return len(self._told) > known

    def _review(self, risks: Sequence[Reason]) -> None:
        """Have the user accept the risks. Raises if that does not happen."""
        askable = risks if self.checks_first else filter(is_refusing, risks)
        if self.ask is None:
            try:
                require_accepted(risks, self.acceptances)
            except Unconfirmed as error:
                # The leader has worded the risks for this user. With references, an f-string would hide their names.
                raise reworded(error, split(str(error))[0]) from None
        elif questions := select_questions(askable, self.acceptances):
            self.ask(questions)
            self.record_answer(questions)
        self._warn(risks)

    def _warn(self, risks: Sequence[Reason]) -> None:
        if new := [risk for risk in risks if risk_id(risk) not in self._told]:
            self.warn(new)
            self.record_answer(new)
