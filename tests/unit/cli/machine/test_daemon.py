"""What `init` decides before it changes the machine (addresses, ports, systemd units, flags), and the node's settings
file."""

import configparser
import json
import os
import shlex
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cli.machine import leaving
from node_admin import initializing
from node_admin.initializing import InitOptions
from pyswarm.errors import Conflict, Fatal, Invalid, NotFound
from pyswarm.host import daemons, nodeconfig
from pyswarm.host.nodeconfig import NodeConfig, Ports, write_private
from pyswarm.plumbing import hostport
from pyswarm.specs import ExternalCA
from tests.unit.cli.machine.sample_config import config


def nothing(*given: object, **named: object) -> None:
    """A no-op that replaces a step which would change the machine."""


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("10.0.0.1", "10.0.0.1", 0),
        ("10.0.0.1:2377", "10.0.0.1", 2377),
        ("eth0", "eth0", 0),
        ("eth0:99", "eth0", 99),
        ("[fd00::1]:2377", "fd00::1", 2377),
        ("fd00::1", "fd00::1", 0),
        (":2377", "", 2377),
    ],
)
def test_addresses_with_and_without_port(text: str, host: str, port: int) -> None:
    assert hostport.split(text) == (host, port)


@pytest.mark.parametrize("text", ["10.0.0.1:x", "10.0.0.1:0", "10.0.0.1:65536", "[::1]:-1"])
def test_invalid_ports_are_refused(text: str) -> None:
    with pytest.raises(Invalid, match="from 1 to 65535"):
        hostport.split(text)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("fe80::1", "one link only"),
        ("0.0.0.0", "not an address that other nodes"),
        ("224.0.0.1", "not an address that other nodes"),
        ("nowhere0", "neither an IP address nor an interface"),
    ],
)
@pytest.mark.needs("ip")
def test_unreachable_addresses_are_refused(text: str, words: str) -> None:
    with pytest.raises(Invalid, match=words):
        initializing.address_of(text)
    assert initializing.address_of("192.0.2.7") == "192.0.2.7"


def test_an_interface_stands_for_its_only_address(monkeypatch: pytest.MonkeyPatch) -> None:
    found = {"eth0": ["192.0.2.1"], "eth1": ["192.0.2.2", "192.0.2.3"]}
    monkeypatch.setattr(initializing, "interface_addresses", lambda: found)
    assert initializing.address_of("eth0") == "192.0.2.1"
    with pytest.raises(Invalid, match=r"several addresses \(192\.0\.2\.2, 192\.0\.2\.3\)"):
        initializing.address_of("eth1")
    with pytest.raises(Invalid, match="--advertise-addr"):
        initializing.default_address()
    found.clear()
    assert initializing.default_address() == "127.0.0.1"


def decided(**flags: Any) -> NodeConfig:
    return initializing._config(InitOptions(advertise_addr="192.0.2.1", **flags))  # pyright: ignore[reportPrivateUsage]


@pytest.mark.needs("ip")
def test_init_chooses_the_nodes_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(initializing, "is_local", "192.0.2.1".__eq__)
    made = decided()
    assert (made.listen_addr, made.data_path_addr, made.managers) == (
        "0.0.0.0",
        "192.0.2.1",
        ("192.0.2.1:2378",),
    )
    assert decided(listen_addr="127.0.0.1:99").ports.join == 99
    with pytest.raises(Invalid, match="differ from each other"):
        decided(ports=Ports(join=2378))
    with pytest.raises(Invalid, match="neither an IP address"):
        decided(listen_addr="nowhere0")


def test_a_port_in_use_is_named_before_anything_is_written() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        made = replace(decided(), listen_addr="127.0.0.1", ports=Ports(join=port))
        with pytest.raises(Conflict, match=rf"ports? {port}\b.* (is|are) in use"):
            initializing.check_ports(made)
    elsewhere = replace(made, listen_addr="192.0.2.77")
    with pytest.raises(Invalid, match="not an address of this machine"):
        initializing.check_ports(elsewhere)


def test_join_chooses_listen_addresses_and_ports_like_init() -> None:
    assert initializing.listening(0, "", Ports()) == ("0.0.0.0", Ports())
    assert initializing.listening(99, "", Ports()) == ("0.0.0.0", Ports(join=99))
    assert initializing.listening(99, "127.0.0.1:98", Ports(api=5)) == ("127.0.0.1", Ports(join=98, api=5))
    with pytest.raises(Invalid, match="differ from each other"):
        initializing.listening(2380, "", Ports())


