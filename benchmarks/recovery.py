"""Time deploys, scaling and recovery from failures, compared with Docker Swarm and earlier releases.

`python -m benchmarks.recovery [--peer] [--previous] [--runs N] [--no-faults] [--slow-drain]`, as root.
The orchestrators take turns on the same machine, in identical labs (`pyswarm lab`). They get the same preloaded root
file system, the same services on an overlay network, and the same faults. On a machine with hybrid cgroups,
`scripts/with-crun.sh` makes the nodes use crun.

Three labs run one after the other. The first has one manager and two workers, for deploys, scaling, an update, and the
death of a container and of a worker. The second has three managers, for the death of the leader's machine. The third
has one manager and four workers, one of which is drained while a client calls the service through its VIP. It runs only
pyswarm, because Swarm's VIPs need IPVS, which many kernels lack.

Last, each orchestrator drains a worker that has both replicas of an app that starts slowly. A client calls the app by
DNS round robin, which needs no IPVS, and counts the failed requests. `--slow-drain` runs only this scenario.

Each time runs from the request until the result shows in the manager's state. There are two exceptions: `60 to 3` ends
when the surplus containers have exited, and the leader's death ends when another manager accepts a write. Configured
waits are subtracted and reported: the update's monitor period and the restart delay. The time that an OCI runtime by
itself takes for the same containers is shown as a lower bound for any orchestrator on this machine.
"""

import argparse
import asyncio
import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Protocol

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import rounds
from benchmarks.docker_swarm import docker_swarm
from benchmarks.floor import bare, busybox_root, working_runtimes
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.objects import Service, Task, TaskState
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    EndpointSpec,
    NetworkAttachmentSpec,
    NetworkSpec,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
from tests.compose.differ import oracle
from tests.e2e.cluster import containers_of
from tests.e2e.lab_cluster import LabCluster, web_context

NODES = 3
KILLED_WITH = 9
"""The service's number of tasks at the time a worker is killed."""
MONITOR = 1.0
"""The rolling update's monitor period, in seconds."""
RESTART_DELAY = 1.0
"""Seconds between a container's exit and its replacement's start."""
DRAINED = 30
"""Tasks on the node that is drained."""
SETTLE = 1.5
"""Seconds before each step, in which the nodes finish cleaning up after the previous one."""
DEADLINE = 120.0
SERVICE, NETWORK, IMAGE = "bench", "bench", "busybox"
SLEEP = ("sleep", "1000000")
SERVE = ("httpd", "-f", "-p", "80", "-h", "/www")
CALLS = (
    "n=0; f=0; while :; do n=$((n+1)); timeout 5 wget -qO- http://web/cgi-bin/who >/dev/null || f=$((f+1)); "
    "echo $n $f; done"
)
"""The client's shell script. It sends requests in a loop, and prints how many it has sent and how many have failed."""
START_TIME = 10
"""Seconds before the slow app listens."""
PACED_CALLS = (
    "while sleep 0.1; do "
    "(busybox timeout 2 busybox wget -qO /dev/null http://slow./hostname && echo ok || echo failed) 2>/dev/null & done"
)
"""Sends about ten requests per second, however long each takes, and prints each outcome."""
BARE: Mapping[str, tuple[int, int]] = {
    "first deploy of 3": (3, 0),
    "scale to 30": (27, 0),
    "scale to 60": (30, 0),
    "scale 60 to 3": (0, 57),
}
"""For each step, the number of containers that it starts and deletes. Used to time the same work with bare runc."""
WRITE_TIMEOUT = 1.0
"""Seconds that a write may take before it is tried again."""


class Cluster(Protocol):
    """A three-node cluster whose image is on every node."""

    title: str

    def cli(self, *arguments: str) -> str:
        """Run a command of Docker's command line, or pyswarm's, on the first manager, and return its output."""
        ...

    def create(self, replicas: int) -> None: ...
    def scale(self, replicas: int) -> None: ...
    def update(self) -> None:
        """Change the service so that every task is replaced, one after the other."""
        ...

    def updated(self) -> bool: ...
    def running(self) -> int:
        """Count the running tasks that should be running, on nodes that are up."""
        ...

    def containers(self) -> int:
        """Count the live containers on all machines."""
        ...

    def pids(self) -> list[int]:
        """Return the pid of each container's main process, machine by machine."""
        ...

    def kill_container(self) -> None:
        """Send SIGKILL to the first process of one container. `running` counts it until the manager notices."""
        ...

    def kill(self) -> None:
        """Kill the last machine."""
        ...

    def kill_leader(self) -> None:
        """Kill the first machine, whose manager is the leader."""
        ...

    def write(self) -> bool:
        """Try a write on a surviving manager, and return whether it was accepted."""
        ...

    def close(self) -> None: ...


