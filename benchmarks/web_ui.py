"""Measure the web UI's server on a large cluster: the cost of the first view, and the delay of updates.

    python benchmarks/web_ui.py [--nodes 100] [--tasks 5000] [--changes 3600] [--minutes 60]

The manager is in memory and its nodes are simulated, but `pyswarm ui` is the real process. The benchmark first queries
it as a browser would, and then opens it in Chromium. Chromium also receives an hour's worth of changes, either
compressed into a minute or two or in real time. On a busy machine, CPU time is more reliable than wall time. The best
baseline is the first view of a one-node cluster, because every view costs at least as much.
"""

import argparse
import asyncio
import contextlib
import json
import os
import re
import statistics
import sys
import tempfile
import time
import zlib
from collections.abc import AsyncGenerator, Generator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import aiohttp
from playwright.sync_api import Page

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.task import cpu_seconds, resident
from pyswarm.objects import (
    Meta,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Object,
    Service,
    Task,
    TaskState,
    TaskStatus,
)
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import ContainerSpec, NodeSpec, ServiceMode, ServiceSpec, TaskSpec
from tests.e2e.browser import open_web_ui
from tests.unit.cli_manager import CliManager

REPLICAS = 50
CHANGES = 50
STEP = 20
"""The number of changes made at once when an hour's changes are replayed."""


def cluster(nodes: int, tasks: int) -> Sequence[Object]:
    ids, now = SeededIds(1), time.time()
    machines = [
        Node(
            id=ids.new_id(),
            spec=NodeSpec(name=f"node{i}"),
            description=NodeDescription(hostname=f"node{i}"),
            status=NodeStatus(state=NodeState.READY),
        )
        for i in range(nodes)
    ]
    found: list[Object] = [*machines]
    for number in range(tasks // REPLICAS):
        task = TaskSpec(container=ContainerSpec(image=f"app/s{number}:1", env=("LOG=info",) * 20))
        spec = ServiceSpec(name=f"app{number // 5}_s{number}", task=task, mode=ServiceMode(replicas=REPLICAS))
        service = Service(id=ids.new_id(), spec=spec)
        found.append(service)
        found += [
            Task(
                id=ids.new_id(),
                meta=Meta(created_at=now - slot),
                service_id=service.id,
                service_name=spec.name,
                slot=slot + 1,
                spec=task,
                spec_version=1,
                node_id=machines[(number + slot) % nodes].id,
                status=TaskStatus(state=TaskState.RUNNING, timestamp=now - slot, running_since=now - slot),
            )
            for slot in range(REPLICAS)
        ]
    return found


@contextlib.asynccontextmanager
async def signed_in(link: str) -> AsyncGenerator[aiohttp.ClientSession]:
    """Yield a session that has followed the link from `pyswarm ui`. Its requests take paths."""
    base, token = link.split("/#token=")
    async with aiohttp.ClientSession(
        base, cookie_jar=aiohttp.CookieJar(unsafe=True), headers={"Origin": base}, raise_for_status=True
    ) as browser:
        await browser.post("/api/session", json={"token": token})
        yield browser


async def measure(manager: CliManager, tasks: Sequence[Task]) -> None:
    ui = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "cli.main", "ui", "--no-open"),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
        env={**os.environ, "PYSWARM_RUN_DIR": str(manager.run_dir)},
    )
    assert ui.stdout is not None
    link = re.findall(r"http\S+", (await ui.stdout.readline()).decode())[0]
    try:
        async with signed_in(link) as browser:
            processes = {"server": ui.pid, "manager": os.getpid()}
            began = time.perf_counter()
            spent = {name: cpu_seconds([pid]) for name, pid in processes.items()}
            async with browser.ws_connect("/api/state") as socket:
                first = await socket.receive_str()
                while not json.loads(first).get("put"):
                    first = await socket.receive_str()
                took = [f"{name} {cpu_seconds([pid]) - spent[name]:.2f} s" for name, pid in processes.items()]
                print(f"first view: {time.perf_counter() - began:.2f} s; CPU: {', '.join(took)}")
                print(f"sent: {len(zlib.compress(first.encode())) >> 10} KiB")
                delays = [await _change(manager, socket, task) for task in tasks[:CHANGES]]
                median, longest = statistics.median(delays) * 1000, max(delays) * 1000
                print(f"update delay: median {median:.0f} ms, longest {longest:.0f} ms")
                print(f"memory: {resident([ui.pid]):.0f} MiB")
    finally:
        ui.terminate()
        await ui.wait()


async def _change(manager: CliManager, socket: aiohttp.ClientWebSocketResponse, task: Task) -> float:
    """Return the seconds from a task's failure until the browser is notified."""
    began = time.perf_counter()
    await asyncio.to_thread(manager.report, task, replace(task.status, state=TaskState.FAILED))
    while task.id not in await socket.receive_str():
        pass
    return time.perf_counter() - began


