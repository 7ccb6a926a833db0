"""Switches a node to its new IP address after the machine's address has changed, for example by DHCP.

A manager announces its new address to the other managers through etcd (`manager.raft.membership`), and to all nodes
through its node record.

A manager switches only to an address at which the other managers can reach it. Otherwise, unplugging a cable for a
moment could move cluster traffic to another network interface permanently.
"""

from __future__ import annotations

import errno
import ipaddress
import logging
import os
import signal
import socket
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

from node_agent.network import netlink
from pyswarm.host import supervisor
from pyswarm.host.nodeconfig import NodeConfig

log = logging.getLogger(__name__)

_ANY_PORT = 9
_CONNECT_TIMEOUT = 1.0
"""Timeout in seconds for testing the connection to another manager."""
_CONTAINERS = ("docker", "br-", "veth", "cni", "virbr")
"""Name prefixes of the interfaces that serve containers and virtual machines."""
CONFIRMATIONS = {"worker": 1, "manager": 5}
"""By node role: how many consecutive checks must find the new address before the node switches to it.

A single check can mislead, because an interface that has just come up has no address yet. Managers need more
checks, because their switch forces the other nodes to be reconfigured.
"""


def is_local_address(address: str) -> bool:
    """Return whether an interface of this machine has the address."""
    with socket.socket(_family(address), socket.SOCK_DGRAM) as item:
        try:
            item.bind((address, 0))
        except OSError as error:
            return error.errno != errno.EADDRNOTAVAIL
    return True


def source_address_towards(managers: Iterable[str]) -> str:
    """Return the local IP address from which this machine would connect to a manager. No packet is sent.

    The first of `managers` that the routing table can reach is used. Returns "" if there is no route to any of them.
    """
    for manager in managers:
        host = manager.rpartition(":")[0].strip("[]")
        with suppress(OSError, ValueError), socket.socket(_family(host), socket.SOCK_DGRAM) as item:
            item.connect((host, _ANY_PORT))
            return item.getsockname()[0]
    return ""


def moved_to(config: NodeConfig) -> str:
    """Return the machine's address towards the managers if it has lost its data path address, otherwise ""."""
    return "" if is_local_address(config.data_path_addr) else source_address_towards(config.managers)


def other_addresses(config: NodeConfig) -> Mapping[str, Any]:
    """Return new values for the node's address settings, by setting name, if the machine's IP address has changed.

    The result is empty if the machine still has its data path address (the one for overlay traffic), or has no usable
    new address. Looking for a new address may block for a while.
    """
    now = moved_to(config)
    if not now or ipaddress.ip_address(now).is_loopback:
        return {}
    if config.role == "manager" and not _usable_by_manager(config, now):
        return {}
    if config.advertise_addr != config.data_path_addr:
        return {"data_path_addr": now}
    moved = replace(config, advertise_addr=now)
    managers = tuple(moved.api_address if each == config.api_address else each for each in config.managers)
    return {"data_path_addr": now, "advertise_addr": now, "managers": managers}


def _usable_by_manager(config: NodeConfig, address: str) -> bool:
    """Return whether the manager on this node may switch to the new IP `address`.

    It may if it can reach another manager from `address`. If it is the only manager, it may if `address` is this
    machine's only address.
    """
    others = [manager for manager in config.managers if manager != config.api_address]
    return (
        any(_is_reachable(manager, address) for manager in others)
        if others
        else own_addresses(config) == {address}
    )


def _is_reachable(manager: str, address: str) -> bool:
    host, _, port = manager.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), _CONNECT_TIMEOUT, (address, 0)).close()
    except (OSError, ValueError):
        return False
    return True


def own_addresses(config: NodeConfig) -> set[str]:
    """Return the IPv4 addresses of the machine's own interfaces, at which other nodes may reach it."""
    with closing(netlink.Socket()) as route:
        names = {link.index: link.name for link in route.links()}
        found = [
            ipaddress.ip_interface(cidr).ip
            for index, cidr in route.addresses()
            if not names.get(index, "").startswith((*_CONTAINERS, config.link_prefix))
        ]
    return {str(ip) for ip in found if ip.version == 4 and not (ip.is_loopback or ip.is_link_local)}


def restart_daemons(config: NodeConfig) -> None:
    """Terminate the agent and the manager process after the node's IP address has changed. Both are restarted
    immediately, so that all their components use the new address."""
    log.warning("this node's address has changed to %s: restarting its daemons", config.data_path_addr)
    restart_manager(config)
    logging.shutdown()
    os._exit(os.EX_TEMPFAIL)


def restart_manager(config: NodeConfig) -> None:
    """Terminate this node's manager process, if it has one. Its supervisor starts it again."""
    if manager := supervisor.holder(config.run / "manager.lock"):
        with suppress(ProcessLookupError):
            os.kill(manager, signal.SIGTERM)


def _family(address: str) -> int:
    return socket.AF_INET6 if ipaddress.ip_address(address).version == 6 else socket.AF_INET
