"""Time deploys, scaling and recovery from failures, compared with Docker Swarm.

`python benchmarks/recovery.py [--peer] [--only-peer] [--runs N]`, as root. Both orchestrators run on the same machine,
one after the other, in identical labs (`pyswarm lab`). They get the same preloaded root file system, the same services
on an overlay network, and the same faults. `--peer` needs docker.io (dockerd, containerd).

Three labs run one after the other. The first has one manager and two workers, for deploys, scaling, an update, and the
death of a container and of a worker. The second has three managers, for the death of the leader's machine. The third
has one manager and four workers, one of which is drained while a client calls the service through its VIP. It runs only
pyswarm, because Swarm's VIPs need IPVS, which many kernels lack.

Each time runs from the request until the result shows in the manager's state. There are two exceptions: `60 to 3` ends
when the surplus containers have exited, and the leader's death ends when another manager accepts a write. Configured
waits are subtracted and reported: the update's monitor period and the restart delay. The time that runc by itself takes
for the same containers is shown as a lower bound for any orchestrator on this machine.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import http.client
import itertools
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.parse
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.floor import bare, busybox_root
from cli.machine.lab import Lab, Machine
from pyswarm.client import Client
from pyswarm.errors import MissingProgram, PyswarmError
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
from tests import lane
from tests.e2e import versions
from tests.e2e.lab_cluster import LabCluster, containers_of, web_context

NODES = 3
KILLED_WITH = 9
"""The service's number of tasks at the time a worker is killed."""
MONITOR = 1.0
"""The rolling update's monitor period, in seconds."""
RESTART_DELAY = 1.0
"""Seconds between a container's exit and its replacement's start."""
DRAINED = 30
"""Tasks on the node that is drained."""
DEADLINE = 120.0
SERVICE, NETWORK, IMAGE = "bench", "bench", "busybox"
SLEEP = ("sleep", "1000000")
SERVE = ("httpd", "-f", "-p", "80", "-h", "/www")
CALLS = (
    "n=0; f=0; while :; do n=$((n+1)); timeout 5 wget -qO- http://web/cgi-bin/who >/dev/null || f=$((f+1)); "
    "echo $n $f; done"
)
"""The client's shell script. It sends requests in a loop, and prints how many it has sent and how many have failed."""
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
        results[name] = timed(act, done, name)

    step("first deploy of 3", lambda: cluster.create(3), lambda: cluster.running() == 3)
    for count in (30, 60):
        step(f"scale to {count}", lambda n=count: cluster.scale(n), lambda n=count: cluster.running() == n)
    step("scale 60 to 3", lambda: cluster.scale(3), lambda: cluster.containers() == 3)
    step("rolling update of 3", cluster.update, cluster.updated)
    results["  minus the monitor period"] = results["rolling update of 3"] - MONITOR
    wait_until(lambda: cluster.running() == 3 == cluster.containers(), "tasks before the kill")
    start = time.perf_counter()
    cluster.kill_container()
    wait_until(lambda: cluster.running() == 2, "the container's exit is noticed")
    wait_until(lambda: cluster.running() == 3, "container dies")
    results["container dies"] = time.perf_counter() - start
    results["  minus the restart delay"] = results["container dies"] - RESTART_DELAY
    cluster.scale(KILLED_WITH)
    wait_until(lambda: cluster.running() == KILLED_WITH == cluster.containers(), "tasks before the kill")
    step("worker dies", cluster.kill, lambda: cluster.running() == KILLED_WITH)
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
        init_flags: Sequence[str] = (),
        release: Path | None = None,
    ) -> None:
        """`release` is the recorded code of an earlier version, whose lab can run beside that of the checkout."""
        self._swarm = LabCluster("j" if release else "r", managers, workers)
        self._dead = ""
        self._writes = itertools.count()
        self._loop = asyncio.new_event_loop()
        try:
            if release:
                versions.install(
                    self._swarm.lab.machines, versions.previous_wheel(self._swarm.directory, release)
                )
            self._swarm.lab.init(*init_flags)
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
        except (PyswarmError, TimeoutError):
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


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))


def engine_request(
    path: Path, method: str, url: str, body: Any = None, kind: str = "application/json", timeout: float = 60
) -> Any:
    """Send one request to a Docker engine, and return its JSON response. `body` is JSON, or the path of a file to
    send."""
    connection = _UnixConnection(path, timeout)
    try:
        data = body.read_bytes() if isinstance(body, Path) else json.dumps(body) if body is not None else None
        connection.request(method, f"/v1.41{url}", data, {"Content-Type": kind} if data is not None else {})
        response = connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {url}: {response.status} {text.decode(errors='replace')}")
        return json.loads(text) if text.startswith((b"{", b"[", b'"')) and b"\r\n{" not in text else None
    finally:
        connection.close()


def _filters(**filters: str) -> str:
    return "filters=" + urllib.parse.quote(json.dumps({key: [value] for key, value in filters.items()}))


