"""Measure three managers' CPU time and memory while fifty nodes join and run a stack of 500 tasks.

    python benchmarks/lab50.py [--nodes 50] [--tasks 500]        (as root)

The managers are real machines of a lab (`pyswarm lab`), whose etcd members form a Raft group. The nodes are simulated
by `benchmarks/simulated_agents.py` in one process and run no real containers. They all join at once with the token, and
each has its own certificate and its own mutual TLS connection. The stack is a Compose file of ten services on an
overlay network, deployed with the command line.
"""

import argparse
import asyncio
import os
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.scale import PHASE_TIMEOUT, Fleet
from benchmarks.task import cpu_seconds, resident
from cli.machine.lab import Machine
from pyswarm.host import supervisor
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.machine import processes

SERVICES = 10
IDLE = 10.0
"""Seconds for which the idle cluster is watched."""


def compose(tasks: int) -> str:
    """Return a Compose file with the given number of tasks."""
    lines = ["services:"]
    for number in range(SERVICES):
        replicas = tasks // SERVICES + (number < tasks % SERVICES)
        lines += [
            f"  s{number}:",
            "    image: none/made-up",
            "    networks: [all]",
            f"    deploy: {{replicas: {replicas}}}",
        ]
    network = "networks: {all: {ipam: {config: [{subnet: 10.99.0.0/16}]}}}"  # the usual /24 has 254 addresses
    return "\n".join([*lines, network, ""])


def pids(machine: Machine) -> tuple[int, int]:
    """Return the pids of a machine's manager and of its etcd."""
    (etcd,) = (p for p, a in processes(f"{machine.state}/etcd").items() if a[0].endswith("etcd"))
    return supervisor.holder(machine.run / "manager.lock"), etcd


class Costs:
    """The CPU time of each manager and its etcd since the last measurement."""

    def __init__(self, machines: tuple[Machine, ...]) -> None:
        self._pids = {machine.name: pids(machine) for machine in machines}
        self._last = self._now()
        self._at = time.perf_counter()

    def _now(self) -> dict[str, tuple[float, float]]:
        return {
            name: (cpu_seconds([manager]), cpu_seconds([etcd]))
            for name, (manager, etcd) in self._pids.items()
        }

    def report(self, label: str) -> None:
        now, at = self._now(), time.perf_counter()
        seconds = at - self._at
        columns = [
            f"{name} {manager - self._last[name][0]:.2f}+{etcd - self._last[name][1]:.2f}"
            for name, (manager, etcd) in now.items()
        ]
        print(f"{label:34}{seconds:8.2f} s    CPU seconds of manager+etcd: {', '.join(columns)}", flush=True)
        self._last, self._at = now, at

    def memory(self) -> None:
        usage = [
            f"{name} {resident([manager]):.0f}+{resident([etcd]):.0f}"
            for name, (manager, etcd) in self._pids.items()
        ]
        print(f"{'resident memory':34}{'':12}MiB of manager+etcd: {', '.join(usage)}", flush=True)


async def start_agents(swarm: LabCluster) -> Fleet:
    """Start the process of simulated agents. None of them has joined yet."""
    ca = swarm.directory / "ca.pem"
    ca.write_bytes(swarm.config.cert("ca.pem"))
    token = swarm.cli("join-token", "-q", "worker").strip()
    address = swarm.first.address
    script = Path(__file__).with_name("simulated_agents.py")
    pipe = asyncio.subprocess.PIPE
    arguments = (str(ca), f"{address}:2377", f"{address}:2378", token)
    return Fleet(
        await asyncio.create_subprocess_exec(sys.executable, str(script), *arguments, stdin=pipe, stdout=pipe)
    )


async def run(swarm: LabCluster, nodes: int, tasks: int) -> None:
    for machine in swarm.lab.machines:
        swarm.cli("node", "update", "--availability", "drain", machine.name)
    fleet = await start_agents(swarm)
    try:
        costs = Costs(swarm.lab.machines)
        await fleet.do("join", count=nodes)
        costs.report(f"{nodes} nodes join concurrently")
        listed = swarm.cli("node", "ls", "--format", "{{.Status}}").split()
        assert listed == ["Ready"] * (nodes + len(swarm.lab.machines)), listed
        costs.report("(node ls)")
        await asyncio.sleep(IDLE)
        costs.report(f"idle, {nodes} heartbeats per second")
        (swarm.directory / "compose.yml").write_text(compose(tasks))
        deploy = ("stack", "deploy", "-d", "-c", "compose.yml", "--resolve-image", "never", "fifty")
        await asyncio.to_thread(swarm.cli, *deploy, cwd=swarm.directory)
        await fleet.until_running(tasks)
        costs.report(f"a stack of {tasks} tasks runs")
        replicas = swarm.cli("stack", "services", "--format", "{{.Replicas}}", "fifty").split()
        assert sum(int(each.partition("/")[0]) for each in replicas) == tasks, replicas
        costs.report("(stack services)")
        await asyncio.sleep(IDLE)
        costs.report(f"idle, with {tasks} tasks")
        costs.memory()
        await asyncio.to_thread(swarm.cli, "stack", "rm", "fifty")
        await fleet.until_running(0)
        costs.report("the stack is removed")
        broken = (await fleet.do("received"))["broken"]
        assert not broken, f"{broken} sessions were interrupted"
    finally:
        await fleet.stop()


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--nodes", type=int, default=50)
    options.add_argument("--tasks", type=int, default=500)
    args = options.parse_args()
    swarm = LabCluster("l", 3, 0)
    try:
        swarm.init()
        swarm.lab.join_all()
        asyncio.run(run(swarm, args.nodes, args.tasks))
    finally:
        swarm.leave()
    print(
        f"({os.cpu_count()} cores; load {os.getloadavg()[0]:.1f} at the end; phase timeout {PHASE_TIMEOUT:.0f} s)"
    )


if __name__ == "__main__":
    main()
