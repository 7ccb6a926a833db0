"""Which agents may reboot their machine. The only `systemctl` on these tests' PATH is a script that records calls."""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from cli.machine import lab_reboot
from node_agent.commands.reboot import RebootCommands
from node_agent.power import LabPower, power_of
from pyswarm.api.node_commands import Reboot
from pyswarm.errors import Conflict, Invalid
from pyswarm.host import clones, daemons
from pyswarm.host.nodeconfig import NodeConfig

SYSTEMCTL = """#!/bin/sh
case "$*" in
    *MainPID*) echo "$AGENT_PID" ;;
    *UnitFileState*"$DISABLED_UNIT") echo disabled ;;
    *UnitFileState*) echo enabled ;;
    is-system-running) echo "$SYSTEM_STATE" ;;
    *) echo "$*" >> "$PATH/actions" ;;
esac
"""
THIS_BOOT = Reboot(boot_id="this")
CHECK = Reboot(dry=True)


@pytest.fixture(autouse=True)
def actions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Pretend that systemd runs this process as the agent. Returns the file that lists what systemd was told to do."""
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    (tmp_path / "actions").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("AGENT_PID", str(os.getpid()))
    monkeypatch.setenv("DISABLED_UNIT", "none")
    monkeypatch.setattr(daemons, "systemd_runs", lambda: True)
    monkeypatch.setattr(clones, "boot_id", lambda run: "this")
    return tmp_path / "actions"


@pytest.fixture
def server(tmp_path: Path) -> NodeConfig:
    state = str(tmp_path / "state")
    return NodeConfig(node_id="n", cluster_id="c", role="manager", state_dir=state, service_manager="systemd")


async def send(config: NodeConfig, request: Reboot) -> None:
    await RebootCommands(lambda: config).handlers()[Reboot](request, None)


@pytest.mark.parametrize(
    ("command", "system_state", "expected"),
    [
        (THIS_BOOT, "running", "reboot\n"),
        (THIS_BOOT, "stopping", ""),
        (Reboot(boot_id="previous"), "running", ""),
        (replace(THIS_BOOT, dry=True), "running", ""),
    ],
)
async def test_only_the_named_boot_ends_and_only_once(
    server, actions, monkeypatch, command, system_state, expected
):
    monkeypatch.setenv("SYSTEM_STATE", system_state)
    await send(server, command)
    assert actions.read_text() == expected


async def test_a_reboot_has_to_name_a_boot(server):
    with pytest.raises(Invalid, match="names no boot"):
        await send(server, Reboot())


@pytest.mark.parametrize("command", [THIS_BOOT, CHECK])
@pytest.mark.parametrize(
    ("settings", "systemd", "refusal"),
    [
        ({"service_manager": "supervisor"}, {}, "systemd does not run it"),
        ({"run_dir": "/var/tmp/test/run"}, {}, "only a node with the run directory /run/pyswarm"),
        ({}, {"AGENT_PID": "1"}, "does not run as pyswarm-agent"),
        ({}, {"DISABLED_UNIT": "pyswarm-agent.service"}, "systemctl enable pyswarm-agent"),
        ({}, {"DISABLED_UNIT": "pyswarm-manager.service"}, "systemctl enable pyswarm-manager"),
    ],
)
async def test_an_unsafe_reboot_is_refused(server, actions, monkeypatch, command, settings, systemd, refusal):
    for name, value in systemd.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(Conflict, match=refusal):
        await send(replace(server, **settings), command)
    assert actions.read_text() == ""


def test_a_lab_machine_is_known_by_its_namespace_whatever_its_settings_say(server, tmp_path):
    (tmp_path / "uts").symlink_to("/proc/self/ns/uts")
    assert isinstance(power_of(server), LabPower)


def test_a_lab_machine_is_rebooted_only_from_inside(tmp_path, monkeypatch):
    (tmp_path / "uts").touch()
    monkeypatch.setattr(sys, "argv", ["lab_reboot", str(tmp_path)])
    with pytest.raises(SystemExit, match="does not run on the lab machine"):
        lab_reboot.main()
