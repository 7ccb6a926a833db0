"""Builds a container's /etc/resolv.conf from the custom DNS settings in its spec (`dns`, `dns_search`, `dns_opt`) and
the host's resolv.conf."""

from collections.abc import Sequence
from dataclasses import dataclass

from pyswarm.specs import ContainerSpec

RESOLVER = "127.0.0.11"


def resolv_file(spec: ContainerSpec, host: ResolvConf) -> str:
    """Return /etc/resolv.conf for a container that uses the embedded resolver. Search domains and options come from the
    spec, or else from the host. `ndots:0` is the default, and the search domain `.` means none."""
    options = list(spec.dns_options or host.options)
    if not any(option.startswith("ndots:") for option in options):
        options.append("ndots:0")
    return _text((RESOLVER,), spec.dns_search or host.search, options)


def host_resolv_file(spec: ContainerSpec, host: ResolvConf) -> str:
    """Return /etc/resolv.conf for a container with host networking or no network."""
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
    """A parsed resolv.conf (resolv.conf(5)). The last `search` or `domain` line wins."""

    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def parse_resolv(text: str) -> ResolvConf:
    """Parse a resolv.conf, skipping unknown lines as resolvers do."""
    servers: list[str] = []
    search: tuple[str, ...] = ()
    options: list[str] = []
    for line in text.splitlines():
        fields = line.split()
        if len(fields) < 2 or fields[0][0] in "#;":
            continue
        if fields[0] == "nameserver":
            servers.append(fields[1])
        elif fields[0] in ("search", "domain"):
            search = tuple(fields[1:])
        elif fields[0] == "options":
            options += fields[1:]
    return ResolvConf(nameservers=tuple(servers), search=search, options=tuple(options))