class DockerSwarm:
    """Real Docker engines on a lab's machines: one manager and two workers. They have no internet access, so the
    engine's check for a newer image fails immediately."""

    title = "Docker Swarm"

    def __init__(self, managers: int = 1, workers: int = NODES - 1) -> None:
        self._writes = itertools.count()
        for program, package in (
            ("dockerd", "docker.io"),
            ("containerd", "docker.io"),
            ("docker-init", "tini"),
        ):
            if shutil.which(program) is None:
                raise MissingProgram(program, package, "--peer measures a real Docker Swarm")
        self._directory = Path(tempfile.mkdtemp(prefix="pspeer-", dir="/var/tmp"))
        name, subnet = lane.lab("p")
        self._lab = Lab.up(
            name=name,
            directory=self._directory / "lab",
            managers=managers,
            workers=workers,
            subnet=subnet,
            join=False,
        )
        self._daemons: list[subprocess.Popen[bytes]] = []
        self._dead = ""
        try:
            self._start()
            self._load()
            self._join()
        except BaseException:
            self.close()
            raise

    @staticmethod
    def _socket(machine: Machine) -> Path:
        return machine.directory / "docker.sock"

    def _request(self, method: str, url: str, body: Any = None) -> Any:
        return engine_request(self._socket(self._lab.machines[0]), method, url, body)

    def _start(self) -> None:
        for machine in self._lab.machines:
            argv = [
                "dockerd",
                f"--data-root={machine.directory}/data",
                f"--exec-root={machine.directory}/exec",
                f"--host=unix://{self._socket(machine)}",
                f"--pidfile={machine.directory}/pid",
                f"--cgroup-parent={machine.cgroup}",
            ]
            with (machine.directory / "log").open("wb") as log:
                self._daemons.append(
                    subprocess.Popen(machine.argv(argv), stdout=log, stderr=log, start_new_session=True)
                )
        for machine in self._lab.machines:
            wait_until(lambda machine=machine: self._is_ready(machine), f"dockerd of {machine.name} answers")

    def _is_ready(self, machine: Machine) -> bool:
        try:
            engine_request(self._socket(machine), "GET", "/info")
        except (OSError, RuntimeError):
            return False
        return True

    def _load(self) -> None:
        root = busybox_root(self._directory)
        archive = self._directory / "root.tar"
        with tarfile.open(archive, "w") as tar:
            tar.add(root, arcname=".")
        for machine in self._lab.machines:
            url = f"/images/create?fromSrc=-&repo={IMAGE}&tag=latest"
            engine_request(self._socket(machine), "POST", url, archive, "application/x-tar")

    def _join(self) -> None:
        first = self._lab.machines[0]
        self._request("POST", "/swarm/init", {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": first.address})
        tokens = self._request("GET", "/swarm")["JoinTokens"]
        for machine in self._lab.machines[1:]:
            token = tokens[machine.role.capitalize()]
            body = {
                "ListenAddr": "0.0.0.0:2377",
                "AdvertiseAddr": machine.address,
                "RemoteAddrs": [f"{first.address}:2377"],
                "JoinToken": token,
            }
            engine_request(self._socket(machine), "POST", "/swarm/join", body)
        wait_until(
            lambda: [n["Status"]["State"] for n in self._request("GET", "/nodes")] == ["ready"] * NODES,
            "all nodes are ready",
        )
        self._request("POST", "/networks/create", {"Name": NETWORK, "Driver": "overlay"})

    def create(self, replicas: int) -> None:
        container = {"Image": f"{IMAGE}:latest", "Args": list(SLEEP), "Init": True}
        self._request(
            "POST",
            "/services/create",
            {
                "Name": SERVICE,
                "TaskTemplate": {
                    "ContainerSpec": container,
                    "Networks": [{"Target": NETWORK}],
                    "RestartPolicy": {"Condition": "any", "Delay": int(RESTART_DELAY * 1e9)},
                },
                "Mode": {"Replicated": {"Replicas": replicas}},
                "EndpointSpec": {"Mode": "dnsrr"},
                "UpdateConfig": {"Parallelism": 1, "Monitor": int(MONITOR * 1e9)},
            },
        )

    def _change(self, change: Callable[[dict[str, Any]], None]) -> None:
        service = self._request("GET", f"/services/{SERVICE}")
        change(service["Spec"])
        version = service["Version"]["Index"]
        self._request("POST", f"/services/{service['ID']}/update?version={version}", service["Spec"])

    def scale(self, replicas: int) -> None:
        self._change(lambda spec: spec["Mode"]["Replicated"].update(Replicas=replicas))

    def update(self) -> None:
        self._change(lambda spec: spec["TaskTemplate"]["ContainerSpec"].update(Env=["CHANGED=1"]))

    def updated(self) -> bool:
        return (
            self._request("GET", f"/services/{SERVICE}").get("UpdateStatus", {}).get("State") == "completed"
        )

    def running(self) -> int:
        tasks = self._request("GET", f"/tasks?{_filters(service=SERVICE)}")
        return sum(
            t["Status"]["State"] == "running" == t["DesiredState"] and t.get("NodeID") != self._dead
            for t in tasks
        )

    def containers(self) -> int:
        return sum(
            len(engine_request(self._socket(machine), "GET", "/containers/json"))
            for machine in self._live_machines()
        )

    def _live_machines(self) -> Iterator[Machine]:
        return (machine for machine in self._lab.machines if machine.connected)

    def pids(self) -> list[int]:
        paths = [self._socket(machine) for machine in self._lab.machines]
        found = [
            (path, each["Id"]) for path in paths for each in engine_request(path, "GET", "/containers/json")
        ]
        return [engine_request(path, "GET", f"/containers/{id}/json")["State"]["Pid"] for path, id in found]

    def kill_container(self) -> None:
        os.kill(self.pids()[0], signal.SIGKILL)

    def kill_leader(self) -> None:
        self._lab.machines[0].kill()

    def write(self) -> bool:
        spec = {"Name": f"write-{next(self._writes)}", "Data": "eA=="}
        try:
            engine_request(
                self._socket(self._lab.machines[1]), "POST", "/configs/create", spec, timeout=WRITE_TIMEOUT
            )
        except (OSError, RuntimeError, http.client.HTTPException):
            return False
        return True

    def kill(self) -> None:
        machine = self._lab.machines[-1]
        nodes = self._request("GET", "/nodes")
        self._dead = next(n["ID"] for n in nodes if n["Status"]["Addr"] == machine.address)
        machine.kill()

    def close(self) -> None:
        self._lab.down()
        for daemon in self._daemons:
            daemon.wait(30)
        shutil.rmtree(self._directory)


# ---------------------------------------------------------------------------------------------- report


def run(make: Callable[[int, int], Cluster], runs: int) -> dict[str, float]:
    """Return the median of each step over the given number of fresh clusters."""
    rounds: list[dict[str, float]] = []
    for _ in range(runs):
        results: dict[str, float] = {}
        for managers, workers, work in ((1, NODES - 1, measure_steps), (NODES, 0, measure_failover)):
            with contextlib.closing(make(managers, workers)) as cluster:
                results |= work(cluster)
        rounds.append(results)
    return {name: statistics.median(each[name] for each in rounds) for name in rounds[0]}


def measure_drain() -> None:
    """Drain one of five nodes, and print the result."""
    with contextlib.closing(Pyswarm(1, 4)) as cluster:
        took, requests, failed = cluster.drain()
    print(
        f"one of five nodes drained of {DRAINED} tasks in {took:.2f} s: {requests} requests, {failed} failed"
    )


def measure_baselines() -> dict[str, float]:
    """Return the seconds that bare runc takes for a step's containers, with the same parallelism as the nodes'
    agents."""
    parallel = NODES * 2 * (os.cpu_count() or 1)
    found: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="psfloor-root-", dir="/dev/shm") as directory:
        root = busybox_root(Path(directory))
        for name, (started, deleted) in BARE.items():
            start, delete = bare(root, started or deleted, parallel)
            found[name] = start if started else delete
    return found


def report(results: dict[str, dict[str, float]], floor: Mapping[str, float], unit: str = "seconds") -> None:
    """Print one row per step, with the ratio to Swarm and the cost of the bare containers."""
    titles = list(results)
    heads = [*titles, *(["ratio"] if titles[1:] else []), *(["bare runc"] if floor else [])]
    print(f"{unit:28}" + "".join(f"{head:>14}" for head in heads))
    for name in results[titles[0]]:
        values = [results[title][name] for title in titles]
        cells = [f"{value:.2f}" for value in values]
        if values[1:]:
            cells.append(f"{values[1] / values[0]:.1f}x" if values[0] > 0 else "")
        if name in floor:
            cells.append(f"{floor[name]:.2f}")
        print(f"{name:28}" + "".join(f"{cell:>14}" for cell in cells))
    print(f"({os.cpu_count()} cores; load {os.getloadavg()[0]:.1f} at the end)", flush=True)


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--peer", action="store_true", help="compare with a real Docker Swarm")
    options.add_argument("--only-peer", action="store_true")
    options.add_argument("--runs", type=int, default=1, help="report the median of this many fresh clusters")
    args = options.parse_args()
    results: dict[str, dict[str, float]] = {}
    floor = measure_baselines()
    if not args.only_peer:
        results[Pyswarm.title] = run(Pyswarm, args.runs)
        report(results, floor)
        measure_drain()
    if args.peer or args.only_peer:
        results[DockerSwarm.title] = run(DockerSwarm, args.runs)
        report(results, floor)


if __name__ == "__main__":
    main()
