"""Real iptables with reject rules like those of Oracle Cloud's images, in namespaces of the test's own."""

import subprocess
import sys
from ipaddress import ip_network
from pathlib import Path

import pytest

from cli.ssh import checks, firewall

pytestmark = [pytest.mark.root, pytest.mark.needs("iptables")]

SAVED = """\
*filter
:INPUT ACCEPT [0:0]
-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
COMMIT
*nat
COMMIT
"""
_BOOT = """
mount -t overlay -o lowerdir=etc:/etc overlay /etc
mount --bind etc/iptables /etc/iptables
mount -t tmpfs tmpfs /run
iptables-restore /etc/iptables/rules.v4
work=$PWD undo=()
. "$0"
"""


def test_ports_are_opened_once_and_stay_open_after_a_boot(tmp_path: Path) -> None:
    def boot(script: str) -> list[str]:
        functions = Path(firewall.__file__).with_name("server.sh")
        command = ["unshare", "--net", "--mount", "bash", "-ec", _BOOT + script, functions]
        return subprocess.check_output(command, cwd=tmp_path, text=True).splitlines()

    saved = tmp_path / "etc/iptables/rules.v4"
    saved.parent.mkdir(parents=True)
    saved.write_text(SAVED)
    facts = checks.parse(boot("probe_firewall"))
    assert "--dports 80,443" in "".join(firewall.advice(facts, "server1", opened=True))
    rules = firewall.rules(facts, [ip_network("10.0.0.7")], firewall.ports([2377], 4789))
    (tmp_path / "firewall").write_text(
        "".join(f"{rule.check}\t{rule.add}\t{rule.delete}\n" for rule in rules)
    )

    show = "iptables -S INPUT"
    before = boot(show)
    assert (
        boot(f'open_firewall >&2; for command in "${{undo[@]}}"; do eval "$command"; done; {show}') == before
    )
    assert saved.read_text() == SAVED

    opened = boot(f"open_firewall >&2; open_firewall; {show}")
    assert opened[1:3] == [
        "-A INPUT -p udp -m udp --dport 4790 -j ACCEPT",
        "-A INPUT -s 10.0.0.7/32 -p udp -m udp --dport 4789 -j ACCEPT",
    ]
    assert len(opened) == len(before) + 5
    assert boot(show) == opened


@pytest.mark.parametrize(
    ("rule", "is_opened"),
    [
        ("-j REJECT --reject-with icmp-host-prohibited", True),
        ("-j DROP", True),
        ("-d 10.9.0.0/16 -j REJECT", False),
    ],
)
def test_containers_pass_only_a_forward_chain_that_refuses_everything(rule: str, is_opened: bool) -> None:
    allow = "from node_agent.network import firewalls, nft; firewalls.allow_link(nft.Nft(), 'uplink')"
    script = f'iptables -A FORWARD {rule}; "$0" -c "$1"; iptables -S FORWARD'
    listing = subprocess.check_output(
        ["unshare", "--net", "sh", "-ec", script, sys.executable, allow], text=True
    )
    accepted = ["-A FORWARD -o uplink -j ACCEPT", "-A FORWARD -i uplink -j ACCEPT"]
    assert listing.splitlines()[1:-1] == (accepted if is_opened else [])


