"""The lease keep-alive thread against a real etcd, with one long-lived stream and with a stream per renewal."""

import asyncio
import math
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from manager.store import etcd_lease
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from tests.etcd_rig import Group, new_root
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

TTL = 60
ROUNDS = 30


@dataclass(frozen=True)
class Round:
    """One renewal, and the pause after it."""

    granted: int
    pause: float
    stream_is_open: bool


async def hold_lease(directory: Path, monkeypatch: pytest.MonkeyPatch) -> list[Round]:
    """Lead for `ROUNDS` renewals. For the renewing thread, time passes only in its pauses, which are skipped."""
    loop, began, finished = asyncio.get_running_loop(), time.monotonic(), asyncio.Event()
    rounds, grants, renew = list[Round](), list[int](), etcd_lease._Stream.renew

    def recording(*arguments):
        grants.append(renew(*arguments))
        return grants[-1]

    class Closed(threading.Event):
        def wait(self, timeout):
            if len(rounds) == ROUNDS:
                loop.call_soon_threadsafe(finished.set)
                return super().wait()
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result()  # the loop runs during a pause
            is_open = any(thread.name == "lease-answers" for thread in threading.enumerate())
            rounds.append(Round(grants.pop(), timeout, is_open))
            return self.is_set()

    clock = SimpleNamespace(monotonic=lambda: began + sum(each.pause for each in rounds))
    monkeypatch.setattr(etcd_lease, "time", clock)
    monkeypatch.setattr(etcd_lease, "in_step", lambda period: period)  # it reads the real clock
    monkeypatch.setattr(etcd_lease, "threading", SimpleNamespace(Event=Closed, Thread=threading.Thread))
    monkeypatch.setattr(etcd_lease._Stream, "renew", recording)
    group = Group(directory, new_root())
    try:
        store = group.store(await group.first())
        async with (
            store.campaign("first", TTL) as leadership,
            run_concurrently(leadership.lost(), finished.wait()) as (lost, held),
        ):
            await until_first(lost, held, timeout=DEADLINE)
            assert held.done() and not lost.done(), rounds
    finally:
        await group.close()
    return rounds


@pytest.mark.parametrize("seldom", [60.0, 0.1], ids=["often", "seldom"])
async def test_a_lease_outlasts_its_time_while_it_is_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seldom: float
) -> None:
    """With rare renewals, no stream stays open between them, because that would wake an idle machine needlessly."""
    monkeypatch.setattr(etcd_lease, "CLOSE_STREAM_INTERVAL", seldom)
    for limit in ("MAX_INTERVAL", "HUNG_AFTER"):  # only the lease's time sets the pace, as with a short lease
        monkeypatch.setattr(etcd_lease, limit, math.inf)
    rounds = await hold_lease(tmp_path, monkeypatch)
    assert all(each.pause < each.granted == TTL for each in rounds), rounds
    assert sum(each.pause for each in rounds) > 3 * TTL
    assert {each.stream_is_open for each in rounds} == {seldom > 1}


async def test_a_long_lease_is_not_mistaken_for_a_hung_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rounds = await hold_lease(tmp_path, monkeypatch)
    assert sum(each.pause for each in rounds) > 3 * etcd_lease.HUNG_AFTER
