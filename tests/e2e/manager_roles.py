"""Which manager of a lab cluster leads."""

import contextlib

from cli.machine.lab import Machine
from pyswarm.errors import PyswarmError
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster


def manager_status(machine: Machine) -> dict[str, str]:
    """Map each node's name to `Leader`, `Reachable`, `Unreachable` or "", as this machine's manager reports it."""
    rows = machine.pyswarm("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}").splitlines()
    return {name: status for name, _, status in (row.partition(" ") for row in rows)}


def leader(swarm: LabCluster) -> Machine:
    """Return the leader's machine, as reported by any machine that answers."""

    def found() -> Machine | None:
        for machine in swarm.lab.machines:
            if "manager" in machine.daemons():
                with contextlib.suppress(PyswarmError):
                    names = [name for name, status in manager_status(machine).items() if status == "Leader"]
                    return swarm.lab.machine(names[0]) if len(names) == 1 else None
        return None

    return until(found, "a leader is elected")
