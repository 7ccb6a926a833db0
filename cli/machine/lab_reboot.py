"""Reboots a lab's machine from the inside. Its agent runs `python -m cli.machine.lab_reboot MACHINE_DIRECTORY`.

This process is the only one of the machine that survives the reboot. `lab kill` and `lab down` end it like any other.
"""

import signal
import sys
from dataclasses import replace
from pathlib import Path

from cli.machine.lab import Lab, Machine
from pyswarm.host import boot, daemons, supervisor


def reboot(machine: Machine) -> None:
    """Stop the machine as systemd would, and boot it. Does nothing if it is already shutting down."""
    try:
        (machine.run / boot.LAB_SHUTDOWN_FILE).touch(exist_ok=False)
    except FileExistsError:
        return
    # A running supervisor would restart the daemons, and they would restart one that has exited.
    _signal_daemon(machine, "supervisor", signal.SIGSTOP)
    _stop_daemon(machine, "agent", timeout=float("inf"))  # the containers' grace periods limit it
    _stop_daemon(machine, "manager", timeout=daemons.STOP_TIMEOUT)
    machine.end_processes()
    machine.clear()
    machine.boot()


def _signal_daemon(machine: Machine, name: str, number: signal.Signals) -> None:
    if pid := supervisor.holder(machine.run / f"{name}.lock"):
        supervisor.send_signal(pid, number)


def _stop_daemon(machine: Machine, name: str, *, timeout: float) -> None:
    _signal_daemon(machine, name, signal.SIGTERM)
    daemons.wait_for(lambda: name not in machine.daemons(), timeout)


def main() -> None:
    directory = Path(sys.argv[1])
    if not boot.is_in_lab_machine(directory):
        sys.exit(f"this process does not run on the lab machine in {directory}")
    machine = Lab.read(directory.parent).machine(directory.name)
    # This process is already in the machine's mount namespace, which can be entered only from the host's.
    reboot(replace(machine, private_dirs=()))


if __name__ == "__main__":
    main()
