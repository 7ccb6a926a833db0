"""The decisions behind ssh:// addresses, and the client's independence from Linux."""

import os
import signal
import subprocess
import sys
import zipfile
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from cli.app import App
from cli.ssh import checks, firewall, provisioning, server
from cli.ssh.checks import Facts, Membership
from deployer.file_watch import PolledTree
from manager.sockets.engine import link_default_socket, unlink_default_socket
from pyswarm import __version__
from pyswarm.contexts import context_store, endpoint
from pyswarm.contexts.known_nodes import KnownNodes
from pyswarm.contexts.ssh import address, connection
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Invalid
from pyswarm.rules.containers.signals import signal_number
from pyswarm.self_update import own_wheel
from tests.unit.cli_manager import CliManager


@pytest.mark.parametrize(
    ("url", "arguments"),
    [
        ("ssh://server1", ["server1"]),
        ("ssh://ann@example.com@a.example:2222", ["-l", "ann@example.com", "-p", "2222", "a.example"]),
        ("ssh://root@[2001:db8::1]/run/x/pyswarm.sock", ["-l", "root", "2001:db8::1"]),
    ],
)
def test_an_address_becomes_the_arguments_of_ssh(url: str, arguments: list[str]) -> None:
    assert address.parse(url).arguments == arguments
    assert str(address.parse(url)) == url


@pytest.mark.parametrize(
    "url",
    ["server1", "ssh://", "ssh://-v", "ssh://-l@a", "ssh://a b", "ssh://a:0", "ssh://a:65536", "ssh://a/$x"],
)
def test_a_bad_address_is_refused(url: str) -> None:
    with pytest.raises(Invalid, match="invalid SSH address"):
        address.parse(url)


def test_a_password_in_an_address_is_refused_and_not_repeated() -> None:
    with pytest.raises(Invalid, match="cannot hold a password") as raised:
        address.parse("ssh://ann:hunter2@server1")
    assert "hunter2" not in str(raised.value)


