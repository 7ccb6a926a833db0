"""A lab with a spare machine, which can restore the cluster from its backups."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cli.machine.lab import isolation_flags
from tests.e2e.lab_cluster import LabCluster

FIXTURES = Path(__file__).parents[1] / "fixtures"
PASSWORD = "RESTIC_PASSWORD=12345\n"


@contextmanager
def lab(workers: int) -> Iterator[LabCluster]:
    """The last worker is the empty machine."""
    with LabCluster("j", 1, workers) as swarm:
        yield swarm


def destroy_and_restore(swarm: LabCluster, to: str, secret: Path) -> None:
    *old, new = swarm.lab.machines
    for machine in old:
        machine.kill()
        machine.clear()
    restored = new.exec(
        *("pyswarm", "restore", "--from", to, "--secret-file", str(secret), "--take-over", "--lost", "all"),
        *("--advertise-addr", new.address, *isolation_flags(new)),
        timeout=300,
    )
    print(restored.stdout, restored.stderr)
    assert restored.returncode == 0
