"""Measure network speed between containers on different machines, compared with a baseline.

`python benchmarks/network_speed.py [--peer | --previous | --encrypted] [--rounds N] [--seconds S]`, as root. Both
sides run in labs on this machine at the same time, with the same client and server. They take turns, so other load
affects both equally. The results are medians.
"""

import argparse
import asyncio
import contextlib
import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import dnslib

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import rounds
from benchmarks.recovery import SERVICE, Cluster, DockerSwarm, Pyswarm, wait_until
from cli.machine.lab import Machine
from cli.machine.lab_hardware import call
from node_agent.network import namespaces, netlink
from node_agent.network.tunnel.device import enlarge_buffers
from pyswarm.objects import EncryptionPolicy, PeerEntry, PeerTable
from pyswarm.specs import EncryptionMode
from tests.e2e.internet import Namespace
from tests.e2e.lab_cluster import LabCluster
from tests.integration import network_lab

_TRAFFIC = (sys.executable, str(Path(__file__).parent / "network_traffic.py"))
_WIREGUARD_PORT = "51820"

Measure = Callable[[float], dict[str, float]]
"""Measures each kind of traffic for the given seconds."""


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
def _traffic(client: Namespace, server: Namespace, address: str, dns_name: str = "") -> Iterator[Measure]:
    """Start the server, which the client reaches at `address`."""
    with subprocess.Popen(
        server.argv(*_TRAFFIC, "serve"), stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()

        def measure(seconds: float) -> dict[str, float]:
            command = client.argv(*_TRAFFIC, "call", address, str(seconds), dns_name)
            return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout)

        try:
            yield measure
        finally:
            process.kill()


@contextlib.contextmanager
def _containers(make: Callable[[], Cluster]) -> Iterator[Measure]:
    """Start a cluster with two containers on different machines."""
    with contextlib.closing(make()) as cluster:
        cluster.create(2)
        wait_until(
            lambda: cluster.running() == 2 == cluster.containers(), f"two containers of {cluster.title}"
        )
        pids = cluster.pids()
        client, server = (Namespace(Path(f"/proc/{pid}/ns/net")) for pid in pids)
        with _traffic(client, server, _address(pids[1]), SERVICE) as measure:
            yield measure


@contextlib.contextmanager
def _overlay(mode: EncryptionMode) -> Iterator[Measure]:
    """Connect two tasks with only the agents' network code, which starts quickly even in an emulated guest."""
    with contextlib.closing(network_lab.Lab(machines=2)) as lab:
        address = asyncio.run(_attach_tasks(lab, mode))
        client, server = (Namespace(machine.paths.netns(machine.name)) for machine in lab.machines)
        with _traffic(client, server, address) as measure:
            yield measure


async def _attach_tasks(lab: network_lab.Lab, mode: EncryptionMode) -> str:
    """Give each machine a task that is named after it. Returns the last task's address."""
    await lab.open()
    network = network_lab.Net("app", 4097, "10.0.1.0/24")
    addresses: list[str] = []
    peers: list[PeerEntry] = []
    for number, machine in enumerate(lab.machines, 1):
        addresses.append(network.member(machine.name, SERVICE, machine, 10 + number))
        peer = PeerEntry(node_id=machine.name, node_addr=machine.addr, local_addr=machine.addr, number=number)
        peers.append(replace(peer, key=await machine.call("wireguard_key")))
    table = PeerTable(policy=EncryptionPolicy(prepare=mode, send=mode, require=mode), peers=tuple(peers))
    for machine in lab.machines:
        task = network_lab.task(machine.name, network)
        await machine.call("apply", network_lab.tables(network), [], network_lab.by_id(task), table)
        await machine.call("attach", task)
    return addresses[-1]


@contextlib.contextmanager
def _bare_tunnel() -> Iterator[Measure]:
    """Connect two empty machines by WireGuard alone."""
    with contextlib.ExitStack() as stack:
        empty = LabCluster("j", 1, 1)
        stack.callback(empty.leave)
        client, server = empty.lab.machines
        client_key = stack.enter_context(_wireguard(client, "10.99.0.1"))
        server_key = stack.enter_context(_wireguard(server, "10.99.0.2"))
        for machine, peer, key in ((client, server, server_key), (server, client, client_key)):
            route = ("allowed-ips", "10.99.0.0/24", "endpoint", f"{peer.address}:{_WIREGUARD_PORT}")
            call(*machine.argv(["wg", "set", machine.link, "peer", key, *route]))
            enlarge_buffers(machine.link)
        yield stack.enter_context(_traffic(Namespace.of(client), Namespace.of(server), "10.99.0.2"))


@contextlib.contextmanager
def _wireguard(machine: Machine, address: str) -> Iterator[str]:
    """Create a WireGuard device, in the kernel if possible, as an agent does. Yields its public key."""
    device, key = machine.link, machine.directory / "key"
    if machine.exec("ip", "link", "add", device, "type", "wireguard").returncode:
        call(*machine.argv(["wireguard-go", device]))
    try:
        key.write_text(call("wg", "genkey"))
        call(*machine.argv(["wg", "set", device, "listen-port", _WIREGUARD_PORT, "private-key", str(key)]))
        Namespace.of(machine).ip(f"address add {address}/24 dev {device}", f"link set {device} up")
        wait_until(lambda: _WIREGUARD_PORT in machine.exec("ss", "-lun").stdout, "WireGuard listens")
        yield call(*machine.argv(["wg", "show", device, "public-key"])).strip()
    finally:
        Path(f"/var/run/wireguard/{device}.sock").unlink(missing_ok=True)


def _sides(args: argparse.Namespace) -> dict[str, contextlib.AbstractContextManager[Measure]]:
    """Return the side under test and its baseline, if any, by title."""
    if args.encrypted:
        return {"encrypted": _overlay("always"), "plain": _overlay("off"), "bare tunnel": _bare_tunnel()}
    if args.previous:
        compared = (rounds.CHECKOUT, args.previous[-1])
        return {version: _containers(partial(Pyswarm, workers=1, version=version)) for version in compared}
    return {make.title: _containers(make) for make in ((Pyswarm, DockerSwarm) if args.peer else (Pyswarm,))}


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    baseline = options.add_mutually_exclusive_group()
    baseline.add_argument("--peer", action="store_true", help="compare with a real Docker Swarm")
    rounds.add_previous_option(baseline)
    baseline.add_argument(
        "--encrypted", action="store_true", help="compare with plain VXLAN and bare WireGuard"
    )
    options.add_argument("--rounds", type=int, default=101)
    options.add_argument(
        "--seconds", type=float, default=0.15, help="duration of each measurement in a round"
    )
    args = options.parse_args()
    results: dict[str, list[dict[str, float]]] = {}
    with contextlib.ExitStack() as stack:
        sides = {title: stack.enter_context(side) for title, side in _sides(args).items()}
        for _ in range(args.rounds):
            for title, measure in sides.items():
                results.setdefault(title, []).append(measure(args.seconds))
    rounds.report(results)


if __name__ == "__main__":
    main()
