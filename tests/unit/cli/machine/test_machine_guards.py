"""Commands that change a machine find its node, and say what they endanger."""

import asyncio
import json
import socket
import subprocess
import sys
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, Mock

import click
import pytest

from cli import main
from cli.app import App
from cli.machine import leaving, volume_guard
from cli.ssh import checks, provisioning, server
from manager.startup import voting
from pyswarm.api import HeldImagesResponse, HeldVolume, HeldVolumesResponse
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Conflict, Removed, Unavailable, Unconfirmed
from pyswarm.host import nodeconfig


@pytest.fixture
def config(tmp_path):
    config = nodeconfig.NodeConfig(
        node_id="n", cluster_id="c", role="worker", state_dir=f"{tmp_path}/data", run_dir=str(tmp_path)
    )
    config.state.mkdir()
    nodeconfig.save(config)
    nodeconfig.keep_copy(config)
    return config


@pytest.fixture
def declining_terminal(monkeypatch):
    monkeypatch.setattr(sys, "stdin", Mock(isatty=lambda: True))
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda prompt: "n")


@pytest.mark.parametrize("name", ["join", "api"])
async def test_a_promoted_node_does_not_join_raft_while_its_port_is_taken(config, monkeypatch, caplog, name):
    join = AsyncMock(side_effect=asyncio.CancelledError)
    monkeypatch.setattr(voting.joining, "join", join)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        ports = nodeconfig.Ports(**{"join": 0, "api": 0, name: port})
        config = replace(config, listen_addr="127.0.0.1", managers=("127.0.0.1:1",), ports=ports)
        nodeconfig.save(config)
        task = asyncio.create_task(voting.joined(config))
        await asyncio.sleep(0)
        join.assert_not_called()
        assert str(port) in caplog.text
    await asyncio.wait([task])
    join.assert_called_once()


class Left(Exception):
    """`leave` has passed its checks."""


def store_file(config, name, text):
    (file := config.state / "agent" / name).parent.mkdir(parents=True)
    file.write_text(text)


@pytest.fixture
def leave(config, monkeypatch):
    monkeypatch.setattr(volume_guard, "FIRST_ANSWER_TIMEOUT", 0)
    monkeypatch.setattr(leaving, "stop", Mock(side_effect=Left))
    monkeypatch.setattr(leaving.tmpfs, "remove", Mock(side_effect=Left))
    return partial(leaving.leave, config.state, config.run, force=False, purge=True)


@pytest.mark.parametrize("situation", ["no leader", "removed", "replica", "clone", "has left"])
def test_a_purge_needs_force_unless_the_leader_can_spare_the_volumes(config, leave, monkeypatch, situation):
    store_file(config, "volumes/db/_data/rows", "1")
    held = HeldVolumesResponse(volumes=(HeldVolume(name="db", title="volume db", replica_on="n2"),))
    error = {"no leader": Unavailable("no leader"), "removed": Removed()}.get(situation)
    monkeypatch.setattr(leaving, "_call_leader", AsyncMock(side_effect=error, return_value=held))
    monkeypatch.setattr(leaving.clones, "is_clone", lambda _: situation == "clone")
    if situation == "has left":
        (config.state / "node.json").unlink()
        monkeypatch.setattr(nodeconfig, "find_state", lambda _: None)
    with pytest.raises(Unconfirmed, match=r"deletes volume db \(possibly the only copy\)\n.*add `--force`"):
        leave()
    with pytest.raises(Left):
        leave(force=True)
    if situation != "has left":
        with pytest.raises(Left):
            leave(purge=False)


@pytest.mark.parametrize(
    ("answer", "images", "outcome"),
    [
        (Unavailable("no leader"), [{"id": "1" * 64}], Conflict),
        (HeldImagesResponse(staying=("app:1",)), [{"id": "1" * 64}], Conflict),
        (HeldImagesResponse(), [{"id": "1" * 64}], Left),
        (Removed(), [{"id": "1" * 64}], Left),
        (Unavailable("no leader"), [], Left),
    ],
)
def test_a_purge_needs_force_unless_the_leader_can_spare_the_images(
    config, leave, monkeypatch, answer, images, outcome
):
    store_file(config, "images/overlay-images/images.json", json.dumps(images))
    monkeypatch.setattr(leaving, "_call_leader", AsyncMock(side_effect=[answer]))
    with pytest.raises(outcome):
        leave()


def test_commands_find_the_running_nodes_state(config, monkeypatch):
    monkeypatch.delenv("PYSWARM_STATE_DIR", raising=False)
    monkeypatch.setattr("cli.main.DEFAULT_STATE_DIR", f"{config.run}/default")
    app = App()
    main.run(["--run-dir", config.run_dir, "leave", "--help"], app)
    assert app.state_dir == config.state


def test_a_purge_of_another_directory_spares_the_running_node(config):
    with pytest.raises(Conflict, match=config.state_dir):
        leaving.leave(config.run / "other", config.run, force=True, purge=True)


def test_a_removed_manager_is_told_so(config):
    nodeconfig.save(replace(config, role="manager"))
    nodeconfig.record_registration_problem(
        config, nodeconfig.RegistrationProblem("was removed", lasting=True)
    )
    with pytest.raises(Unconfirmed, match="was removed"):
        leaving.leave(config.state, config.run, force=False)


def test_a_servers_warnings_reach_the_client_without_its_tokens(tmp_path):
    script = server.server_script() + b"work=$1; relay_warnings sh -c 'echo token; echo careful >&2'"
    assert subprocess.check_output(["bash", "-s", tmp_path], input=script) == b"pyswarm-step careful\n"


def test_a_recovery_over_ssh_asks_first(monkeypatch, declining_terminal):
    facts = checks.Facts(member=Mock(role="manager"))
    monkeypatch.setattr(provisioning, "_examine", lambda *_: (None, facts))
    monkeypatch.setattr(checks, "problems", lambda *_: [])
    monkeypatch.setattr(provisioning, "_provision", Mock(side_effect=AssertionError("it did not ask")))
    request = provisioning.Request(
        flags=["--force-new-cluster"], manager_ports=(), open_to=(), ask_password=str
    )
    with pytest.raises(click.Abort):
        provisioning.init(App(), Address("a.invalid"), request, context="", data_path_port=4789)
