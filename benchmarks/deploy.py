"""Time the cycle of edit, build, distribute and update on three nodes, compared with Docker and earlier
releases.

Run it with `make bench-deploy`, as root. pyswarm runs `stack deploy`. Docker runs `buildx build --push` to a registry
on its manager, then `service update`. Both run a global service with a host port and the default update order, in labs
of the same kind, one after the other in each round.

Each time is measured from the edit of a web page until the commands have returned and all three nodes serve the new
page. The image has busybox, one large file of random bytes, and many small text files (10,000 at the default image size
of 400 MB). The report also shows the bytes that each worker received, pyswarm's CPU time by program, and each program's
memory.

The rows with --watch start at the save, while `deploy --watch` is running. Docker and earlier releases have no such
mode, and run their commands. With --project, `deploy_project.py` replaces that image, and Docker runs `buildx bake
--push` and `stack deploy`.

With --distant, that project also has real source files, and the commands run on a laptop over shaped links. Both sides
build on the manager, through an SSH connection that is already open. Docker's is also compressed, because Docker does
not compress a build context. The report ends with a timeline of each row.

With --sync-cost, pyswarm runs a second time under libeatmydata, which turns its sync calls into no-ops. etcd and
buildah bypass the C library, so they sync in both runs.
"""

import argparse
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
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import deploy_links, deploy_project, rounds
from benchmarks.docker_swarm import docker_swarm
from cli.machine.lab import Lab
from tests.compose.differ import oracle
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, fetch, inside
from tests.shaper import read_worst_lateness

PORT, REGISTRY_PORT = 8080, 5000
TIMEOUT = 600.0
DOCKER_SSH = (
    "ControlMaster auto\nControlPath ${XDG_RUNTIME_DIR}/docker\nControlPersist 30m\nCompression yes\n"
)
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
    responses: tuple[float, ...] = ()
    """The seconds until each task's first new response, in order."""
    timeline: tuple[tuple[float, str], ...] = ()
    """The commands' output and the links' transfers, with their seconds."""


class Platform:
    """The base class for the two orchestrators under test: three machines, with a registry on the first. A
    fourth machine, if there is one, is the laptop."""

    def __init__(self, lab: Lab, directory: Path, stack: contextlib.ExitStack) -> None:
        self.lab = lab
        self.machines = machines = lab.machines[:3]
        self.client = lab.machines[3] if lab.machines[3:] else machines[0]
        self.client_environment: dict[str, str] = {}
        self.timeline: deploy_links.Timeline = []
        self.registry = f"{machines[0].address}:{REGISTRY_PORT}"
        self.environment = {"XDG_CACHE_HOME": tempfile.mkdtemp(prefix="cache-", dir=directory)}
        self.known_layers: set[str] = set()
        config = directory / "registry.yml"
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

    def start_client(self, *command: str, stderr: int = subprocess.STDOUT) -> subprocess.Popen[str]:
        environment = {**self.client.environment, **self.environment, **self.client_environment}
        return subprocess.Popen(
            self.client.argv(command), env=environment, stdout=subprocess.PIPE, stderr=stderr, text=True
        )

    def run_client(self, *command: str) -> None:
        """Run a command on the user's machine, and add its output to the timeline."""
        with self.start_client(*command) as process:
            assert process.stdout is not None
            lines = [(time.perf_counter(), f"> {line.rstrip()}") for line in process.stdout]
        if process.returncode:
            raise SystemExit("\n".join([f"{' '.join(command)} failed:", *(line for _, line in lines)]))
        self.timeline += [*lines, (time.perf_counter(), "the command returns")]

    def build(self, context: Path, tag: str) -> None:
        raise NotImplementedError

    def deploy(self, context: Path) -> None:
        raise NotImplementedError

    def deploy_project(self, context: Path) -> None:
        self.deploy(context)

    @contextlib.contextmanager
    def watching(self, context: Path, deploy: Callable[[Path], None]) -> Iterator[Callable[[Path], None]]:
        """Yield what replaces `deploy` in the platform's fastest mode."""
        del context
        yield deploy

    def keep_as_base(self) -> None:
        """Give the deployed image the name `base`."""
        raise NotImplementedError

    def update_state(self) -> str:
        raise NotImplementedError

    def pull(self) -> None:
        """Pull the image `large` on a worker."""
        raise NotImplementedError

    def layers(self) -> Mapping[str, int]:
        """Return the sizes of the deployed image's layers, by the time and text of the step that made each."""
        return {}