def test_a_manager_that_cannot_reach_the_others_leaves_only_with_force(tmp_path: Path) -> None:
    nodeconfig.save(config(tmp_path))
    with pytest.raises(Conflict, match="use `--force` to leave anyway"):
        leaving.leave(tmp_path, tmp_path / "run", force=False)
    assert nodeconfig.load(tmp_path) == config(tmp_path)


def test_the_last_manager_waits_for_nobody_when_it_leaves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A manager that cannot reach the others prints the command to run on them."""
    for name in ("stop", "take_down"):
        monkeypatch.setattr(leaving, name, nothing)
    monkeypatch.setattr(leaving, "NOTIFY_TIMEOUT", 0.2)
    unreported: dict[tuple[str, ...], int] = {}
    for managers in ((), ("127.0.0.1:2378",), ("127.0.0.1:2378", "127.0.0.1:9")):
        tmp_path.mkdir(exist_ok=True)
        nodeconfig.save(config(tmp_path, managers=managers))
        unreported[managers] = len(leaving.leave(tmp_path, tmp_path / "run", force=True))
        assert not (tmp_path / "node.json").exists()
    assert list(unreported.values()) == [0, 0, 1]


def test_changing_one_setting_keeps_concurrent_changes_to_others(tmp_path: Path) -> None:
    config = NodeConfig(node_id="n1", cluster_id="c1", state_dir=str(tmp_path))
    nodeconfig.save(config)
    nodeconfig.save(replace(config, log_format="json"))  # by another process
    changed = nodeconfig.update(tmp_path, role="manager")
    assert (changed.role, changed.log_format) == ("manager", "json")
    assert nodeconfig.load(tmp_path) == changed
    changers = [
        threading.Thread(target=nodeconfig.update, args=(tmp_path,), kwargs={name: value})
        for name, value in (("role", "worker"), ("managers", ("a:1",)), ("runtime", "crun"))
    ]
    for changer in changers:
        changer.start()
    for changer in changers:
        changer.join()
    after = nodeconfig.load(tmp_path)
    assert (after.role, after.managers, after.runtime) == ("worker", ("a:1",), "crun")


@pytest.mark.parametrize("pool", ["10.0.0.1/8", "x", "10.0.0.0/28"])
def test_invalid_or_too_small_address_pools_are_refused(pool: str) -> None:
    with pytest.raises(Invalid, match="--default-addr-pool"):
        initializing._cluster_spec(InitOptions(default_addr_pool=(pool,)))  # pyright: ignore[reportPrivateUsage]


def test_settings_of_the_ca_go_into_the_clusters_spec() -> None:
    ca = ExternalCA(url="https://ca:8888/api/v1/cfssl/sign")
    spec = initializing._cluster_spec(InitOptions(autolock=True, external_cas=(ca,)))  # pyright: ignore[reportPrivateUsage]
    assert (spec.autolock, spec.external_cas) == (True, (ca,))


def test_a_failed_init_removes_what_it_created(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The steps that would change the machine are replaced by fakes; the files are real."""
    state = tmp_path / "state"
    monkeypatch.setattr(initializing, "check_machine", lambda: None)
    monkeypatch.setattr(initializing, "check_ports", nothing)
    monkeypatch.setattr(initializing.disk, "check_state_directory", nothing)
    monkeypatch.setattr(initializing.tmpfs, "ensure", nothing)
    monkeypatch.setattr(initializing.tmpfs, "remove", nothing)
    monkeypatch.setattr(initializing, "stop", nothing)
    monkeypatch.setattr(leaving, "take_down", nothing)

    def fails(config: NodeConfig) -> None:
        assert (state / "certs/node.key").exists()
        raise Fatal("no etcd")

    monkeypatch.setattr(initializing, "start", fails)
    options = InitOptions(advertise_addr="127.0.0.1", state_dir=state, run_dir=tmp_path / "run")
    with pytest.raises(Fatal, match="no etcd"):
        initializing.create_cluster(options)
    assert not state.exists()
    (state / "agent/volumes").mkdir(parents=True)
    with pytest.raises(Fatal, match="no etcd"):
        initializing.create_cluster(options)
    assert [p.name for p in state.rglob("*")] == ["agent", "volumes"], "existing data is kept"


# ---------------------------------------------------------------------------------------------- units


def unit(made: NodeConfig, name: str) -> configparser.ConfigParser:
    parser = configparser.ConfigParser(interpolation=None, strict=True, delimiters=("=",))
    parser.optionxform = str  # type: ignore[method-assign, assignment]
    parser.read_string(daemons.units(made)[name])
    return parser


