"""A node whose address changes, as DHCP gives it another: it goes by the new one. A manager's etcd tells the others
(`manager.raft.membership`), and its record all nodes. It takes no address at which the others might not reach it: a
cable that was pulled out for a while must not lead the cluster over another link for good."""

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
_ANSWER = 1.0
"""Seconds that another manager has to answer."""
_CONTAINERS = ("docker", "br-", "veth", "cni", "virbr")
"""Links whose addresses are for containers and guests."""
LOOKS = {"worker": 1, "manager": 5}
"""How often a node finds its address gone, and the same other one, before it goes by that: a link that has just come up
has none yet, and for a manager the others must change their ways."""


def is_here(address: str) -> bool:
    """Whether a link of this machine has it."""
    with socket.socket(_family(address), socket.SOCK_DGRAM) as item:
        try:
            item.bind((address, 0))
        except OSError as error:
            return error.errno != errno.EADDRNOTAVAIL
    return True


def towards(managers: Iterable[str]) -> str:
    """The address that this machine has for the first manager it has a way to; "" where there is none. Nothing is
    sent."""
    for place in managers:
        host = place.rpartition(":")[0].strip("[]")
        with suppress(OSError, ValueError), socket.socket(_family(host), socket.SOCK_DGRAM) as item:
            item.connect((host, _ANY_PORT))
            return item.getsockname()[0]
    return ""


def other_addresses(config: NodeConfig) -> Mapping[str, Any]:
    """Settings of a node whose networks are to have another address, since theirs is gone; else none. May block for a
    while when it is."""
    if is_here(config.data_path_addr):
        return {}
    now = towards(config.managers)
    if not now or ipaddress.ip_address(now).is_loopback:
        return {}
    if config.role == "manager" and not _good_for_a_manager(config, now):
        return {}
    if config.advertise_addr != config.data_path_addr:
        return {"data_path_addr": now}
    moved = replace(config, advertise_addr=now)
    managers = tuple(moved.api_address if each == config.api_address else each for each in config.managers)
    return {"data_path_addr": now, "advertise_addr": now, "managers": managers}


def _good_for_a_manager(config: NodeConfig, address: str) -> bool:
    """Whether another manager answers from there; for the only one, whether the machine has no other address."""
    others = [place for place in config.managers if place != config.api_address]
    return any(_answers(place, address) for place in others) if others else own_addresses(config) == {address}


def _answers(place: str, address: str) -> bool:
    host, _, port = place.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), _ANSWER, (address, 0)).close()
    except (OSError, ValueError):
        return False
    return True


def own_addresses(config: NodeConfig) -> set[str]:
    """Those of the machine's own links, by which others may know it."""
    with closing(netlink.Socket()) as route:
        names = {link.index: link.name for link in route.links()}
        found = [
            ipaddress.ip_interface(cidr).ip
            for index, cidr in route.addresses()
            if not names.get(index, "").startswith((*_CONTAINERS, config.link_prefix))
        ]
    return {str(ip) for ip in found if ip.version == 4 and not (ip.is_loopback or ip.is_link_local)}


def begin_anew(config: NodeConfig) -> None:
    """Ends this process, and the manager's, which are started again at once: every part of them knows the former
    address."""
    log.warning("this node's address is %s now: its daemons begin anew with it", config.data_path_addr)
    if manager := supervisor.holder(config.run / "manager.lock"):
        with suppress(ProcessLookupError):
            os.kill(manager, signal.SIGTERM)
    os._exit(os.EX_TEMPFAIL)


def _family(address: str) -> int:
    return socket.AF_INET6 if ipaddress.ip_address(address).version == 6 else socket.AF_INET
