"""The history outlives its leader, stays within its budgets, and follows the rules for live data."""

import asyncio
import math
import zlib
from contextlib import aclosing
from dataclasses import dataclass, replace

import pytest

from manager.core.state import Changed
from manager.history.archive import Archive
from manager.history.event_stream import events_of_change
from manager.history.events import EventHistory
from manager.history.index import BUDGETS, Record, Series
from manager.history.usage import UsageRecorder
from manager.keys.sealer import Sealer, new_key
from pyswarm.api import (
    HISTORY_SECONDS,
    CreateRequest,
    EventsRequest,
    FailuresRequest,
    LogsRequest,
    PastUsageRequest,
    SaveUserRequest,
    SpecBox,
    Use,
)
from pyswarm.errors import NotFound, Unavailable
from pyswarm.objects import Grant, Service, Task, TaskState
from pyswarm.plumbing.concurrency import run_concurrently, within
from pyswarm.specs import STACK_LABEL, ConfigSpec, ContainerSpec, SecretSpec, ServiceSpec, TaskSpec
from pyswarm.transport.rpc import Peer
from tests.memory_store import MemoryBlobs
from tests.unit.leader import leading, task, unseal

ROOT = Peer("admin", by="root")
SHOP = {STACK_LABEL: "shop"}
SEALER = Sealer(new_key())


@dataclass
class Clock:
    time: float = 1e9

    def now(self) -> float:
        return self.time

    monotonic = now


def open_archive(blobs, clock) -> Archive:
    return Archive(blobs, clock, SEALER.seal, SEALER.open)


async def contents(archive: Archive) -> list[bytes]:
    return [data async for _, data in archive.read(await archive.records("events"))]


async def past_events(leader, peer):
    events = []
    async with aclosing(leader.control.events(EventsRequest(after=1, since=1, marked=True), peer)) as stream:
        while (event := await anext(stream)).action != "replayed":
            if event.kind:
                events.append((event.kind, event.action, event.id, event.by, event.time))
    return events


async def test_past_events_come_in_batches_and_only_from_the_earliest_time(monkeypatch):
    async def replay(**fields):
        request = EventsRequest(after=1, since=1, marked=True, **fields)
        async with aclosing(leader.control.events(request, ROOT)) as stream:
            messages = []
            while (message := await anext(stream)).action != "replayed":
                messages += [message] if message.kind or message.past else []
            return messages

    monkeypatch.setattr("manager.history.event_stream.EVENT_HISTORY", 32)
    async with leading() as leader:
        for number in range(64):
            await leader.put(task(f"t{number}", "n1", TaskState.RUNNING))
            await leader.parts.history.events.end_batch()
        single, batches = await replay(), await replay(batches=True)
        assert len(single) >= 63 and len(batches) == 4
        assert [event for message in batches for event in message.past] == single
        for first in (single[10], single[-3]):  # a stored one, and one in memory
            assert await replay(earliest=first.time) == [each for each in single if each.time >= first.time]


def test_crash_loops_keep_their_first_and_last_failures_and_displace_no_other():
    series = Series(BUDGETS["failures"])
    series.add(friday := Record("failures", 0, "db", "", 100_000))
    for second in range(1, 301):
        for loop in range(10):
            series.add(Record("failures", second, f"loop{loop}", "", 20_000))
    assert friday in series
    assert sum(record.size for record in series) <= BUDGETS["failures"].total
    assert {1, 299, 300} <= {record.time for record in series if record.owner == "loop3"}


async def test_damaged_records_are_skipped_and_old_ones_deleted():
    blobs, clock = MemoryBlobs(), Clock()
    archive = open_archive(blobs, clock)
    damaged = archive.add("events", clock.now(), "a/b", "1", b"one")
    archive.add("events", clock.now(), "a/b", "2", b"two")
    await archive.flush()
    blobs.values |= {damaged.key: b"garbage", "unknown": b""}
    archive = open_archive(blobs, clock)
    assert await contents(archive) == [b"two"]
    clock.time += HISTORY_SECONDS + 1
    await archive.expire()
    await archive.flush()
    assert list(blobs.values) == ["unknown"]


async def test_a_refused_write_is_readable_and_written_later(monkeypatch):
    async def refuse(values):
        raise Unavailable("no space")

    archive = open_archive(blobs := MemoryBlobs(), clock := Clock())
    archive.add("events", clock.now(), "web", "1", b"one")
    with monkeypatch.context() as patch, pytest.raises(Unavailable):
        patch.setattr(blobs, "write", refuse)
        await archive.flush()
    assert await contents(archive) == [b"one"]
    await archive.flush()
    assert await contents(open_archive(blobs, clock)) == [b"one"]


