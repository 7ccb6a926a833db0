"""Tests whether this machine's nameservers answer."""

import socket
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor

QUERY_TIMEOUT = 2.0
_QUESTION = b"\x50\x53\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00" + b"\x00" + b"\x00\x02\x00\x01"
"""A query for the root zone's NS records, which every resolver can answer (RFC 1035)."""


def unresponsive(servers: Iterable[str], port: int = 53) -> Sequence[str]:
    """Return the nameservers that do not answer a test query."""
    servers = list(servers)
    with ThreadPoolExecutor(max_workers=8) as pool:
        answers = pool.map(_responds, servers, [port] * len(servers))
        return [server for server, answered in zip(servers, answers, strict=True) if not answered]


def _responds(server: str, port: int) -> bool:
    """Return whether a server answers. It is asked twice, because a datagram may be lost."""
    family = socket.AF_INET6 if ":" in server else socket.AF_INET
    for _ in range(2):
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as sock:
                sock.settimeout(QUERY_TIMEOUT / 2)
                sock.connect((server, port))
                sock.send(_QUESTION)
                if sock.recv(512)[:2] == _QUESTION[:2]:
                    return True
        except OSError:
            continue
    return False
