"""Decides whether a server can become a node, given the properties that were read from it over SSH. Does no I/O."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from cli.machine import distributions
from pyswarm.bootstrap.pins import MACHINES
from pyswarm.docker import human

_REPLACEABLE = ("/usr/lib/pyswarm/", "/opt/pyswarm/")
"""Where a command is that leads to the new version after an installation (see `pyswarm.self_update.commands`)."""
MIN_FREE_BYTES = 1536 * 1024**2
"""The free bytes that an installation requires. The system packages and pyswarm keep about two thirds of this."""
_FACT_PREFIX = "pyswarm-fact "


@dataclass(frozen=True, slots=True)
class Membership:
    """The cluster that a server is a node of."""

    cluster_id: str
    node_id: str
    role: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """The properties of a server, as the function `probe` in `server.sh` reports them."""

    system: str = ""
    """The distribution and its version, such as `debian 12`."""
    like: str = ""
    """The distributions that it derives from, such as `rhel centos fedora`."""
    has_apt: bool = False
    missing_privilege: str = ""
    """Why root may not run containers there; "" if it may."""
    machine: str = ""
    """The CPU architecture, as `uname -m` prints it."""
    free: Mapping[str, int] = field(default_factory=dict[str, int])
    """Free bytes by directory."""
    listening: frozenset[int] = frozenset()
    """The TCP ports that are in use."""
    firewall: str = ""
    """The active firewall: `ufw`, `firewalld`, `iptables`, or "" for none of these."""
    zones: tuple[str, ...] = ()
    """The firewalld zones that are in use."""
    iptables: Mapping[str, str] = field(default_factory=dict[str, str])
    """Has `iptables` or `ip6tables` if it refuses connections by default, with the file of its saved rules, if any."""
    program: str = ""
    """The path of the installed pyswarm."""
    version: str = ""
    broken: bool = False
    """Whether the installed pyswarm fails to run."""
    member: Membership | None = None
    unreachable: Mapping[str, str] = field(default_factory=dict[str, str])
    """The connection error for each `host:port` of a manager that the server cannot reach."""


def parse(lines: Iterable[str]) -> Facts:
    """Parse the output of `probe`. Other lines, such as a login script's, are ignored."""
    pairs = [_first_word(line.partition(_FACT_PREFIX)[2]) for line in lines if _FACT_PREFIX in line]
    last = dict(pairs)

    def split(wanted: str) -> list[tuple[str, str]]:
        return [_first_word(value) for name, value in pairs if name == wanted]

    return Facts(
        system=last.get("system", "").strip(),
        like=last.get("like", ""),
        has_apt=bool(last.get("apt")),
        missing_privilege=last.get("unprivileged", ""),
        machine=last.get("machine", ""),
        free={directory: int(size) for size, directory in split("free") if size.isdecimal()},
        listening=frozenset(int(each.rpartition(":")[2], 16) for each in last.get("listening", "").split()),
        firewall=last.get("firewall", ""),
        zones=tuple(last.get("zones", "").split()),
        iptables=dict(split("iptables")),
        program=last.get("program", ""),
        version=last.get("version", "").rpartition(" ")[2],
        broken="broken" in last,
        member=_membership(last["node"]) if "node" in last else None,
        unreachable=dict(split("unreachable")),
    )


def _first_word(text: str) -> tuple[str, str]:
    """Split off the first word."""
    word, _, rest = text.strip().partition(" ")
    return word, rest


def _membership(settings: str) -> Membership:
    try:
        found = json.loads(settings)
        return Membership(found["cluster_id"], found["node_id"], found["role"])
    except ValueError, KeyError, TypeError:
        return Membership("unknown", "unknown", "node")


def needs_install(facts: Facts, version: str) -> bool:
    """Return whether pyswarm must be installed, or installed again after damage."""
    return not facts.program or facts.broken or facts.version != version_for(facts, version)


def version_for(facts: Facts, version: str) -> str:
    """Return the version that a client of `version` installs. A node keeps its own until `pyswarm upgrade`."""
    return facts.version if facts.member is not None and facts.version else version


def problems(facts: Facts, version: str, ports: Sequence[int]) -> Iterator[str]:
    """Yield the reasons why the server cannot become a node with this pyswarm version and these TCP ports."""
    if facts.member is None and (refusal := distributions.refusal(facts.system, facts.like)):
        yield refusal
        return
    if facts.missing_privilege:
        yield facts.missing_privilege
    if not facts.has_apt:
        yield (
            f"{facts.system or 'its distribution'} has no apt: use Debian or Ubuntu, or install pyswarm there by hand "
            "(`pyswarm setup` lists the packages) and run `pyswarm init` or `pyswarm join` on it"
        )
    if needs_install(facts, version):
        yield from _installation_problems(facts, version)
    if facts.member is None and (in_use := sorted(facts.listening.intersection(ports))):
        yield (
            f"another program listens on port {', '.join(map(str, in_use))}: stop it (`ss -ltnp` names it), or choose "
            "other ports with --listen-addr, --api-port, --etcd-client-port and --etcd-peer-port"
        )


def _installation_problems(facts: Facts, version: str) -> Iterator[str]:
    if facts.machine not in MACHINES:
        yield (
            f"pyswarm brings its Python only for {' and '.join(MACHINES)}, not for {facts.machine}: install it there "
            "with your own Python 3.15 and pip, and run this command again"
        )
    is_elsewhere = facts.program and not facts.program.startswith(_REPLACEABLE)
    if is_elsewhere and facts.broken:
        yield (
            f"{facts.program} does not run: install it again for {facts.system} in the same way (pip, pipx or uv), "
            "and run this command again. The node's state is kept"
        )
    elif is_elsewhere:
        yield (
            f"the server has pyswarm {facts.version or 'of an unknown version'} in {facts.program}, and this client "
            f"is {version}: upgrade or uninstall the server's"
        )
    for directory, size in facts.free.items():
        if size < MIN_FREE_BYTES:
            yield f"{directory} has {human.binary_size(size)} free, and needs {human.binary_size(MIN_FREE_BYTES)}"