_ORACLE_OUTPUT = """
iptables -N InstanceServices
iptables -A OUTPUT -d 169.254.0.0/16 -j InstanceServices
iptables -A InstanceServices -d 169.254.2.0/24 -p tcp -m owner --uid-owner 0 --dport 3260 -j ACCEPT
iptables -A InstanceServices -d 169.254.0.0/16 -p udp -j REJECT --reject-with icmp-port-unreachable
iptables -A InstanceServices -d 169.254.0.0/16 -p tcp -j REJECT --reject-with tcp-reset
"""
_LINK = """
ip link set lo up
ip link add uplink up type veth peer name peer
ip link set peer up
ip address add 169.254.77.1/24 dev uplink
ip route add 169.254.78.0/24 dev uplink
ip address add 192.0.2.1/32 dev lo
iptables -t nat -A OUTPUT -d 192.0.2.1 -j DNAT --to-destination 169.254.77.2
"""
_SEND = """
import socket, subprocess
from ipaddress import ip_network
from node_agent.network import firewalls, nft

def report():
    passed = []
    for name, address in ("proxy", "169.254.77.254"), ("port", "192.0.2.1"), ("other", "169.254.78.2"):
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            try:
                client.sendto(b"x", (address, 8080))
                passed.append(name)
            except PermissionError:
                pass
    print(*passed, subprocess.check_output(["iptables", "-S", "OUTPUT"]).count(b"uplink"))

rules = nft.Nft()
report()
for subnet in "169.254.78.0/24", "169.254.77.0/24", "169.254.77.0/24":
    firewalls.allow_output(rules, "uplink", ip_network(subnet))
report()
firewalls.leave(rules, "uplink")
report()
"""


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (_ORACLE_OUTPUT, ["0", "proxy port 1", "0"]),
        ("iptables -P OUTPUT DROP", ["0", "proxy port 1", "0"]),
        ("iptables -N O; iptables -A OUTPUT -j O; iptables -A O -j DROP", ["0", "proxy port 1", "0"]),
        ("iptables -A OUTPUT -d 10.9.0.0/16 -j REJECT", ["proxy port other 0"] * 3),
    ],
    ids=["oracle", "policy", "jump", "unrelated"],
)
def test_the_host_reaches_its_containers_through_an_output_chain(rules: str, expected: list[str]) -> None:
    command = ["unshare", "--net", "sh", "-ec", f'{_LINK}{rules}\n"$0" -c "$1"', sys.executable, _SEND]
    assert subprocess.check_output(command, text=True).splitlines() == expected


def _run_script(script: str) -> list[str]:
    call = 'call() { "$0" -c "from node_agent.network.firewalls import *\n$1"; }\n'
    command = ["unshare", "--net", "sh", "-ec", call + script, sys.executable]
    return subprocess.check_output(command, text=True).splitlines()


@pytest.mark.parametrize("last", ["", "DROP", "LOGDROP", "ufw-after-logging-forward"])
def test_the_exception_moves_between_explicit_denials_and_the_default_refusal(last: str) -> None:
    refusal = [f"-A FORWARD -j {last}"] if last else []
    listing = _run_script(f"""
        iptables -N ufw-after-logging-forward; iptables -N LOGDROP; iptables -A LOGDROP -j DROP
        iptables -P FORWARD DROP; iptables -A ufw-after-logging-forward -m limit --limit 3/min -j LOG
        iptables -A FORWARD -o a-up -j ACCEPT; iptables -A FORWARD -i a-up -j ACCEPT
        iptables -A FORWARD -s 192.0.2.1 -j DROP
        {"".join(f"iptables {rule}" for rule in refusal)}
        call "for link in 'a-up', 'b-up', 'a-up': allow_link(nft.Nft(), link)"
        iptables -S FORWARD""")
    accepted = [f"-A FORWARD -{side} {agent}-up -j ACCEPT" for agent in "ab" for side in "oi"]
    assert listing[1:] == ["-A FORWARD -s 192.0.2.1/32 -j DROP", *accepted, *refusal]


@pytest.mark.parametrize(
    "layout",
    [
        "-P FORWARD DROP;-A FORWARD -j FW;-A FW -s 192.0.2.1/32 -j DROP;+FW;-A FW -j DROP",
        "-P FORWARD DROP;-A FORWARD -j FW;-A FORWARD -s 192.0.2.1/32 -j DROP;+FORWARD;-A FW -j LOG",
        "+FORWARD;-A FORWARD -j FW;-A FW -p tcp -j REJECT --reject-with tcp-reset;-A FW -j DROP",
        "-A FORWARD -j DOCKER-USER;-A DOCKER-USER -j DROP",
    ],
)
def test_exceptions_stand_only_before_default_refusals(layout: str) -> None:
    """`+CHAIN` marks where an exception belongs."""
    rules = layout.split(";")
    listing = _run_script(f"""
        iptables -N FW; iptables -N DOCKER-USER; iptables -A FORWARD -o a-up -j ACCEPT
        {";".join(f"iptables {rule}" for rule in rules if rule[0] == "-")}
        call "for _ in 1, 2: allow_link(nft.Nft(), 'a-up'); assert not find_blocking()"
        iptables -S | sed -E '/^-N|^-P.*ACCEPT|-i a-up/d; s/-A (.*) -o a-up.*/+\\1/'""")
    assert listing == rules