def wait_until(condition: Callable[[], bool], description: str) -> None:
    """Poll until the condition holds, pausing so that the polls take about a tenth of the elapsed time.

    Faster polling would distort the results: listing sixty tasks costs a manager as much as starting a container, and
    the polls run on the same machine as the clusters. Each pause is between 10 and 100 ms.
    """
    end = time.monotonic() + DEADLINE
    while True:
        polled_at = time.monotonic()
        if condition():
            return
        if polled_at > end:
            raise TimeoutError(f"timed out after {DEADLINE:.0f} s waiting until: {description}")
        time.sleep(min(max(0.01, 9 * (time.monotonic() - polled_at)), 0.1))


def timed(act: Callable[[], object], done: Callable[[], bool], description: str) -> float:
    start = time.perf_counter()
    act()
    wait_until(done, description)
    return time.perf_counter() - start


def measure_steps(cluster: Cluster) -> dict[str, float]:
    """Run the steps in order on a cluster of one manager and two workers, and return the seconds of each."""
    results: dict[str, float] = {}

    def step(name: str, act: Callable[[], None], done: Callable[[], bool]) -> None:
        time.sleep(SETTLE)
        results[name] = timed(act, done, name)

    step("first deploy of 3", lambda: cluster.create(3), lambda: cluster.running() == 3)
    for count in (30, 60):
        step(f"scale to {count}", lambda n=count: cluster.scale(n), lambda n=count: cluster.running() == n)
    step("scale 60 to 3", lambda: cluster.scale(3), lambda: cluster.containers() == 3)
    step("rolling update of 3", cluster.update, cluster.updated)
    results["  minus the monitor period"] = results["rolling update of 3"] - MONITOR
    return results


def measure_faults(cluster: Cluster) -> dict[str, float]:
    """Return the seconds to recover from the death of a container and of a worker. Call it after `measure_steps`."""
    results: dict[str, float] = {}
    wait_until(lambda: cluster.running() == 3 == cluster.containers(), "tasks before the kill")
    start = time.perf_counter()
    cluster.kill_container()
    wait_until(lambda: cluster.running() == 2, "the container's exit is noticed")
    wait_until(lambda: cluster.running() == 3, "container dies")
    results["container dies"] = time.perf_counter() - start
    results["  minus the restart delay"] = results["container dies"] - RESTART_DELAY
    cluster.scale(KILLED_WITH)
    wait_until(lambda: cluster.running() == KILLED_WITH == cluster.containers(), "tasks before the kill")
    results["worker dies"] = timed(cluster.kill, lambda: cluster.running() == KILLED_WITH, "worker dies")
    return results


def measure_failover(cluster: Cluster) -> dict[str, float]:
    """Return the seconds from the death of the leader's machine to the next accepted write, on three managers."""
    wait_until(cluster.write, "a write before the kill")
    return {"leader dies": timed(cluster.kill_leader, cluster.write, "leader dies")}


# ---------------------------------------------------------------------------------------------- pyswarm