class Pyswarm(Platform):
    def __init__(
        self, directory: Path, stack: contextlib.ExitStack, version: str, preload: str = "", *, distant: bool
    ) -> None:
        """`preload` is a library for LD_PRELOAD on all machines."""
        cluster = LabCluster("d", 1, 3 if distant else 2)
        stack.callback(cluster.leave)
        rounds.install(cluster.lab, version)
        if preload:
            for machine in cluster.lab.machines:
                (machine.directory / "environment.json").write_text(json.dumps({"LD_PRELOAD": preload}))
        super().__init__(cluster.lab, directory, stack)
        if distant:  # before the nodes connect, so that they use cubic
            self.client_environment = deploy_links.connect_laptop(
                self.lab, stack, {"PYSWARM_RUN_DIR": str(cluster.run)}
            )
        cluster.init()
        for worker in self.machines[1:]:
            self.lab.join(worker)
        if distant:
            self.run_client(
                "pyswarm", "context", "create", "far", f"--host=ssh://root@{cluster.first.address}"
            )
            self.run_client("pyswarm", "context", "use", "far")
            self.run_client("pyswarm", "node", "ls")
        self._version = version
        for machine in self.machines:
            self.run("pyswarm", "node", "update", "--insecure-registry-add", self.registry, machine.name)

    @contextlib.contextmanager
    def watching(self, context: Path, deploy: Callable[[Path], None]) -> Iterator[Callable[[Path], None]]:
        if self._version != rounds.CHECKOUT:
            yield deploy
            return
        command = ("pyswarm", "stack", "deploy", "--watch", "-c", str(context / "compose.yml"), "app")
        with self.start_client(*command, stderr=subprocess.DEVNULL) as watch:
            try:
                assert watch.stdout is not None and "up to date" in watch.stdout.readline()
                yield lambda _: None
            finally:
                watch.terminate()

    def build(self, context: Path, tag: str) -> None:
        self.run("pyswarm", "image", "build", f"--tag={tag}", str(context))

    def deploy(self, context: Path) -> None:
        self.run_client("pyswarm", "stack", "deploy", "-d", "-c", str(context / "compose.yml"), "app")

    def keep_as_base(self) -> None:
        self.run("pyswarm", "image", "tag", "app", "base")

    def update_state(self) -> str:
        (service,) = json.loads(self.run("pyswarm", "service", "inspect", "app_web"))
        return (service.get("UpdateStatus") or {}).get("State", "completed")

    def pull(self) -> None:
        self.run("pyswarm", "image", "pull", "--node", "w1", f"{self.registry}/large")

    def layers(self) -> Mapping[str, int]:
        lines = self.run("pyswarm", "image", "history", "--no-human", "--no-trunc", "--format=json", "app")
        steps = map(json.loads, lines.splitlines())
        return {f"{step['CreatedAt']} {step['CreatedBy']}": int(step["Size"]) for step in steps}


