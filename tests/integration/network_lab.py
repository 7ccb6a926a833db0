"""Simulated machines for the network tests: network namespaces on one switch, each with an agent process. Tests can
open sockets inside any of them. All files are in one directory, and `Lab.close` removes everything."""

import asyncio
import contextlib
import os
import pickle
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from collections.abc import AsyncGenerator, Callable, Generator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import dnslib
import pytest

from node_agent.interfaces import Paths
from node_agent.network import link_messages, namespaces, netlink, route_messages
from pyswarm.objects import (
    AllocatedPool,
    IngressPort,
    IngressTarget,
    Member,
    Network,
    NetworkAttachment,
    NetworkTable,
    ServiceEntry,
    Task,
    TunnelEnd,
)
from pyswarm.specs import (
    ContainerSpec,
    Driver,
    EndpointSpec,
    NetworkAttachmentSpec,
    NetworkSpec,
    PortConfig,
    TaskSpec,
)
from tests.unit.timing import DEADLINE

OUTSIDE = "10.77.0.9"
HERE6, OUTSIDE6 = "2001:db8:77::1", "2001:db8:77::9"
"""IPv6 addresses of the first machine and the outside client, for tests that need them (see `have_address6`)."""
ROOT = Path(__file__).parents[2]


class Machine:
    """One machine: its namespace, its agent's process."""

    def __init__(self, lab: Lab, number: int) -> None:
        self.name = f"m{number}"
        self.addr = f"10.77.0.{number}"
        self.net = lab.directory / f"{self.name}.net"
        self.resolv = lab.directory / f"{self.name}.resolv"
        self.resolv.write_text(f"nameserver {OUTSIDE}\n")
        self.paths = Paths(state=lab.directory / f"{self.name}.state", run=lab.directory / f"{self.name}.run")
        self.prefix, self.port = "pst", 4789
        self.process: subprocess.Popen[bytes] | None = None
        self.programs = os.environ["PATH"]
        """The PATH in which the machine's agent looks for programs."""

    async def start(self, *, ready: bool = True) -> None:
        """Start the agent's process. With `ready`, also start its network."""
        await asyncio.to_thread(self._spawn)
        if ready:
            await self.call("start")

    def _spawn(self) -> None:
        command = [sys.executable, "-m", "tests.integration.network_machine"]
        command += [str(self.paths.state), str(self.paths.run), self.name, self.addr, self.prefix]
        command += [str(self.resolv), str(self.port)]
        self.process = subprocess.Popen(
            [shutil.which("nsenter") or "nsenter", f"--net={self.net}", *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=ROOT,
            env=os.environ | {"PATH": self.programs},
        )

    async def call(self, name: str, *args: object, **kwargs: object) -> Any:
        return await asyncio.to_thread(self._call, name, args, kwargs)

    def _call(self, name: str, args: object, kwargs: object) -> Any:
        assert self.process and self.process.stdin and self.process.stdout
        data = pickle.dumps((name, args, kwargs))
        self.process.stdin.write(struct.pack("!I", len(data)) + data)
        self.process.stdin.flush()
        size = struct.unpack("!I", self.process.stdout.read(4))[0]
        good, answer = pickle.loads(self.process.stdout.read(size))
        if not good:
            raise answer
        return answer

    def kill(self) -> None:
        """Kill the agent with SIGKILL."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            assert self.process.stdin and self.process.stdout
            with contextlib.suppress(OSError):
                self.process.stdin.close()
            self.process.stdout.close()
            self.process = None

    def inside[T](self, work: Callable[[], T]) -> T:
        return namespaces.run_in(self.net, work)

    def in_task[T](self, task_id: str, work: Callable[[], T]) -> T:
        return namespaces.run_in(self.paths.netns(task_id), work)


class Lab:
    """Some machines and one outside client, on one switch."""

    def __init__(self, machines: int = 1) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="pst-lab-"))
        self.switch = self.directory / "switch.net"
        self.outside = self.directory / "outside.net"
        self.machines = [Machine(self, number + 1) for number in range(machines)]
        self._closers: list[Callable[[], None]] = []

    async def open(self) -> None:
        await asyncio.to_thread(self._wire)
        await asyncio.gather(*(machine.start() for machine in self.machines))

    def _wire(self) -> None:
        switch = namespaces.create(self.switch, _switch_socket)
        places = [(m.name, m.net, m.addr) for m in self.machines] + [("outside", self.outside, OUTSIDE)]
        for name, path, addr in places:
            namespaces.create(path, lambda name=name, addr=addr: _plug(switch, name, addr))
        switch.close()

    def close(self) -> None:
        for closer in reversed(self._closers):
            closer()
        for machine in self.machines:
            machine.kill()
            netns = machine.paths.run / "netns"
            for path in [
                *(netns.iterdir() if netns.exists() else []),
                machine.paths.run / "network" / "fabric",
                machine.paths.run / "network" / "tunnel",
            ]:
                namespaces.drop(path)
            namespaces.drop(machine.net)
        namespaces.drop(self.switch)
        namespaces.drop(self.outside)
        shutil.rmtree(self.directory)

    def in_outside[T](self, work: Callable[[], T]) -> T:
        return namespaces.run_in(self.outside, work)

    def on_close(self, closer: Callable[[], None]) -> None:
        self._closers.append(closer)


@contextlib.asynccontextmanager
async def open_lab(machines: int) -> AsyncGenerator[Lab]:
    """Run a lab for the duration of the block."""
    with contextlib.closing(Lab(machines)) as lab:
        await lab.open()
        yield lab


def lab_fixture(machines: int) -> object:
    """Return a fixture that gives each test a new lab. A module declares it with `lab = lab_fixture(2)`."""

    @pytest.fixture
    async def lab() -> AsyncGenerator[Lab]:
        async with open_lab(machines) as opened:
            yield opened

    return lab


def _switch_socket() -> netlink.Socket:
    route = netlink.Socket()
    route.run([link_messages.bridge("sw", index=100, mac="02:77:00:00:00:fe", mtu=1500)])
    namespaces.write_sysctls({"net/bridge/bridge-nf-call-iptables": "0"})
    return route


def _plug(switch: netlink.Socket, name: str, addr: str) -> None:
    """Set up the machine's namespace: eth0 on the switch, loopback, and a default route to a gateway that does not
    exist."""
    descriptor = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        switch.run([link_messages.veth(name, "eth0", peer_netns=descriptor, mtu=1500, master=100)])
    finally:
        os.close(descriptor)
    strict = {f"net/ipv4/conf/{which}/rp_filter": "1" for which in ("all", "default")}
    namespaces.write_sysctls({"net/ipv4/ip_forward": "0"} | strict)
    with contextlib.closing(netlink.Socket()) as route:
        route.run(
            [
                link_messages.link_up(1),
                link_messages.link_up(2),
                route_messages.address(2, f"{addr}/24"),
                route_messages.route("default", gateway=OUTSIDE, index=2),
            ]
            if name != "outside"
            else [link_messages.link_up(1), link_messages.link_up(2), route_messages.address(2, f"{addr}/24")]
        )


# ------------------------------------------------------------------------------------ servers and clients


class Echo:
    """A TCP and UDP server that replies with its name and the client's address: `NAME CLIENT`."""

    def __init__(self, name: str, port: int = 80, host: str = "0.0.0.0") -> None:
        """Create the server inside the namespace that it should listen in."""
        self.name = name
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.tcp = socket.create_server((host, port), family=family, backlog=256)
        self.udp = socket.socket(family, socket.SOCK_DGRAM)
        if family == socket.AF_INET6:
            self.udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        self.udp.bind((host, port))
        self._threads = [threading.Thread(target=f, daemon=True) for f in (self._serve_tcp, self._serve_udp)]
        for thread in self._threads:
            thread.start()

    def _serve_tcp(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, client = self.tcp.accept()
                threading.Thread(target=self._talk, args=(connection, client), daemon=True).start()

    def _talk(self, connection: socket.socket, client: tuple[str, int]) -> None:
        with connection, contextlib.suppress(OSError):
            connection.sendall(f"{self.name} {client[0]}\n".encode())
            while data := connection.recv(65536):
                connection.sendall(data)

    def _serve_udp(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                _, client = self.udp.recvfrom(2000)
                if not client:
                    return  # shut down
                self.udp.sendto(f"{self.name} {client[0]}".encode(), client)

    def __enter__(self) -> Echo:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for item in (self.tcp, self.udp):
            with contextlib.suppress(OSError):
                item.shutdown(socket.SHUT_RDWR)
            item.close()
        for thread in self._threads:
            thread.join()


def have_address6(address: str) -> None:
    """Add the IPv6 address to the link between the machines and the outside. Call this inside a namespace."""
    with contextlib.closing(netlink.Socket()) as route:
        route.run([route_messages.address(2, f"{address}/64")])


def tcp(address: str, port: int = 80, timeout: float = DEADLINE) -> str:
    """Connect to an Echo and return its reply, `NAME CLIENT`. Call this inside a namespace."""
    with socket.create_connection((address, port), timeout=timeout) as connection:
        return connection.recv(1000).decode().strip()


def udp(address: str, port: int = 80, timeout: float = DEADLINE) -> str:
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as item:
        item.settimeout(timeout)
        item.connect((address, port))
        item.send(b"hello")
        return item.recv(1000).decode()


# ------------------------------------------------------------------------------------------------ tables


@dataclass
class Net:
    """Builds a test network. Add machines, tasks and services; `table` returns the network table that agents
    receive."""

    id: str
    vni: int
    subnet: str
    internal: bool = False
    ingress: bool = False
    node_addrs: tuple[str, ...] = ()
    ipv6: bool = False
    subnet6: str = ""
    driver: Driver = field(default_factory=lambda: Driver(name="overlay"))
    tunnel_ends: tuple[TunnelEnd, ...] = ()

    def __post_init__(self) -> None:
        self.members: list[Member] = []
        self.services: list[ServiceEntry] = []
        base = self.subnet.partition("/")[0].rpartition(".")[0]
        self.base = base

    @property
    def network(self) -> Network:
        gateway = "" if self.internal else f"{self.base}.1"
        pools = [AllocatedPool(subnet=self.subnet, gateway=gateway)]
        if self.subnet6:
            pools.append(AllocatedPool(subnet=self.subnet6, gateway=self.subnet6.partition("/")[0] + "1"))
        spec = NetworkSpec(
            name=self.id,
            driver=self.driver,
            internal=self.internal,
            ingress=self.ingress,
            enable_ipv6=self.ipv6,
        )
        return Network(id=self.id, spec=spec, pools=tuple(pools), vni=self.vni)

    @property
    def table(self) -> NetworkTable:
        return NetworkTable(
            network=self.network,
            members=tuple(self.members),
            services=tuple(self.services),
            node_addrs=self.node_addrs,
            tunnel_ends=self.tunnel_ends,
        )

    def service(self, name: str, number: int, *, mode: Any = "vip", names: tuple[str, ...] = ()) -> str:
        vip = f"{self.base}.{number}" if mode == "vip" else ""
        vip6 = f"{self.subnet6.partition('/')[0]}{number:x}" if vip and self.subnet6 else ""
        self.services.append(
            ServiceEntry(
                service_id=f"s-{name}", name=name, mode=mode, vip=vip, vip6=vip6, names=names or (name,)
            )
        )
        return vip

    def member(
        self, task_id: str, service: str, machine: Machine, number: int, *, healthy: bool = True
    ) -> str:
        address = f"{self.base}.{number}"
        self.members.append(
            Member(
                task_id=task_id,
                service_id=f"s-{service}",
                node_id=machine.name,
                node_addr=machine.addr,
                address=address,
                mac_address="",
                healthy=healthy,
                names=(f"{service}.{task_id}", task_id[:12]),
            )
        )
        return address

    def member6(self, task_id: str, number: int) -> None:
        """Return the IPv6 address that corresponds to a task's IPv4 address."""
        address = f"{self.subnet6.partition('/')[0]}{number:x}"
        self.members = [replace(m, address6=address) if m.task_id == task_id else m for m in self.members]

    def set_health(self, task_id: str, healthy: bool) -> None:
        self.members = [replace(m, healthy=healthy) if m.task_id == task_id else m for m in self.members]

    def lose(self, task_id: str) -> None:
        """Mark the task's node as down."""
        self.members = [
            replace(m, healthy=False, lost=True) if m.task_id == task_id else m for m in self.members
        ]

    def remove(self, task_id: str) -> None:
        self.members = [m for m in self.members if m.task_id != task_id]

    def attachment(self, task_id: str) -> NetworkAttachment:
        prefix = self.subnet.partition("/")[2]
        member = next(m for m in self.members if m.task_id == task_id)
        six = (f"{member.address6}/64",) if member.address6 else ()
        return NetworkAttachment(network_id=self.id, addresses=(f"{member.address}/{prefix}", *six))


def task(task_id: str, *nets: Net, ports: Sequence[PortConfig] = (), **container: Any) -> Task:
    return Task(
        id=task_id,
        service_id="s",
        service_name="svc",
        slot=1,
        spec=TaskSpec(
            container=ContainerSpec(**container),
            networks=tuple(NetworkAttachmentSpec(target=net.id) for net in nets),
        ),
        networks=tuple(net.attachment(task_id) for net in nets),
        endpoint=EndpointSpec(ports=tuple(ports)),
    )


def ingress_port(net: Net, published: int, task_ids: Sequence[str], **port: Any) -> IngressPort:
    members = [m for m in net.members if m.task_id in task_ids]
    return IngressPort(
        service_id="s-web",
        port=PortConfig(target_port=80, published_port=published, **port),
        targets=tuple(
            IngressTarget(address=m.address, node_addr=m.node_addr, node_id=m.node_id) for m in members
        ),
    )


def tables(*nets: Net) -> dict[str, NetworkTable]:
    return {net.id: net.table for net in nets}


def by_id(*tasks: Task) -> dict[str, Task]:
    return {item.id: item for item in tasks}


@contextlib.contextmanager
def echo(machine: Machine, task_id: str, port: int = 80) -> Generator[Echo]:
    with contextlib.closing(machine.in_task(task_id, lambda: Echo(task_id, port))) as server:
        yield server


def resolve(name: str) -> list[str]:
    answer = dnslib.DNSRecord.question(name).send("127.0.0.11", 53, timeout=DEADLINE)
    return sorted(str(rr.rdata) for rr in dnslib.DNSRecord.parse(answer).rr)


def link_names() -> set[str]:
    with contextlib.closing(netlink.Socket()) as route:
        return {link.name for link in route.links()}
