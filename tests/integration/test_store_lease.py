"""The lease keep-alive thread against a real etcd, with one long-lived stream and with a stream per renewal."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from manager.store import etcd_lease
from tests.etcd_rig import Group, new_root

pytestmark = pytest.mark.root


@pytest.mark.parametrize("seldom", [60.0, 0.1], ids=["often", "seldom"])
async def test_a_lease_outlasts_its_time_while_it_is_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seldom: float
) -> None:
    """With rare renewals, no stream stays open between them, because that would wake an idle machine needlessly."""
    monkeypatch.setattr(etcd_lease, "CLOSE_STREAM_INTERVAL", seldom)
    group = Group(tmp_path, new_root())
    try:
        store = group.store(await group.first())
        async with store.campaign("first", 1.0) as leadership:
            lost = asyncio.ensure_future(leadership.lost())
            open_streams = 0
            for _ in range(30):
                await asyncio.sleep(0.1)
                open_streams += any(thread.name == "lease-answers" for thread in threading.enumerate())
            assert not lost.done()
            assert open_streams == 30 if seldom > 1 else open_streams < 15
            lost.cancel()
    finally:
        await group.close()


async def test_a_long_lease_is_not_mistaken_for_a_hung_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd_lease, "HUNG_AFTER", 1.5)
    monkeypatch.setattr(etcd_lease, "LOOP_CHECK_PERIOD", 0.3)
    monkeypatch.setattr(etcd_lease, "MAX_INTERVAL", 1.0)
    group = Group(tmp_path, new_root())
    try:
        store = group.store(await group.first())
        async with store.campaign("first", 60.0) as leadership:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(leadership.lost(), 4)
    finally:
        await group.close()
