"""Runs one chaos test: starts a cluster and clients, injects a seed's faults, and checks the result afterwards."""

import asyncio
import contextlib
import os
import random
import time
import traceback
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cli.machine.lab import Machine
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node, NodeState, Service, Task, TaskState
from tests.chaos import clocks, disks
from tests.chaos.clients import IMAGE, NETWORK, VALUE_LABEL, Names, Reader, Record, Writer, read_final_state
from tests.chaos.injector import Injector
from tests.chaos.linearizability import check
from tests.chaos.members import Members
from tests.chaos.model import LINGERING, OBJECT
from tests.chaos.plan import Kind, plan
from tests.e2e.cluster import busybox_context, containers_of, until
from tests.e2e.lab_cluster import LabCluster

MANAGERS, WORKERS = 3, 2
DISKS = ("m3", "w2")
"""Machines with a small disk of their own."""
DISK_MIB = 448
"""The size of those disks. etcd reserves 64 MiB for each of its log files."""
RECOVERY_TIMEOUT = 90.0
"""The seconds within which the cluster must be healthy and converged after the faults end. An agent or manager that has
failed repeatedly waits up to 10 s before it is restarted."""


Note = Callable[[str], None]
Check = Callable[[], Awaitable[str]]


class Violated(AssertionError):
    """An invariant does not hold. The message describes it."""


@dataclass(slots=True)
class Outcome:
    """The result of a run."""

    seed: int
    duration: float
    timeline: list[str] = field(default_factory=list[str])
    record: Record = field(default_factory=Record)
    effects: Counter[Kind] = field(default_factory=Counter[Kind])
    """How many faults of each kind had an effect."""
    error: BaseException | None = None
    logs: Path | None = None
    """Where the machines' logs are kept, after a failure."""

    def report(self) -> str:
        """Return the command that repeats the run, its timeline, and the error."""
        again = f"python -m tests.chaos --seed {self.seed} --duration {self.duration:.0f}"
        head = f"seed {self.seed}: repeat with `{again}`"
        lines = [head, *self.timeline]
        if self.error is not None:
            lines += traceback.format_exception(self.error, limit=-3)
        if self.logs is not None:
            lines.append(f"the machines' logs are in {self.logs}")
        return "\n".join(lines)


class ChaosCluster(LabCluster):
    """A cluster of three managers and two workers. Each machine has its own clock, and two have small disks."""

    image = ""
    """The image of all containers, pinned to its digest."""

    def __init__(self) -> None:
        super().__init__("c", MANAGERS, WORKERS)
        try:
            for machine in self.lab.machines:
                clocks.attach(machine)
                if machine.name in DISKS:
                    disks.attach(machine, DISK_MIB)
            self.init()
            self.lab.join_all()
            self._prepare()
        except BaseException:
            self.leave()
            raise

    def _prepare(self) -> None:
        """Distribute the image with a temporary global service. What remains on a machine afterwards is the baseline
        for the leak check."""
        self.build(IMAGE, busybox_context(self.directory))
        self.cli("network", "create", "-d", "overlay", NETWORK)
        self.cli("service", "create", "-d", "--name", "seed", "--mode", "global", IMAGE, "sleep", "1000000")
        self.wait_running("seed", MANAGERS + WORKERS)
        self.image = self.service("seed").spec.task.container.image
        self.cli("service", "rm", "seed")
        until(
            lambda: not any(map(containers_of, self.lab.machines)) and not self.tasks(),
            "the seed service's containers exit",
        )

    @property
    def managers(self) -> tuple[Machine, ...]:
        return self.lab.machines[:MANAGERS]

    def leave(self) -> None:
        super().leave()
        clocks.clear()


def run(seed: int, duration: float, *, logs: Path | None = None, show: bool = False) -> Outcome:
    """Run one seed. After a failure, the machines' logs are copied to `logs`. `show` prints the timeline live."""
    outcome = Outcome(seed, duration)
    begin = time.monotonic()

    def note(text: str) -> None:
        line = f"{time.monotonic() - begin:8.2f}  {text}"
        outcome.timeline.append(line)
        if show:
            print(line, flush=True)

    assert os.geteuid() == 0, "chaos needs root"
    cluster = ChaosCluster()
    try:
        note("the cluster is up")
        baseline = {machine.name: container_resources(machine) for machine in cluster.lab.machines}
        begin = time.monotonic()
        asyncio.run(_Run(cluster, outcome, note, baseline).play())
    except BaseException as error:
        outcome.error = error
        if logs is not None:
            outcome.logs = cluster.keep_logs(logs / f"seed-{seed}")
        if not isinstance(error, Exception):
            raise
    finally:
        cluster.leave()
    if outcome.error is None and (left := cluster.traces()):
        outcome.error = Violated("left on this machine after the lab is down:\n" + "\n".join(left))
    return outcome


