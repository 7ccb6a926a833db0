"""Makes a step's /etc/hosts and /etc/resolv.conf from the node's. Blocking."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from node_agent.images.builds.plan.steps import Run
from node_agent.images.builds.run.options import RunOptions
from node_agent.network.plan.resolv_conf import parse_resolv, resolv_file

HOSTNAME = "buildkitsandbox"
"""BuildKit's name, by which some install scripts detect a build."""
_HOSTS, _RESOLV_CONF = "/etc/hosts", "/etc/resolv.conf"


def network_files(step: Run, options: RunOptions) -> Mapping[str, str]:
    """Return the texts of the files by path."""
    hosts = [
        f"127.0.0.1\tlocalhost {HOSTNAME}",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        *(f"{address}\t{name}" for name, address in options.extra_hosts),
    ]
    resolvers = _read_node_file(_RESOLV_CONF)
    network = options.network_of(step)
    if network == "host":
        hosts += _node_hosts(overridden={name for name, _ in options.extra_hosts})
    elif isinstance(network, Path):
        resolvers = resolv_file(options.container, parse_resolv(resolvers))
    return {_HOSTS: "\n".join(hosts) + "\n", _RESOLV_CONF: resolvers}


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