class Pyswarm:
    """A lab's cluster, driven by the API of its manager."""

    title = "pyswarm"

    def __init__(
        self,
        managers: int = 1,
        workers: int = NODES - 1,
        *,
        version: str = rounds.CHECKOUT,
    ) -> None:
        """The lab of an earlier `version` can run beside that of the checkout."""
        self._swarm = LabCluster("r" if version == rounds.CHECKOUT else "j", managers, workers)
        self._dead = ""
        self._writes = itertools.count()
        self._loop = asyncio.new_event_loop()
        try:
            rounds.install(self._swarm.lab, version)
            self._swarm.lab.init()
            self._swarm.lab.join_all()
            self._swarm.build(IMAGE, web_context(self._swarm.directory))
            self._spread_image()
            self._client = self._run(self._connect())
            self._run(self._client.create(NetworkSpec(name=NETWORK)))
        except BaseException:
            self.close()
            raise

    async def _connect(self) -> Client:
        return Client.local(self._swarm.run / "pyswarm.sock")

    def _spread_image(self) -> None:
        """Copy the image to every node with a temporary global service."""
        self._swarm.cli("service", "create", "-d", "--name", "seed", "--mode", "global", IMAGE, *SLEEP)
        self._swarm.wait_running("seed", len(self._swarm.lab.machines))
        self._swarm.cli("service", "rm", "seed")
        wait_until(lambda: self.containers() == 0, "the seed's containers exit")

    def _run(self, work: Any) -> Any:  # Any: whatever the client's coroutine returns
        return self._loop.run_until_complete(work)

    def cli(self, *arguments: str) -> str:
        return self._swarm.cli(*arguments)

    def create(self, replicas: int) -> None:
        task = TaskSpec(
            container=ContainerSpec(image=IMAGE, args=SLEEP, init=True),
            networks=(NetworkAttachmentSpec(target=NETWORK),),
            restart=RestartPolicy(delay=RESTART_DELAY),
        )
        spec = ServiceSpec(
            name=SERVICE,
            task=task,
            mode=ServiceMode(replicas=replicas),
            endpoint=EndpointSpec(mode="dnsrr"),
            update=UpdateConfig(parallelism=1, monitor=MONITOR),
        )
        self._run(self._client.create(spec))

    def _change(self, change: Callable[[ServiceSpec], ServiceSpec]) -> None:
        service = self._run(self._client.get(Service, SERVICE))
        self._run(self._client.update(service, change(service.spec)))

    def scale(self, replicas: int) -> None:
        self._change(lambda spec: replace(spec, mode=ServiceMode(replicas=replicas)))

    def update(self) -> None:
        def changed(spec: ServiceSpec) -> ServiceSpec:
            container = replace(spec.task.container, env=("CHANGED=1",))
            return replace(spec, task=replace(spec.task, container=container))

        self._change(changed)

    def updated(self) -> bool:
        service = self._run(self._client.get(Service, SERVICE))
        return service.update_status is not None and service.update_status.state == "completed"

    def running(self) -> int:
        tasks: tuple[Task, ...] = self._run(self._client.tasks([("service", SERVICE)]))
        return sum(
            t.status.state == TaskState.RUNNING == t.desired_state and t.node_id != self._dead for t in tasks
        )

    def containers(self) -> int:
        return sum(len(containers_of(machine)) for machine in self._swarm.lab.machines)

    def pids(self) -> list[int]:
        return [pid for machine in self._swarm.lab.machines for pid in containers_of(machine).values()]

    def kill_container(self) -> None:
        os.kill(self.pids()[0], signal.SIGKILL)

    def kill(self) -> None:
        self._dead = self._dead_node
        self._swarm.lab.machines[-1].kill()

    def kill_leader(self) -> None:
        self._swarm.lab.machines[0].kill()

    def write(self) -> bool:
        async def create() -> None:
            socket = self._swarm.lab.machines[1].run / "pyswarm.sock"
            async with asyncio.timeout(WRITE_TIMEOUT), Client.local(socket, WRITE_TIMEOUT) as client:
                await client.create(ConfigSpec(name=f"write-{next(self._writes)}", data=b"x"))

        try:
            self._run(create())
        except PyswarmError, TimeoutError:
            return False
        return True

    def drain(self) -> tuple[float, int, int]:
        """Drain a node that runs DRAINED tasks, while a client calls them through their VIP.

        Returns the seconds until the node is empty, the number of requests, and the number of failed requests.
        """
        swarm, name = self._swarm, self._swarm.lab.machines[-1].name
        at = f"node.hostname=={name}"
        flags = ("--network", NETWORK, "--update-order", "start-first", "--stop-grace-period", "0.3s")
        swarm.cli("service", "create", "-d", "--name", "web", *flags, "--constraint", at, IMAGE, *SERVE)
        swarm.cli("service", "scale", "-d", f"web={DRAINED}")
        swarm.wait_running("web", DRAINED)
        swarm.cli("service", "update", "-d", "--constraint-rm", at, "web")
        client = ("--network", NETWORK, "--constraint", "node.role==manager", IMAGE, "sh", "-c", CALLS)
        swarm.cli("service", "create", "-d", "--name", "client", *client)
        wait_until(lambda: self._calls()[0] > 20, "the client's calls are answered")
        took = timed(
            lambda: swarm.cli("node", "update", "--availability", "drain", name),
            lambda: not containers_of(swarm.lab.machines[-1]),
            "the drained node is empty",
        )
        swarm.wait_running("web", DRAINED)
        counts: list[tuple[int, int]] = []
        wait_until(lambda: counts.append(self._calls()) or counts[-1][0] > 0, "the client prints its counts")
        return took, *counts[-1]

    def _calls(self) -> tuple[int, int]:
        counts = self._swarm.cli("service", "logs", "--tail", "1", "--raw", "client", ok=False).split()
        return (int(counts[0]), int(counts[1])) if len(counts) == 2 else (0, 0)

    @property
    def _dead_node(self) -> str:
        name = self._swarm.lab.machines[-1].name
        nodes = self._run(self._client.nodes())
        return next(node.id for node in nodes if node.description.hostname == name)

    def close(self) -> None:
        if hasattr(self, "_client"):
            self._run(self._client.close())
        self._loop.close()
        self._swarm.leave()