def measure_in_browser(manager: CliManager, tasks: Sequence[Task], changes: int, minutes: float) -> None:
    """Repeat the measurements in a browser, and measure its memory and the server's after an hour of changes."""
    with _browser_page(manager) as page:
        server = _ui_pid(manager)
        first_view(page, "first view in Chromium", {"server": server, "manager": os.getpid()})
        tools = page.context.new_cdp_session(page)
        for done in range(0, changes + 1, STEP):
            if done % max(STEP, changes // 12 // STEP * STEP) == 0:
                tools.send("HeapProfiler.collectGarbage")
                heap = tools.send("Runtime.getHeapUsage")["usedSize"] / 2**20
                dom_nodes = tools.send("Memory.getDOMCounters")["nodes"]
                print(
                    f"{time.strftime('%H:%M')}, {done} changes: browser {heap:.1f} MiB and {dom_nodes} DOM nodes, "
                    f"server {resident([server]):.1f} MiB",
                    flush=True,
                )
            batch = [tasks[(done + i) % len(tasks)] for i in range(STEP)]
            state = TaskState.FAILED if done // len(tasks) % 2 == 0 else TaskState.RUNNING
            for task in batch:
                manager.report(task, replace(task.status, state=state, err=f"change {done}"))
            page.wait_for_timeout(minutes * 60_000 * STEP / changes)


@contextlib.contextmanager
def _browser_page(manager: CliManager) -> Generator[Page]:
    with (
        tempfile.TemporaryDirectory() as directory,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, Path(directory)) as page,
    ):
        page.locator(".tile").first.wait_for(state="attached", timeout=300_000)
        yield page


PAINTED = """new MutationObserver((_, seen) => {
  if (!document.querySelector(".tile")) return;
  seen.disconnect();
  requestAnimationFrame(() => setTimeout(() => performance.mark("painted")));
}).observe(document, {childList: true, subtree: true})"""


def first_view(page: Page, label: str, processes: Mapping[str, int]) -> None:
    """Time the first view, from opening the address until the nodes are drawn. The browser is running with an empty
    cache, and the server has loaded the cluster, as it has when `pyswarm ui` prints the address."""
    browser = page.context.browser
    assert browser is not None, "the page has no browser"
    context = browser.new_context(viewport=page.viewport_size, storage_state=page.context.storage_state())
    new = context.new_page()
    new.add_init_script(PAINTED)
    tools = context.new_cdp_session(new)
    tools.send("Performance.enable", {"timeDomain": "threadTicks"})
    before = {name: cpu_seconds([pid]) for name, pid in processes.items()}
    new.goto(page.url, wait_until="commit")
    new.locator(".tile").first.wait_for(state="attached", timeout=300_000)
    marks = "performance.getEntriesByName('painted').map((mark) => mark.startTime)"
    while not (painted := new.evaluate(marks)):
        new.wait_for_timeout(20)
    found = {each["name"]: each["value"] for each in tools.send("Performance.getMetrics")["metrics"]}
    spent = {"browser": found["TaskDuration"]}
    spent |= {name: cpu_seconds([pid]) - before[name] for name, pid in processes.items()}
    summary = ", ".join(f"{name} {seconds:.2f} s" for name, seconds in spent.items())
    print(f"{label}: {painted[0] / 1000:.2f} s; CPU: {summary}", flush=True)
    context.close()


def _ui_pid(manager: CliManager) -> int:
    """Return the web UI process that is connected to this manager."""
    marker = f"PYSWARM_RUN_DIR={manager.run_dir}".encode()
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if b"\0ui\0" in (path / "cmdline").read_bytes() and marker in (path / "environ").read_bytes():
                return int(path.name)
    raise AssertionError("no web UI process is connected to this manager")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--tasks", type=int, default=5_000)
    parser.add_argument("--changes", type=int, default=3_600)
    parser.add_argument("--minutes", type=float, default=0, help="spread the changes over this many minutes")
    options = parser.parse_args()
    one = cluster(1, REPLICAS)
    with tempfile.TemporaryDirectory() as directory, CliManager(Path(directory), objects=one) as manager:
        with _browser_page(manager) as page:
            pids = {"server": _ui_pid(manager), "manager": os.getpid()}
            first_view(page, "first view of one node in Chromium", pids)
    objects = cluster(options.nodes, options.tasks)
    with tempfile.TemporaryDirectory() as directory, CliManager(Path(directory), objects=objects) as manager:
        tasks = [each for each in objects if isinstance(each, Task)]
        asyncio.run(measure(manager, tasks))
        measure_in_browser(manager, tasks, options.changes, options.minutes)


if __name__ == "__main__":
    main()