def test_systemd_units_are_complete_and_a_worker_has_only_the_agents(tmp_path: Path) -> None:
    assert list(daemons.units(config(tmp_path))) == ["pyswarm-manager.service", "pyswarm-agent.service"]
    assert list(daemons.units(config(tmp_path, role="worker"))) == ["pyswarm-agent.service"]
    agent = unit(config(tmp_path), "pyswarm-agent.service")
    assert agent.sections() == ["Unit", "Service", "Install"]
    service = agent["Service"]
    assert service["Restart"] == "always"
    assert service["KillMode"] == "process", "containers outlive the agent"
    assert shlex.split(service["ExecStart"]) == [sys.executable, "-m", "node_agent.main", str(tmp_path)]
    assert shlex.split(service["ExecStartPre"])[-1] == str(tmp_path / "run")
    manager = unit(config(tmp_path), "pyswarm-manager.service")
    assert manager["Service"]["KillMode"] == "mixed", "etcd ends with its manager"


def test_paths_in_units_are_escaped_for_systemd() -> None:
    text = daemons.units(config(Path('/srv/a b/100%/$HOME/"x"')))["pyswarm-agent.service"]
    assert '"/srv/a b/100%%/$$HOME/\\"x\\""' in text


def test_the_daemons_start_after_the_disks_that_they_need() -> None:
    manager, agent = daemons.units(config(Path("/srv/a b/100%/$HOME"))).values()
    assert all('RequiresMountsFor="/srv/a b/100%%/$HOME"' in unit.splitlines() for unit in (manager, agent))
    assert any(line.startswith("After=") and "remote-fs.target" in line for line in agent.splitlines())


def test_systemd_itself_accepts_the_units(tmp_path: Path) -> None:
    if shutil.which("systemd-analyze") is None:
        assert not Path("/run/systemd/system").exists(), "install it with `apt-get install systemd`"
        pytest.skip("this machine has no systemd")
    paths: list[str] = []
    for name, text in daemons.units(config(tmp_path)).items():
        (tmp_path / name).write_text(text)
        paths.append(str(tmp_path / name))
    result = subprocess.run(
        ["systemd-analyze", "verify", *paths], capture_output=True, text=True, check=False
    )
    assert not any(name in result.stderr for name in ("pyswarm-manager", "pyswarm-agent")), result.stderr


# ---------------------------------------------------------------------------------------------- settings


def test_settings_load_unchanged_and_unknown_ones_are_ignored(tmp_path: Path) -> None:
    made = config(
        tmp_path, managers=("a:1", "b:2"), engine_labels={"disk": "ssd"}, generic_resources=("gpu=2",)
    )
    nodeconfig.save(made)
    assert nodeconfig.load(tmp_path) == made
    raw = json.loads((tmp_path / "node.json").read_text())
    raw["from_the_future"] = raw["ports"]["quic"] = 1
    (tmp_path / "node.json").write_text(json.dumps(raw))
    assert nodeconfig.load(tmp_path) == made


@pytest.mark.parametrize("text", ["", "{", "[]", "{}", '{"ports": 3}', '{"ports": {}, "node_id": 1, "x'])
def test_damaged_settings_are_reported_with_a_fix(tmp_path: Path, text: str) -> None:
    with pytest.raises(NotFound, match="not part of a cluster"):
        nodeconfig.load(tmp_path)
    (tmp_path / "node.json").write_text(text)
    with pytest.raises(Fatal, match="pyswarm leave --force"):
        nodeconfig.load(tmp_path)
    assert nodeconfig.log_format(tmp_path) == "text"


def test_a_private_file_is_written_atomically_with_owner_only_access(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "key"
    write_private(path, b"one")
    write_private(path, b"two")
    assert path.read_bytes() == b"two"
    assert path.stat().st_mode & 0o777 == 0o600

    def full(descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space"):
        write_private(path, b"three")
    assert path.read_bytes() == b"two"
    assert [p.name for p in tmp_path.iterdir()] == ["key"], "no temporary file is left"


def test_starting_creates_the_socket_group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Sequence[str]] = []
    monkeypatch.setattr(daemons, "SOCKET_GROUP", "no-such-group-here")
    monkeypatch.setattr("subprocess.run", lambda command, **_: calls.append(command))
    monkeypatch.setattr(daemons.supervisor, "ensure", nothing)
    daemons.start(config(tmp_path, service_manager="supervisor"))
    assert calls == [["groupadd", "--system", "no-such-group-here"]]
    monkeypatch.setattr(daemons, "SOCKET_GROUP", "root")
    daemons.start(config(tmp_path, service_manager="supervisor"))
    assert len(calls) == 1, "an existing group is not created again"