@pytest.mark.parametrize(("services", "periods"), [(1, 3), (500, 1)])
async def test_usage_keeps_a_short_peak(services, periods):
    archive = open_archive(blobs := MemoryBlobs(), clock := Clock())
    recorder = UsageRecorder(archive, clock, list)
    for sample in range(150):
        clock.time += 10
        recorder.sample([Use(id=str(n), memory=900 if sample == 7 else 100) for n in range(services)])
    await archive.flush()
    stored = await UsageRecorder(open_archive(blobs, clock), clock, list).read("0", 0)
    assert [period.memory_peak for period in stored] == [900, 100, 100][:periods]
    assert 100 < stored[0].memory < 120


async def test_the_next_leader_shows_the_past_to_those_who_may_see_it(caplog):
    spec = TaskSpec(container=ContainerSpec(image="app", env=("PASSWORD=hunter2",), args=("hunter2",)))
    failed = replace(task("t1", "n1", TaskState.FAILED), spec=spec, service_labels=SHOP)
    viewers = {}
    async with leading() as leader:
        control, history = leader.control, leader.parts.history
        for stack in ("shop", "blog"):
            request = SaveUserRequest(name=stack, create=True, grants=(Grant(role="viewer", stack=stack),))
            viewers[stack] = Peer("user", (await control.save_user(request, ROOT)).id)
        await control.create(CreateRequest(spec=SpecBox(secret=SecretSpec(name="s", data=b"hunter2"))), ROOT)
        await control.create(CreateRequest(spec=SpecBox(config=ConfigSpec(name="c", data=b"hunter2"))), ROOT)
        await leader.put(Service(id="s1", spec=ServiceSpec(name="web", labels=SHOP, task=spec)), failed)
        await leader.controller.submit(lambda tx: tx.delete(tx.view.get(Task, "t1")))
        await history.events.end_batch()
        history.usage.sample([Use(id="s1", memory=64)])
        async with run_concurrently(history.run()):
            while not await history.archive.records("failures"):  # noqa: ASYNC110 - `leading` has a deadline
                await asyncio.sleep(0.01)
        await history.archive.flush()
        before = {peer: await past_events(leader, peer) for peer in (ROOT, *viewers.values())}
    assert "task web.1.t1 on node n1 failed" in caplog.text
    assert [event[0] for event in before[ROOT] if event[3] == "root"] == ["user", "user", "secret", "config"]
    assert not any(
        b"hunter2" in zlib.decompress(unseal(data)) for data in leader.store.history.values.values()
    )

    async with leading(store=leader.store) as leader:
        control = leader.control
        assert {peer: await past_events(leader, peer) for peer in before} == before
        failures, logs, usage = (
            FailuresRequest(service="web"),
            LogsRequest(tasks=("t1",)),
            PastUsageRequest(id="s1"),
        )
        assert [task.id for task in (await control.failures(failures, viewers["shop"])).tasks] == ["t1"]
        (line,) = [line async for line in control.logs(logs, viewers["shop"])]
        assert "cannot get the logs" in line.warning
        async with aclosing(control.logs(replace(logs, follow=True), ROOT)) as followed:
            assert await anext(followed) == line
            assert not await within(0.05, anext(followed)), "it stays open, as for any stopped task"
        assert (await control.past_usage(usage, viewers["shop"])).periods[0].memory == 64
        assert (await control.failures(failures, viewers["blog"])).tasks == ()
        with pytest.raises(NotFound):
            await anext(control.logs(logs, viewers["blog"]))
        with pytest.raises(NotFound):
            await control.past_usage(usage, viewers["blog"])


async def test_a_frequent_job_displaces_only_its_own_routine_events():
    archive = open_archive(blobs := MemoryBlobs(), clock := Clock())
    history = EventHistory(archive, events_of_change)
    history.add(Changed(None, Service(id="s1", spec=ServiceSpec(name="web")), by="ann"), 1, clock.now())
    history.add(Changed(None, task("crash", "n1", TaskState.FAILED)), 2, clock.now())
    for run in range(3, 2000):
        history.add(Changed(None, task(f"run{run}", "n1")), run, clock.now() + run)
        await history.end_batch()
    await archive.flush()
    ids = [event.id async for batch in history.read(0, math.inf, math.inf) for event in batch]
    assert (ids[:2], ids[-1]) == (["s1", "crash"], "run1999") and "run3" not in ids
    assert len(blobs.values) == len(ids)


async def test_the_omitted_events_of_a_burst_are_counted(caplog):
    history = EventHistory(open_archive(MemoryBlobs(), Clock()), events_of_change)
    for number in range(203):
        history.add(Changed(None, task(f"t{number}", "n1")), 1, 1.0)
    await history.end_batch()
    await history.end_batch()
    assert caplog.messages == ["the history omits 3 events of a burst"]
