"""Time Docker's CLI against pyswarm and against a real dockerd on the same machine: `make bench-docker`.

`python benchmarks/docker_clients.py [--rounds N] [NAME...]`, as root. Both engines run at the same time, with the same
image. Each round runs a command against both engines, alternating which
goes first, and computes the ratio of the two times; within a round, the machine is about equally busy for both. The
result is the median of these ratios. The CPU time of the engines' processes is shown too, because other load does not
affect it. The times include the client, which takes equally long with both.

dockerd is run from its Debian package without being installed; it needs iptables.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import cached_property
from operator import truediv
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import docker

from tests.clients.play import Engine, environment, load_images
from tests.compose.differ import oracle
from tests.dockerd import dockerd, namespace
from tests.e2e.cluster import Cluster
from tests.e2e.machine import processes

LARGE = 1 << 30
LOGS = 100 << 20
TICKS = os.sysconf("SC_CLK_TCK")
SLEEP = ("busybox", "sleep", "1000000")


@dataclass
class Target:
    """One of the two engines, with its measurements."""

    name: str
    engine: Engine
    directory: Path
    marker: str
    """A string that identifies the engine's processes by their command lines."""
    seconds: dict[str, list[float]] = field(default_factory=dict[str, list[float]])
    cpu: dict[str, list[float]] = field(default_factory=dict[str, list[float]])
    number: int = 0

    @cached_property
    def _environment(self) -> Mapping[str, str]:
        return environment(self.engine, self.directory)

    def __call__(self, *arguments: str) -> None:
        """Run `docker ARGUMENTS` against this engine."""
        subprocess.run(
            ["docker", *arguments],
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            check=True,
        )

    def new_name(self) -> str:
        """Return a name that has not been used yet."""
        self.number += 1
        return f"bench{self.number}"

    def measure(self, name: str, work: Callable[[Target], None]) -> None:
        before, start = self._cpu(), time.perf_counter()
        work(self)
        self.seconds.setdefault(name, []).append(time.perf_counter() - start)
        self.cpu.setdefault(name, []).append(self._cpu() - before)

    def _cpu(self) -> float:
        """Return the CPU seconds of the engine's processes, including children that they have waited for."""
        ticks = 0
        for pid in processes(self.marker):
            try:
                fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            except OSError:
                continue
            ticks += sum(map(int, fields[11:15]))
        return ticks / TICKS


def _read_logs(target: Target) -> None:
    target("logs", "logger")


def _build(*flags: str) -> Callable[[Target], None]:
    def build(target: Target) -> None:
        (target.directory / "context").mkdir(exist_ok=True)
        (target.directory / "context" / "Dockerfile").write_text(
            f"FROM busybox\nENV N={target.new_name()}\nCOPY Dockerfile /\nRUN echo built > /file\nCMD true\n"
        )
        target("build", "--quiet", "--tag", "small", *flags, str(target.directory / "context"))

    return build


WORK: Mapping[str, Callable[[Target], None]] = {
    "service create": lambda target: target(
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--name",
        target.new_name(),
        "--replicas",
        "0",
        *SLEEP,
    ),
    "run --rm true": lambda target: target("run", "--rm", "busybox", "true"),
    "run --detach": lambda target: target("run", "--detach", "--name", target.new_name(), *SLEEP),
    "cp 1 GiB in": lambda target: target("cp", str(target.directory.parent / "large"), "idle1:/large"),
    "cp 1 GiB out": lambda target: target("cp", "idle1:/large", str(target.directory / "copied")),
    "logs, 100 MiB": _read_logs,
    "build": _build(),
}
SLOW = ("cp", "logs", "build")
"""Slow commands, which are run at most seven times."""


def _prepare(target: Target, wanted: list[str]) -> None:
    load_images(target.engine, target.directory, reapers=False)
    target("run", "--detach", "--name", "idle1", *SLEEP)
    if any("logs" in each for each in wanted):
        line = "x" * 99
        target(
            "run",
            "--name",
            "logger",
            "--log-opt",
            "max-size=1g",
            "--detach",
            "busybox",
            "sh",
            "-c",
            f"yes {line} | head -c {LOGS}",
        )
        client = docker.DockerClient(base_url=target.engine.address, timeout=300)
        client.containers.get("logger").wait()
        client.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="measure only the commands with these prefixes")
    parser.add_argument("--rounds", type=int, default=10)
    options = parser.parse_args()
    wanted = [name for name in WORK if not options.names or name.startswith(tuple(options.names))]
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-docker-")))
        with (directory / "large").open("wb") as large:
            for _ in range(LARGE >> 20 if any("cp" in each for each in wanted) else 0):
                large.write(os.urandom(1 << 20))
        targets = [_start_dockerd(stack, directory), _start_pyswarm(stack, directory)]
        for target in targets:
            _prepare(target, wanted)
        print(f"{'ms':<28}{'dockerd':>9}{'pyswarm':>9}{'ratio':>8}    CPU {'dockerd':>9}{'pyswarm':>9}")
        for name in wanted:
            for round_number in range(min(7, options.rounds) if name.startswith(SLOW) else options.rounds):
                for target in targets[:: -1 if round_number % 2 else 1]:
                    target.measure(name, WORK[name])
            _print_row(name, *targets)


def _start_dockerd(stack: ExitStack, directory: Path) -> Target:
    workdir = directory / "dockerd"
    inside = stack.enter_context(namespace("bench-docker"))
    address = stack.enter_context(dockerd(workdir, inside))
    subprocess.run(
        [oracle("docker"), "-H", address, "swarm", "init", "--advertise-addr", "127.0.0.1"],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    return _target("dockerd", Engine(address, 18080, inside), directory / "client-dockerd", str(workdir))


def _start_pyswarm(stack: ExitStack, directory: Path) -> Target:
    cluster = Cluster(directory / "pyswarm")
    cluster.init()
    stack.callback(cluster.leave)
    address = f"unix://{cluster.config.docker_socket}"
    return _target(
        "pyswarm", Engine(address, 18081), directory / "client-pyswarm", str(directory / "pyswarm")
    )


def _target(name: str, engine: Engine, workdir: Path, marker: str) -> Target:
    workdir.mkdir()
    return Target(name, engine, workdir, marker)


def _print_row(name: str, baseline: Target, candidate: Target) -> None:
    theirs, ours = (1000 * statistics.median(target.seconds[name]) for target in (baseline, candidate))
    used = [1000 * statistics.mean(target.cpu[name]) for target in (baseline, candidate)]
    ratio = statistics.median(map(truediv, candidate.seconds[name], baseline.seconds[name], strict=False))
    columns = f"{theirs:>9.0f}{ours:>9.0f}{ratio:>8.2f}        {used[0]:>9.0f}{used[1]:>9.0f}"
    print(f"{name:<28}{columns}", flush=True)


if __name__ == "__main__":
    main()
