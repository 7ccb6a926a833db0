"""Adapts the web UI's route, whose targets are managers instead of tasks. Does no I/O."""

from collections.abc import Iterable
from dataclasses import replace

from node_agent.proxy.rules import Options, digest
from pyswarm.objects import ProxyService, UiLink
from pyswarm.transport.pki import MANAGER_NAME


def manager_endpoints(services: Iterable[ProxyService]) -> set[tuple[str, int]]:
    """Return the endpoints that the proxy reaches over the node's own network."""
    return {
        (target.address, target.port) for service in services if service.link for target in service.targets
    }


def secured(options: Options, link: UiLink | None) -> Options:
    """Return the options with mutual TLS, if there is a link."""
    if link is None:
        return options
    root, own = (f"certs/{name}-{digest(link.root)}.pem" for name in ("ui-root", "ui-proxy"))
    lines = (
        f"default-server ssl verify required verifyhost {MANAGER_NAME} ca-file {root} crt {own}",
        "timeout connect 3s",  # it includes the handshake, for which the web UI's process may have to start
    )
    files = (root, link.root), (own, link.proxy.decode())
    return replace(options, server_lines=(*lines, *options.server_lines), files=files)
