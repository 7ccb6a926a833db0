"""The nftables rules that redirect a task's DNS queries to its resolver, as raw netlink messages."""

import socket
import struct

from node_agent.network.netlink import NLM_F_CREATE, Message, attr

_NFT_TABLE, _NFT_CHAIN, _NFT_RULE = 10 << 8 | 0, 10 << 8 | 3, 10 << 8 | 6
_HOOK_OUTPUT = 3
_PROTOCOLS = ((socket.IPPROTO_UDP, 6), (socket.IPPROTO_TCP, 16))
"""Each protocol, with the offset of the checksum in its header."""
_SOURCE, _DESTINATION = (12, 0), (16, 2)
"""Offsets of address and port in the network and the transport header."""


def resolver_rules(address: str, port: int) -> tuple[Message, ...]:
    """Return the netlink messages for nftables rules that redirect port 53 of the loopback `address` to `port`, and
    rewrite the replies back. This leaves port 53 free, so a DNS server in the task can bind it on all addresses.

    The rules do not use connection tracking. In case the task uses it, queries are rewritten after connection
    tracking (priority -200) and replies before it, so that it sees port 53 in both directions.

    The messages are encoded directly (nf_tables.h), because the bytes are the same for every task and, unlike
    libnftables, this needs no lock.
    """
    table = attr(1, b"resolver\0")
    messages = [_nft_message(_NFT_TABLE, table + attr(2, _be32(0)), "resolver table")]
    for chain, priority in ((b"ask\0", 0), (b"answer\0", -300)):
        hook = _nest(4, attr(1, _be32(_HOOK_OUTPUT)) + attr(2, _be32(priority & 0xFFFFFFFF)))
        body = table + attr(3, chain) + hook + attr(7, b"filter\0")
        messages.append(_nft_message(_NFT_CHAIN, body, "resolver chain"))
    for protocol, checksum in _PROTOCOLS:
        for chain, field, old, new in ((b"ask\0", _DESTINATION, 53, port), (b"answer\0", _SOURCE, port, 53)):
            where = socket.inet_aton(address), field, protocol, checksum
            body = table + attr(2, chain) + _nest(4, _rewrite(*where, old, new))
            messages.append(_nft_message(_NFT_RULE, body, "resolver rule"))
    return tuple(messages)


def _rewrite(
    address: bytes, field: tuple[int, int], protocol: int, checksum: int, old: int, new: int
) -> bytes:
    """Return the expressions that match the address, protocol and old port, and then set the new port."""
    load_address = attr(1, _be32(1)) + attr(2, _be32(1)) + attr(3, _be32(field[0])) + attr(4, _be32(4))
    load_port = attr(1, _be32(1)) + attr(2, _be32(2)) + attr(3, _be32(field[1])) + attr(4, _be32(2))
    write_port = attr(5, _be32(1)) + attr(2, _be32(2)) + attr(3, _be32(field[1])) + attr(4, _be32(2))
    write_port += attr(6, _be32(1)) + attr(7, _be32(checksum))
    return (
        _expression(b"payload\0", load_address)
        + _expression(b"cmp\0", _equals(address))
        + _expression(b"meta\0", attr(1, _be32(1)) + attr(2, _be32(16)))
        + _expression(b"cmp\0", _equals(bytes([protocol])))
        + _expression(b"payload\0", load_port)
        + _expression(b"cmp\0", _equals(struct.pack("!H", old)))
        + _expression(b"immediate\0", attr(1, _be32(1)) + _nest(2, attr(1, struct.pack("!H", new))))
        + _expression(b"payload\0", write_port)
    )


def _expression(name: bytes, data: bytes) -> bytes:
    return _nest(1, attr(1, name) + _nest(2, data))


def _equals(value: bytes) -> bytes:
    return attr(1, _be32(1)) + attr(2, _be32(0)) + _nest(3, attr(1, value))


def _nest(kind: int, payload: bytes) -> bytes:
    return attr(kind | 0x8000, payload)


def _be32(value: int) -> bytes:
    return struct.pack("!I", value)


def _nft_message(kind: int, body: bytes, description: str) -> Message:
    return Message(kind, NLM_F_CREATE, struct.pack("=BBH", socket.AF_INET, 0, 0) + body, f"add {description}")
