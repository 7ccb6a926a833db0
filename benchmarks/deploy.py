"""The loop of edit, build, distribute and update on three nodes, compared with Docker's (`make bench-deploy`, as root).

pyswarm runs `stack deploy`. Docker runs `buildx build --push` to a registry on its manager, then `service update`.
Both run a global service with a host port and the default update order, in labs of the same kind, one after the other.
A row's time runs from the edit until the commands have returned and all three nodes serve the new line.

The image has busybox, one large file of random bytes, and many small text files: 10,000 of them at 400 MB.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import astuple, dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from cli.machine.lab import Lab, Machine
from tests import lane
from tests.compose.differ import oracle
from tests.dockerd import dockerd
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, fetch

PORT, REGISTRY_PORT = 8080, 5000
PATIENCE = 600.0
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
    cpu: float
    """CPU seconds used by the commands and by all processes in the lab."""
    bytes: float
    """Received by the two workers."""


class Platform:
    """Three machines, with a registry on the first."""

    title = ""

    def __init__(self, machines: Sequence[Machine], directory: Path, stack: contextlib.ExitStack) -> None:
        self.machines = machines
        self.registry = f"{machines[0].address}:{REGISTRY_PORT}"
        self.environment = {"XDG_CACHE_HOME": str(directory / "cache")}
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


class Pyswarm(Platform):
    title = "pyswarm"

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        cluster = LabCluster("d", 1, 2)
        stack.callback(cluster.leave)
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
        (folder := directory / str(number // 100)).mkdir(exist_ok=True)
        (folder / str(number)).write_text(os.urandom(5_000).hex())


def write_contexts(directory: Path, megabytes: int, pulled: int) -> None:
    write_files(directory / "context" / "vendor", megabytes)
    shutil.copy("/bin/busybox", directory / "context")
    write_files(directory / "large" / "vendor", pulled)
    (directory / "on-base").mkdir()
    texts = {
        "context": DOCKERFILE,
        "on-base": f"FROM base\n{LAST_STEPS}",
        "large": "FROM scratch\nCOPY vendor /\n",
    }
    for name, text in texts.items():
        (directory / name / "Dockerfile").write_text(text)
        (directory / name / "compose.yml").write_text(COMPOSE)


def used(platform: Platform) -> tuple[float, int]:
    """Return the CPU seconds and the workers' received bytes so far."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    ticks = 0
    for pid in {pid for machine in platform.machines for pid in machine.processes()}:
        with contextlib.suppress(OSError):
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
    counters = (Path(f"/sys/class/net/{each.link}/statistics/tx_bytes") for each in platform.machines[1:])
    cpu = commands.ru_utime + commands.ru_stime + ticks / os.sysconf("SC_CLK_TCK")
    return cpu, sum(int(counter.read_text()) for counter in counters)


def cost(platform: Platform, work: Callable[[], None]) -> Cost:
    before, start = used(platform), time.perf_counter()
    work()
    seconds, after = time.perf_counter() - start, used(platform)
    return Cost(seconds, after[0] - before[0], after[1] - before[1])


def deployed(platform: Platform, context: Path, *, edit: bool) -> Cost:
    page = context / "index.html"

    def work() -> None:
        if edit:
            page.write_text(os.urandom(8).hex())
        platform.deploy(context)
        deadline = time.monotonic() + PATIENCE
        for machine in platform.machines:
            while fetch(f"{machine.address}:{PORT}", 0.2, "/") != page.read_text():
                if time.monotonic() > deadline:
                    raise SystemExit(f"{platform.title}: {machine.name} does not serve the new line")
                time.sleep(0.02)

    found = cost(platform, work)
    until(lambda: platform.update_state() == "completed", "the update completes", PATIENCE)
    return found


def measure(platform: Platform, directory: Path, runs: int) -> dict[str, Cost]:
    def median(context: str, *, edit: bool) -> Cost:
        costs = [astuple(deployed(platform, directory / context, edit=edit)) for _ in range(runs)]
        return Cost(*map(statistics.median, zip(*costs, strict=True)))

    rows = {"in the context: first time": deployed(platform, directory / "context", edit=True)}
    rows["in the context: nothing changed"] = median("context", edit=False)
    rows["in the context: one line changed"] = median("context", edit=True)
    platform.keep_as_base()
    deployed(platform, directory / "on-base", edit=True)
    rows["in the base image: nothing changed"] = median("on-base", edit=False)
    rows["in the base image: one line changed"] = median("on-base", edit=True)
    if isinstance(platform, Docker):
        platform.push(directory / "large", f"{platform.registry}/large")
    if (directory / "registry" / "docker").exists():
        rows["pull from a registry"] = cost(platform, platform.pull)
    return rows


@contextlib.contextmanager
def peak_memory(platform: Platform) -> Iterator[dict[str, int]]:
    """Collect the largest resident size in MiB of each kind of process in the lab, sampled once a second."""
    peaks: dict[str, int] = {}
    done = threading.Event()

    def sample() -> None:
        while not done.wait(1.0):
            for pid in platform.machines[0].processes() + platform.machines[1].processes():
                with contextlib.suppress(OSError, IndexError):
                    words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                    name = words[words.index("-m") + 1] if "-m" in words else Path(words[0]).name
                    size = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024
                    peaks[name] = max(peaks.get(name, 0), size)

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield peaks
    finally:
        done.set()
        thread.join()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--size", type=int, default=400, help="the image's size in MB")
    parser.add_argument("--pull-size", type=int, help="that of the pulled image (default: 2.5 times --size)")
    parser.add_argument(
        "--runs", type=int, default=3, help="rows after the first are medians of this many runs"
    )
    parser.add_argument("--no-docker", action="store_true", help="measure only pyswarm, without the pull")
    options = parser.parse_args()
    pulled = 0 if options.no_docker else options.pull_size or options.size * 5 // 2
    results: dict[str, dict[str, Cost]] = {}
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="psdeploy-") as name:
        write_contexts(Path(name), options.size, pulled)
        for kind in (Pyswarm,) if options.no_docker else (Docker, Pyswarm):
            os.sync()
            with contextlib.ExitStack() as stack:
                platform = kind(Path(name), stack)
                with peak_memory(platform) as peaks:
                    results[kind.title] = measure(platform, Path(name), options.runs)
            largest = sorted(peaks.items(), key=lambda each: -each[1])[:6]
            print(f"{kind.title}: load {os.getloadavg()[0]:.1f}; peak MiB: {dict(largest)}", flush=True)
    print(f"\n{options.size} MB, pull of {pulled} MB; seconds (CPU seconds, kB to the workers)")
    print(f"{'':36}" + "".join(f"{title:>30}" for title in results) + "   time ratio")
    for row, ours in results["pyswarm"].items():
        costs = [each[row] for each in results.values()]
        cells = (f"{each.seconds:.2f} ({each.cpu:.2f}, {each.bytes / 1000:,.0f})" for each in costs)
        print(
            f"{row:36}"
            + "".join(f"{cell:>30}" for cell in cells)
            + f"{ours.seconds / costs[0].seconds:13.2f}"
        )


if __name__ == "__main__":
    main()
