"""Time the cycle of edit, build, distribute and update on three nodes, compared with Docker.

Run it with `make bench-deploy`, as root. pyswarm runs `stack deploy`. Docker runs `buildx build --push` to a registry
on its manager, then `service update`. Both run a global service with a host port and the default update order, in labs
of the same kind, one after the other.

Each time is measured from the edit of a web page until the commands have returned and all three nodes serve the new
page. The image has busybox, one large file of random bytes, and many small text files (10,000 at the default image size
of 400 MB). The report also shows the bytes that each worker received, pyswarm's CPU time by program, and each program's
memory.

With --sync-cost, pyswarm runs a second time under libeatmydata, which turns its sync calls into no-ops. etcd and
buildah bypass the C library, so they sync in both runs.
"""

from __future__ import annotations

import argparse
import compileall
import contextlib
import ctypes.util
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from cli.machine.lab import Lab, Machine
from tests import lane
from tests.compose.differ import oracle
from tests.dockerd import dockerd
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, fetch

PORT, REGISTRY_PORT = 8080, 5000
TIMEOUT = 600.0
PACKAGES = ("cli", "compose", "deployer", "engine_api", "manager", "node_agent", "pyswarm")
MEMORY_GOAL = 150
"""The goal for the peak memory of each process, in MiB."""
LAST_STEPS = 'COPY index.html /www/\nCMD ["/bin/httpd", "-f", "-p", "80", "-h", "/www"]\n'
DOCKERFILE = (
    'FROM scratch\nCOPY busybox /bin/\nRUN ["/bin/busybox", "--install", "-s", "/bin"]\nCOPY vendor /vendor\n'
    + LAST_STEPS
)
COMPOSE = f"""\
services:
  web:
    build: .
    image: app
    init: true
    ports: [{{target: 80, published: {PORT}, mode: host}}]
    deploy: {{mode: global, update_config: {{monitor: 200ms}}}}
"""


@dataclass(frozen=True)
class Cost:
    seconds: float
    cpu: Counter[str]
    """CPU seconds of the commands and of everything in the lab, by program."""
    received: int
    """The bytes that the busier worker received, including packet headers and all cluster traffic."""
    changed: int = 0
    """The uncompressed size of the image's new layers."""


