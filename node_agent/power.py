"""Reboots the node's machine, and tells whether it asks for a reboot or is shutting down.

Nodes of labs and tests run as root on somebody's computer, which they must never reboot. So `power_of` looks at what
this process is, and no setting turns reboots on. Only `SystemdPower` can reach a real machine."""

import os
import platform
import subprocess
import sys
from abc import ABC, abstractmethod
from pathlib import Path

from node_agent import kernels
from node_agent.reboot_blockers import find_blocker
from pyswarm.errors import Busy, Conflict, Fatal
from pyswarm.host import boot, daemons
from pyswarm.host.nodeconfig import RUN_DIR, NodeConfig

_AGENT_UNIT = "pyswarm-agent.service"
REBOOT_MARKER = Path("/run/reboot-required")
BOOT_DIRECTORY = Path("/boot")


class Power(ABC):
    def __init__(self, config: NodeConfig) -> None:
        self._config = config

    def is_reboot_required(self) -> bool:
        # On Debian, only optional packages such as unattended-upgrades create the marker for a new kernel.
        booted_at = kernels.read_boot_time()
        return REBOOT_MARKER.exists() or kernels.has_update(BOOT_DIRECTORY, platform.release(), booted_at)

    def is_shutting_down(self) -> bool:
        return daemons.is_shutting_down()

    @abstractmethod
    def reboot(self, *, dry: bool) -> None:
        """Begin a clean reboot, unless `dry` is set or a shutdown has begun.

        Raises Conflict if it is not safe, and Busy if it has to wait for another program."""


class SystemdPower(Power):
    """A machine whose systemd runs the node."""

    def reboot(self, *, dry: bool) -> None:
        if daemons.unit_property(_AGENT_UNIT, "MainPID") != str(os.getpid()):
            raise Conflict(f"this agent does not run as {_AGENT_UNIT}: reboot the machine by hand")
        for unit in daemons.units(self._config):
            if daemons.unit_property(unit, "UnitFileState") != "enabled":
                raise Conflict(
                    f"pyswarm would not start after a reboot: run `systemctl enable {unit}` on the node"
                )
        if dry or self.is_shutting_down():
            return
        if blocker := find_blocker():
            raise Busy(blocker)
        try:
            daemons.systemctl("reboot")
        except Fatal as error:
            # Since version 257, systemd refuses if an inhibitor has appeared after our check.
            if blocker := find_blocker():
                raise Busy(blocker) from error
            raise


class LabPower(Power):
    """A lab's machine. It shares /run with its host, so its own files are in the node's run directory."""

    def is_reboot_required(self) -> bool:
        return (self._config.run / "reboot-required").exists()

    def is_shutting_down(self) -> bool:
        return (self._config.run / boot.LAB_SHUTDOWN_FILE).exists() or super().is_shutting_down()

    def reboot(self, *, dry: bool) -> None:
        if dry:
            return
        command = [sys.executable, "-m", "cli.machine.lab_reboot", str(self._config.state.parent)]
        # The process outlives this agent, and writes to its log.
        subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, cwd="/")


class ManualPower(Power):
    """A machine that pyswarm does not reboot."""

    def __init__(self, config: NodeConfig, refusal: str) -> None:
        super().__init__(config)
        self._refusal = refusal

    def reboot(self, *, dry: bool) -> None:
        raise Conflict(self._refusal)


def power_of(config: NodeConfig) -> Power:
    if boot.is_in_lab_machine(config.state.parent):
        return LabPower(config)
    if config.service_manager != "systemd":
        return ManualPower(
            config,
            "pyswarm would not start after a reboot, because systemd does not run it: "
            "reboot the machine by hand, then run `pyswarm start` on it",
        )
    if config.run != RUN_DIR:  # such as a test's node, which gets real units on a computer with systemd
        return ManualPower(
            config,
            f"only a node with the run directory {RUN_DIR} may reboot its machine, "
            f"and this one has {config.run}: reboot the machine by hand",
        )
    return SystemdPower(config)
