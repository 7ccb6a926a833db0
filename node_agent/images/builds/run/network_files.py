"""Makes a step's /etc/hosts and /etc/resolv.conf from the node's, and finds the proxies on its loopback. Blocking."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path
from urllib.parse import urlsplit

from node_agent.images.builds.plan.steps import Run
from node_agent.images.builds.run.options import RunOptions
from node_agent.network.plan.resolv_conf import parse_resolv, resolv_file
from pyswarm.images.build_network import BuildNetwork

HOSTNAME = "buildkitsandbox"
"""BuildKit's name, by which some install scripts detect a build."""
_HOSTS, _RESOLV_CONF = "/etc/hosts", "/etc/resolv.conf"
_DEFAULT_PORTS = {"http": 80, "https": 443}
_SOCKS_PORT = 1080


def network_files(step: Run, options: RunOptions) -> Mapping[str, str]:
    """Return the texts of the files by path."""
    hosts = [
        f"127.0.0.1\tlocalhost {HOSTNAME}",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        *(f"{address}\t{name}" for name, address in options.extra_hosts),
    ]
    resolvers = _read_node_file(_RESOLV_CONF)
    network = options.network_of(step)
    if network in (BuildNetwork.HOST, BuildNetwork.OWN):
        hosts += _node_hosts(overridden={name for name, _ in options.extra_hosts})
    if network in (BuildNetwork.OWN, BuildNetwork.TASK):  # the agent's resolver answers in these
        resolvers = resolv_file(options.container, parse_resolv(resolvers))
    return {_HOSTS: "\n".join(hosts) + "\n", _RESOLV_CONF: resolvers}


def find_local_proxies(urls: Iterable[str]) -> set[tuple[str, int]]:
    """Return the addresses and ports of those proxies that are on the node's IPv4 loopback."""
    entries = (entry.split() for entry in reversed(_node_hosts(overridden=set())))
    addresses = {name: address for address, *names in entries if "." in address for name in names}
    found: set[tuple[str, int]] = set()
    for url in filter(None, urls):
        with suppress(ValueError):  # the step's programs report a malformed URL
            parts = urlsplit(url if "://" in url else f"http://{url}")
            host = (
                "127.0.0.1"
                if parts.hostname == "localhost"
                else addresses.get(parts.hostname or "", parts.hostname)
            )
            if IPv4Address(host).is_loopback:
                found.add((str(host), parts.port or _DEFAULT_PORTS.get(parts.scheme, _SOCKS_PORT)))
    return found


def _node_hosts(overridden: set[str]) -> list[str]:
    """Return the entries of the node's /etc/hosts, without the `overridden` names."""
    entries: list[str] = []
    for line in _read_node_file(_HOSTS).splitlines():
        fields = line.partition("#")[0].split()
        if names := [name for name in fields[1:] if name not in overridden]:
            entries.append(f"{fields[0]}\t{' '.join(names)}")
    return entries


def _read_node_file(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except FileNotFoundError:
        return ""
