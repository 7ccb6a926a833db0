"""Switches a node to its new IP address after the machine's address has changed, for example by DHCP.

A manager announces its new address to the other managers through etcd (`manager.raft.membership`), and to all nodes
through its node record.

A manager switches only to an address at which the other managers can reach it. Otherwise, unplugging a cable for a
moment could move cluster traffic to another network interface permanently.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
import signal
import socket
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import replace
from typing import Any

from node_agent.network import netlink
from node_agent.node_settings import NodeSettings
from node_agent.threads import in_thread
from pyswarm import hostport
from pyswarm.clock import in_step
from pyswarm.host import addresses, clones, supervisor
from pyswarm.host.nodeconfig import NodeConfig

log = logging.getLogger(__name__)

ADDRESS_PERIOD = 2.0
_CONNECT_TIMEOUT = 1.0
"""Timeout in seconds for testing the connection to another manager."""
_CONTAINERS = ("docker", "br-", "veth", "cni", "virbr")
"""Name prefixes of the interfaces that serve containers and virtual machines."""
CONFIRMATIONS = {"worker": 1, "manager": 5}
"""By node role: how many consecutive checks must find the new address before the node switches to it.

A single check can mislead, because an interface that has just come up has no address yet. Managers need more
checks, because their switch forces the other nodes to be reconfigured.
"""


async def follow_address(settings: NodeSettings) -> None:
    """Wait until the machine has a new address, save it, and restart the daemons. A clone keeps its address."""
    found: Mapping[str, Any] = {}
    confirmations = 0
    while not clones.is_clone(settings.current.run):
        await asyncio.sleep(in_step(ADDRESS_PERIOD))
        previous, found = found, {}
        if not addresses.is_local(settings.current.data_path_addr):
            found = await asyncio.to_thread(other_addresses, settings.current)
        confirmations = confirmations + 1 if found and found == previous else 0
        if confirmations >= CONFIRMATIONS[settings.current.role]:
            await in_thread(settings.save, **found)
            restart_daemons(settings.current)


def moved_to(config: NodeConfig) -> str:
    """Return the machine's address towards the managers if it has lost its data path address, otherwise ""."""
    if addresses.is_local(config.data_path_addr):
        return ""
    return addresses.source_towards(_same_family(config, map(hostport.host_of, config.manager_endpoints)))


def _same_family(config: NodeConfig, hosts: Iterable[str]) -> list[str]:
    return [host for host in hosts if addresses.family(host) == addresses.family(config.data_path_addr)]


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
    if others:
        return any(
            _is_reachable(endpoint, address) for api in others for endpoint in config.endpoints_of(api)
        )
    return set(_same_family(config, own_addresses(config))) - addresses.temporary() == {address}


def _is_reachable(manager: str, address: str) -> bool:
    try:
        socket.create_connection(hostport.split(manager), _CONNECT_TIMEOUT, (address, 0)).close()
    except (OSError, ValueError):
        return False
    return True


def own_addresses(config: NodeConfig) -> tuple[str, ...]:
    """Return the addresses of the machine's own interfaces. Temporary IPv6 addresses come last."""
    with closing(netlink.Socket()) as route:
        names = {link.index: link.name for link in route.links()}
        found = [
            ipaddress.ip_interface(cidr).ip
            for index, cidr in route.addresses()
            if not names.get(index, "").startswith((*_CONTAINERS, config.link_prefix))
        ]
    own = {str(ip) for ip in found if not (ip.is_loopback or ip.is_link_local)}
    own.update(filter(addresses.is_local, (config.advertise_addr, config.data_path_addr)))  # on any interface
    temporary = addresses.temporary()
    return tuple(sorted(own, key=lambda host: (host != config.advertise_addr, host in temporary, host)))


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
        supervisor.send_signal(manager, signal.SIGTERM)
