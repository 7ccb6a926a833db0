"""Which agents may reboot their machine. `systemctl` and `busctl` on these tests' PATH are scripts."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from cli.machine import lab_reboot
from node_agent import reboot_blockers
from node_agent.commands.reboot import RebootCommands
from node_agent.power import LabPower, power_of
from pyswarm.api.node_commands import Reboot
from pyswarm.errors import Busy, Conflict, Fatal, Invalid
from pyswarm.host import clones, daemons
from pyswarm.host.nodeconfig import NodeConfig

SYSTEMCTL = """#!/bin/sh
case "$*" in
    *MainPID*) echo "$AGENT_PID" ;;
    *UnitFileState*"$DISABLED_UNIT") echo disabled ;;
    *UnitFileState*) echo enabled ;;
    is-system-running) echo "$SYSTEM_STATE" ;;
    *) echo "$*" >> "$PATH/actions"; exit "${REBOOT_EXIT_CODE:-0}" ;;
esac
"""
HOLD_LOCK = (
    "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); input()"
)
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
    monkeypatch.setattr(reboot_blockers, "DPKG_LOCKS", [tmp_path / "lock-frontend"])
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


def inhibit(directory: Path, what: str, mode: str, condition: str = "true") -> None:
    """Let logind list an inhibitor lock of this process. It is unreachable unless the shell's `condition` holds."""
    answer = {"type": "a(ssssuu)", "data": [[[what, "backup --password=x", "why", mode, 0, os.getpid()]]]}
    (directory / "busctl").write_text(f"#!/bin/sh\n{condition} && echo '{json.dumps(answer)}'\n")
    (directory / "busctl").chmod(0o755)


async def test_a_reboot_waits_for_the_holder_of_dpkgs_lock(server, actions, tmp_path):
    (tmp_path / "apt-get").symlink_to(Path(sys.executable).resolve())
    command = [tmp_path / "apt-get", "-c", HOLD_LOCK, tmp_path / "lock-frontend"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as apt:  # noqa: ASYNC220
        apt.stdout.readline()
        await send(server, CHECK)
        with pytest.raises(Busy, match=rf"apt-get \(process {apt.pid}\)"):
            await send(server, THIS_BOOT)
        assert actions.read_text() == ""
        apt.communicate(b"\n")
    await send(server, THIS_BOOT)
    assert actions.read_text() == "reboot\n"


async def test_a_reboot_waits_for_an_inhibitor(server, actions, tmp_path):
    inhibit(tmp_path, "shutdown:sleep", "block")
    with pytest.raises(Busy, match=f"process {os.getpid()}") as busy:
        await send(server, THIS_BOOT)
    assert "password" not in str(busy.value) and actions.read_text() == ""


@pytest.mark.parametrize(
    "lock",
    [("shutdown", "delay"), ("shutdown", "block-weak"), ("sleep", "block"), ("shutdown", "block", "false")],
)
async def test_other_inhibitors_and_a_missing_logind_do_not_delay_a_reboot(server, actions, tmp_path, lock):
    inhibit(tmp_path, *lock)
    await send(server, THIS_BOOT)
    assert actions.read_text() == "reboot\n"


async def test_systemds_refusal_is_final_unless_an_inhibitor_has_just_appeared(server, tmp_path, monkeypatch):
    monkeypatch.setenv("REBOOT_EXIT_CODE", "1")
    inhibit(tmp_path, "shutdown", "block", condition='[ -s "$PATH/actions" ]')
    with pytest.raises(Busy):
        await send(server, THIS_BOOT)
    (tmp_path / "busctl").unlink()
    with pytest.raises(Fatal, match="systemctl reboot failed"):
        await send(server, THIS_BOOT)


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
