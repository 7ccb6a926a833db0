"""Keeps the example of the proxy's configuration current. Rewrite it with `pytest tests/golden --rewrite`."""

from pathlib import Path

from node_agent.proxy import config, layout, rules
from pyswarm.specs import ProxySettings, Route

EXAMPLE = Path(__file__).with_name("haproxy.cfg")
HEADING = """# Generated; do not edit. node_agent/proxy/relay.py and attempts.py explain it.
# The proxy's configuration, without spare backends, for a web site with two tasks (b1) and a gRPC service (b2).

"""
PROCESS = config.Process(
    http=("0.0.0.0:80",),
    https=("0.0.0.0:443",),
    socket="1.sock",
    user="haproxy",
    group="haproxy",
    log_socket="1.log",
)


def site(route, *ports):
    servers = tuple(layout.Server(str(port), ("169.254.1.254", port), 100) for port in ports)
    return layout.Site(route.host, route, rules.options(route, {}), servers)


def test_the_example_is_what_the_agent_writes(request):
    sites = (
        site(Route(host="shop.example.com"), 20001, 20002),
        site(Route(host="api.example.com", protocol="h2c"), 20003),
    )
    files = config.files(layout.Layout(layout.new_backends(sites)[: len(sites)]), PROCESS)
    if request.config.getoption("--rewrite", default=False):
        EXAMPLE.write_text(HEADING + files[config.CONFIG])
    assert EXAMPLE.read_text() == HEADING + files[config.CONFIG]


def test_both_idle_timeouts_outlast_a_trusted_balancers():
    backends = layout.new_backends([site(Route(host="shop.example.com"), 20001)])
    trusting = layout.Layout(backends, settings=ProxySettings(trusted_proxies=("10.0.0.0/8",)))
    text = config.files(trusting, PROCESS)[config.CONFIG]
    frontend = text.partition("frontend web")[2].partition("frontend uploads")[0]
    assert "timeout http-keep-alive 920s" in frontend
    assert "timeout client 920000" in frontend
