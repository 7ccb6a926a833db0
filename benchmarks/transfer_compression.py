"""Compares a direct transfer between nodes with and without compression: `python -m benchmarks.transfer_compression`.

The ends are two processes, joined by TLS on the loopback interface. The receiver reads no faster than the link's rate.
A ratio is the median of alternating pairs."""

import multiprocessing
import os
import socket
import ssl
import statistics
import tempfile
import time
from pathlib import Path

from node_agent.volumes import peer_pieces
from pyswarm.transport import pki

PIECE = 1024 * 1024
ROUNDS = 5
LINKS = ((100, 12), (1_000, 100), (None, 200))
"""Each link's rate in Mbit/s, if it has one, and the number of pieces to send."""


def receive(listener: socket.socket, identity: Path, megabits: int | None) -> None:
    start, received = time.monotonic(), 0

    class PacedSocket(ssl.SSLSocket):
        def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
            nonlocal received
            data = super().recv(buflen, flags)
            received += len(data)
            if megabits and (ahead := start + received * 8e-6 / megabits - time.monotonic()) > 0.002:
                time.sleep(ahead)
            return data

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.sslsocket_class = PacedSocket
    context.load_cert_chain(identity)
    with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
        while peer_pieces.receive(connection):
            pass


def time_transfer(identity: Path, pieces: list[bytes], megabits: int | None, *, compress: bool) -> float:
    context = ssl.create_default_context(cafile=identity)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        receiver = multiprocessing.get_context("fork").Process(
            target=receive, args=(listener, identity, megabits)
        )
        receiver.start()
        with context.wrap_socket(
            socket.create_connection(listener.getsockname()), server_hostname="node"
        ) as connection:
            start, compressor = time.monotonic(), peer_pieces.compressor_for(connection)
            if not compress:
                compressor.pack = lambda name, data: (name, data)
            for data in pieces:
                peer_pieces.send(compressor, ("file", data), connection)
            peer_pieces.finish(connection)
            seconds = time.monotonic() - start
        receiver.join()
    return seconds


def main() -> None:
    text = b"".join(path.read_bytes() for path in sorted(Path(os.__file__).parent.glob("*.py")))[:PIECE]
    root = pki.create_root(time.time())
    node = pki.issue(root, pki.Subject("node", "worker", "cluster"), time.time())
    with tempfile.TemporaryDirectory() as directory:
        identity = Path(directory, "node.pem")
        identity.write_bytes(node.key + node.cert + root.cert)
        for megabits, count in LINKS:
            for kind, data in (("source text", text), ("random bytes", os.urandom(PIECE))):
                ratios = sorted(
                    time_transfer(identity, [data] * count, megabits, compress=True)
                    / time_transfer(identity, [data] * count, megabits, compress=False)
                    for _ in range(ROUNDS)
                )
                spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
                print(f"{megabits or 'unlimited'} Mbit/s, {kind}: {statistics.median(ratios):.2f} ({spread})")


if __name__ == "__main__":
    main()
