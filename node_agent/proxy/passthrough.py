"""Generates the sections with which a worker passes the web UI's TLS on to the managers, unread. Does no I/O.

    client ─► https ─┬─ the web UI's name in the TLS hello ─► ui_managers ─► a manager's web UI, which ends the TLS
                     └─ any other ─► own_tls ─► web

HAProxy cannot end TLS on a connection that it has inspected, so the other domains' bytes take one more step."""

import base64
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from node_agent.proxy.syntax import address, bind, section
from pyswarm.objects import ProxyCertificate, ProxyService, ProxyTable, ProxyTarget
from pyswarm.plumbing import hostport
from pyswarm.rules.domains.sign_in import signing_key
from pyswarm.rules.domains.syntax import MAX_TIMEOUT

OWN_TLS = bind("tls")
"""The start of the line with which the public frontend listens for the other domains."""


@dataclass(frozen=True, slots=True)
class Passthrough:
    """The web UI's name and servers. HAProxy must be reloaded to change them."""

    host: str
    managers: tuple[ProxyTarget, ...]
    key: bytes = field(repr=False)
    """Signs the client's address. See `web.link`."""


def of_services(services: Iterable[ProxyService]) -> Passthrough | None:
    for service in services:
        if service.link and service.passthrough:
            key = signing_key(service.link.proxy, "address")
            return Passthrough(service.routes[0].host, service.targets, key)
    return None


def certificates(table: ProxyTable) -> Iterator[ProxyCertificate]:
    """Yield the table's certificates, with `covers_ui` left only on those that must not offer HTTP/2.

    A manager may see the web UI's requests, and gRPC cannot do without HTTP/2."""
    passes_on = any(service.passthrough for service in table.services)
    grpc = {route.host for service in table.services for route in service.routes if route.protocol == "h2c"}
    for certificate in table.certificates:
        keeps_http2 = certificate.covers_ui and (not passes_on or certificate.id in grpc)
        yield replace(certificate, covers_ui=False) if keeps_http2 else certificate


def sections(ui: Passthrough, listeners: Iterable[str]) -> Iterator[str]:
    """Yield the frontend of the HTTPS port, which has the lines `listeners`, and its two backends."""
    signature = f"var(sess.client),hmac(sha256,{base64.b64encode(ui.key).decode()}),hex"
    # The side that ends the TLS closes idle connections.
    server_timeouts = f"timeout server {MAX_TIMEOUT:.0f}s", f"timeout tunnel {MAX_TIMEOUT:.0f}s"
    yield section(
        "frontend https",
        "mode tcp",
        "no option idle-close-on-response",
        f"timeout client {MAX_TIMEOUT:.0f}s",
        *listeners,
        "tcp-request session set-var-fmt(sess.client) %[src]",
        "tcp-request inspect-delay 30s",
        "tcp-request content accept if { req.ssl_sni -m found }",
        f"unique-id-format |%[var(sess.client)]|%[{signature}]",
        f"use_backend ui_managers if {{ req.ssl_sni -i {ui.host} }}",
        "default_backend own_tls",
    )
    yield section("backend own_tls", "mode tcp", *server_timeouts, f"server newest {address('tls')}")
    yield section(
        "backend ui_managers",
        "mode tcp",
        *server_timeouts,
        # Each manager that a browser reaches starts to keep a copy of the cluster's state.
        "balance source",
        "hash-type consistent",
        "default-server send-proxy-v2 proxy-v2-options unique-id",
        *(
            f"server {manager.task_id} {hostport.join(manager.address, manager.port)} weight {manager.weight}"
            for manager in ui.managers
        ),
    )


def refuse_readable(ui: Passthrough) -> str:
    """Return the rule that refuses the web UI's HTTPS requests if this worker can read them.

    A browser that has reused another host's connection then opens a new one. Behind a balancer that ends the TLS or
    sends no server name, the sign-in page does not load, so nobody types a password."""
    is_for_ui = f"{{ var(txn.host) -m str -i {ui.host} }}"
    return f"http-request deny deny_status 421 if {{ var(txn.scheme) -m str https }} {is_for_ui}"
