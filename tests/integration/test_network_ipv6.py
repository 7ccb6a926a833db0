"""Networks with both families: addresses, names and virtual IPs."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Generator

import dnslib
import pytest

from tests.integration.network_lab import (
    Lab,
    Machine,
    Net,
    by_id,
    echo,
    ingress_port,
    lab_fixture,
    tables,
    task,
    tcp,
)
from tests.unit.timing import DEADLINE, eventually

pytestmark = pytest.mark.root
lab = lab_fixture(machines=2)


@contextlib.contextmanager
def _serve(machine: Machine, name: str) -> Generator[None]:
    """Start a TCP and UDP server on the task's IPv6 addresses that replies with its name and the client's address."""
    listener = machine.in_task(name, lambda: socket.create_server(("::", 80), family=socket.AF_INET6))
    datagrams = machine.in_task(name, _udp_socket)
    datagrams.bind(("::", 80))

    def answer() -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, client = listener.accept()
                with connection:
                    connection.sendall(f"{name} {client[0]}".encode())

    def answer_datagrams() -> None:
        with contextlib.suppress(OSError):
            while (client := datagrams.recvfrom(2000)[1]) and client[1]:
                datagrams.sendto(name.encode(), client)

    threads = [threading.Thread(target=work, daemon=True) for work in (answer, answer_datagrams)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        for item in (listener, datagrams):
            with contextlib.suppress(OSError):
                item.shutdown(socket.SHUT_RDWR)
            item.close()
        for thread in threads:
            thread.join()


def _udp_socket() -> socket.socket:
    return socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)


def _answer(talking: socket.socket) -> str:
    """Send one request on the open connection. Returns the reply, or "" if there is none."""
    with contextlib.suppress(TimeoutError, ConnectionRefusedError):
        talking.send(b"who?")
        return talking.recv(100).decode()
    return ""


def _ask(address: str) -> str:
    with socket.create_connection((address, 80), timeout=DEADLINE) as connection:
        return connection.recv(1000).decode()


def _ask_udp(port: int) -> str:
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as item:
        item.settimeout(DEADLINE)
        item.sendto(b"hello", ("::1", port))
        return item.recv(1000).decode()


def _resolve(name: str, kind: str) -> list[str]:
    answer = dnslib.DNSRecord.question(name, kind).send("127.0.0.11", 53, timeout=DEADLINE)
    return sorted(str(rr.rdata) for rr in dnslib.DNSRecord.parse(answer).rr)


async def test_published_ports_answer_ipv6_clients_too(lab: Lab) -> None:
    """This also works if the task is on another machine, has no IPv6 address, or is replaced."""
    one, two = lab.machines
    ingress = Net("ingress", 4096, "10.0.0.0/24", ingress=True, node_addrs=(one.addr, two.addr))
    ingress.member("web", "web", two, 10)
    web = task("web", ingress)
    ports = [ingress_port(ingress, 8080, ["web"]), ingress_port(ingress, 8081, ["web"], protocol="udp")]
    for machine in lab.machines:
        await machine.call("apply", tables(ingress), ports, by_id(web) if machine is two else {})
    await two.call("attach", web)
    long = b"0123456789" * 5_000

    def talk() -> bytes:
        with socket.create_connection(("::1", 8080), timeout=DEADLINE) as connection:
            greeting = connection.recv(1000)
            connection.sendall(long)
            connection.shutdown(socket.SHUT_WR)
            return greeting.split()[0] + b"".join(iter(lambda: connection.recv(1 << 20), b""))

    with echo(two, "web"):
        assert await asyncio.to_thread(one.inside, talk) == b"web" + long
        assert await asyncio.to_thread(two.inside, talk) == b"web" + long
        assert (await asyncio.to_thread(one.inside, lambda: _ask_udp(8081))).split()[0] == "web"
    with pytest.raises(OSError):
        await asyncio.to_thread(one.inside, lambda: tcp("::1", 8080, timeout=3))
    await one.call("apply", {}, (), {})
    with pytest.raises(ConnectionRefusedError):
        await asyncio.to_thread(one.inside, lambda: tcp("::1", 8080))


async def test_names_and_virtual_ips_of_both_families(lab: Lab) -> None:
    one, two = lab.machines
    net = Net("n1", 4097, "10.0.1.0/24", ipv6=True, subnet6="fd00:1::/64")
    net.service("web", 2)
    for name, machine, number in (("a", one, 10), ("b", one, 11), ("c", two, 12)):
        net.member(name, "client" if name == "a" else "web", machine, number)
        net.member6(name, number)
    tasks = {name: task(name, net) for name in "abc"}
    await one.call("apply", tables(net), (), by_id(tasks["a"], tasks["b"]))
    await two.call("apply", tables(net), (), by_id(tasks["c"]))
    await one.call("attach_many", [tasks["a"], tasks["b"]])
    await two.call("attach", tasks["c"])
    assert one.in_task("a", lambda: _resolve("web", "A")) == ["10.0.1.2"]
    assert one.in_task("a", lambda: _resolve("web", "AAAA")) == ["fd00:1::2"]
    assert one.in_task("a", lambda: _resolve("tasks.web", "AAAA")) == ["fd00:1::b", "fd00:1::c"]
    with _serve(one, "b"), _serve(two, "c"):
        assert one.in_task("a", lambda: _ask("fd00:1::c")) == "c fd00:1::a"
        everyone = {"b fd00:1::a", "c fd00:1::a"}
        assert one.in_task("a", lambda: {_ask("fd00:1::2") for _ in range(30)}) == everyone
        own = two.in_task("c", lambda: {_ask("fd00:1::2").split()[0] for _ in range(30)})
        assert own == {"b", "c"}, "a task reaches itself by its service's address, too"
        with one.in_task("a", _udp_socket) as talking:
            talking.settimeout(0.1)
            talking.connect(("fd00:1::2", 80))
            eventually(lambda: _answer(talking) in ("b", "c"))
            talking.settimeout(DEADLINE)
            net.set_health(gone := _answer(talking), False)
            talking.settimeout(0.1)
            await one.call("apply", tables(net), (), by_id(tasks["a"], tasks["b"]))
            eventually(lambda: _answer(talking) == ("b" if gone == "c" else "c"))
        net.set_health("c", True)
        net.set_health("b", False)
        await one.call("apply", tables(net), (), by_id(tasks["a"], tasks["b"]))
        assert one.in_task("a", lambda: {_ask("fd00:1::2") for _ in range(10)}) == {"c fd00:1::a"}
        net.set_health("c", False)
        await one.call("apply", tables(net), (), by_id(tasks["a"], tasks["b"]))
        with pytest.raises(ConnectionRefusedError):
            one.in_task("a", lambda: _ask("fd00:1::2"))
    assert await one.call("repair") == []
    with pytest.raises(OSError, match="unreachable"):
        one.in_task("a", lambda: _ask("2001:db8::1"))
