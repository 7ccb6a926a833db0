"""Notifications from the kernel about changes that other programs make to the machine's firewall and links."""

import asyncio
import errno
import socket
import struct
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from node_agent.network import netlink

_NFTABLES_GROUP = 1 << 6
"""NFNLGRP_NFTABLES of linux/netfilter/nfnetlink.h, as a bit mask."""
_LINK_GROUPS = 0x1 | 0x10 | 0x100
"""RTMGRP_LINK, RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR of linux/rtnetlink.h."""
_LAST_RULE_MESSAGE, _NEW_GENERATION = 8, 15
"""Values of `enum nf_tables_msg_types`. The types up to NFT_MSG_DELRULE concern tables, chains and rules;
NFT_MSG_NEWGEN ends each transaction.
"""
_GENERATION_THREAD = 2
"""NFTA_GEN_PROC_PID: the thread that committed the transaction."""
_NFGENMSG_SIZE = 4


def subscribe_firewall() -> socket.socket:
    """Open a socket for `watch_firewall` in the calling thread's namespace."""
    return _subscribe(netlink.NETLINK_NETFILTER, _NFTABLES_GROUP)


def subscribe_links() -> socket.socket:
    """Open a socket for `watch_links` in the calling thread's namespace."""
    return _subscribe(socket.NETLINK_ROUTE, _LINK_GROUPS)


async def watch_firewall(events: socket.socket, changed: Callable[[], None]) -> None:
    """Call `changed` whenever another process changes nftables tables, chains or rules. Changes of set elements are
    ignored: tools such as fail2ban make them all the time."""
    rules_changed = False
    async for data in _datagrams(events):
        if not data:
            changed()
        for kind, _flags, _sequence, body in netlink.messages_in(data):
            if kind & 0xFF <= _LAST_RULE_MESSAGE:
                rules_changed = True
            elif kind & 0xFF == _NEW_GENERATION:
                if rules_changed and not _is_own(body):
                    changed()
                rules_changed = False


async def watch_links(events: socket.socket, changed: Callable[[], None]) -> None:
    """Call `changed` whenever a link or an address of the machine changes."""
    async for _ in _datagrams(events):
        changed()


def _is_own(generation: bytes) -> bool:
    """Return whether the nftables transaction in this notification was committed by this process.

    Inside a PID namespace the process ids do not match, so the result is wrongly False. That only causes one
    needless check of the rules.
    """
    thread = dict(netlink.attrs(generation, _NFGENMSG_SIZE)).get(_GENERATION_THREAD)
    return thread is not None and Path(f"/proc/self/task/{struct.unpack('!I', thread)[0]}").exists()


def _subscribe(protocol: int, groups: int) -> socket.socket:
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
    try:
        events.bind((0, groups))
    except OSError:
        events.close()
        raise
    return events


async def _datagrams(events: socket.socket) -> AsyncIterator[bytes]:
    """Yield each notification, and b"" where the kernel dropped some because they were not read in time."""
    while True:
        try:
            yield await asyncio.get_running_loop().sock_recv(events, 65536)
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            yield b""
        await asyncio.sleep(0)  # sock_recv does not yield to the loop while data is waiting
