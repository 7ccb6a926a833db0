"""Measure what older logs add to a query for the last ten minutes.

    python benchmarks/old_logs.py [--rounds 101]

Asks a node's log reader, without the network, for the same lines behind 100 MB and behind 1 GB of older ones. Half of
those are in kept logs of 5 MB, and half in the running task's one file.
"""

import argparse
import asyncio
import shutil
import statistics
import tempfile
import time
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.logs.answers import LogAnswers
from node_agent.logs.exact_times import with_time
from node_agent.logs.kept_logs import KeptLogs
from node_agent.logs.log_files import Logs
from pyswarm.api import LogsRequest
from pyswarm.logs.time_options import with_times
from pyswarm.objects import Task
from pyswarm.plumbing.clock import SystemClock

MEGABYTES = (100, 1000)
KEPT_LOG_MEGABYTES = 5
RECENT_LINES = 1000


def line(seconds: float) -> bytes:
    """Return a line of 100 bytes."""
    return with_time(b"- stdout F " + b"x" * 54 + b"\n", round(seconds * 1e9))


def fill(paths: Paths, megabytes: int, now: float) -> LogAnswers:
    kept, written = KeptLogs(paths, SystemClock()), 0

    def write(task: Task, size: int) -> None:
        nonlocal written
        paths.task_state(task.id).mkdir(parents=True)
        kept.record_owner(task)
        with paths.log(task.id).open("wb") as file:
            for number in range(100 * written, 100 * (written + size)):
                file.write(line(now - 86_400 + number / 2) * 100)
        written += size

    while written < megabytes // 2:
        write(ended := Task(id=f"ended{written}", service_id="web", slot=1), KEPT_LOG_MEGABYTES)
        kept.keep(ended.id)
        shutil.rmtree(paths.task_state(ended.id))
    write(running := Task(id="running", service_id="web", slot=1), megabytes // 2)
    with paths.log(running.id).open("ab") as file:
        file.writelines(line(now - 60 + number / 100) for number in range(RECENT_LINES))
    return LogAnswers(paths, Logs(paths), kept, lambda: {running.id: running})


async def seconds_for(node: LogAnswers, request: LogsRequest) -> float:
    start = time.perf_counter()
    lines = sum([each.lines.count(b"\n") + 1 async for each in node.answer(request) if each.lines])
    assert lines == RECENT_LINES, lines
    return time.perf_counter() - start


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=101)
    rounds, now = parser.parse_args().rounds, time.time()
    request = LogsRequest(services=("web",), tasks=("running",), kept=True, batches=True)
    request = with_times(request, "10m", "", timestamps=False, now=now)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        nodes = [
            fill(Paths(state=Path(name, str(size)), run=Path(name, "run")), size, now) for size in MEGABYTES
        ]
        times = [[await seconds_for(node, request) for node in nodes] for _ in range(rounds)]
    medians = [statistics.median(column) for column in zip(*times, strict=True)]
    for size, median in zip(MEGABYTES, medians, strict=True):
        print(f"{size:5} MB of older logs: {median * 1000:.1f} ms")
    print(f"ratio: {medians[1] / medians[0]:.2f}")


if __name__ == "__main__":
    asyncio.run(main())
