"""Keeps a manager listening on the web UI's address, and applies changes of that address in the cluster's settings."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from typing import NamedTuple

from manager.sockets.activation import serve
from pyswarm.host.nodeconfig import NodeConfig, write_private
from pyswarm.objects import Cluster, UiLink
from pyswarm.plumbing.concurrency import run_concurrently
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
        wanted = Settings(cluster.spec.ui_addr, cluster.spec.ui_cert, cluster.spec.ui_key, cluster.ui_link)
        if wanted != self._wanted:
            self._wanted = wanted
            self._changed.set()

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
                self._write_certificate(wanted.cert, wanted.key)
                self._write_link(wanted.link)
                listening = _listen(address)
                break
            except OSError as error:
                log.error("cannot serve the web UI at %s: %s", address, error)
            await asyncio.sleep(RETRY_DELAY)
        log.info("serving the web UI at https://%s", address)
        with listening:
            await serve("web.main", (self._config.state_dir, self._control), {kind: listening})

    def _write_link(self, link: UiLink | None) -> None:
        if link is not None:
            write_private(self._config.ui_link_credentials, self._unseal(link.manager) + link.root.encode())

    def _write_certificate(self, cert: str, key: bytes) -> None:
        """Write the certificate and key to the tmpfs, where the web UI's process reads them."""
        path = self._config.page_certificate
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
