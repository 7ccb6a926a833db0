"""Keeps the example of the proxy's configuration current. Rewrite it with `pytest tests/golden --rewrite`."""

from __future__ import annotations

from pathlib import Path

from node_agent.proxy import config, layout, rules
from pyswarm.specs import Route

EXAMPLE = Path(__file__).with_name("haproxy.cfg")
HEADING = """# Generated; do not edit. node_agent/proxy/relay.py and attempts.py explain it.
# The proxy's configuration, without spare backends, for a web site with two tasks (b1) and a gRPC service (b2).

"""


def site(route, *ports):
    servers = tuple(layout.Server(str(port), ("169.254.1.254", port), 100) for port in ports)
    return layout.Site(route.host, route, rules.options(route, {}), servers)


def test_the_example_is_what_the_agent_writes(request):
    sites = (
        site(Route(host="shop.example.com"), 20001, 20002),
        site(Route(host="api.example.com", protocol="h2c"), 20003),
    )
    process = config.Process(
        http=("0.0.0.0:80",),
        https=("0.0.0.0:443",),
        socket="1.sock",
        user="haproxy",
        group="haproxy",
        log_socket="1.log",
    )
    files = config.files(layout.Layout(layout.new_backends(sites)[: len(sites)]), process)
    if request.config.getoption("--rewrite", default=False):
        EXAMPLE.write_text(HEADING + files[config.CONFIG])
    assert EXAMPLE.read_text() == HEADING + files[config.CONFIG]
