"""Check that a cluster under full load raises no false alarm: `python benchmarks/load.py [--for 1h]`, as root.

A lab of three managers and two workers runs a few services, one of which is scaled periodically. Meanwhile, one busy
process per core saturates the machine. Nothing really fails, so no failure may be reported. These are counted, from the
managers' own events:

- nodes marked down,
- managers marked unreachable,
- tasks that exited without being stopped,
- leader changes, and interrupted event streams,
- requests that were refused or not answered.

If any of these occurred, the exit code is 1 and the machines' logs are kept.
"""

import argparse
import asyncio
import itertools
import os
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from pyswarm.api import EventMessage
from pyswarm.api.control import unbox
from pyswarm.client import Client
from pyswarm.docker.time_parsing import duration
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node, NodeState, Service, Task, TaskState
from pyswarm.specs import ServiceMode
from tests.e2e.cluster import SLEEPER, busybox_context
from tests.e2e.lab_cluster import LabCluster

IMAGE, NETWORK, SCALED = "busybox", "load", "scaled"
SIZES = (2, 5, 3, 6)
"""The replica counts that the scaled service cycles through."""
SCALE_EVERY = 20.0
REPORT_EVERY = 300.0
"""Seconds between two lines of output."""
BUSY = "import os\nparent = os.getppid()\nwhile os.getppid() == parent:\n    sum(range(1_000_000))\n"
"""A program that keeps one core busy for as long as its parent lives."""
DOWN, UNREACHABLE, TASK_EXIT, LEADER_CHANGE, STREAM_INTERRUPTED, REFUSED = (
    "nodes marked down",
    "managers marked unreachable",
    "unexpected task exits",
    "leader changes",
    "interrupted event streams",
    "requests refused",
)


class Alarms:
    """Counts the events that must not occur in a cluster without faults."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = dict.fromkeys(
            (DOWN, UNREACHABLE, TASK_EXIT, LEADER_CHANGE, STREAM_INTERRUPTED, REFUSED), 0
        )
        self._nodes: dict[str, Node] = {}
        self._tasks: dict[str, Task] = {}
        self._leader = ""

    def record(self, kind: str, detail: str) -> None:
        self.counts[kind] += 1
        print(f"{time.strftime('%H:%M:%S')}  {kind}: {detail}", flush=True)

    def observe(self, event: EventMessage) -> None:
        """Process an event, or one object of a snapshot. The object is compared with its last known state, which also
        reveals changes whose events were missed."""
        if event.action == "synced":
            return
        obj = unbox(event.object)
        if isinstance(obj, Node):
            self._observe_node(obj)
        elif isinstance(obj, Task):
            self._observe_task(obj)

    def _observe_node(self, node: Node) -> None:
        before = self._nodes.get(node.id, node)
        self._nodes[node.id] = node
        name = node.description.hostname
        left = node.status.state != NodeState.READY or node.status.since != before.status.since
        if left and before.status.state == NodeState.READY:
            self.record(DOWN, f"{name} is {node.status.state.name}: {node.status.message}")
        now, then = node.manager_status, before.manager_status
        if now is None:
            return
        if now.reachability != "reachable" and (then is None or then.reachability == "reachable"):
            self.record(UNREACHABLE, name)
        if now.leader and self._leader != node.id:
            if self._leader:
                self.record(LEADER_CHANGE, f"{name} is the leader")
            self._leader = node.id

    def _observe_task(self, task: Task) -> None:
        before = self._tasks.get(task.id, task)
        self._tasks[task.id] = task
        if (
            before.desired_state <= TaskState.RUNNING
            and before.status.state <= TaskState.RUNNING < task.status.state
        ):
            self.record(TASK_EXIT, f"{task.name or task.id}: {task.status.state.name} {task.status.err}")


async def watch(swarm: LabCluster, alarms: Alarms) -> None:
    """Follow the cluster's events until cancelled."""
    while True:
        try:
            async with Client.local(swarm.run / "pyswarm.sock") as client:
                async for event in client.events([("type", "node"), ("type", "task")], snapshot=True):
                    alarms.observe(event)
        except PyswarmError as error:
            alarms.record(STREAM_INTERRUPTED, str(error))
            await asyncio.sleep(1.0)


async def scale(swarm: LabCluster, alarms: Alarms) -> None:
    """Scale a service periodically, until cancelled."""
    async with Client.local(swarm.run / "pyswarm.sock") as client:
        for size in itertools.cycle(SIZES):
            try:
                service = await client.get(Service, SCALED)
                spec = replace(service.spec, mode=ServiceMode(replicas=size))
                await client.update(service, spec, resolve_image="never")
            except PyswarmError as error:
                alarms.record(REFUSED, str(error))
            await asyncio.sleep(SCALE_EVERY)


async def run_under_load(swarm: LabCluster, alarms: Alarms, seconds: float) -> None:
    """Run the cluster under load, and watch it for false alarms."""
    begin = time.monotonic()
    work = [asyncio.create_task(watch(swarm, alarms)), asyncio.create_task(scale(swarm, alarms))]
    try:
        while (left := begin + seconds - time.monotonic()) > 0:
            await asyncio.wait(work, timeout=min(left, REPORT_EVERY), return_when=asyncio.FIRST_EXCEPTION)
            for task in work:
                if task.done():
                    task.result()
            summary = ", ".join(f"{count} {kind}" for kind, count in alarms.counts.items())
            minutes = (time.monotonic() - begin) / 60
            print(f"{minutes:5.1f} min, load {os.getloadavg()[0]:.1f}: {summary}", flush=True)
    finally:
        for task in work:
            task.cancel()
        await asyncio.gather(*work, return_exceptions=True)


def create_services(swarm: LabCluster) -> None:
    """Create the services: a global one, a few stable tasks, and some tasks that are scaled up and down."""
    swarm.build(IMAGE, busybox_context(swarm.directory))
    swarm.cli("network", "create", "-d", "overlay", NETWORK)
    create = ("service", "create", "-d", "--network", NETWORK, "--stop-grace-period", "10s", "--name")
    swarm.cli(*create, "everywhere", "--mode", "global", IMAGE, *SLEEPER)
    swarm.cli(*create, "steady", "--replicas", "6", IMAGE, *SLEEPER)
    swarm.cli(*create, SCALED, "--replicas", str(SIZES[-1]), IMAGE, *SLEEPER)
    for name, count in (("everywhere", len(swarm.lab.machines)), ("steady", 6), (SCALED, SIZES[-1])):
        swarm.wait_running(name, count)


def main() -> int:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--for", dest="seconds", type=duration, default=3600.0, help="duration (default 1h)")
    options.add_argument(
        "--logs", type=Path, default=Path("/tmp/pyswarm-load"), help="directory for the logs after an alarm"
    )
    args = options.parse_args()
    alarms = Alarms()
    swarm = LabCluster("h", 3, 2)
    busy: list[subprocess.Popen[bytes]] = []
    try:
        swarm.init()
        swarm.lab.join_all()
        create_services(swarm)
        busy = [subprocess.Popen([sys.executable, "-c", BUSY]) for _ in range(os.cpu_count() or 1)]
        print(f"{len(busy)} busy processes on {len(busy)} cores", flush=True)
        asyncio.run(run_under_load(swarm, alarms, args.seconds))
        if any(alarms.counts.values()):
            print(f"the machines' logs are in {swarm.keep_logs(args.logs)}")
    finally:
        for process in busy:
            process.kill()
            process.wait()
        swarm.leave()
    return int(any(alarms.counts.values()))


if __name__ == "__main__":
    sys.exit(main())
