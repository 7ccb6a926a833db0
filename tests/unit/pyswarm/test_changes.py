"""A wait reads again after each change, ends at its deadline, and outlasts a lost leader."""

import asyncio
import math

import pytest

from pyswarm.client import Client
from pyswarm.errors import NotFound, Unavailable, Unreachable
from pyswarm.remote.changes import changes, read_until
from pyswarm.remote.resuming import MAX_OUTAGE, PAUSE, outlast_outages
from pyswarm.transport.change_notifier import LATEST, SOONEST

pytestmark = pytest.mark.virtual_time

VOLUMES = ("type", "volume")


def now():
    return asyncio.get_running_loop().time()


class Counter(Client):
    """A client of a cluster whose whole state is one number."""

    def __init__(self):
        super().__init__("counter", stub=self)
        self.value, self.away_until = 0, -math.inf
        self._events = asyncio.Queue()

    def change(self):
        self.value += 1
        self._events.put_nowait("update")

    async def info(self):
        if now() < self.away_until:
            raise Unreachable("no leader")
        return self.value

    async def events(self, filters, **_):
        yield "synced"
        while True:
            yield await self._events.get()

    async def close(self):
        await self.notifier(VOLUMES).close()


async def test_a_change_between_reads_wakes_every_wait():
    async with Counter() as client:
        waits = [changes(client, client.info, VOLUMES) for _ in range(2)]
        assert [await anext(wait) for wait in waits * 2] == [0] * 4
        client.change()
        started = now()
        assert [await anext(wait) for wait in waits] == [1, 1]
        assert now() - started == pytest.approx(2 * SOONEST)


async def test_a_quiet_cluster_is_read_rarely_and_a_burst_once():
    async with Counter() as client:
        for _ in range(100):
            asyncio.get_running_loop().call_later(LATEST / 2, client.change)
        values = [value async for value in changes(client, client.info, VOLUMES, timeout=3 * LATEST)]
        assert values[-1] == 100 and len(values) <= 7


@pytest.mark.parametrize("poll", [None, 60.0])
@pytest.mark.parametrize("timeout", [0.0, 2.5])
async def test_the_last_read_is_at_the_deadline(poll, timeout):
    async with Counter() as client:
        started = now()
        last = await read_until(
            changes(client, lambda: asyncio.sleep(0, now()), VOLUMES, poll=poll, timeout=timeout),
            lambda _: False,
        )
        assert last - started == pytest.approx(timeout)


async def test_each_outage_is_outlasted():
    async with Counter() as client:
        wait = changes(client, client.info, VOLUMES)
        for value in (1, 2, 3):
            client.away_until = now() + MAX_OUTAGE - 1
            client.change()
            assert await anext(wait) == value


@pytest.mark.parametrize(
    ("options", "seconds"), [({}, MAX_OUTAGE), ({"timeout": 5.0}, 5.0), ({"connected": False}, 0.0)]
)
async def test_a_leader_that_stays_away_ends_the_wait(options, seconds):
    async with Counter() as client:
        client.away_until, started = math.inf, now()
        with pytest.raises(Unavailable, match="no leader"):
            await anext(changes(client, client.info, VOLUMES, **options))
        assert now() - started == pytest.approx(seconds, abs=2 * PAUSE)


async def test_a_read_that_outlasts_outages_does_not_double_the_limit():
    async with Counter() as client:
        client.away_until, started = math.inf, now()
        with pytest.raises(Unavailable, match="run the command again"):
            await anext(changes(client, lambda: outlast_outages(client, client.info, print), VOLUMES))
        assert now() - started == pytest.approx(MAX_OUTAGE, abs=2 * PAUSE)


async def test_other_errors_end_the_wait_at_once():
    async def read():
        raise NotFound("removed")

    async with Counter() as client:
        started = now()
        with pytest.raises(NotFound):
            await anext(changes(client, read, VOLUMES))
        assert now() == started
