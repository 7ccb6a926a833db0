"""The certificates with which a manager serves and calls, and the root CAs that it and its etcd trust."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Protocol, cast

import grpc

from pyswarm.clock import in_step
from pyswarm.errors import Fatal, PyswarmError, Unavailable
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS

log = logging.getLogger(__name__)

CERTIFICATE_CHECK = 5.0
"""Seconds between two looks at this node's certificate, and at the list of those that were revoked."""


class Etcd(Protocol):
    """What a manager's etcd shows, and whom it trusts, which it reads when it is started."""

    tls: TLS
    trusted: bytes


async def follow_certificate(
    config: NodeConfig,
    etcd: Etcd,
    take: Callable[[TLS], Awaitable[None]],
    restart: Callable[[], Awaitable[None]],
) -> None:
    """Have all `take` the certificate that the agent renews, and etcd trust what the node does, for ever. What etcd
    has is what counts: the agent may have renewed before this begins, or etcd have been started since."""
    while True:
        await asyncio.sleep(in_step(CERTIFICATE_CHECK))
        found = node_tls(config)
        if found != etcd.tls:
            log.info("this node's certificate, or what it trusts, is another one")
            await take(found)
        if not same_roots(etcd.trusted, found.ca):
            try:
                await restart()
            except (Unavailable, TimeoutError) as error:
                log.warning("etcd is to trust other root CAs, but: %s", error)


def same_roots(before: bytes, now: bytes) -> bool:
    """Whether two bundles hold the same roots."""
    return set(pki.load_certificates(before)) == set(pki.load_certificates(now))


def node_tls(config: NodeConfig) -> TLS:
    """What this node shows and trusts now, towards etcd and other managers alike."""
    return TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))


def served_certificate(config: NodeConfig, *, mutual: bool) -> grpc.ServerCredentials:
    """TLS for a listener, which asks for the caller's certificate if `mutual`. The node's own, and the roots to trust,
    are read anew when they have changed."""
    served: tuple[bytes, bytes] | None = None

    def fetch() -> grpc.ServerCertificateConfiguration | None:
        nonlocal served
        try:
            key, cert, root = config.cert("node.key"), config.cert("node.pem"), config.cert("ca.pem")
        except PyswarmError as error:
            log.error("%s", error)
            return None
        if (cert, root) == served:
            return None
        served = cert, root
        return grpc.ssl_server_certificate_configuration([(key, cert)], root if mutual else None)

    first = fetch()
    if first is None:
        raise Fatal(f"cannot read the node's identity in {config.certs}")
    renewed = cast("Callable[[], grpc.ServerCertificateConfiguration]", fetch)  # None is allowed: no change
    return grpc.dynamic_ssl_server_credentials(first, renewed, require_client_authentication=mutual)
