"""The firewall rules that nodes need between each other, as commands for ufw, firewalld and iptables. Does no I/O."""

import itertools
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network

from cli.ssh.checks import Facts
from pyswarm.rules.domains.syntax import UI_LINK_PORT

Network = IPv4Network | IPv6Network
_ANYWHERE = (IPv4Network("0.0.0.0/0"), IPv6Network("::/0"))


@dataclass(frozen=True, slots=True)
class Port:
    number: int
    protocol: str
    from_anywhere: bool = False

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


@dataclass(frozen=True, slots=True)
class Rule:
    """The shell commands that check for, add and delete one firewall rule."""

    check: str
    """Succeeds if the rule exists."""
    add: str
    delete: str


def ports(manager_ports: Sequence[int], data_path_port: int) -> list[Port]:
    """Return the ports that other nodes connect to. Workers open the managers' ports too, so that they can be promoted.

    WireGuard's port is open to all addresses: a node behind NAT has no fixed one, and WireGuard answers only its peers.
    """
    tcp = (Port(number, "tcp") for number in (*manager_ports, UI_LINK_PORT, data_path_port))
    return [*tcp, Port(data_path_port, "udp"), Port(data_path_port + 1, "udp", from_anywhere=True)]


def rules(facts: Facts, sources: Sequence[Network], needed: Sequence[Port]) -> list[Rule]:
    """Return the rules that let the source networks reach the needed ports of a server; none without sources."""
    if not facts.firewall or not sources:
        return []
    rules_for = {"ufw": _ufw, "firewalld": _firewalld, "iptables": _iptables}[facts.firewall]
    pairs = ((source, port) for port in needed for source in (_ANYWHERE if port.from_anywhere else sources))
    return [*dict.fromkeys(rule for source, port in pairs for rule in rules_for(facts, source, port))]


def _name(source: Network) -> str:
    return str(source.network_address if source.num_addresses == 1 else source)


def _ufw(facts: Facts, source: Network, port: Port) -> Iterator[Rule]:
    rule = f"allow from {_name(source)} to any port {port.number} proto {port.protocol}"
    if port.from_anywhere:
        rule = f"allow {port}"  # as `ufw show added` prints it
    yield Rule(f"ufw show added | grep -qF 'ufw {rule}'", f"ufw {rule}", f"ufw delete {rule}")


def _firewalld(facts: Facts, source: Network, port: Port) -> Iterator[Rule]:
    rich = (
        f'rule family="ipv{source.version}" source address="{_name(source)}" '
        f'port port="{port.number}" protocol="{port.protocol}" accept'
    )
    # The zone of a packet depends on its source and its interface, so every zone in use gets the rule.
    for zone, scope in itertools.product(facts.zones, ("", " --permanent")):
        command = f"firewall-cmd{scope} --zone={shlex.quote(zone)}"
        yield Rule(
            *(f"{command} --{verb}-rich-rule={shlex.quote(rich)}" for verb in ("query", "add", "remove"))
        )


def _iptables(facts: Facts, source: Network, port: Port) -> Iterator[Rule]:
    """Yield the running rule, and its line in the file that netfilter-persistent loads at boot.

    `netfilter-persistent save` would also save the temporary rules of other programs, such as fail2ban.
    """
    program = "iptables" if source.version == 4 else "ip6tables"
    if program not in facts.iptables:
        return
    origin = "" if source in _ANYWHERE else f" -s {source}"
    rule = f"INPUT{origin} -p {port.protocol} -m {port.protocol} --dport {port.number} -j ACCEPT"
    yield Rule(*(f"{program} -w {flag} {rule}" for flag in ("-C", "-I", "-D")))
    if facts.iptables[program]:
        file, edit = shlex.quote(facts.iptables[program]), "sed -i --follow-symlinks"
        yield Rule(
            f"grep -qx -e '-[AI] {rule}' {file}",
            rf"{edit} '/^\*filter/,/^COMMIT/ s|^COMMIT|-I {rule}\n&|' {file} && sync {file}",
            rf"{edit} '\|^-I {rule}$|d' {file}",
        )


def advice(facts: Facts, host: str, *, opened: bool) -> Iterator[str]:
    """Yield what the user must know about a server's firewall. `opened` says whether --open-firewall was given."""
    if opened and not facts.firewall:
        yield f"{host} has no active ufw, firewalld or iptables firewall, so no rules were added there."
    if facts.firewall and not opened:
        yield (
            f"warning: {facts.firewall} is active on {host}. To add these rules, run this command with "
            "--open-firewall and the nodes' network, such as 10.0.0.0/24"
        )
    if command := _open_web_ports(facts):
        yield f"{facts.firewall} on {host} also filters ports 80 and 443. To serve domains, run there: {command}"
    for program, file in facts.iptables.items():
        if opened and not file:
            yield f"warning: the new {program} rules on {host} last until its next boot: add them to your saved rules"
        yield (
            f"{program}'s INPUT chain on {host} refuses connections by default. To serve domains, run there: "
            f"{program} -I INPUT -p tcp -m multiport --dports 80,443 -j ACCEPT"
            + (" && netfilter-persistent save" if file else "")
        )


def _open_web_ports(facts: Facts) -> str:
    """Return the command that opens the proxy's ports in ufw or firewalld; "" for other firewalls."""
    if facts.firewall == "ufw":
        return "ufw allow 80,443/tcp"
    return " && ".join(
        f"firewall-cmd{scope} --zone={shlex.quote(zone)} --add-port=80/tcp --add-port=443/tcp"
        for zone, scope in itertools.product(facts.zones, ("", " --permanent"))
    )