class _Run:
    def __init__(
        self, cluster: ChaosCluster, outcome: Outcome, note: Note, baseline: dict[str, set[str]]
    ) -> None:
        self._cluster = cluster
        self._lab = cluster.lab
        self._seed = outcome.seed
        self._duration = outcome.duration
        self._outcome = outcome
        self._record = outcome.record
        self._members = Members(cluster.lab, note)
        self._note = note
        self._baseline = baseline

    async def play(self) -> None:
        await self._inject_faults()
        await self._wait_for_recovery()
        await read_final_state(self._cluster.managers, self._record)
        self._note(f"{self._record.operations} operations, {self._record.acknowledged} acknowledged writes")
        problems = [*self._record.unexpected_errors, *self._check_histories()]
        problems += await self._check_containers()
        problems += await self._check_cleanup()
        if problems:
            raise Violated("\n".join(problems))

    # ------------------------------------------------------------------------------ fault injection

    async def _inject_faults(self) -> None:
        machines = self._lab.machines
        names = [[m.name for m in machines if m.role == role] for role in ("manager", "worker")]
        faults = plan(self._seed, self._duration, names[0], names[1], DISKS)
        rng = random.Random(self._seed)
        used = Names(asyncio.get_running_loop().time())
        image = self._cluster.image
        clients = [Writer(f"writer{n}", machines, self._record, used, rng, n, image) for n in range(3)]
        readers = [Reader(f"reader{n}", machines, self._record, used, rng) for n in range(2)]
        work = [asyncio.create_task(client.run()) for client in (*clients, *readers)]
        injector = Injector(self._lab, self._members, self._note)
        self._outcome.effects = injector.effects
        try:
            await injector.run(faults)
        finally:
            for task in work:
                task.cancel()
            results = await asyncio.gather(*work, return_exceptions=True)
            for client in (*clients, *readers):
                await client.close()
        for result in results:
            if not isinstance(result, asyncio.CancelledError) and isinstance(result, BaseException):
                raise result

    async def _wait_for_recovery(self) -> None:
        """Wait until every manager answers, one leads, and all nodes are ready."""
        summary = ", ".join(f"{count} {kind}" for kind, count in sorted(self._outcome.effects.items()))
        self._note(f"the faults are over: {summary}")
        await self._members.remove_failed_joins()
        await self._wait_until(
            self._health_problem, "every manager responds, one is the leader, and all nodes are ready"
        )
        await self._wait_until(
            self._members.disagreement, "records, certificates and Raft agree on the membership"
        )

    async def _health_problem(self) -> str:
        """Describe why the cluster is not healthy yet, or return "" if it is."""
        leaders: list[str] = []
        nodes: Sequence[Node] = ()
        for machine in self._cluster.managers:
            async with Client.local(machine.run / "pyswarm.sock", 5.0) as client:
                info = await client.info()
                if info.is_leader:
                    leaders.append(machine.name)
                nodes = await client.nodes()
        if len(leaders) != 1:
            return f"leaders: {', '.join(leaders) or 'none'}"
        down = [n.description.hostname for n in nodes if n.status.state != NodeState.READY]
        return f"not ready: {', '.join(down)}" if down else ""

    async def _wait_until(self, find_problem: Check, what: str) -> None:
        """Poll `find_problem` until it returns "". Raises Violated with the last problem after RECOVERY_TIMEOUT."""
        begin = time.monotonic()
        wrong = ""
        while time.monotonic() < begin + RECOVERY_TIMEOUT:
            try:
                wrong = await find_problem()
            except PyswarmError as error:
                wrong = str(error)
            if not wrong:
                self._note(f"{what}, after {time.monotonic() - begin:.1f} s")
                return
            await asyncio.sleep(0.2)
        raise Violated(f"not within {RECOVERY_TIMEOUT:.0f} s: {what}: {wrong}")

    # ------------------------------------------------------------------------------ checks

    def _check_histories(self) -> list[str]:
        found: list[str] = []
        for key, history in sorted(self._record.history.items()):
            verdict = check(history, LINGERING if key.kind == "service" else OBJECT)
            if not verdict.linearizable:
                found.append(f"{key.kind} {key.name}: {verdict}")
        return found

    async def _check_containers(self) -> list[str]:
        """Wait until the containers match the desired tasks, and return the problems if they never do."""
        try:
            await self._wait_until(
                self._container_mismatches, "the containers are exactly the desired ones, one for each slot"
            )
        except Violated as error:
            return [str(error)]
        return []

    async def _container_mismatches(self) -> str:
        async with Client.local(self._cluster.managers[0].run / "pyswarm.sock", 5.0) as client:
            services, tasks = await client.services(), await client.tasks()
        alive = {id: m.name for m in self._lab.machines for id in containers_of(m)}
        count = sum(len(containers_of(m)) for m in self._lab.machines)
        wrong = [text for service in services if (text := _service_mismatch(service, tasks, self._record))]
        running = {t.id for t in tasks if t.desired_state <= TaskState.RUNNING}
        wrong += [
            f"container {id} on {alive[id]} belongs to no task" for id in sorted(alive.keys() - running)
        ]
        wrong += [f"task {id} has no container" for id in sorted(running - alive.keys())]
        if count != len(alive):
            wrong.append("a task has two containers")
        return "; ".join(wrong)

    async def _check_cleanup(self) -> list[str]:
        """Remove all services and configs, and return whatever the machines still have beyond their baseline."""
        async with Client.local(self._cluster.managers[0].run / "pyswarm.sock") as client:
            for service in await client.services():
                await client.remove("service", service.id)
            for config in await client.configs():
                await client.remove("config", config.id)
        try:
            await self._wait_until(self._leftovers, "the removed services have left nothing behind")
        except Violated as error:
            return [str(error)]
        return []

    async def _leftovers(self) -> str:
        async with Client.local(self._cluster.managers[0].run / "pyswarm.sock", 5.0) as client:
            if tasks := await client.tasks():
                return f"{len(tasks)} tasks are there"
        found: list[str] = []
        for machine in self._lab.machines:
            more = (await asyncio.to_thread(container_resources, machine)) - self._baseline[machine.name]
            found += [f"{machine.name}: {what}" for what in sorted(more)]
        return "; ".join(found)