# ---------------------------------------------------------------------------------------------- the peer


class DockerSwarm:
    """Real Docker engines on a lab's machines. They have no internet access, so the engine's check for a newer image
    fails immediately."""

    title = "Docker Swarm"

    def __init__(self, managers: int = 1, workers: int = NODES - 1) -> None:
        self._writes = itertools.count()
        self._dead = ""
        with contextlib.ExitStack() as stack:
            self._swarm = stack.enter_context(docker_swarm(managers, workers))
            self._manager = self._swarm.engines[0]
            self._load_image()
            self._manager.create_network(NETWORK, driver="overlay")
            self._stack = stack.pop_all()

    def _load_image(self) -> None:
        root = busybox_root(self._swarm.directory / "root")
        archive = shutil.make_archive(str(root), "tar", root)
        for engine in self._swarm.engines:
            engine.import_image_from_file(archive, repository=IMAGE, tag="latest")

    @staticmethod
    def _task(*environment: str) -> dict[str, Any]:
        container = {"Image": f"{IMAGE}:latest", "Args": list(SLEEP), "Init": True, "Env": list(environment)}
        return {
            "ContainerSpec": container,
            "Networks": [{"Target": NETWORK}],
            "RestartPolicy": {"Condition": "any", "Delay": int(RESTART_DELAY * 1e9)},
        }

    def cli(self, *arguments: str) -> str:
        command = [oracle("docker"), "--host", self._swarm.hosts[0], *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=DEADLINE).stdout

    def create(self, replicas: int) -> None:
        self._manager.create_service(
            self._task(),
            name=SERVICE,
            mode={"Replicated": {"Replicas": replicas}},
            endpoint_spec={"Mode": "dnsrr"},
            update_config={"Parallelism": 1, "Monitor": int(MONITOR * 1e9)},
        )

    def _change(self, **changes: Any) -> None:
        version = self._manager.inspect_service(SERVICE)["Version"]["Index"]
        self._manager.update_service(SERVICE, version, fetch_current_spec=True, **changes)

    def scale(self, replicas: int) -> None:
        self._change(mode={"Replicated": {"Replicas": replicas}})

    def update(self) -> None:
        self._change(task_template=self._task("CHANGED=1"))

    def updated(self) -> bool:
        return self._manager.inspect_service(SERVICE).get("UpdateStatus", {}).get("State") == "completed"

    def running(self) -> int:
        return sum(
            t["Status"]["State"] == "running" == t["DesiredState"] and t.get("NodeID") != self._dead
            for t in self._manager.tasks({"service": SERVICE})
        )

    def containers(self) -> int:
        engines = zip(self._swarm.machines, self._swarm.engines, strict=True)
        return sum(len(engine.containers()) for machine, engine in engines if machine.connected)

    def pids(self) -> list[int]:
        return [
            engine.inspect_container(each["Id"])["State"]["Pid"]
            for engine in self._swarm.engines
            for each in engine.containers()
        ]

    def kill_container(self) -> None:
        os.kill(self.pids()[0], signal.SIGKILL)

    def kill_leader(self) -> None:
        self._swarm.machines[0].kill()

    def write(self) -> bool:
        follower = self._swarm.engines[1]
        follower.timeout = WRITE_TIMEOUT
        try:
            follower.create_config(f"write-{next(self._writes)}", b"x")
        except OSError:  # the base class of all of the client's request errors
            return False
        return True

    def kill(self) -> None:
        machine = self._swarm.machines[-1]
        self._dead = next(n["ID"] for n in self._manager.nodes() if n["Status"]["Addr"] == machine.address)
        machine.kill()

    def close(self) -> None:
        self._stack.close()


# ---------------------------------------------------------------------------------------------- report


def measure_cluster(make: Callable[[int, int], Cluster], *, faults: bool) -> dict[str, float]:
    """Return the seconds of each step, on fresh clusters."""
    with contextlib.closing(make(1, NODES - 1)) as cluster:
        results = measure_steps(cluster)
        if not faults:
            return results
        results |= measure_faults(cluster)
    with contextlib.closing(make(NODES, 0)) as cluster:
        return results | measure_failover(cluster)