class Platform:
    """The base class for the two orchestrators under test: three machines, with a registry on the first."""

    title = ""

    def __init__(self, machines: Sequence[Machine], directory: Path, stack: contextlib.ExitStack) -> None:
        self.machines = machines
        self.registry = f"{machines[0].address}:{REGISTRY_PORT}"
        self.environment = {"XDG_CACHE_HOME": str(directory / f"cache-{self.title}")}
        self.known_layers: set[str] = set()
        config = directory / f"registry-{self.title}.yml"
        storage = {"filesystem": {"rootdirectory": str(directory / "registry")}}
        config.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": self.registry}}))
        argv = machines[0].argv(["docker-registry", "serve", str(config)])
        server = stack.enter_context(
            subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        )
        stack.callback(server.terminate)
        until(lambda: fetch(self.registry, path="/v2/") == "{}", "the registry answers")

    def run(self, *command: str, on: int = 0) -> str:
        machine = self.machines[on]
        environment = {**machine.environment, **self.environment}
        done = subprocess.run(
            machine.argv(command), env=environment, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise SystemExit(f"{' '.join(command)} failed:\n{done.stderr}")
        return done.stdout

    def deploy(self, context: Path) -> None:
        raise NotImplementedError

    def keep_as_base(self) -> None:
        """Give the deployed image the name `base`."""
        raise NotImplementedError

    def update_state(self) -> str:
        raise NotImplementedError

    def pull(self) -> None:
        """Pull the image `large` on a worker."""
        raise NotImplementedError

    def layers(self) -> Mapping[str, int]:
        """Return the sizes of the deployed image's layers, by an id of the step that made each."""
        return {}


class Pyswarm(Platform):
    title = "pyswarm"
    preload = ""
    """A library for LD_PRELOAD on all machines."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        cluster = LabCluster("d", 1, 2)
        stack.callback(cluster.leave)
        if self.preload:
            for machine in cluster.lab.machines:
                (machine.directory / "environment.json").write_text(json.dumps({"LD_PRELOAD": self.preload}))
        cluster.init()
        cluster.lab.join_all()
        super().__init__(cluster.lab.machines, directory, stack)
        self.run("pyswarm", "node", "update", "--insecure-registry-add", self.registry, "w1")

    def deploy(self, context: Path) -> None:
        self.run("pyswarm", "stack", "deploy", "-d", "-c", str(context / "compose.yml"), "app")

    def keep_as_base(self) -> None:
        self.run("pyswarm", "image", "tag", "app", "base")

    def update_state(self) -> str:
        (service,) = json.loads(self.run("pyswarm", "service", "inspect", "app_web"))
        return (service.get("UpdateStatus") or {}).get("State", "completed")

    def pull(self) -> None:
        self.run("pyswarm", "image", "pull", "--node", "w1", f"{self.registry}/large")

    def layers(self) -> Mapping[str, int]:
        lines = self.run("pyswarm", "image", "history", "--no-human", "--no-trunc", "--format=json", "app")
        return {step["ID"]: int(step["Size"]) for step in map(json.loads, lines.splitlines())}


class UnsyncedPyswarm(Pyswarm):
    title = "unsynced"
    preload = ctypes.util.find_library("eatmydata") or ""


class Docker(Platform):
    title = "Docker"

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        name, subnet = lane.lab("p")
        lab = Lab.up(name=name, directory=directory / "lab", managers=1, workers=2, subnet=subnet, join=False)
        stack.callback(lab.down)
        super().__init__(lab.machines, directory, stack)
        (plugins := directory / "client" / "cli-plugins").mkdir(parents=True)
        (plugins / "docker-buildx").symlink_to(oracle("docker-buildx"))
        self.environment["DOCKER_CONFIG"] = str(plugins.parent)
        self._program, self._image, self._created = oracle("docker"), f"{self.registry}/app", False
        self._hosts = [
            stack.enter_context(
                dockerd(
                    directory / each.name,
                    each.argv(["env"]),
                    (f"--insecure-registry={self.registry}", f"--cgroup-parent={each.cgroup}"),
                )
            )
            for each in lab.machines
        ]
        manager = lab.machines[0].address
        self.docker("swarm", "init", f"--advertise-addr={manager}")
        token = self.docker("swarm", "join-token", "-q", "worker").strip()
        for worker in (1, 2):
            self.docker("swarm", "join", f"--token={token}", f"{manager}:2377", on=worker)

    def docker(self, *arguments: str, on: int = 0) -> str:
        return self.run("env", f"DOCKER_HOST={self._hosts[on]}", self._program, *arguments, on=on)

    def push(self, context: Path, image: str) -> None:
        # Provenance has timestamps, which would make every build a new image.
        self.docker("buildx", "build", "--provenance=false", "--push", f"--tag={image}", str(context))

    def deploy(self, context: Path) -> None:
        self.push(context, self._image)
        if self._created:
            self.docker("service", "update", "-d", f"--image={self._image}", "web")
        else:
            flags = ("--mode=global", "--init", "--update-monitor=200ms")
            port = f"--publish=mode=host,target=80,published={PORT}"
            self.docker("service", "create", "-d", "--name=web", *flags, port, self._image)
            self._created = True

    def keep_as_base(self) -> None:
        self.docker("tag", self._image, "base")

    def update_state(self) -> str:
        (service,) = json.loads(self.docker("service", "inspect", "web"))
        return (service.get("UpdateStatus") or {}).get("State", "completed")

    def pull(self) -> None:
        self.docker("pull", f"{self.registry}/large", on=1)


def write_files(directory: Path, megabytes: int) -> None:
    directory.mkdir(parents=True)
    with (directory / "large").open("wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(750_000))
    for number in range(megabytes * 25):
        (subdirectory := directory / str(number // 100)).mkdir(exist_ok=True)
        (subdirectory / str(number)).write_text(os.urandom(5_000).hex())


def write_contexts(directory: Path, megabytes: int, pulled: int) -> None:
    write_files(directory / "context" / "vendor", megabytes)
    shutil.copy("/bin/busybox", directory / "context")
    write_files(directory / "large" / "vendor", pulled)
    texts = {
        "context": DOCKERFILE,
        "on-base": f"FROM base\n{LAST_STEPS}",
        "data": f"FROM base\nCOPY index.data /\n{LAST_STEPS}",
        "large": "FROM scratch\nCOPY vendor /\n",
    }
    for name, text in texts.items():
        (directory / name).mkdir(exist_ok=True)
        (directory / name / "Dockerfile").write_text(text)
        (directory / name / "compose.yml").write_text(COMPOSE)


def program_of(pid: int) -> str:
    """Return the name of a process's program, or of its Python module. Raises OSError if it has exited."""
    argv = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    return argv[argv.index("-m") + 1] if "python" in argv[0] and "-m" in argv else Path(argv[0]).name


def processes(platform: Platform) -> set[int]:
    return {pid for machine in platform.machines for pid in machine.processes()}


def cpu_seconds(platform: Platform) -> Counter[tuple[str, int]]:
    """Return the CPU seconds used so far, by (program, pid). The time of a process's exited children gets a separate
    entry."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    found = Counter({("commands", 0): commands.ru_utime + commands.ru_stime})
    for pid in processes(platform):
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
            seconds, name = [int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in fields], program_of(pid)
            found[name, pid], found[f"children of {name}", pid] = sum(seconds[:2]), sum(seconds[2:])
    return found


def received_bytes(platform: Platform) -> list[int]:
    counters = (Path(f"/sys/class/net/{each.link}/statistics/tx_bytes") for each in platform.machines[1:])
    return [int(counter.read_text()) for counter in counters]


def cost(platform: Platform, work: Callable[[], None]) -> Cost:
    os.sync()  # or this row would wait for the previous row's writes
    cpu_before, bytes_before, start = cpu_seconds(platform), received_bytes(platform), time.perf_counter()
    work()
    seconds, cpu = time.perf_counter() - start, Counter[str]()
    received = max(now - was for now, was in zip(received_bytes(platform), bytes_before, strict=True))
    for (name, _), used in (cpu_seconds(platform) - cpu_before).items():
        cpu[name] += used
    return Cost(seconds, cpu, received)


def measure_deploy(platform: Platform, context: Path, *, edit: bool, megabytes: int = 0) -> Cost:
    """Deploy, wait until all nodes serve the current page, and return the cost.

    With `edit`, the page is changed first. With `megabytes`, a data file of that size is rewritten as well.
    """
    page = context / "index.html"

    def work() -> None:
        if edit:
            page.write_text(os.urandom(8).hex())
        platform.deploy(context)
        deadline = time.monotonic() + TIMEOUT
        for machine in platform.machines:
            while fetch(f"{machine.address}:{PORT}", 0.2, "/") != page.read_text():
                if time.monotonic() > deadline:
                    raise SystemExit(f"{platform.title}: {machine.name} does not serve the edited page")
                time.sleep(0.02)

    if megabytes:
        (context / "index.data").write_bytes(os.urandom(megabytes * 1_000_000))
    found = cost(platform, work)
    until(lambda: platform.update_state() == "completed", "the update completes", TIMEOUT)
    layers = platform.layers()
    changed = sum(size for layer, size in layers.items() if layer not in platform.known_layers)
    platform.known_layers.update(layers)
    return replace(found, changed=changed)


def measure(platform: Platform, directory: Path, runs: int) -> dict[str, Cost]:
    def median(context: str, *, edit: bool) -> Cost:
        costs = [measure_deploy(platform, directory / context, edit=edit) for _ in range(runs)]
        return sorted(costs, key=lambda each: each.seconds)[runs // 2]

    rows = {"in the context: first time": measure_deploy(platform, directory / "context", edit=True)}
    rows["in the context: nothing changed"] = median("context", edit=False)
    rows["in the context: one line changed"] = median("context", edit=True)
    platform.keep_as_base()
    measure_deploy(platform, directory / "on-base", edit=True)
    rows["in the base image: nothing changed"] = median("on-base", edit=False)
    rows["in the base image: one line changed"] = median("on-base", edit=True)
    rows["in the base image: 10 MB changed"] = measure_deploy(
        platform, directory / "data", edit=True, megabytes=10
    )
    if isinstance(platform, Docker):
        platform.push(directory / "large", f"{platform.registry}/large")
    if (directory / "registry" / "docker").exists():
        rows["pull from a registry"] = cost(platform, platform.pull)
    return rows


@contextlib.contextmanager
def peak_memory(platform: Platform) -> Iterator[Counter[str]]:
    """Collect the peak resident size in MiB of each program in the lab. Processes are sampled once a second."""
    peaks = Counter[str]()
    done = threading.Event()

    def sample() -> None:
        for pid in processes(platform):
            with contextlib.suppress(OSError, IndexError):
                size = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024
                name = program_of(pid)
                peaks[name] = max(peaks[name], size)

    def keep_sampling() -> None:
        while not done.wait(1.0):
            sample()

    thread = threading.Thread(target=keep_sampling)
    thread.start()
    try:
        yield peaks
    finally:
        done.set()
        thread.join()
    sample()


def print_times(results: Mapping[str, Mapping[str, Cost]]) -> None:
    print(f"\n{'seconds (CPU seconds)':36}" + "".join(f"{title:>18}" for title in results), end="")
    print(f"{'time ratio':>12}{'goal':>6}{'CPU ratio':>11}")
    for row, ours in results["pyswarm"].items():
        costs = [each[row] for each in results.values()]
        cells = "".join(f"{each.seconds:.2f} ({each.cpu.total():.2f})".rjust(18) for each in costs)
        ratios = ours.seconds / costs[0].seconds, ours.cpu.total() / costs[0].cpu.total()
        print(f"{row:36}{cells}{ratios[0]:12.2f}{0.7 if 'one line' in row else 1.0:6}{ratios[1]:11.2f}")


def print_bytes(results: Mapping[str, Mapping[str, Cost]]) -> None:
    print(f"\n{'kB that one worker received':36}" + "".join(f"{title:>18}" for title in results), end="")
    print(f"{'changed layers':>16}{'ratio (goal 1.2)':>18}")
    for row, ours in results["pyswarm"].items():
        cells = "".join(f"{each[row].received / 1000:18,.1f}" for each in results.values())
        changed = f"{ours.changed / 1000:16,.1f}{ours.received / ours.changed:18.2f}" if ours.changed else ""
        print(f"{row:36}{cells}{changed}")


def print_sync_cost(synced: Mapping[str, Cost], unsynced: Mapping[str, Cost]) -> None:
    print(f"\n{'seconds':36}{'with syncing':>18}{'without':>18}{'ratio':>12}")
    for row, ours in synced.items():
        baseline = unsynced[row].seconds
        print(f"{row:36}{ours.seconds:18.2f}{baseline:18.2f}{ours.seconds / baseline:12.2f}")


def largest(values: Counter[str], unit: str, count: int) -> str:
    return ", ".join(f"{name} {value:{unit}}" for name, value in values.most_common(count))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--size", type=int, default=400, help="the image's size in MB")
    parser.add_argument(
        "--pull-size", type=int, help="the pulled image's size in MB (default: 2.5 times --size)"
    )
    parser.add_argument("--runs", type=int, default=3, help="the short rows are medians of this many runs")
    parser.add_argument("--no-docker", action="store_true", help="measure only pyswarm, without the pull")
    parser.add_argument("--sync-cost", action="store_true", help="also measure pyswarm without syncing")
    options = parser.parse_args()
    kinds = [Pyswarm] if options.no_docker else [Docker, Pyswarm]
    if options.sync_cost:
        if not UnsyncedPyswarm.preload:
            parser.error("--sync-cost needs libeatmydata: apt-get install eatmydata")
        kinds = [*kinds, UnsyncedPyswarm]
    pulled = 0 if options.no_docker else options.pull_size or options.size * 5 // 2
    for package in PACKAGES:  # as pip does when it installs pyswarm
        compileall.compile_dir(Path(__file__).parent.parent / package, quiet=1)
    print(
        f"{options.size} MB, pull of {pulled} MB; load average {os.getloadavg()[0]:.1f} at the start",
        flush=True,
    )
    results: dict[str, dict[str, Cost]] = {}
    memory: dict[str, Counter[str]] = {}
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="psdeploy-") as name:
        write_contexts(Path(name), options.size, pulled)
        for kind in kinds:
            with contextlib.ExitStack() as stack:
                platform = kind(Path(name), stack)
                with peak_memory(platform) as memory[kind.title]:
                    results[kind.title] = measure(platform, Path(name), options.runs)
            print(f"{kind.title} measured; load average {os.getloadavg()[0]:.1f}", flush=True)
    if options.sync_cost:
        print_sync_cost(results[Pyswarm.title], results.pop(UnsyncedPyswarm.title))
    print_times(results)
    print_bytes(results)
    print("\npyswarm's CPU seconds by program; the agents' children are mostly buildah")
    for row, ours in results["pyswarm"].items():
        print(f"{row:36}{largest(ours.cpu, '.2f', 5)}")
    print(f"\npeak MiB of one process (goal {MEMORY_GOAL})")
    for title, peaks in memory.items():
        print(f"{title:36}{largest(peaks, 'd', 6)}")


if __name__ == "__main__":
    main()
