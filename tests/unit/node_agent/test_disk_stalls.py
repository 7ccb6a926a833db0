"""The parts that keep a node working while its disk is stalled. A pipe without a reader stands in for that disk."""

import asyncio
import logging
import os
import socket
import threading
from pathlib import Path

import pytest

from node_agent import threads
from node_agent.health import stalls
from node_agent.interfaces import Paths
from node_agent.proxy.log_socket import PIPE_SIZE, log_socket
from node_agent.task.records import Records
from pyswarm.host.log_writer import MAX_QUEUED, LogWriter
from pyswarm.objects import TaskState, TaskStatus
from pyswarm.plumbing.clock import SystemClock
from tests.unit.timing import DEADLINE


async def test_repeated_cancellation_waits_for_the_thread() -> None:
    disk = threading.Event()
    call = asyncio.create_task(threads.in_thread(disk.wait))
    for _ in range(10):
        await asyncio.sleep(0)
        call.cancel()
    overtaken = call.done()
    disk.set()
    await asyncio.wait({call})
    assert call.cancelled() and not overtaken


def test_stalled_calls_leave_threads_for_other_work() -> None:
    disk = threading.Event()
    with threads.ThreadPool() as pool:
        stalled = [pool.submit(disk.wait, DEADLINE) for _ in range(50)]
        pool.submit(disk.set)
        assert all(call.result() for call in stalled)


def test_a_call_waits_for_a_busy_thread_at_the_process_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    disk = threading.Event()
    with threads.ThreadPool() as pool:
        pool.submit(disk.wait, DEADLINE)
        monkeypatch.setattr(threading.Thread, "start", refuse)
        good, bad = pool.submit(int, "7"), pool.submit(int, "x")
        disk.set()
        assert good.result(DEADLINE) == 7 and isinstance(bad.exception(DEADLINE), ValueError)


async def test_the_last_value_is_kept_while_a_read_stalls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(threads, "READ_TIMEOUT", 0.01)
    file = tmp_path / "node.pem"
    file.write_text("old")
    stored = threads.LastRead(file.read_text)
    await stored.refresh()
    file.unlink()
    os.mkfifo(file)
    await stored.refresh()
    during = stored.value, stored.overdue
    await asyncio.to_thread(file.write_text, "new")
    assert during == ("old", True)


async def test_a_stall_is_reported_and_excuses_health_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("PERIOD", "EXCUSE_AFTER", "REPORT_AFTER"):
        monkeypatch.setattr(stalls, name, 0.01)
    os.mkfifo(tmp_path / "write-test")
    detector, reports = stalls.StallDetector(tmp_path, SystemClock()), asyncio.Queue()
    running = asyncio.create_task(detector.run(lambda: reports.put_nowait(detector.findings)))
    try:
        (finding,) = await reports.get()
        assert finding.severe and "is stalled" in finding.text
        assert await detector.excuses(0)
        monkeypatch.setattr(stalls, "EXCUSE_UNTIL", 0)
        assert not await detector.excuses(0)
    finally:
        reader = os.open(tmp_path / "write-test", os.O_RDONLY | os.O_NONBLOCK)
    assert await reports.get() == ()
    running.cancel()
    (tmp_path / "write-test").unlink()
    os.close(reader)


def test_a_stalled_log_drops_messages_and_counts_them() -> None:
    reader, writer = os.pipe()
    handler = LogWriter(writer)
    for message in ("x" * 2 * PIPE_SIZE, *range(1, MAX_QUEUED + 7)):
        handler.handle(logging.makeLogRecord({"msg": message}))
    with open(reader) as log:
        _, *kept, last = (log.readline() for _ in range(MAX_QUEUED + 1))
    os.close(writer)
    assert list(map(int, kept)) == list(range(1, MAX_QUEUED))
    assert last.startswith("dropped 7 log messages")


def test_a_stalled_access_log_keeps_a_pipeful_of_lines_and_then_refuses_more(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "log")
    line, sent = b"x" * 1023 + b"\n", 0
    with open(os.open(tmp_path / "log", os.O_RDONLY | os.O_NONBLOCK), "rb") as log:
        os.set_blocking(log.fileno(), True)
        with (
            log_socket(tmp_path / "s", tmp_path / "log"),
            socket.socket(type=socket.SOCK_DGRAM, family=socket.AF_UNIX) as proxy,
        ):
            proxy.connect(str(tmp_path / "s"))
            while sent < PIPE_SIZE:
                sent += proxy.send(line)
            with pytest.raises(BlockingIOError):
                while True:
                    sent += proxy.send(line, socket.MSG_DONTWAIT)
            assert log.read(sent) == line * (sent // len(line))
        assert log.read() == b"", "the copying ends with its last user"


async def test_the_latest_status_reaches_the_disk_beside_a_damaged_record(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path / "state", run=tmp_path / "run")
    (paths.task_state("damaged") / "status").mkdir(parents=True)
    records = Records(paths)
    for state in (TaskState.STARTING, TaskState.COMPLETE):
        for task_id in ("damaged", "whole"):
            records.save_status(task_id, TaskStatus(state=state))
        await asyncio.sleep(0)
    await records.on_disk.flush_all()
    rebooted = Records(paths).on_disk
    rebooted.load()
    assert rebooted.loaded("whole") == TaskStatus(state=TaskState.COMPLETE)
    assert rebooted.loaded("damaged") is None