def test_a_socket_directory_that_others_can_use_is_refused(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    monkeypatch.setattr(connection, "_MAX_DIRECTORY_LENGTH", 1000)
    connection.socket_directory().chmod(0o777)
    with pytest.raises(Invalid, match="not a private directory"):
        connection.socket_directory()


def test_the_manager_that_answered_last_is_tried_first() -> None:
    known = KnownNodes(managers=("ssh://c", "ssh://a", "ssh://d"), preferred="ssh://c")
    assert endpoint.ssh_candidates("ssh://a,b", known) == [Address(host) for host in "cabd"]


@pytest.mark.parametrize(
    ("addresses", "target"),
    [
        (["manager.invalid:2378"], "dns:///manager.invalid:2378"),
        (["10.0.0.1:2378", "10.0.0.2:1", "10.0.0.1:2378"], "ipv4:10.0.0.1:2378,10.0.0.2:1"),
        (["[::1]:2378", "10.0.0.2:2378"], "ipv6:[::1]:2378,[::ffff:10.0.0.2]:2378"),
    ],
)
def test_grpc_gets_all_addresses_in_one_target(addresses: list[str], target: str) -> None:
    assert endpoint.grpc_target(addresses) == target


def test_a_host_name_is_resolved_when_combined_with_learned_addresses() -> None:
    target = endpoint.grpc_target(["localhost:2378", "10.0.0.2:2378"])
    assert "127.0.0.1" in target and "10.0.0.2" in target


PROBED = """\
Welcome!
pyswarm-fact system debian 13
pyswarm-fact apt /usr/bin/apt-get
pyswarm-fact machine aarch64
pyswarm-fact free  9000000000 /opt
pyswarm-fact listening 00000000:0016 00000000000000000000000000000000:0050
pyswarm-fact firewall
pyswarm-fact unreachable 10.0.0.1:2377 Connection refused
"""
FRESH = checks.parse(PROBED.splitlines())


def test_facts_are_read_from_the_probe() -> None:
    assert (FRESH.system, FRESH.machine, FRESH.listening) == ("debian 13", "aarch64", {22, 80})
    assert FRESH.unreachable == {"10.0.0.1:2377": "Connection refused"}
    assert not list(checks.problems(FRESH, "1.0", [2377]))


@pytest.mark.parametrize(
    ("facts", "problem"),
    [
        (replace(FRESH, has_apt=False), "has no apt"),
        (replace(FRESH, machine="riscv64"), "not for riscv64"),
        (replace(FRESH, free={"/opt": 10**8}), "/opt has 95.37MiB free"),
        (replace(FRESH, listening=frozenset({2377})), "listens on port 2377"),
        (
            replace(FRESH, program="/root/.local/bin/pyswarm", broken=True),
            "install it again for debian 13",
        ),
        (replace(FRESH, program="/root/.local/bin/pyswarm", version="0.2.0"), "server has pyswarm 0.2.0"),
    ],
)
def test_each_check_names_its_problem(facts: Facts, problem: str) -> None:
    (found,) = checks.problems(facts, "1.0", [2377])
    assert problem in found


@pytest.mark.parametrize(
    ("facts", "command"),
    [
        (Facts(firewall="ufw"), "run there: ufw allow 80,443/tcp"),
        (
            Facts(firewall="firewalld", zones=("public",)),
            "&& firewall-cmd --permanent --zone=public --add-port=80/tcp --add-port=443/tcp",
        ),
    ],
)
def test_the_advice_opens_the_ports_of_domains(facts: Facts, command: str) -> None:
    assert command in "".join(firewall.advice(facts, "server1", opened=True))
    assert "443" not in "".join(firewall.advice(Facts(), "server1", opened=True))


def test_a_node_keeps_its_version_and_its_ports() -> None:
    installed = replace(FRESH, program="/opt/pyswarm/bin/pyswarm", version="0.2.0")
    assert checks.needs_install(installed, "1.0") and not checks.needs_install(installed, "0.2.0")
    node = replace(installed, member=Membership("c", "n", "manager"), listening=frozenset({2377}))
    assert not checks.needs_install(node, "1.0")
    assert not list(checks.problems(node, "1.0", [2377]))


def test_a_node_is_repaired_in_its_own_version() -> None:
    lines = ("broken yes", "program /usr/lib/pyswarm/bin/pyswarm", "version 0.3.0", "node {}")
    node = checks.parse([*PROBED.splitlines(), *(f"pyswarm-fact {line}" for line in lines)])
    assert checks.needs_install(node, "1.0") and checks.version_for(node, "1.0") == "0.3.0"
    assert not list(checks.problems(node, "1.0", [22]))


def test_firewall_rules_admit_only_the_given_sources_except_to_wireguard() -> None:
    sources = [IPv4Network("10.0.0.7")]
    assert [
        rule.add for rule in firewall.rules(Facts(firewall="ufw"), sources, firewall.ports([2377], 4789))
    ] == [
        f"ufw allow from 10.0.0.7 to any port {port} proto {protocol}"
        for port, protocol in ((2377, "tcp"), (2381, "tcp"), (4789, "tcp"), (4789, "udp"))
    ] + ["ufw allow 4790/udp"]
    assert not firewall.rules(Facts(firewall="ufw"), [], firewall.ports([2377], 4789))
    assert not list(firewall.rules(Facts(), sources, [firewall.Port(2377, "tcp")]))


def test_firewalld_gets_a_runtime_and_a_permanent_rule_in_every_zone_in_use() -> None:
    facts = checks.parse(["pyswarm-fact firewall firewalld", "pyswarm-fact zones internal public"])
    rule = """--add-rich-rule='rule family="ipv4" source address="10.0.0.7" port port="2377" protocol="tcp" accept'"""
    assert [
        each.add for each in firewall.rules(facts, [IPv4Network("10.0.0.7")], [firewall.Port(2377, "tcp")])
    ] == [
        f"firewall-cmd{scope} --zone={zone} {rule}"
        for zone in ("internal", "public")
        for scope in ("", " --permanent")
    ]


def test_the_firewall_is_detected_in_any_language() -> None:
    """ufw takes its language from $LANGUAGE, whatever $LC_ALL says."""
    script = Path(server.__file__).with_suffix(".sh")
    ufw = 'ufw() { [ -n "${LANGUAGE:-}" ] && echo "Status: Aktiv" || echo "Status: active"; }'
    command = ["env", "LANGUAGE=de", "bash", "-c", f'{ufw}; . "$0"; firewall', script]
    assert subprocess.check_output(command, text=True) == "ufw\n"


def request(*flags: str) -> provisioning.Request:
    return provisioning.Request(flags=flags, manager_ports=(), open_to=(), ask_password=str)


@pytest.mark.parametrize(
    ("flag", "added"),
    [
        ("--listen-addr=0.0.0.0:2387", ["--advertise-addr=203.0.113.1"]),
        ("--listen-addr=10.0.0.1:2387", ["--advertise-addr=10.0.0.1"]),
        ("--advertise-addr=eth1", []),
    ],
)
def test_a_new_manager_advertises_an_address_at_which_it_listens(flag: str, added: list[str]) -> None:
    reached = server.Server(Address("server1"), "root", "203.0.113.1")
    assert provisioning._advertised(reached, request(flag)) == added


@pytest.mark.parametrize(
    ("errors", "expected"),
    [
        (
            {"203.0.113.1": "Network is unreachable", "[2001:db8::1]": "Connection refused"},
            "[2001:db8::1]:2377 (Connection refused): open the port",
        ),
        (
            {"203.0.113.1": "no answer", "[2001:db8::1]": "no answer"},
            "203.0.113.1:2377 (no answer): open the port",
        ),
        ({"203.0.113.1": "No route to host"}, "open the port"),
        ({"203.0.113.1": "Network is unreachable"}, "no IPv4 route"),
        ({"[2001:db8::1]": "Cannot assign requested address"}, "no IPv6 route"),
    ],
)
def test_a_missing_route_to_a_manager_is_not_blamed_on_its_firewall(errors, expected) -> None:
    manager = [(f"{host}:2377", f"{host}:2378") for host in errors]
    unreachable = {f"{host}:{port}": error for host, error in errors.items() for port in (2377, 2378)}
    assert expected in provisioning._path_problems([manager], checks.Facts(unreachable=unreachable))[0]


def test_several_servers_cannot_get_the_same_address() -> None:
    with pytest.raises(Invalid, match="cannot be the address of several servers"):
        servers = [Address("a.invalid"), Address("b.invalid")]
        provisioning.add_nodes(App(), servers, "worker", request("--advertise-addr=10.0.0.2"))


def test_stray_and_damaged_files_do_not_break_the_other_contexts(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path))
    monkeypatch.delenv("PYSWARM_CONTEXT", raising=False)
    place = tmp_path / "contexts"
    (place / "prod").mkdir(parents=True)
    for name in (".DS_Store", "prod/cert.pem"):  # from macOS's Finder, and from an interrupted import
        (place / name).touch()
    assert context_store.names() == ["default"]
    context_store.create(context_store.Stored(context_store.Context("prod", "ssh://a"), b"", b"", b""))
    assert not context_store.has_certificate("prod")
    (place / "prod/meta.json").write_text("{")
    with pytest.raises(Invalid, match=r"meta\.json is damaged"):
        context_store.load("prod")
    context_store.remove("prod")
    assert context_store.names() == ["default"]


