"""Retries and polls, in virtual time."""

import asyncio

import pytest

from pyswarm.errors import Conflict, Unavailable
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.retrying import poll, retry
from tests.sim.clock import run


class Script:
    """Gives its outcomes in turn, and records when it was called."""

    def __init__(self, *outcomes):
        self.outcomes, self.times = list(outcomes), []

    async def next(self):
        self.times.append(round(asyncio.get_running_loop().time()))
        if isinstance(outcome := self.outcomes.pop(0), Exception):
            raise outcome
        return outcome


def test_a_call_is_repeated_until_it_succeeds():
    script, reported = Script(Unavailable("a"), Unavailable("b"), "done"), []
    assert run(retry(lambda: script.next(), Unavailable, pause=60, report=reported.append)) == "done"
    assert (script.times, list(map(str, reported))) == ([0, 60, 120], ["a", "b"])


@pytest.mark.parametrize(
    "limit", [{"attempts": 3}, {"seconds": 100}, {"only_if": lambda error: str(error) != "2"}]
)
def test_the_last_error_is_raised(limit):
    script = Script(*(Unavailable(str(number)) for number in range(9)))
    with pytest.raises(Unavailable, match="2"):
        run(retry(script.next, Unavailable, pause=60, **limit))


def test_other_errors_and_cancellation_end_the_retries():
    with pytest.raises(Conflict):
        run(retry(Script(Conflict("no"), "done").next, Unavailable, pause=60))
    assert not run(within(1, retry(lambda: asyncio.sleep(60), Exception, pause=60)))


def test_a_polls_pause_doubles_up_to_its_limit():
    script = Script(*range(9))
    assert run(poll(script.next, lambda number: number == 4, pause=10, max_pause=30)) == 4
    assert script.times == [0, 10, 30, 60, 90]