_ROUTER = """
mount -t tmpfs tmpfs /run
echo 1 > /proc/sys/net/ipv4/ip_forward
connect() {
    ip netns add $1; ip link add $1 up type veth peer name eth0 netns $1; ip address add $2.1/24 dev $1
    for host in 2 3; do ip -n $1 address add $2.$host/24 dev eth0; done
    ip -n $1 link set eth0 up; ip -n $1 route add default via $2.1
}
connect lan 192.0.2; connect a-up 198.51.100
iptables -N L; iptables -N log-drop; iptables -A log-drop -j DROP; iptables -P FORWARD DROP
"""
_CONNECT = """
import errno, socket
from pathlib import Path
from node_agent.network import firewalls, namespaces, nft

def connect():
    for name, source in ("banned", "192.0.2.2"), ("served", "192.0.2.3"):
        with socket.socket() as client:
            client.bind((source, 0))
            client.settimeout(0.3)
            if client.connect_ex(("198.51.100.2", 80)) == errno.ECONNREFUSED:  # the server has answered
                print(name)

for _ in 1, 2:
    firewalls.allow_link(nft.Nft(), "a-up")
namespaces.run_in(Path("/run/netns/lan"), connect)
print("diagnosed" if firewalls.find_blocking() else "")
"""


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("FORWARD BAN log-drop", "served"),
        ("ip saddr 192.0.2.2 log drop", "served"),
        ('ip saddr 192.0.2.2 drop comment "policy drop"', "served"),
        ('FORWARD BAN DROP;log prefix "no " flags all drop', "served"),
        ("FORWARD BAN DROP;ct state { new, invalid } drop", "served"),
        ("FORWARD BAN DROP;FORWARD -m conntrack --ctstate NEW,INVALID -j DROP", "served"),
        ("FORWARD BAN DROP;FORWARD -m comment --comment last -j log-drop", "served"),
        ("FORWARD -m conntrack --ctstate NEW BAN DROP", "served"),
        ("FORWARD BAN L;FORWARD -j L;L -p udp --dport 137 -j DROP;L -j LOG;L -j DROP", "served"),
        ("FORWARD -j L;L ! BAN RETURN;L -j DROP", "served"),
        ("FORWARD -s 192.0.2.9 -j L;FORWARD -j L;L BAN DROP;L -j DROP", "diagnosed"),
    ],
)
def test_an_exception_lifts_no_ban(rules: str, expected: str) -> None:
    """Rules that begin with a chain's name are for iptables, and the others for nft."""
    commands = [
        f"iptables -A {rule}" if rule[0].isupper() else f"nft 'add rule ip filter FORWARD {rule}'"
        for rule in rules.replace("BAN", "-s 192.0.2.2 -j").split(";")
    ]
    script = "\n".join([_ROUTER, *commands, '"$0" -c "$1"'])
    command = ["unshare", "--net", "--mount", "sh", "-ec", script, sys.executable, _CONNECT]
    assert subprocess.check_output(command, text=True).split() == [expected]


_CHANGE_PORTS = """
import socket
from node_agent.network import conntrack_cleanup as cleanup, fabric
from node_agent.network.plan.rules import Ruleset
"""


def test_ipv6_flows_end_when_a_port_becomes_proxied() -> None:
    assert _run_script(f"""
ip link set lo up; ip6tables -A OUTPUT -m conntrack --ctstate NEW
call "{_CHANGE_PORTS}
host, stale = cleanup.TrackedConnections(), cleanup.StaleConnections()
socket.socket(socket.AF_INET6, socket.SOCK_DGRAM).sendto(b'x', ('::1', 53))
direct = fabric.PortPlan(host6=Ruleset(elements=dict(ports={{'udp . 53': 'fd00::2 . 53'}})))
for old in cleanup.Plans(), cleanup.Plans(ports=direct):
    stale.note(old, cleanup.Plans())
    stale.flush(host, host)
    print(len(host.table.connections([socket.IPPROTO_UDP], socket.AF_INET6)))"
""") == ["1", "0"]