def test_a_checkout_is_packed_with_its_scripts_pins_and_requirements(tmp_path: Path) -> None:
    with zipfile.ZipFile(own_wheel.pack(tmp_path)) as wheel:
        assert wheel.getinfo("cli/machine/install-deps.sh").external_attr >> 16 & 0o100
        assert "pyswarm/bootstrap/aarch64.txt" in wheel.namelist()
        assert not any(name.startswith("tests/") for name in wheel.namelist())
        described = wheel.read(f"pyswarm-{__version__}.dist-info/METADATA").decode()
    requirements = own_wheel.checkout_project()["project"]["dependencies"]
    assert all(f"Requires-Dist: {each}\n" in described for each in requirements)


def test_an_installation_that_lacks_a_file_is_not_packed(tmp_path: Path, monkeypatch) -> None:
    (record := tmp_path / f"pyswarm-{__version__}.dist-info/RECORD").parent.mkdir()
    record.write_text("manager/main.py,,\n")
    monkeypatch.setattr(own_wheel, "_ROOT", tmp_path)
    with pytest.raises(Invalid, match=r"lacks .*manager/main\.py"):
        own_wheel.pack(tmp_path)


def test_dockers_default_socket_is_linked_only_if_it_is_free(tmp_path: Path) -> None:
    default, own = tmp_path / "docker.sock", tmp_path / "own.sock"
    link_default_socket(default, own)
    assert default.readlink() == own
    unlink_default_socket(default, own)
    assert not default.is_symlink()
    default.symlink_to("podman.sock")
    link_default_socket(default, own)
    unlink_default_socket(default, own)
    assert default.readlink() == Path("podman.sock")