def _service_mismatch(service: Service, tasks: Sequence[Task], record: Record) -> str:
    """Return "" if the service has the requested number of running tasks, one per slot, and otherwise the problem."""
    wanted = [t for t in tasks if t.service_id == service.id and t.desired_state <= TaskState.RUNNING]
    slots = sorted(t.slot for t in wanted)
    asked = record.replicas[service.spec.labels[VALUE_LABEL]]
    if service.spec.mode.replicas != asked:
        return f"{service.spec.name} was written with {asked} replicas and has {service.spec.mode.replicas}"
    if len(set(slots)) != len(slots) or len(slots) != asked:
        return f"{service.spec.name} should have {asked} slots and has {slots}"
    idle = [
        f"{t.slot}: {t.status.state.name} {t.status.err}"
        for t in wanted
        if t.status.state != TaskState.RUNNING
    ]
    return f"{service.spec.name}: {', '.join(idle)}" if idle else ""


def container_resources(machine: Machine) -> set[str]:
    """List what containers create on a machine: mounts, links, addresses, namespaces, cgroups, processes and files."""
    mounts = [line.split(" ")[4] for line in _mountinfo() if f"{machine.directory}/" in line]
    # An image stays mounted for up to a minute after its last container.
    found = {f"mount {point}" for point in mounts if f"{machine.state}/agent/images/" not in point}
    for pid in machine.processes():
        with contextlib.suppress(OSError):
            program = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[0].decode(errors="replace")
            if Path(program).name in ("conmon", "crun", "runc"):
                found.add(f"process {program}")
    for namespace in (machine.directory / "net", *sorted((machine.run / "agent").glob("*netns*/*"))):
        found.add(f"namespace {namespace}")
        result = machine.exec("nsenter", f"--net={namespace}", "ip", "-o", "addr")
        addresses = [line.split()[1:4] for line in result.stdout.splitlines()]
        # A link-local address is derived from the MAC address, which is random.
        found |= {f"address {' '.join(words)}" for words in addresses if not words[2].startswith("fe80:")}
        result = machine.exec("nsenter", f"--net={namespace}", "ip", "-o", "link")
        found |= {f"link {line.split(': ')[1]} in {namespace.name}" for line in result.stdout.splitlines()}
    found |= {f"cgroup {path.name}" for path in machine.cgroups()}
    for directory in ("state/agent/volumes", "state/agent/tasks", "run/agent/runc", "run/agent/bundles"):
        found |= {
            f"file {path}" for path in (machine.directory / directory).glob("*") if path.name != ".cache"
        }
    return found


def _mountinfo() -> list[str]:
    return Path("/proc/self/mountinfo").read_text().splitlines()
