"""A manager's TLS certificates, and the root CAs that it and its etcd trust."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Protocol, cast

import grpc

from pyswarm.errors import Fatal, PyswarmError, Unavailable
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.plumbing.clock import in_step
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS

log = logging.getLogger(__name__)

CERTIFICATE_CHECK = 5.0
"""Seconds between checks of this node's certificate and the list of revoked certificates."""


class Etcd(Protocol):
    """The TLS state of a manager's etcd: the certificate that it presents (`tls`), and the root CA certificates that it
    loaded at startup (`trusted`)."""

    tls: TLS
    trusted: bytes


async def follow_certificate(
    config: NodeConfig,
    etcd: Etcd,
    take: Callable[[TLS], Awaitable[None]],
    restart: Callable[[], Awaitable[None]],
) -> None:
    """Poll this node's certificate files forever, and pass any change on to etcd.

    When the files change, `take` is called with their contents. When the root CAs change, `restart` is called, because
    etcd loads them only at startup.

    Each poll compares the files with the certificates that etcd currently uses. A comparison with the previous poll
    would be unreliable, because a renewal or an etcd restart can happen at any time."""
    while True:
        await asyncio.sleep(in_step(CERTIFICATE_CHECK))
        found = node_tls(config)
        if found != etcd.tls:
            log.info("this node's certificate or trusted roots have changed")
            await take(found)
        if not same_roots(etcd.trusted, found.ca):
            try:
                await restart()
            except (Unavailable, TimeoutError) as error:
                log.warning("cannot restart etcd to load the new root CAs: %s", error)


def same_roots(before: bytes, now: bytes) -> bool:
    """Return whether two PEM bundles contain the same root CA certificates, in any order."""
    return set(pki.load_certificates(before)) == set(pki.load_certificates(now))


def node_tls(config: NodeConfig) -> TLS:
    """Return this node's current certificate and trusted roots, for connections to etcd and other managers."""
    return TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))


def served_certificate(config: NodeConfig, *, mutual: bool) -> grpc.ServerCredentials:
    """Return TLS credentials for a listener, which requires a client certificate if `mutual`. The node's certificate
    and trusted roots are reloaded when they change."""
    served: tuple[bytes, bytes] | None = None

    def fetch() -> grpc.ServerCertificateConfiguration | None:
        nonlocal served
        try:
            key, cert, root = config.cert("node.key"), config.cert("node.pem"), config.cert("ca.pem")
        except PyswarmError as error:
            log.error("cannot load this manager's TLS certificate: %s", error)
            return None
        if (cert, root) == served:
            return None
        served = cert, root
        return grpc.ssl_server_certificate_configuration([(key, cert)], root if mutual else None)

    first = fetch()
    if first is None:
        raise Fatal(f"cannot read the node's certificate and key in {config.certs}")
    renewed = cast("Callable[[], grpc.ServerCertificateConfiguration]", fetch)  # None means no change
    return grpc.dynamic_ssl_server_credentials(first, renewed, require_client_authentication=mutual)
