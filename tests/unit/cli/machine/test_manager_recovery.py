"""`init --force-new-cluster` checks before it changes anything, and no recovery outlives its command."""

import io
import shutil
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from cli.machine.init import init, recover
from manager.keys.lock import Vault, as_text
from manager.keys.sealer import KEY_BYTES, Sealer
from manager.startup import recovery
from manager.startup.bootstrap import NEW_ROOT, is_first
from node_admin import initializing, restoring
from node_admin.initializing import InitOptions, InitResult
from pyswarm.errors import Conflict, Invalid, PermissionDenied, Unavailable
from pyswarm.host import daemons, nodeconfig
from pyswarm.host.nodeconfig import FORCE_NEW_CLUSTER, NodeConfig
from pyswarm.transport import pki


def config(state: Path, role: str = "manager", **more) -> NodeConfig:
    return NodeConfig(
        node_id="n1", cluster_id="c1", role=role, state_dir=str(state), run_dir=str(state / "run"), **more
    )


@pytest.fixture
def done(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Records that the daemons are stopped or started, instead of running them."""
    steps: list[str] = []

    def start(config: NodeConfig) -> None:
        steps.append("start with a request" if (config.state / FORCE_NEW_CLUSTER).exists() else "start")

    monkeypatch.setattr(daemons, "start", start)
    monkeypatch.setattr(daemons, "stop", lambda _: steps.append("stop"))
    monkeypatch.setattr("pyswarm.host.tmpfs.ensure", lambda run: run.mkdir(exist_ok=True))
    monkeypatch.setattr(initializing, "check_machine", lambda: None)
    monkeypatch.setattr(initializing, "wait_ready", Mock(return_value=InitResult("n1", "", "", "")))
    return steps


def write_manager(state: Path, issued_at: float) -> pki.KeyPair:
    """Write a manager's settings and certificates, and return its key pair."""
    for part in ("manager", "certs"):
        (state / part).mkdir()
    root = pki.create_root(issued_at)
    pair = pki.issue(root, pki.Subject("n1", "manager", "c1"), issued_at)
    for file, data in (("ca.pem", root.cert), ("node.pem", pair.cert), ("node.key", pair.key)):
        (state / "certs" / file).write_bytes(data)
    nodeconfig.save(config(state, advertise_addr="192.0.2.1"))
    return pair


@pytest.mark.usefixtures("done")
def test_repeating_an_interrupted_force_new_cluster_keeps_a_valid_root(tmp_path: Path) -> None:
    """A new root would force every other node to join again."""
    pair = write_manager(tmp_path, time.time())
    options = InitOptions(state_dir=tmp_path, force_new_cluster=True)
    init(options)
    assert not recover(options).root_replaced
    assert (tmp_path / "certs/node.pem").read_bytes() == pair.cert


@pytest.mark.usefixtures("done")
def test_a_new_root_whose_key_was_lost_in_a_reboot_is_replaced_again(tmp_path: Path) -> None:
    write_manager(tmp_path, time.time() - 365 * 24 * 3600)
    options = InitOptions(state_dir=tmp_path)
    assert recover(options).root_replaced
    shutil.rmtree(tmp_path / "run")
    assert recover(options).root_replaced
    assert (tmp_path / "run" / NEW_ROOT).read_bytes().startswith((tmp_path / "certs/ca.pem").read_bytes())


def test_force_new_cluster_is_for_managers_and_keeps_their_address(tmp_path: Path, done: list[str]) -> None:
    options = InitOptions(state_dir=tmp_path)
    pair = write_manager(tmp_path, time.time())
    nodeconfig.save(config(tmp_path, role="worker"))
    with pytest.raises(Conflict, match="is a worker"):
        recover(options)
    nodeconfig.save(config(tmp_path, advertise_addr="192.0.2.1"))
    with pytest.raises(Invalid, match="cannot change this manager's advertised address"):
        recover(replace(options, advertise_addr="192.0.2.2"))
    assert done == []
    assert not recover(options).root_replaced
    assert done == ["stop", "start with a request"]
    assert (tmp_path / "certs/node.pem").read_bytes() == pair.cert


@pytest.mark.parametrize("given", ["", as_text(b"x" * KEY_BYTES)], ids=["none", "wrong"])
def test_without_the_unlock_key_the_manager_keeps_running(tmp_path, done, monkeypatch, given) -> None:
    write_manager(tmp_path, time.time())
    (tmp_path / "run").mkdir()
    Vault(tmp_path, tmp_path / "run").follow(Sealer(b"s" * KEY_BYTES), as_text(b"k" * KEY_BYTES))
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(given.encode())))
    with pytest.raises((Invalid, PermissionDenied), match="key"):
        recover(InitOptions(state_dir=tmp_path))
    assert done == []


def test_a_quorum_is_overruled_only_by_one_of_its_members(tmp_path, done, monkeypatch, capsys) -> None:
    write_manager(tmp_path, time.time())
    others = {"192.0.2.2:2378": 7}
    monkeypatch.setattr(restoring, "_leaders", AsyncMock(side_effect=[(0, others), (7, others)]))
    with pytest.raises(Conflict, match="has a quorum"):
        recover(InitOptions(state_dir=tmp_path))
    assert done == []
    recover(InitOptions(state_dir=tmp_path))
    assert "need no recovery" in capsys.readouterr().err


@pytest.mark.usefixtures("done")
def test_a_failed_command_withdraws_its_request(tmp_path) -> None:
    write_manager(tmp_path, time.time())
    initializing.wait_ready.side_effect = Unavailable("not ready")
    with pytest.raises(Unavailable):
        recover(InitOptions(state_dir=tmp_path))
    assert not (tmp_path / FORCE_NEW_CLUSTER).exists()


COMMAND = """
import pathlib, sys
from manager.startup import recovery
from pyswarm.host import nodeconfig
with recovery.requesting(nodeconfig.load(pathlib.Path(sys.argv[1])), recovery.RESTORE, b"records"):
    print(flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("killed", [False, True])
def test_a_request_counts_only_while_its_command_lives(tmp_path, killed) -> None:
    write_manager(tmp_path, time.time())
    arguments = [sys.executable, "-c", COMMAND, tmp_path]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as command:
        assert command.stdout.readline()
        if killed:
            command.kill()
            command.wait()
        recovery.begin_restore(config(tmp_path))
        assert is_first(tmp_path) != killed
        assert not (tmp_path / recovery.RESTORE).exists()


@pytest.mark.usefixtures("done")
def test_a_recovery_names_the_flags_that_it_ignores(tmp_path: Path, capsys) -> None:
    write_manager(tmp_path, time.time())
    init(InitOptions(state_dir=tmp_path, force_new_cluster=True, autolock=True), ["--autolock"])
    assert "not applying --autolock" in capsys.readouterr().err
