"""Keeps a manager listening on the web UI's address, and applies changes of that address in the cluster's settings."""

import asyncio
import json
import logging
import socket
from collections.abc import Callable, Iterable
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

from manager.sockets.activation import serve
from pyswarm.host.nodeconfig import NodeConfig, UiPassthrough, write_private
from pyswarm.objects import Certificate, Cluster, Object, UiLink
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.domains.sign_in import signing_key
from pyswarm.rules.domains.syntax import UI_LINK_PORT

log = logging.getLogger(__name__)

BACKLOG = 128
RETRY_DELAY = 10.0
"""Seconds before retrying an address that another program uses."""


class Settings(NamedTuple):
    """The web UI's settings, with their keys encrypted."""

    address: str = ""
    cert: str = ""
    key: bytes = b""
    link: UiLink | None = None
    trusted_proxies: tuple[str, ...] = ()


class WebUISocket:
    """Holds the web UI's listening socket, and runs the web server as a separate process while clients are using it."""

    def __init__(self, config: NodeConfig, control: str, unseal: Callable[[bytes], bytes]) -> None:
        """Set up the listener without opening its socket yet. `control` is the gRPC address of this manager's control
        API."""
        self._config = config
        self._control = control
        self._unseal = unseal
        self._wanted = Settings()
        self._changed = asyncio.Event()

    def follow(self, cluster: Cluster) -> None:
        """Apply the web UI's address and certificate from the cluster's settings."""
        spec = cluster.spec
        trusted = spec.proxy.trusted_proxies if spec.proxy and cluster.ui_link else ()
        wanted = Settings(spec.ui_addr, spec.ui_cert, spec.ui_key, cluster.ui_link, trusted)
        if wanted != self._wanted:
            self._wanted = wanted
            self._changed.set()

    def follow_certificates(self, records: Iterable[Object | None]) -> None:
        """Write the certificate of the web UI's domain, if it is among the records. New connections use it."""
        for record in records:
            if (
                isinstance(record, Certificate)
                and record.source.managers_only
                and record.chain
                and not record.unused
            ):
                self._write_certificate(self._config.ui_domain_certificate, record.chain, record.key)

    async def run(self) -> None:
        """Serve the web UI until cancelled."""
        while True:
            self._changed.clear()
            wanted = self._wanted
            async with run_concurrently(
                self._serve("page", wanted.address, wanted),
                self._serve("link", _link_address() if wanted.link else "", wanted),
            ):
                await self._changed.wait()

    async def _serve(self, kind: str, address: str, wanted: Settings) -> None:
        """Serve browsers (`page`) or the nodes' proxies (`link`). Neither depends on the other's port."""
        if not address:
            return
        while True:
            try:
                self._write_certificate(self._config.page_certificate, wanted.cert, wanted.key)
                self._write_link(wanted.link, wanted.trusted_proxies)
                listening = _listen(address)
                break
            except OSError as error:
                log.error("cannot serve the web UI at %s: %s", address, error)
            await asyncio.sleep(RETRY_DELAY)
        log.info("serving the web UI at https://%s", address)
        with listening:
            await serve("web.main", (self._config.state_dir, self._control), {kind: listening})

    def _write_link(self, link: UiLink | None, trusted_proxies: tuple[str, ...]) -> None:
        if link is None:
            return
        write_private(self._config.ui_link_credentials, self._unseal(link.manager) + link.root.encode())
        key = signing_key(self._unseal(link.proxy), "address").decode()
        passthrough = UiPassthrough(key=key, trusted_proxies=trusted_proxies)
        write_private(self._config.ui_passthrough, json.dumps(asdict(passthrough)).encode())

    def _write_certificate(self, path: Path, cert: str, key: bytes) -> None:
        """Write the certificate and key to the tmpfs, where the web UI's process reads them."""
        if cert:
            write_private(path, self._unseal(key).rstrip() + b"\n" + cert.encode())
        else:
            path.unlink(missing_ok=True)


def _link_address() -> str:
    return f"[::]:{UI_LINK_PORT}" if socket.has_dualstack_ipv6() else f"0.0.0.0:{UI_LINK_PORT}"


def _listen(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server(
        (host, int(port)), family=family, backlog=BACKLOG, dualstack_ipv6=host == "::"
    )
