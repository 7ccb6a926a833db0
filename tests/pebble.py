"""Debian's pebble as an ACME CA for tests, with pebble-challtestsrv as its name server.

Both listen on fixed ports, so start them only in a network namespace of the test's own, which has no route out."""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from pyswarm.transport import pki

_REQUEST = """
import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[1])
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
print(opener.open(sys.argv[2], sys.argv[3].encode() or None, 30).read().decode(), end="")
"""


@dataclass(frozen=True)
class Pebble:
    folder: Path
    address: str
    enter: Sequence[str]

    @property
    def directory(self) -> str:
        return f"https://{self.address}:14000/dir"

    @property
    def dns_api(self) -> str:
        return f"http://{self.address}:8055"

    @property
    def cacert(self) -> Path:
        """The root of the directory's own HTTPS certificate."""
        return self.folder / "https-root.pem"

    def root(self) -> str:
        """Return the root of the certificates that it issues."""
        return self._request(f"https://{self.address}:15000/roots/0")

    def resolve(self, host: str, *addresses: str) -> None:
        self._request(f"{self.dns_api}/clear-a", {"host": host})
        self._request(f"{self.dns_api}/add-a", {"host": host, "addresses": addresses})

    def count(self, text: str) -> int:
        """Return how often its log has the text."""
        return (self.folder / "pebble.log").read_text().count(text)

    def orders(self) -> int:
        return self.count("Added order")

    def _request(self, url: str, body: object = None) -> str:
        command = [sys.executable, "-Ic", _REQUEST, str(self.cacert), url, json.dumps(body) if body else ""]
        return subprocess.run([*self.enter, *command], check=True, capture_output=True, text=True).stdout


@contextmanager
def pebble(
    folder: Path,
    *,
    address: str = "127.0.0.1",
    enter: Sequence[str] = (),
    settings: Mapping[str, object] = {},
    environment: Mapping[str, str] = {},
    name_server: str = "127.0.0.1:8053",
) -> Generator[Pebble]:
    """Run the CA at `address`, which every name resolves to at first, unless it asks another `name_server`. `enter`
    is the command that enters its namespace."""
    assert shutil.which("pebble"), "install pebble: scripts/install-deps.sh --dev"
    routes = subprocess.run(
        [*enter, "ip", "route", "show", "default"], check=True, capture_output=True
    ).stdout
    assert not routes, "pebble must run where there is no route out"
    folder.mkdir(parents=True, exist_ok=True)
    ca, now = Pebble(folder, address, enter), time.time()
    root = pki.create_root(now, "pebble's HTTPS")
    own = pki.issue(root, pki.Subject("pebble", "manager", "test", (address,)), now)
    ca.cacert.write_bytes(root.cert)
    (folder / "cert.pem").write_bytes(own.cert)
    (folder / "key.pem").write_bytes(own.key)
    config = {
        "listenAddress": f"{address}:14000",
        "managementListenAddress": f"{address}:15000",
        "certificate": str(folder / "cert.pem"),
        "privateKey": str(folder / "key.pem"),
        "httpPort": 80,
        "tlsPort": 443,
        **settings,
    }
    (folder / "pebble.json").write_text(json.dumps({"pebble": config}))
    names = ["pebble-challtestsrv", "-dns01=127.0.0.1:8053", f"-management={address}:8055", "-defaultIPv6="]
    names += [f"-defaultIPv4={address}", "-http01=", "-https01=", "-tlsalpn01="]
    server = ["pebble", "-config", str(folder / "pebble.json"), "-dnsserver", name_server]
    quick = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0", "PEBBLE_WFE_NONCEREJECT": "0"}
    with ExitStack() as stack:
        processes = []
        for command in (names, server):
            log = stack.enter_context((folder / f"{command[0]}.log").open("w"))
            env = {**os.environ, **quick, **environment}
            processes.append(
                stack.enter_context(subprocess.Popen([*enter, *command], stdout=log, stderr=log, env=env))
            )
            stack.callback(processes[-1].kill)
        while not _listening(enter, 8053, 8055, 14000, 15000):
            assert all(each.poll() is None for each in processes), [
                f.read_text() for f in folder.glob("*.log")
            ]
            time.sleep(0.05)
        yield ca


def _listening(enter: Sequence[str], *ports: int) -> bool:
    sockets = subprocess.run([*enter, "ss", "-Hlntu"], check=True, capture_output=True, text=True).stdout
    return all(f":{port} " in sockets for port in ports)
