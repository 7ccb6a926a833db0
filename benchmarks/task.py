"""Time a task from `service scale` to RUNNING, compared with the bare OCI runtime, and measure an idle node.

`python benchmarks/task.py [ROUNDS]`, as root. Each round first measures the baseline: `runc create` and `runc start` of
the same root file system, four at a time. It then scales a service on a real cluster from 1 to 40 tasks and back, on an
overlay network and without a health check. Only the ratio within a round is meaningful, because absolute times depend
on the machine. It also compares the CPU time of a health check with that of a bare `runc exec`.

On a machine with hybrid cgroups, `scripts/with-crun.sh make bench` measures the node with crun.
"""

import asyncio
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.floor import busybox_root, measure
from pyswarm.client import Client
from pyswarm.objects import Service, Task, TaskState
from pyswarm.specs import (
    ContainerSpec,
    Healthcheck,
    NetworkAttachmentSpec,
    NetworkSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from tests.e2e.cluster import SLEEPER, Cluster, busybox_context, until
from tests.e2e.machine import command_line, processes

TASKS = 40
PARALLEL = 4
SETTLE_SECONDS = 20.0
"""The wait before a node counts as idle, because threads keep polling for a while after their last work."""
IDLE_SECONDS = 30.0
CHECK = ("/bin/busybox", "true")
CHECKED_TASKS = 20
CHECK_SECONDS = 15.0
BARE_EXECS = 100
TICKS = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class Wave:
    """The seconds for scaling up and down once. `spans` has (calls, seconds) for each timed part of the daemons."""

    up: float
    down: float
    spans: Mapping[str, tuple[int, float]]


async def _count(client: Client) -> tuple[int, int]:
    """Count the service's running tasks, and all its tasks that should run or have not been removed yet."""
    tasks: tuple[Task, ...] = await client.tasks([("service", "bench")])
    return sum(t.status.state == TaskState.RUNNING for t in tasks), len(tasks)


async def _scale(client: Client, replicas: int) -> float:
    """Scale the service, wait until exactly that many tasks run and no others are left, and return the seconds."""
    service = await client.get(Service, "bench")
    start = time.perf_counter()
    await client.update(service, replace(service.spec, mode=ServiceMode(replicas=replicas)))
    while await _count(client) != (replicas, replicas):
        await asyncio.sleep(0.01)
    return time.perf_counter() - start


def _collect_spans(cluster: Cluster, directory: Path) -> dict[str, tuple[int, float]]:
    found: dict[str, tuple[int, float]] = {}
    for name in ("manager", "agent"):
        target = directory / f"{name}.json"
        target.unlink(missing_ok=True)
        os.kill(cluster.pid(name), signal.SIGUSR1)
        until(target.exists, f"{name} writes its measurements")
        for span, (calls, seconds) in json.loads(target.read_text())["spans"].items():
            found[span] = (int(calls), seconds)
    return found


async def _wave(cluster: Cluster, spans: Path) -> Wave:
    async with Client.local(cluster.run / "pyswarm.sock") as client:
        _collect_spans(cluster, spans)
        up = await _scale(client, TASKS)
        collected = _collect_spans(cluster, spans)
        down = await _scale(client, 1)
        return Wave(up, down, collected)


def _prepare(cluster: Cluster) -> None:
    cluster.build("busybox", busybox_context(cluster.directory))
    cluster.ask(lambda client: client.create(NetworkSpec(name="bench")))
    container = ContainerSpec(image="busybox", args=tuple(SLEEPER))
    task = TaskSpec(container=container, networks=(NetworkAttachmentSpec(target="bench"),))
    cluster.ask(lambda client: client.create(ServiceSpec(name="bench", task=task)))
    cluster.wait_running("bench", 1)


def _memory(pids: list[int]) -> float:
    """Return the proportional set size in MiB: shared pages are counted once."""
    total = 0
    for pid in pids:
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                total += int(line.split()[1])
    return total / 1024


def resident(pids: list[int]) -> float:
    total = 0
    for pid in pids:
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                total += int(line.split()[1])
    return total / 1024


def cpu_seconds(pids: list[int], *, children: bool = False) -> float:
    """Return the CPU seconds that the processes, and optionally their exited children, have used so far."""
    ticks = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        ticks += sum(map(int, fields[11 : 15 if children else 13]))
    return ticks / TICKS


def _daemons(cluster: Cluster) -> list[int]:
    return [cluster.pid(name) for name in ("supervisor", "manager", "agent", "etcd")]


def _idle(cluster: Cluster) -> tuple[float, float]:
    """Return the resident MiB and the share of a core that all daemons of an idle node use."""
    pids = _daemons(cluster)
    time.sleep(SETTLE_SECONDS)
    before = cpu_seconds(pids)
    time.sleep(IDLE_SECONDS)
    return resident(pids), (cpu_seconds(pids) - before) / IDLE_SECONDS


def _each_container(cluster: Cluster) -> float:
    """Return the MiB that each container adds: its conmon, and the growth of the daemons."""

    async def scale(replicas: int) -> None:
        async with Client.local(cluster.run / "pyswarm.sock") as client:
            await _scale(client, replicas)

    def used() -> float:
        return _memory([*_daemons(cluster), *cluster.conmons().values()])

    asyncio.run(scale(1))
    before = used()
    asyncio.run(scale(TASKS))
    after = used()
    asyncio.run(scale(1))
    return (after - before) / (TASKS - 1)


def _runtime(cluster: Cluster) -> str:
    """Return the name of the OCI runtime that the node chose for its only container."""
    (conmon,) = cluster.conmons().values()
    arguments = command_line(conmon)
    return Path(arguments[arguments.index("--runtime") + 1]).name


def _bare_exec(cluster: Cluster) -> float:
    """Return the CPU milliseconds of one `runc exec` of the health check's command."""
    spec = TaskSpec(container=ContainerSpec(image="busybox", args=tuple(SLEEPER)), runtime="runc")
    cluster.ask(lambda client: client.create(ServiceSpec(name="bare", task=spec)))
    (task,) = cluster.wait_running("bare", 1)
    before = os.times()
    for _ in range(BARE_EXECS):
        command = ["runc", f"--root={cluster.run}/agent/runc", "exec", task.id, *CHECK]
        subprocess.run(command, stdin=subprocess.DEVNULL, check=True)
    after = os.times()
    seconds = after.children_user + after.children_system - before.children_user - before.children_system
    return seconds / BARE_EXECS * 1000


def _health_check(cluster: Cluster, spans: Path) -> float:
    """Return the CPU milliseconds per health check of all daemons, the OCI runtime and the command."""
    check = Healthcheck(test=("CMD", *CHECK), interval=1.0)
    task = TaskSpec(container=ContainerSpec(image="busybox", args=tuple(SLEEPER), healthcheck=check))
    service = ServiceSpec(name="checked", task=task, mode=ServiceMode(replicas=CHECKED_TASKS))
    cluster.ask(lambda client: client.create(service))
    cluster.wait_running("checked", CHECKED_TASKS)
    pids = _daemons(cluster)
    _collect_spans(cluster, spans)
    before = cpu_seconds(pids, children=True)
    time.sleep(CHECK_SECONDS)
    seconds = cpu_seconds(pids, children=True) - before
    checks, _ = _collect_spans(cluster, spans)["health check"]
    return seconds / checks * 1000


def main() -> None:
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 3
    directory = Path(
        tempfile.mkdtemp(prefix="pyswarm-bench-", dir="/dev/shm" if "--shm" in sys.argv else None)
    )
    spans = directory / "spans"
    spans.mkdir()
    os.environ["PYSWARM_SPANS"] = str(spans)
    cluster = Cluster(directory / "cluster")
    cluster.directory.mkdir()
    cluster.init()
    try:
        idle_memory, idle_cpu = _idle(cluster)
        _prepare(cluster)
        runtime = _runtime(cluster)
        root = busybox_root(directory)
        asyncio.run(_wave(cluster, spans))  # a warm-up run fills the caches
        rows: list[tuple[float, float, float, float]] = []
        last: Wave | None = None
        for _ in range(rounds):
            floor = measure(root, TASKS, PARALLEL)
            last = asyncio.run(_wave(cluster, spans))
            each = (last.up / (TASKS - 1) * 1000, last.down / (TASKS - 1) * 1000)
            rows.append((floor.bare_start, each[0], floor.bare_delete, each[1]))
        each_container = _each_container(cluster)
        assert not [a for a in processes(str(cluster.directory)).values() if "defunct" in " ".join(a)]
        bare_exec, check = _bare_exec(cluster), _health_check(cluster, spans)
    finally:
        cluster.leave()
        shutil.rmtree(directory, ignore_errors=True)
    assert last is not None
    _print(rows, last, idle_memory, idle_cpu, each_container)
    print(
        f"CPU per health check: {check:.1f} ms, runc exec {bare_exec:.1f} ms, ratio {check / bare_exec:.2f} (goal 0.33)"
    )
    print(f"the node's OCI runtime: {runtime}")


def _print(
    rows: list[tuple[float, float, float, float]], wave: Wave, memory: float, cpu: float, each: float
) -> None:
    print(f"ms per task, scaling 1 to {TASKS} on an overlay network; bare runc runs {PARALLEL} at a time")
    print(f"{'runc start':>12} {'pyswarm':>9} {'ratio':>6} {'runc delete':>12} {'pyswarm':>9} {'ratio':>6}")
    for floor, up, delete, down in rows:
        print(f"{floor:12.1f} {up:9.1f} {up / floor:6.2f} {delete:12.1f} {down:9.1f} {down / delete:6.2f}")
    starts = statistics.median(up / floor for floor, up, _, _ in rows)
    stops = statistics.median(down / delete for _, _, delete, down in rows)
    print(f"median ratio: start {starts:.2f} (goal 1.2), stop {stops:.2f} (goal 2)")
    print(
        f"\ntime by span (last wave; spans overlap, {wave.up / (TASKS - 1) * 1000:.1f} ms per task in total)"
    )
    for span, (calls, seconds) in sorted(wave.spans.items(), key=lambda row: -row[1][1]):
        each_task, each_call = seconds / (TASKS - 1) * 1000, seconds / calls * 1000
        print(f"  {span:18} {calls:6} calls {each_task:8.2f} ms/task {each_call:8.2f} ms/call")
    print(f"\nidle node: {memory:.0f} MiB resident (goal 200), {cpu * 100:.2f}% of a core (goal 1)")
    print(f"each additional container: {each:.2f} MiB (goal 3)")


if __name__ == "__main__":
    main()
