"""Measure network speed between containers on different machines, compared with Docker Swarm's overlay.

`python benchmarks/network_speed.py [--peer] [--rounds N] [--seconds S]`, as root. `--peer` needs docker.io. Both
clusters run in labs on this machine at the same time, with the same client and server. They take turns, so other load
affects both equally. The results are medians.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import socket
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import dnslib

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.recovery import SERVICE, Cluster, DockerSwarm, Pyswarm, wait_until
from node_agent.network import namespaces, netlink

_TRAFFIC = Path(__file__).parent / "network_traffic.py"


def _in_namespace(pid: int, *arguments: str) -> Sequence[str]:
    return ("nsenter", f"--net=/proc/{pid}/ns/net", sys.executable, str(_TRAFFIC), *arguments)


def _address(pid: int) -> str:
    """Return the container's own address, out of those that its service's name resolves to."""

    def resolve() -> str:
        with contextlib.closing(netlink.Socket()) as route:
            own = {cidr.partition("/")[0] for _, cidr in route.addresses()}
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as item:
            item.settimeout(10)
            item.connect(("127.0.0.11", 53))
            item.send(dnslib.DNSRecord.question(SERVICE).pack())
            answer = dnslib.DNSRecord.parse(item.recv(4096))
        return next(str(record.rdata) for record in answer.rr if str(record.rdata) in own)

    return namespaces.run_in(Path(f"/proc/{pid}/ns/net"), resolve)


@contextlib.contextmanager
def _pair(cluster: Cluster) -> Iterator[Callable[[float], dict[str, float]]]:
    """Start two containers on different machines. Returns a function that measures each kind of traffic between them
    for a given time."""
    cluster.create(2)
    wait_until(lambda: cluster.running() == 2 == cluster.containers(), f"two containers of {cluster.title}")
    client, server = cluster.pids()
    address = _address(server)
    with subprocess.Popen(
        _in_namespace(server, "serve"), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()

        def measure(seconds: float) -> dict[str, float]:
            command = _in_namespace(client, "call", address, str(seconds), SERVICE)
            return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout)

        try:
            yield measure
        finally:
            process.kill()


def _report(results: Mapping[str, Sequence[dict[str, float]]]) -> None:
    """Print the medians, and the ratio of pyswarm to Swarm within each round, with quartiles that show its spread."""
    print(
        f"{'':28}"
        + "".join(f"{title:>14}" for title in results)
        + "   ratio (quartiles)" * (len(results) > 1)
    )
    for name in next(iter(results.values()))[0]:
        sides = [[each[name] for each in found] for found in results.values()]
        line = f"{name:28}" + "".join(f"{statistics.median(side):>14.2f}" for side in sides)
        if len(sides) > 1:
            ratios = sorted(ours / theirs for ours, theirs in zip(*sides, strict=True))
            low, middle, high = (ratios[len(ratios) * quarter // 4] for quarter in (1, 2, 3))
            line += f"{middle:>8.2f} ({low:.2f} to {high:.2f})"
        print(line)


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--peer", action="store_true", help="compare with a real Docker Swarm")
    options.add_argument("--rounds", type=int, default=101)
    options.add_argument(
        "--seconds", type=float, default=0.15, help="duration of each measurement in a round"
    )
    args = options.parse_args()
    results: dict[str, list[dict[str, float]]] = {}
    with contextlib.ExitStack() as stack:
        pairs: dict[str, Callable[[float], dict[str, float]]] = {}
        for make in (Pyswarm, DockerSwarm) if args.peer else (Pyswarm,):
            cluster = stack.enter_context(contextlib.closing(make()))
            pairs[make.title] = stack.enter_context(_pair(cluster))
        for _ in range(args.rounds):
            for title, measure in pairs.items():
                results.setdefault(title, []).append(measure(args.seconds))
    _report(results)


if __name__ == "__main__":
    main()
