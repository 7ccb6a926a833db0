"""The log is uploaded as rarely as its limit of 60 seconds allows."""

import asyncio
from itertools import pairwise
from types import SimpleNamespace

import pytest

from manager.data.backups import log_states, log_worker
from manager.data.backups.log_states import Server
from manager.data.backups.log_worker import MAX_LOSS, LogWorker
from node_agent.volumes.postgres_log.log_shipper import FLUSH_DELAY
from pyswarm.objects import Task
from pyswarm.plumbing.clock import SeededIds
from pyswarm.plumbing.concurrency import within
from tests.sim import clock
from tests.unit.manager.data.test_log_states import FILES, NEW, view_of


@pytest.mark.parametrize(("duration", "most_uploads"), [(1.5, 69), (10.0, 83)])
def test_an_hour_of_commits_needs_few_uploads_and_none_is_late(monkeypatch, duration, most_uploads):
    time, view, starts = clock.VirtualClock(), view_of(NEW), []

    async def ask_node(broker, node_id, request):
        shipped = {"history": "h", "position": 1, "at": time.now(), "has_more": False}
        if request.may_defer:
            return {**shipped, "is_deferred": True}
        starts.append(time.now())
        await asyncio.sleep(duration)
        return shipped

    async def read(question):
        return question(view)

    monkeypatch.setattr(log_worker, "ask_node", ask_node)
    monkeypatch.setattr(log_states, "find_server", lambda *_: Server(Task(id="t"), FILES, True, "/data", "/"))
    controller = SimpleNamespace(read=read, submit=lambda write: asyncio.sleep(0))
    clock.run(within(3600, LogWorker(controller, None, time, SeededIds(1), bytes).run()))

    assert 60 < len(starts) <= most_uploads
    assert max(later - earlier for earlier, later in pairwise(starts)) + duration + FLUSH_DELAY < MAX_LOSS
