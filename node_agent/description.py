"""Builds the node description (platform, resources, plugins) that the agent reports to the managers."""

import contextlib
import ipaddress
import os
import platform
import socket
from collections.abc import Iterable
from pathlib import Path

from node_agent.health.facts import meminfo
from node_agent.network.host import lan_kinds
from node_agent.runtime import cdi
from pyswarm import __version__
from pyswarm.errors import Invalid
from pyswarm.host.nodeconfig import RUN_DIR, NodeConfig
from pyswarm.objects import NodeDescription
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.containers.log_drivers import FORWARDING
from pyswarm.specs import GenericResource, Platform, Resources

_TEST_NETWORKS = ipaddress.ip_network("198.18.0.0/15")
PLUGINS = (
    *("Log/json-file", "Log/local", *(f"Log/{name}" for name in FORWARDING)),
    *("Network/bridge", "Network/overlay", "Volume/local"),
)


def describe(config: NodeConfig, cgroup: str, devices: cdi.Devices) -> NodeDescription:
    """Return the description of this machine."""
    return NodeDescription(
        hostname=socket.gethostname(),
        platform=Platform(architecture=platform.machine(), os="linux"),
        resources=Resources(
            nano_cpus=len(os.sched_getaffinity(0)) * 1_000_000_000,
            memory=meminfo()["MemTotal"],
            generic=(*map(generic_resource, config.generic_resources), *cdi.resources(devices)),
        ),
        engine_version=__version__,
        engine_labels=config.engine_labels,
        plugins=(*PLUGINS, *(f"Network/{kind}" for kind in lan_kinds())),
        kernel=platform.release(),
        os_name=os_name(),
        cgroup=cgroup,
        devices=tuple(devices),
        docker_socket=any(map(_is_dockers_socket, map(Path, docker_socket.PATHS))),
    )


def subnets_differ(reported: Iterable[str], current: Iterable[str]) -> bool:
    """Return whether the machine's subnets have changed and must be reported to the managers again.

    Subnets that `pyswarm lab` creates for its local test clusters are ignored. They change often, and lie in the RFC
    2544 test range, which no address pool uses.
    """
    changed = map(ipaddress.ip_network, set(reported) ^ set(current))
    return any(subnet.network_address not in _TEST_NETWORKS for subnet in changed)


def os_name() -> str:
    """Return the name of the operating system, such as `Debian GNU/Linux 12 (bookworm)`."""
    with contextlib.suppress(OSError):
        return platform.freedesktop_os_release().get("PRETTY_NAME", "Linux")
    return "Linux"


def generic_resource(text: str) -> GenericResource:
    """Parse a generic resource: `gpu=2` (discrete) or `gpu=UUID1` (named). Raises Invalid."""
    kind, _, value = text.partition("=")
    if not kind or not value:
        raise Invalid(f"generic resource {text!r}: write it as kind=number or kind=name")
    return (
        GenericResource(kind=kind, value=int(value))
        if value.isdigit()
        else GenericResource(kind=kind, string_value=value)
    )


def _is_dockers_socket(path: Path) -> bool:
    """Return whether `path` is the socket of a real Docker daemon.

    Returns False for the Engine API socket of a pyswarm manager, because that socket disappears when the manager is
    demoted.
    """
    return path.is_socket() and path.resolve().parent != RUN_DIR
