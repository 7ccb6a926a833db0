"""The client and server for `network_speed`. They run in the network namespaces of pyswarm's or Swarm's containers.

`network_traffic.py serve` runs until its input ends.
`network_traffic.py call ADDRESS SECONDS NAME` prints its results as JSON. An empty NAME skips the DNS lookups.
"""

import contextlib
import json
import socket
import statistics
import struct
import sys
import threading
import time
from collections.abc import Callable

_STREAM, _HTTP = 7001, 7002
_CHUNK = 1 << 18
_RESET = struct.pack("@ii", 1, 0)
_REQUEST = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n" + b"x" * 100


def serve() -> None:
    """Discard the data that arrives on one port and answer requests on the other, until standard input ends."""
    for port, handle in ((_STREAM, _discard), (_HTTP, _respond)):
        server = socket.create_server(("", port), backlog=1024)
        threading.Thread(target=_accept, args=(server, handle), daemon=True).start()
    print("ready", flush=True)
    sys.stdin.read()


def _accept(server: socket.socket, handle: Callable[[socket.socket], None]) -> None:
    """Serve connections one at a time, because there is only one client."""
    while True:
        with server.accept()[0] as connection, contextlib.suppress(OSError):
            handle(connection)


def _discard(connection: socket.socket) -> None:
    buffer, total = bytearray(_CHUNK), 0
    while size := connection.recv_into(buffer):
        total += size
    connection.sendall(total.to_bytes(8, "big"))


def _respond(connection: socket.socket) -> None:
    while connection.recv(4096):
        connection.sendall(_RESPONSE)


def call(address: str, seconds: float, name: str) -> None:
    """Run each kind of measurement in turn, and print the results."""
    results: dict[str, float] = {}
    for work in (_stream, _new_connections, _keep_alive):
        results |= work(address, seconds)
    print(json.dumps(results | (_lookups(name, seconds) if name else {})))


def _stream(address: str, seconds: float) -> dict[str, float]:
    with socket.create_connection((address, _STREAM), timeout=30) as connection:
        data, start = bytes(_CHUNK), time.perf_counter()
        while time.perf_counter() < start + seconds:
            connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        total = int.from_bytes(connection.recv(8), "big")
        return {"stream, Gbit/s": total * 8 / (time.perf_counter() - start) / 1e9}


def _time_repeatedly(once: Callable[[], object], seconds: float) -> list[float]:
    """Run the operation repeatedly, and measure the seconds that it takes."""
    took: list[float] = []
    now = start = time.perf_counter()
    while now < start + seconds:
        once()
        took.append(-now + (now := time.perf_counter()))
    return took


def _new_connections(address: str, seconds: float) -> dict[str, float]:
    def once() -> None:
        with socket.create_connection((address, _HTTP), timeout=10) as connection:
            connection.sendall(_REQUEST)
            connection.recv(4096)
            # Close with a reset. Normally closed connections would hold their ports for a minute, until none is left.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)

    return {"new connections per second": len(_time_repeatedly(once, seconds)) / seconds}


def _keep_alive(address: str, seconds: float) -> dict[str, float]:
    with socket.create_connection((address, _HTTP), timeout=10) as connection:

        def once() -> None:
            connection.sendall(_REQUEST)
            connection.recv(4096)

        took = _time_repeatedly(once, seconds)
    return {"keep-alive requests/s": len(took) / seconds, "round trip, µs": statistics.median(took) * 1e6}


def _lookups(name: str, seconds: float) -> dict[str, float]:
    query = b"\x12\x34\x01\x00\x00\x01" + bytes(6) + bytes([len(name)]) + name.encode() + b"\0\0\1\0\1"
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as item:
        item.settimeout(10)
        item.connect(("127.0.0.11", 53))

        def once() -> None:
            item.send(query)
            item.recv(4096)

        took = _time_repeatedly(once, seconds)
    return {
        "lookups per second": len(took) / seconds,
        "lookup, 99th percentile, ms": statistics.quantiles(took, n=100)[98] * 1e3,
    }


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve()
    else:
        call(sys.argv[2], float(sys.argv[3]), sys.argv[4])