_DROP_ALIAS = """
from pathlib import Path
from node_agent.network import fabric

node = fabric.Fabric(Path("network").absolute(), node_id="a", addr="192.0.2.1", port=4789, prefix="a")
node.open()
alias = node.node.bound_address(1) + "/32"
for aliases in [alias], []:
    node.change({}, fabric.PortPlan(aliases=frozenset(aliases)), {})
    node.repair({})
assert alias in [cidr for _, cidr in fabric.read_actual(node._open_handles.route).addresses]
"""


def test_an_alias_stays_for_its_open_connections(tmp_path: Path) -> None:
    subprocess.run(
        ["unshare", "--net", "--mount", sys.executable, "-c", _DROP_ALIAS], cwd=tmp_path, check=True
    )


def test_firewalls_without_an_exception_are_named() -> None:
    assert _run_script("""
        iptables -P FORWARD DROP; iptables-legacy -P FORWARD DROP
        nft 'table inet own { chain through { type filter hook forward priority 0; log prefix "no " drop; }; }'
        call "allow_link(nft.Nft(), 'a-up'); print(*find_blocking(), sep=', ')"
    """) == ["nftables chain inet own through, iptables-legacy"]


def test_a_restored_output_exception_is_not_added_again() -> None:
    assert _run_script("""
        allow="allow_output(nft.Nft(), 'a-up', IPv4Network('192.0.2.0/24'))"
        iptables -P OUTPUT DROP; call "$allow"; iptables-save | iptables-restore; call "$allow"
        iptables -S OUTPUT | grep -c a-up""") == ["1"]


_FLUSH_DURING_REPAIR = """
from pathlib import Path
from unittest.mock import patch
from node_agent.network import fabric, nft

node = fabric.Fabric(Path("network").absolute(), node_id="a", addr="192.0.2.1", port=4789, prefix="a")
node.open()
node.change({}, fabric.PortPlan(), {})
with patch.object(fabric.HostSide, "write", lambda *_: nft.Nft().run("flush ruleset")):
    node.repair({})
    node.repair({})
assert "nftables rules of the host" in node.repair({})
"""


def test_missing_rules_are_never_taken_as_correct(tmp_path: Path) -> None:
    command = ["unshare", "--net", "--mount", sys.executable, "-c", _FLUSH_DURING_REPAIR]
    subprocess.run(command, cwd=tmp_path, check=True)


_DOCKER_USER = """
apply() {
    "$0" -c "from node_agent.network import firewalls, nft; firewalls.$1"
    iptables -S FORWARD | tail -n +2; echo
}
jump='apply_docker_user(nft.Nft(), "uplink")'
apply "$jump"
iptables -N DOCKER-USER; apply "$jump" > /dev/null; apply "$jump"
iptables -A FORWARD -j DOCKER-USER; apply "$jump"
iptables -D FORWARD -j DOCKER-USER; apply "$jump" > /dev/null; apply 'leave(nft.Nft(), "uplink")'
"""


def test_containers_pass_docker_user_once_while_that_chain_exists() -> None:
    output = subprocess.check_output(
        ["unshare", "--net", "sh", "-ec", _DOCKER_USER, sys.executable], text=True
    )
    ours = "-A FORWARD -i uplink -j DOCKER-USER\n-A FORWARD -o uplink -j DOCKER-USER\n"
    assert output == f"\n{ours}\n-A FORWARD -j DOCKER-USER\n\n\n"


@pytest.mark.parametrize(
    ("command", "firewall"),
    [
        ("iptables -N ufw-before-input", ""),
        ("iptables -N ufw-user-input", "ufw"),
        ("nft 'table inet firewalld { chain filter_INPUT { }; }'", "firewalld"),
    ],
)
def test_an_active_firewall_is_recognized_by_its_chains(command: str, firewall: str) -> None:
    find = "from node_agent.network import firewalls, nft; print(firewalls.find_active(nft.Nft()))"
    script = f'{command}; "$0" -c "$1"'
    output = subprocess.check_output(
        ["unshare", "--net", "sh", "-ec", script, sys.executable, find], text=True
    )
    assert output.strip() == firewall
