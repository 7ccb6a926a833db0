"""A container's /etc/resolv.conf, from its spec and the host's."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pyswarm.specs import ContainerSpec

RESOLVER = "127.0.0.11"


def resolv_file(spec: ContainerSpec, host: ResolvConf) -> str:
    """/etc/resolv.conf of a container with the resolver in its namespace: search domains and options are the
    spec's, else the host's; `ndots:0` unless said otherwise. The search domain `.` means none."""
    options = list(spec.dns_options or host.options)
    if not any(option.startswith("ndots:") for option in options):
        options.append("ndots:0")
    return _text((RESOLVER,), spec.dns_search or host.search, options)


def host_resolv_file(spec: ContainerSpec, host: ResolvConf) -> str:
    """/etc/resolv.conf of a container in the host's namespace, or without a network."""
    servers = spec.dns_nameservers or host.nameservers
    return _text(servers, spec.dns_search or host.search, spec.dns_options or host.options)


def _text(servers: Sequence[str], domains: Sequence[str], options: Sequence[str]) -> str:
    search = [domain for domain in domains if domain != "."]
    lines = [f"nameserver {server}" for server in servers]
    if search:
        lines.append(f"search {' '.join(search)}")
    if options:
        lines.append(f"options {' '.join(options)}")
    return "\n".join(lines) + "\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolvConf:
    """What a resolv.conf says (resolv.conf(5)); the last `search` or `domain` wins."""

    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def parse_resolv(text: str) -> ResolvConf:
    """Read a resolv.conf; lines that mean nothing here are skipped, as resolvers do."""
    servers: list[str] = []
    search: tuple[str, ...] = ()
    options: list[str] = []
    for line in text.splitlines():
        words = line.split()
        if len(words) < 2 or words[0][0] in "#;":
            continue
        if words[0] == "nameserver":
            servers.append(words[1])
        elif words[0] in ("search", "domain"):
            search = tuple(words[1:])
        elif words[0] == "options":
            options += words[1:]
    return ResolvConf(nameservers=tuple(servers), search=search, options=tuple(options))
