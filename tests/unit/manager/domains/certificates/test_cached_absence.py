"""A new DNS record is found while the manager's resolver still remembers its absence."""

import socket
from functools import partial

import dns.query
import dns.resolver
import pytest
from dnslib.server import DNSServer
from dnslib.zoneresolver import ZoneResolver

from manager.domains.certificates import challenges

ZONE = """
shop.test. 60 IN SOA ns.shop.test. admin.shop.test. 1 60 60 60 1800
shop.test. 60 IN NS ns.shop.test.
new.shop.test. 60 IN A 192.0.2.1
new.shop.test. 60 IN AAAA 2001:db8::1
alias.shop.test. 60 IN CNAME balancer.other.test.
"""
CACHED = {"ns.shop.test.": "127.0.0.1", "balancer.other.test.": "192.0.2.2"}


def from_cache(host, port, *_, **__):
    if host not in CACHED:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (CACHED[host], port))]


@pytest.fixture
def name_server(monkeypatch):
    server = DNSServer(ZoneResolver(ZONE), "127.0.0.1", 0)
    resolver = dns.resolver.Resolver(configure=False)
    resolver.port, resolver.nameservers = server.server.server_address[1], ["127.0.0.1"]
    monkeypatch.setattr(dns.resolver, "default_resolver", resolver)
    monkeypatch.setattr(
        dns.query, "udp_with_fallback", partial(dns.query.udp_with_fallback, port=resolver.port)
    )
    monkeypatch.setattr(socket, "getaddrinfo", from_cache)
    with server.server:
        server.start_thread()
        yield
        server.stop()


async def test_the_name_servers_overrule_a_cached_absence(name_server):
    assert await challenges.resolve("new.shop.test") == ["192.0.2.1", "2001:db8::1"]
    assert await challenges.resolve("alias.shop.test") == ["192.0.2.2"]
    assert await challenges.resolve("missing.shop.test") == []
