"""Commands that change a machine find its node, and say what they endanger."""

import asyncio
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
from cli.consent import confirm_loss
from cli.machine import leaving
from cli.ssh import checks, provisioning, server
from manager.startup import voting
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Conflict, Removed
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


def test_a_removed_node_names_its_volumes_and_asks_before_a_purge(
    config, monkeypatch, declining_terminal, capsys
):
    data = config.state / "agent/volumes/db/_data"
    data.mkdir(parents=True)
    (data / "rows").write_text("1")
    monkeypatch.setattr(leaving, "_call_leader", AsyncMock(side_effect=Removed()))
    monkeypatch.setattr(leaving, "stop", Mock(side_effect=AssertionError("it left")))
    with pytest.raises(click.Abort):
        leaving.leave(
            config.state, config.run, force=False, purge=True, announce=partial(confirm_loss, force=False)
        )
    assert "deletes volume db (possibly the only copy)" in capsys.readouterr().err


def test_commands_find_the_running_nodes_state(config, monkeypatch):
    monkeypatch.delenv("PYSWARM_STATE_DIR", raising=False)
    monkeypatch.setattr("cli.app.DEFAULT_STATE_DIR", f"{config.run}/default")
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
    with pytest.raises(Conflict, match="was removed"):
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
