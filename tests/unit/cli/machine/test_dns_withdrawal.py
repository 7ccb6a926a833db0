"""A node that drains or leaves waits until DNS no longer leads to it."""

import io
from functools import partial

import pytest

from cli.output.drain import show_drain
from cli.output.status_line import StatusLine
from pyswarm.api import Withdrawal
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.operations import dns_withdrawal
from pyswarm.plumbing.clock import SystemClock

PENDING, CACHED, DONE = Withdrawal(pending=True), Withdrawal(seconds=30), Withdrawal()
ELECTION = Unavailable("no leader")


async def wait(*answers: Withdrawal | PyswarmError) -> tuple[list[str], list[str]]:
    """Return the warnings and the first word of each step shown, having checked that all answers were asked for."""
    remaining, out = list(answers), io.StringIO()

    async def ask() -> Withdrawal:
        if isinstance(answer := remaining.pop(0), PyswarmError):
            raise answer
        return answer

    warnings = await show_drain(
        partial(dns_withdrawal.wait_until_withdrawn, ask), StatusLine(out, SystemClock())
    )
    assert not remaining
    return warnings, [line.split()[1] for line in out.getvalue().splitlines()]


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(dns_withdrawal, "POLL_INTERVAL", 0)


@pytest.mark.parametrize("answer", [DONE, ELECTION, PyswarmError("unknown method")])
async def test_without_records_or_managers_it_asks_once_and_says_nothing(answer):
    assert await wait(answer) == ([], [])


async def test_it_waits_for_the_provider_and_then_for_caches():
    assert await wait(PENDING, PENDING, CACHED, CACHED, DONE) == ([], ["Removing", "Serving"])


async def test_it_keeps_waiting_through_an_election():
    assert await wait(PENDING, ELECTION, CACHED, ELECTION, ELECTION, DONE) == ([], ["Removing", "Serving"])


@pytest.mark.parametrize(
    ("answers", "cause"),
    [
        ([PENDING], "the DNS provider is slow"),
        ([Withdrawal(pending=True, error="token expired")], "token expired"),
        ([CACHED, CACHED, ELECTION], "no leader"),
    ],
)
async def test_it_gives_up_on_the_provider_or_the_managers_with_a_warning(monkeypatch, answers, cause):
    monkeypatch.setattr(dns_withdrawal, "TIMEOUT", 0)
    (warning,), _ = await wait(*answers)
    assert f"may still send visitors to this node ({cause})" in warning
