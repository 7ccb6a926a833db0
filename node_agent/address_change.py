"""Switches a node to its new IP address after the machine's address has changed, for example by DHCP.

A manager announces its new address to the other managers through etcd (`manager.raft.membership`), and to all nodes
through its node record.

A node switches only to an address from which it reaches a manager, and returns to its configured address once that
does. Otherwise, a VPN that starts late or a cable that is unplugged for a moment could move cluster traffic to another
network interface permanently.
"""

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
from pyswarm.host import addresses, clones, supervisor
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import in_step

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
        config = settings.current
        if _has_configured_address_again(config) or not addresses.is_local(config.data_path_addr):
            found = await asyncio.to_thread(other_addresses, config)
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
    return [host for host in hosts if addresses.family_of(host) == addresses.family_of(config.data_path_addr)]


def other_addresses(config: NodeConfig) -> Mapping[str, Any]:
    """Return new values for the node's address settings, by setting name, if it should switch to another address.

    It should if its configured data path address (the one for overlay traffic) is usable again, or if the machine has
    lost the one in use and has a usable new one. Otherwise the result is empty. This may block for a while.
    """
    configured = config.configured_data_path_addr
    is_only_manager = config.role == "manager" and not _other_managers(config)
    if _has_configured_address_again(config) and (is_only_manager or _reaches_manager(config, configured)):
        return {
            **_switch_to(config, configured, advertise=config.configured_advertise_addr == configured),
            "configured_advertise_addr": "",
            "configured_data_path_addr": "",
        }
    now = moved_to(config)
    if not now or ipaddress.ip_address(now).is_loopback:
        return {}
    if not (_is_only_address(config, now) if is_only_manager else _reaches_manager(config, now)):
        return {}
    return {
        **_switch_to(config, now, advertise=config.advertise_addr == config.data_path_addr),
        "configured_advertise_addr": config.configured_advertise_addr or config.advertise_addr,
        "configured_data_path_addr": configured or config.data_path_addr,
    }


def _has_configured_address_again(config: NodeConfig) -> bool:
    return bool(config.configured_data_path_addr) and addresses.is_local(config.configured_data_path_addr)


def _switch_to(config: NodeConfig, address: str, *, advertise: bool) -> Mapping[str, Any]:
    """Return the settings that move the data path to `address`, and with `advertise` the advertised address too."""
    if not advertise:
        return {"data_path_addr": address}
    moved = replace(config, advertise_addr=address)
    managers = tuple(moved.api_address if api == config.api_address else api for api in config.managers)
    return {"data_path_addr": address, "advertise_addr": address, "managers": managers}


def _other_managers(config: NodeConfig) -> list[str]:
    """Return the API addresses of the managers on other nodes. A worker may advertise a manager's address, such as
    their router's."""
    return [api for api in config.managers if config.role != "manager" or api != config.api_address]


def _reaches_manager(config: NodeConfig, address: str) -> bool:
    """Return whether a manager on another node accepts a connection from this machine's `address`."""
    endpoints = (endpoint for api in _other_managers(config) for endpoint in config.endpoints_of(api))
    return any(_is_reachable(endpoint, address) for endpoint in endpoints)


def _is_only_address(config: NodeConfig, address: str) -> bool:
    return set(_same_family(config, own_addresses(config))) - addresses.temporary() == {address}


def _is_reachable(manager: str, address: str) -> bool:
    try:
        socket.create_connection(hostport.split(manager), _CONNECT_TIMEOUT, (address, 0)).close()
    except OSError, ValueError:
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