_WITHOUT_LINUX = """
import importlib, os, select, signal, socket, sys
import click
MISSING = {
    os: "sched_getaffinity pidfd_open memfd_create eventfd splice pipe2 setns unshare getxattr setxattr listxattr "
        "copy_file_range fdatasync posix_fallocate posix_fadvise O_PATH O_TMPFILE O_DIRECT O_NOATIME getrandom",
    select: "epoll",
    signal: "SIGRTMIN SIGRTMAX SIGPWR SIGSTKFLT pidfd_send_signal",
    socket: "AF_NETLINK AF_PACKET SO_PEERCRED SO_MARK SOCK_CLOEXEC SOCK_NONBLOCK TCP_KEEPIDLE TCP_USER_TIMEOUT",
}
os.process_cpu_count = os.cpu_count  # as Python defines it where sched_getaffinity is missing
for module, names in MISSING.items():
    for name in names.split():
        vars(module).pop(name, None)
class Block:
    def find_spec(self, name, path=None, target=None):
        if name.startswith(("manager", "node_agent.", "ctypes")) and not name.startswith(ALLOWED):
            raise ImportError(f"{name} is only for nodes")
sys.meta_path.insert(0, Block())
from cli.main import cli, run
"""
_LIKE_MACOS = f"""
ALLOWED = ()
{_WITHOUT_LINUX}
def load(group):
    ctx = click.Context(group)
    for name in group.list_commands(ctx):
        if isinstance(command := group.get_command(ctx, name), click.Group):
            load(command)
load(cli)
for name in ("cli.ssh.provisioning", "pyswarm.contexts.ssh.tunnel", "cli.backups.over_ssh",
             "deployer.builds.submit", "web.app"):
    importlib.import_module(name)
host, file = sys.argv[1:]
sys.exit(run(["-H", host, "stack", "deploy", "-d", "-c", file, "shop"]) or run(["-H", host, "service", "ls"]))
"""


def test_the_client_needs_no_linux_only_or_node_modules(tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx}}")
    with CliManager(tmp_path):
        command = [
            sys.executable,
            "-c",
            _LIKE_MACOS,
            f"unix://{tmp_path}/pyswarm.sock",
            tmp_path / "compose.yml",
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "shop_web" in done.stdout


def test_a_plan_without_a_cluster_needs_no_linux_only_modules(tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx, volumes: ['.:/www:ro']}}")
    script = f"""
ALLOWED = ("manager",)  # the managers' dry run takes place in the client
{_WITHOUT_LINUX}
import types, pyswarm.host.listed_files
pyswarm.host.listed_files.sys = types.SimpleNamespace(platform="darwin")
sys.exit(run(sys.argv[1:]))
"""
    options = ["--state-dir", tmp_path, "--run-dir", tmp_path, "stack", "plan", "-p", "shop", tmp_path]
    environment = {**os.environ, "PYSWARM_CONFIG": str(tmp_path)}
    command = [sys.executable, "-c", script, *options]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "+ service shop_web" in done.stdout


def test_signals_have_the_numbers_of_linux() -> None:
    for name, number in signal.Signals.__members__.items():
        assert signal_number(name) == number


async def test_without_inotify_changes_are_found_by_scanning(tmp_path: Path) -> None:
    for name in ("kept", "edited", "deleted"):
        (tmp_path / name).write_text("old")
    tree = PolledTree([str(tmp_path)])
    (tmp_path / "edited").write_text("newer")
    (tmp_path / "deleted").rename(tmp_path / "created")
    assert await tree.batch() == {str(tmp_path / name) for name in ("edited", "deleted", "created")}