def measure_drain() -> None:
    """Drain one of five nodes, and print the result."""
    with contextlib.closing(Pyswarm(1, 4)) as cluster:
        took, requests, failed = cluster.drain()
    print(
        f"one of five nodes drained of {DRAINED} tasks in {took:.2f} s: {requests} requests, {failed} failed"
    )


def measure_slow_drain(make: Callable[[int, int], Cluster]) -> None:
    """Drain the worker that has both replicas of a slow app, with the default update settings, and print the result."""
    with contextlib.closing(make(1, 1)) as cluster:
        cli = cluster.cli
        manager, worker = (
            cli("node", "ls", "-q", "-f", f"role={role}").strip() for role in ("manager", "worker")
        )
        create = ("service", "create", "-d", "--no-resolve-image", "--init", "--network", NETWORK)
        create += (
            "--endpoint-mode",
            "dnsrr",
            "--dns",
            "127.0.0.1",
        )  # a name without tasks is not looked up outside
        health = ("--health-cmd", "busybox wget -qO- 127.0.0.1/hostname", "--health-interval", "1s")
        health += ("--health-retries", "60")
        app = f"sleep {START_TIME}; exec busybox httpd -f -h /etc"

        def serves_on(node: str) -> bool:
            return (
                cli("service", "ps", "-f", f"node={node}", "--format", "{{.CurrentState}}", "slow").count(
                    "Running"
                )
                == 2
            )

        def outcomes() -> list[str]:
            return cli("service", "logs", "--raw", "client").split()

        cli("node", "update", "--availability", "pause", manager)
        cli(*create, "--name", "slow", "--replicas", "2", *health, IMAGE, "sh", "-c", app)
        wait_until(lambda: serves_on(worker), "the app serves")
        cli("node", "update", "--availability", "active", manager)
        cli(*create, "--name", "client", "--constraint", "node.role==manager", IMAGE, "sh", "-c", PACED_CALLS)
        wait_until(lambda: outcomes()[-30:] == ["ok"] * 30, "the client's calls are answered")
        before = len(outcomes())
        drain = partial(cli, "node", "update", "--availability", "drain", worker)
        took = timed(drain, lambda: serves_on(manager), "the app has moved")
        time.sleep(3)  # the last requests succeed or time out
        during = outcomes()[before:]
    print(
        f"{cluster.title}: a slow app moved in {took:.1f} s: {len(during)} requests, {during.count('failed')} failed"
    )


def measure_bare(runtime: str) -> dict[str, float]:
    """Return the seconds that an OCI runtime by itself takes for a step's containers, with the same parallelism as the
    nodes' agents."""
    parallel = NODES * 2 * (os.cpu_count() or 1)
    found: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="psfloor-root-", dir="/dev/shm") as directory:
        root = busybox_root(Path(directory))
        for name, (started, deleted) in BARE.items():
            start, delete = bare(root, started or deleted, parallel, runtime)
            found[name] = start if started else delete
    return found


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--peer", action="store_true", help="compare with a real Docker Swarm")
    rounds.add_previous_option(options)
    options.add_argument("--runs", type=int, default=1, help="the number of rounds, each on fresh clusters")
    options.add_argument(
        "--no-faults", dest="faults", action="store_false", help="skip the deaths and the drain"
    )
    options.add_argument("--slow-drain", action="store_true", help="run only the drain of a slow app")
    args = options.parse_args()
    if not args.slow_drain:
        compare_times(args)
    if args.faults:
        for make in ([Pyswarm, DockerSwarm] if args.peer else [Pyswarm]) * args.runs:
            measure_slow_drain(make)


def compare_times(args: argparse.Namespace) -> None:
    sides = {
        version: partial(measure_cluster, partial(Pyswarm, version=version), faults=args.faults)
        for version in (rounds.CHECKOUT, *args.previous)
    }
    for runtime in working_runtimes():
        sides[f"bare {runtime}"] = partial(measure_bare, runtime)
    if args.peer:
        oracle("dockerd")  # a download that fails should fail before the measurements
        sides[DockerSwarm.title] = partial(measure_cluster, DockerSwarm, faults=args.faults)
    results: dict[str, list[dict[str, float]]] = {title: [] for title in sides}
    for number in range(args.runs):
        for title in rounds.in_turn(sides, number):
            results[title].append(sides[title]())
    rounds.report(results, "seconds")
    print(f"({os.cpu_count()} cores; load {os.getloadavg()[0]:.1f} at the end)", flush=True)
    if args.faults:
        measure_drain()


if __name__ == "__main__":
    main()