class Docker(Platform):
    def __init__(self, directory: Path, stack: contextlib.ExitStack, *, distant: bool) -> None:
        swarm = stack.enter_context(
            docker_swarm(
                1,
                2,
                lambda lab: [f"--insecure-registry={lab.machines[0].address}:{REGISTRY_PORT}"],
                spare=int(distant),
            )
        )
        super().__init__(swarm.lab, directory, stack)
        (plugins := directory / "client" / "cli-plugins").mkdir(parents=True)
        (plugins / "docker-buildx").symlink_to(oracle("docker-buildx"))
        (plugins.parent / "config.json").write_text("{}")  # buildah needs it
        self.environment["DOCKER_CONFIG"] = str(plugins.parent)
        self._program, self._image, self._created = oracle("docker"), f"{self.registry}/app", False
        self._hosts = swarm.hosts
        self.client_environment = {"DOCKER_HOST": swarm.hosts[0]}
        if distant:
            server = {"DOCKER_HOST": swarm.hosts[0], "PATH": f"{Path(self._program).parent}:/usr/bin:/bin"}
            self.client_environment = deploy_links.connect_laptop(self.lab, stack, server, DOCKER_SSH)
            self.client_environment["DOCKER_HOST"] = f"ssh://root@{self.machines[0].address}"
            self.run_client(self._program, "node", "ls")

    def docker(self, *arguments: str, on: int = 0) -> str:
        return self.run("env", f"DOCKER_HOST={self._hosts[on]}", self._program, *arguments, on=on)

    def build(self, context: Path, tag: str) -> None:
        self.docker("buildx", "build", "--provenance=false", f"--tag={tag}", str(context))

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

    def deploy_project(self, context: Path) -> None:
        docker = ("env", "-C", str(context), self._program)
        self.run_client(*docker, "buildx", "bake", "--provenance=false", "--push")
        self.run_client(*docker, "stack", "deploy", "--detach=true", "-c", "compose.yml", "app")

    def hold_network(self) -> None:
        """Keep the stack's network on every node. dockerd removes it with a node's last task, which takes time, and
        tasks that start just then can stay in Preparing."""
        flags = ("--name=idle", "--mode=global", "--init", "--network=app_default")
        self.docker("service", "create", "-d", *flags, f"{self.registry}/web")
        until(lambda: "3/3" in self.docker("service", "ls", "--filter=name=idle"), "the idle tasks run")

    def keep_as_base(self) -> None:
        self.docker("tag", self._image, "base")

    def update_state(self) -> str:
        (service,) = json.loads(self.docker("service", "inspect", "web" if self._created else "app_web"))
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
    return {pid for machine in platform.lab.machines for pid in machine.processes()}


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
    platform.timeline.clear()
    with contextlib.ExitStack() as stack:
        for machine in platform.lab.machines[1:]:
            title, counter = (
                ("the laptop sends", "rx")
                if machine == platform.client
                else (f"{machine.name} receives", "tx")
            )
            path = Path(f"/sys/class/net/{machine.link}/statistics/{counter}_bytes")
            stack.enter_context(deploy_links.record_transfers(platform.timeline, title, path))
        work()
        seconds, cpu = time.perf_counter() - start, Counter[str]()
    received = max(now - was for now, was in zip(received_bytes(platform), bytes_before, strict=True))
    for (name, _), used in (cpu_seconds(platform) - cpu_before).items():
        cpu[name] += used
    timeline = tuple((moment - start, text) for moment, text in sorted(platform.timeline))
    return Cost(seconds, cpu, received, timeline=timeline)


def fetch_page(lab: Lab, address: str) -> str:
    """Fetch the page on its own machine, so that polling neither waits for the link nor counts as its traffic."""
    with inside(lab.machine(address.partition(":")[0])):
        return fetch(address, 0.2, "/")


def await_page(lab: Lab, addresses: Sequence[str], text: str, start: float) -> list[float]:
    """Return the seconds from `start` until each address served the text, in order."""
    waiting, seconds = list(addresses), list[float]()
    while waiting:
        if time.perf_counter() > start + TIMEOUT:
            raise SystemExit(f"{waiting[0]} does not serve the edited page")
        for address in [address for address in waiting if fetch_page(lab, address) == text]:
            waiting.remove(address)
            seconds.append(time.perf_counter() - start)
        time.sleep(0.02 if waiting else 0)
    return seconds


def measure_edit(
    platform: Platform,
    context: Path,
    deploy: Callable[[Path], None],
    addresses: Sequence[str],
    *,
    edit: bool = True,
) -> Cost:
    """Change the page if `edit` is set, deploy, wait until all `addresses` serve it, and return the cost."""
    page, responses = context / "index.html", list[float]()

    def work() -> None:
        start = time.perf_counter()
        if edit:
            page.write_text(os.urandom(8).hex())
        deploy(context)
        responses.extend(await_page(platform.lab, addresses, page.read_text(), start))

    found = cost(platform, work)
    until(lambda: platform.update_state() == "completed", "the update completes", TIMEOUT)
    return replace(found, responses=tuple(responses))


