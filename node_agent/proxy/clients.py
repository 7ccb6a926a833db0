"""Generates the frontend rules that identify a request's visitor, also behind a CDN or load balancer. Does no I/O."""

import ipaddress
from collections.abc import Iterator

from pyswarm.rules.domains.syntax import HEALTH_PATH
from pyswarm.specs import ProxySettings

_TRUSTED = "trusted_proxies.list"
_BALANCERS = "proxy_protocol.list"
_MAX_HOPS = 10
"""HAProxy can address only the last ten values of a header."""
_BALANCER_IDLE = 920
"""Seconds for which an idle connection stays open behind a trusted proxy. Cloudflare reuses one for 900."""


def files(settings: ProxySettings) -> dict[str, str]:
    """Return the address lists that the rules read, by file name."""
    lists = {_TRUSTED: settings.trusted_proxies, _BALANCERS: settings.proxy_protocol_from}
    return {
        name: "".join(f"{ipaddress.ip_network(cidr, strict=False)}\n" for cidr in ranges)
        for name, ranges in lists.items()
    }


def proxy_protocol(settings: ProxySettings) -> Iterator[str]:
    if settings.proxy_protocol_from:
        yield f"tcp-request connection expect-proxy layer4 if {{ src -f {_BALANCERS} }}"


def timeouts(settings: ProxySettings, route_timeout: float) -> Iterator[str]:
    """Yield the limits on a client's silence. `route_timeout` is the longest `timeout` of all routes, in seconds."""
    silence = route_timeout
    if settings.trusted_proxies:
        # The balancer must close first: a request that it sends while HAProxy closes gets 502. Either timeout can end
        # an idle connection, depending on the protocol.
        yield f"timeout http-keep-alive {_BALANCER_IDLE}s"
        silence = max(silence, _BALANCER_IDLE)
    yield f"timeout client {silence * 1000:.0f}"


def health_check() -> Iterator[str]:
    yield f"acl health_check path {HEALTH_PATH}"
    yield "http-request set-log-level silent if health_check"
    yield "http-request return status 200 content-type text/plain string OK hdr Cache-Control no-store if health_check"


def visitor(settings: ProxySettings) -> Iterator[str]:
    """Yield the rules that set `src` to the visitor's address and `txn.scheme` to its scheme, for this request only.

    They must follow the relay's rules, so that a relayed request still has the address of the proxy that sent it.
    """
    yield "http-request set-var(txn.scheme) so_name"
    if not settings.trusted_proxies:
        return
    yield f"acl trusted src -f {_TRUSTED}"
    for scheme, websocket in (("http", "ws"), ("https", "wss")):
        claimed = f"{{ req.hdr(x-forwarded-proto,1) -i {scheme} {websocket} }}"
        yield f"http-request set-var(txn.scheme) str({scheme}) if trusted {claimed}"
    # HAProxy does not split at commas after a quote, so a visitor's quote would hide the entries that proxies append.
    yield r"""http-request replace-header X-Forwarded-For '^.*"(.*)' 'unknown\1' if trusted"""
    yield r"http-request replace-value X-Forwarded-For '^\[([^]]*)\](:[0-9]+)?$' '\1' if trusted"
    yield r"http-request replace-value X-Forwarded-For '^::[fF]{4}:([0-9]+\..*)' '\1' if trusted"
    # An entry counts only if all entries to its right are trusted. `set-src` ignores one that is not an address.
    condition = "trusted"
    for hop in range(1, _MAX_HOPS + 1):
        entry = f"req.hdr_ip(x-forwarded-for,-{hop})"
        yield f"http-request set-src {entry} if {condition}"
        yield f"acl trusted_{hop} {entry} -f {_TRUSTED}"
        condition += f" trusted_{hop}"


def forwarding_headers() -> Iterator[str]:
    """Yield the rules that describe the visitor to the task, in place of whatever the client claimed."""
    for name in ("Forwarded", "X-Forwarded-Prefix", "X-Forwarded-Port"):
        yield f"http-request del-header {name}"
    yield "http-request set-header X-Forwarded-For %[src]"
    yield "http-request set-header X-Real-IP %[src]"
    yield "http-request set-header X-Forwarded-Proto %[var(txn.scheme)]"
    yield "http-request set-header X-Forwarded-Host %[req.fhdr(host)]"
