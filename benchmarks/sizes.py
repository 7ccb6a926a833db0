"""Measure how the cost of deploying and removing a stack grows with its number of ports, networks, secrets and so on.

Run it with `make bench-sizes`, as root; it uses one node. Each dimension is measured at a large size and at ten times
that size, so a cost that is linear grows by a factor of ten at most. Costs are CPU seconds, so a busy machine changes
them little. A stall is the most CPU time that a daemon's event loop used between two ticks of a 5 ms timer; the goal is
0.1 s.
"""

import argparse
import contextlib
import json
import os
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.e2e.cluster import Cluster, busybox_context, until

Document = dict[str, Any]
DAEMONS = ("manager", "agent")
SERVICE = {"image": "busybox", "command": ["sleep", "1000000"], "init": True}


def stack(top: Document | None = None, **fields: Any) -> Document:
    return {"services": {"web": {**SERVICE, **fields}}, **(top or {})}


def named(kind: str, count: int, definition: Document, use: Callable[[str], str] = str) -> Document:
    names = [f"n{number}" for number in range(count)]
    return stack({kind: dict.fromkeys(names, definition)}, **{kind: list(map(use, names))})


def ports(count: int, **fields: Any) -> Document:
    numbers = range(10_000, 10_000 + count)
    return stack(ports=[{"target": n, "published": n, "protocol": "udp", **fields} for n in numbers])


def built(steps: list[str]) -> Document:
    text = "\n".join(("FROM busybox", *steps))
    return {
        **SERVICE,
        "image": f"built-{os.urandom(4).hex()}",
        "build": {"context": "context", "dockerfile_inline": text},
    }


DIMENSIONS: Mapping[str, tuple[int, Callable[[int], Document]]] = {
    "ports": (1_000, lambda n: stack(ports=[f"10000-{9_999 + n}:10000-{9_999 + n}/udp"])),
    "host-ports": (1_000, lambda n: ports(n, mode="host")),
    "networks": (5, lambda n: named("networks", n, {})),
    "secrets": (20, lambda n: named("secrets", n, {"file": "secret"})),
    "volumes": (10, lambda n: named("volumes", n, {}, lambda name: f"{name}:/{name}")),
    "mounts": (20, lambda n: stack(volumes=[f"/etc/passwd:/m/{each}:ro" for each in range(n)])),
    "variables": (200, lambda n: stack(environment={f"V{each}": "value" for each in range(n)})),
    "labels": (200, lambda n: stack(labels={f"label.{each}": "value" for each in range(n)})),
    "images": (2, lambda n: {"services": {f"s{each}": built([f"LABEL n={n}.{each}"]) for each in range(n)}}),
    "layers": (5, lambda n: {"services": {"web": built([f"COPY file /{n}/{each}" for each in range(n)])}}),
}


def cpu_of(pid: int) -> float:
    """Return the CPU seconds of a process and of its children that have exited."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def longest_stall(cluster: Cluster, daemon: str) -> float:
    """Return the daemon's longest stall since the previous call (see `pyswarm.host.spans`)."""
    file = cluster.directory / f"{daemon}.json"
    file.unlink(missing_ok=True)
    os.kill(cluster.pid(daemon), signal.SIGUSR1)
    until(file.exists, f"the {daemon} writes its measurements")
    return json.loads(file.read_text())["stall"]


def measure(cluster: Cluster, document: Document) -> list[float]:
    """Return the seconds, the CPU seconds of the command line, manager and agent, and the two daemons' stalls."""
    file = cluster.directory / "compose.json"
    file.write_text(json.dumps(document))

    def counters() -> list[float]:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        daemons = (cpu_of(cluster.pid(daemon)) for daemon in DAEMONS)
        return [time.perf_counter(), commands.ru_utime + commands.ru_stime, *daemons]

    for daemon in DAEMONS:
        longest_stall(cluster, daemon)
    before = counters()
    cluster.cli("stack", "deploy", "-c", str(file), "sized")
    cluster.cli("stack", "rm", "sized")
    until(lambda: not cluster.conmons(), "the containers are gone")
    used = [now - was for now, was in zip(counters(), before, strict=True)]
    return [*used, *(longest_stall(cluster, daemon) for daemon in DAEMONS)]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("dimensions", nargs="*", help=f"default: {' '.join(DIMENSIONS)}")
    chosen = {name: DIMENSIONS[name] for name in parser.parse_args().dimensions or DIMENSIONS}
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="pssizes-", dir="/var/tmp")))
    os.environ.update(PYSWARM_SPANS=str(cluster.directory), PYSWARM_STALLS="1")
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(cluster.leave)
        cluster.init()
        cluster.build("busybox", busybox_context(cluster.directory))
        (cluster.directory / "secret").write_text("value")
        (cluster.directory / "context").mkdir()
        (cluster.directory / "context" / "file").write_text("text")
        titles = ("seconds", "CLI CPU", "manager CPU", "agent CPU", "manager stall", "agent stall")
        print(f"{'':18}" + "".join(f"{title:>15}" for title in titles))
        for name, (size, document) in chosen.items():
            for count in (size, 10 * size):
                results = measure(cluster, document(count))
                print(f"{count:>6} {name:11}" + "".join(f"{each:15.2f}" for each in results), flush=True)
    print(f"load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