def median_of(runs: int, measure: Callable[[], Cost]) -> Cost:
    return sorted((measure() for _ in range(runs)), key=lambda each: each.seconds)[runs // 2]


def measure_deploy(
    platform: Platform,
    context: Path,
    *,
    edit: bool,
    megabytes: int = 0,
    deploy: Callable[[Path], None] | None = None,
) -> Cost:
    """Measure a deploy of the one-service project. With `megabytes`, a data file of that size is rewritten first."""
    if megabytes:
        (context / "index.data").write_bytes(os.urandom(megabytes * 1_000_000))
    addresses = [f"{machine.address}:{PORT}" for machine in platform.machines]
    found = measure_edit(platform, context, deploy or platform.deploy, addresses, edit=edit)
    layers = platform.layers()
    changed = sum(size for layer, size in layers.items() if layer not in platform.known_layers)
    platform.known_layers.update(layers)
    return replace(found, changed=changed)


def measure(platform: Platform, directory: Path, runs: int, *, pull: bool) -> dict[str, Cost]:
    def median(context: str, *, edit: bool) -> Cost:
        return median_of(runs, partial(measure_deploy, platform, directory / context, edit=edit))

    def watched(context: str) -> Cost:
        with platform.watching(directory / context, platform.deploy) as deploy:
            return median_of(
                runs, partial(measure_deploy, platform, directory / context, edit=True, deploy=deploy)
            )

    rows = {"in the context: first time": measure_deploy(platform, directory / "context", edit=True)}
    rows["in the context: nothing changed"] = median("context", edit=False)
    rows["in the context: one line changed"] = median("context", edit=True)
    rows["in the context: ... with --watch"] = watched("context")
    platform.keep_as_base()
    measure_deploy(platform, directory / "on-base", edit=True)
    rows["in the base image: nothing changed"] = median("on-base", edit=False)
    rows["in the base image: one line changed"] = median("on-base", edit=True)
    rows["in the base image: ... with --watch"] = watched("on-base")
    rows["in the base image: 10 MB changed"] = measure_deploy(
        platform, directory / "data", edit=True, megabytes=10
    )
    if pull:
        if isinstance(platform, Docker):
            platform.push(directory / "large", f"{platform.registry}/large")
        rows["pull from a registry"] = cost(platform, platform.pull)
    return rows


def push_base(platform: Platform, directory: Path, base: str) -> None:
    buildah = ("buildah", f"--root={directory}/store", f"--runroot={directory}/run", "--storage-driver=vfs")
    platform.run(*buildah, "from", "--name=base", "scratch")
    platform.run(*buildah, "add", "base", str(deploy_project.base_archive()), "/")
    platform.run(
        *buildah,
        "commit",
        "--rm",
        "--disable-compression=false",
        "--tls-verify=false",
        "base",
        f"docker://{base}",
    )


def measure_project(
    platform: Platform, directory: Path, runs: int, sources: Sequence[Path]
) -> dict[str, Cost]:
    context, base = Path(tempfile.mkdtemp(dir=directory), "app"), f"{platform.registry}/debian"
    if "latest" not in fetch(
        platform.registry, path="/v2/debian/tags/list"
    ):  # a round's sides share the storage
        push_base(platform, context.parent, base)
    prefix = f"{platform.registry}/" if isinstance(platform, Docker) else "app-"
    deploy_project.write(context, base, prefix, platform.machines[-1].name, sources)
    addresses = [
        f"{machine.address}:{port}"
        for name, port in deploy_project.PORTS.items()
        for machine in platform.machines[-1 if name == "scheduler" else 0 :]
    ]
    edit = partial(measure_edit, platform, context, addresses=addresses)
    rows = {"first deploy": edit(platform.deploy_project)}
    if isinstance(platform, Docker):
        platform.hold_network()
    (context / "requirements.txt").write_text("2")
    rows["a dependency changed"] = edit(platform.deploy_project)
    rows["one line changed"] = median_of(runs, partial(edit, platform.deploy_project))
    with platform.watching(context, platform.deploy_project) as deploy:
        rows["... with --watch"] = median_of(runs, partial(edit, deploy))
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


def print_round(title: str, platform: Platform, rows: Mapping[str, Cost]) -> None:
    seconds = ", ".join(f"{result.seconds:.1f}" for result in rows.values())
    line = f"{title}: {seconds} s; load average {os.getloadavg()[0]:.1f}"
    if platform.client not in platform.machines:
        line += f"; the shaper was at most {read_worst_lateness(platform.lab):.0f} ms late"
    print(line, flush=True)


def print_costs(results: Mapping[str, Sequence[Mapping[str, Cost]]]) -> None:
    measures: dict[str, Callable[[Cost], float]] = {
        "seconds": lambda each: each.seconds,
        "CPU seconds": lambda each: each.cpu.total(),
        "kB that one worker received": lambda each: each.received / 1000,
    }
    for unit, value in measures.items():
        values = {
            title: [{row: value(each) for row, each in rows.items()} for rows in found]
            for title, found in results.items()
        }
        rounds.report(values, unit)
    last = results[rounds.CHECKOUT][-1]
    print("\nkB of changed layers, and the ratio of the received bytes to them (goal 1.2)")
    for row, each in last.items():
        if each.changed:
            print(f"{row:36}{each.changed / 1000:10.1f}{each.received / each.changed:8.2f}")
    print("\nthe checkout's seconds until each task's first new response")
    for row, each in last.items():
        print(f"{row:36}{'  '.join(f'{seconds:.2f}' for seconds in each.responses)}")
    print("\nthe checkout's CPU seconds by program; the agents' children are mostly buildah")
    for row, each in last.items():
        print(f"{row:36}{largest(each.cpu, '.2f', 5)}")


def print_timelines(results: Sequence[Mapping[str, Cost]]) -> None:
    for row in results[0]:
        median = sorted((rows[row] for rows in results), key=lambda result: result.seconds)[len(results) // 2]
        print(f"\nthe checkout's median round: {row}")
        responses = ((seconds, "a task serves the page") for seconds in median.responses)
        for seconds, text in sorted([*median.timeline, *responses]):
            print(f"{seconds:8.2f}  {text[:110]}")


def largest(values: Counter[str], unit: str, count: int) -> str:
    return ", ".join(f"{name} {value:{unit}}" for name, value in values.most_common(count))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--size", type=int, default=400, help="the image's size in MB")
    parser.add_argument(
        "--pull-size",
        type=int,
        help="the pulled image's size in MB; 0 for no pull (default: 2.5 times --size)",
    )
    parser.add_argument("--rounds", type=int, default=1, help="the number of rounds, each on fresh clusters")
    parser.add_argument("--runs", type=int, default=3, help="the short rows are medians of this many runs")
    parser.add_argument("--no-docker", action="store_true", help="measure only pyswarm, without the pull")
    parser.add_argument(
        "--project", action="store_true", help="deploy three services on a Debian base instead"
    )
    parser.add_argument("--distant", action="store_true", help=f"--project with {deploy_links.DESCRIPTION}")
    parser.add_argument("--source-size", type=float, default=10, help="MB of source files with --distant")
    rounds.add_previous_option(parser)
    parser.add_argument("--sync-cost", action="store_true", help="also measure pyswarm without syncing")
    options = parser.parse_args()
    options.project |= options.distant
    return options


def main() -> None:
    options = parse_options()
    sides: dict[str, Callable[..., Platform]] = {
        version: partial(Pyswarm, version=version) for version in (rounds.CHECKOUT, *options.previous)
    }
    if options.sync_cost:
        library = ctypes.util.find_library("eatmydata")
        if not library:
            raise SystemExit("--sync-cost needs libeatmydata: apt-get install eatmydata")
        sides["unsynced"] = partial(Pyswarm, version=rounds.CHECKOUT, preload=library)
    pulled = options.size * 5 // 2 if options.pull_size is None else options.pull_size
    if options.no_docker:
        pulled = 0
    else:
        sides["Docker"] = Docker
    subject = "three services" if options.project else f"{options.size} MB, pull of {pulled} MB"
    print(f"{subject}; load average {os.getloadavg()[0]:.1f} at the start")
    sources = deploy_project.list_sources(options.source_size) if options.distant else []
    if options.distant:
        size = sum(source.stat().st_size for source in sources)
        print(f"{len(sources)} source files of {size / 1e6:.1f} MB; {deploy_links.DESCRIPTION}")
    measure_rows = (
        partial(measure_project, sources=sources) if options.project else partial(measure, pull=bool(pulled))
    )
    results: dict[str, list[dict[str, Cost]]] = {title: [] for title in sides}
    memory: dict[str, Counter[str]] = {}
    for number in range(options.rounds):
        with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="psdeploy-") as name:
            order = rounds.in_turn(sides, number)
            if not options.project:
                write_contexts(Path(name), options.size, pulled)
                order.sort(key=lambda title: title != "Docker")  # it pushes the image that the others pull
            for title in order:
                with contextlib.ExitStack() as stack:
                    platform = sides[title](Path(name), stack, distant=options.distant)
                    with peak_memory(platform) as memory[title]:
                        results[title].append(measure_rows(platform, Path(name), options.runs))
                    print_round(title, platform, results[title][-1])
    print_costs(results)
    print(f"\npeak MiB of one process (goal {MEMORY_GOAL})")
    for title, peaks in memory.items():
        print(f"{title:36}{largest(peaks, 'd', 6)}")
    if options.distant:
        print_timelines(results[rounds.CHECKOUT])


if __name__ == "__main__":
    main()
