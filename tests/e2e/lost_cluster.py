"""Backs up a three-node cluster to S3 and destroys it, for the tests and the benchmark of `pyswarm restore`."""

import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cli.machine.lab import Machine, isolation_flags
from pyswarm.restic.repository import Repository
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
from tests.e2e import backup_servers
from tests.e2e.cluster import busybox_context
from tests.e2e.lab_cluster import LabCluster

STACKS = ("blog", "shop", "wiki")
"""Each runs on its own node, with its own image and volume."""
COMPOSE = """
services:
  db:
    build: busybox-image
    stop_signal: SIGKILL
    volumes: [rows:/data]
volumes:
  rows:
"""


@dataclass(frozen=True)
class LostCluster:
    new: Machine
    """An empty machine."""
    destination: Repository
    restore: tuple[str, ...]
    """The arguments that restore the lost cluster on `new`."""
    checksums: dict[str, str]
    server_address: str
    """The S3 server's IP address."""


def checksum(machine: Machine, stack: str) -> str:
    return machine.pyswarm("exec", f"{stack}_db.1", "sh", "-c", "md5sum /data/*")


def erase(machine: Machine) -> None:
    machine.kill()
    machine.clear()
    shutil.rmtree(machine.state, ignore_errors=True)


@contextmanager
def lost_cluster(directory: Path, megabytes: int) -> Iterator[LostCluster]:
    """Each volume has 10,000 rows, and `megabytes` of random data."""
    swarm = LabCluster("n", 1, 3)
    try:
        *old, new = swarm.lab.machines
        with backup_servers.s3(directory / "server", swarm.lab.gateway) as (to, credentials):
            swarm.init()
            for machine in old[1:]:
                swarm.lab.join(machine)
            checksums = {stack: _deploy(swarm, directory / stack, megabytes) for stack in STACKS}
            assert len({volume.node_id for volume in swarm.ask(lambda client: client.volumes())}) == 3
            secret = directory / "restic.env"
            secret.write_text(f"RESTIC_PASSWORD=12345\n{credentials}")
            swarm.cli("backup", "--to", to, "--secret-file", str(secret))
            swarm.cli("backup", "--now")
            for machine in old:
                erase(machine)
            restore = (
                *("restore", "--from", to, "--secret-file", str(secret), "--take-over"),
                *("--advertise-addr", new.address, *isolation_flags(new)),
            )
            destination = Repository(to=to, secret=secret.read_text())
            yield LostCluster(new, destination, restore, checksums, swarm.lab.gateway)
    except Exception:
        swarm.print_logs()
        raise
    finally:
        swarm.leave()


def _deploy(swarm: LabCluster, project: Path, megabytes: int) -> str:
    project.mkdir()
    busybox_context(project, f"ENV STACK={project.name}\n")
    (project / "compose.yml").write_text(COMPOSE)
    swarm.cli("stack", "deploy", "-p", project.name, str(project / "compose.yml"))
    fill = f"seq 10000 > /data/rows; dd if=/dev/urandom of=/data/pages bs=1000000 count={megabytes}"
    swarm.cli("exec", f"{project.name}_db.1", "sh", "-c", fill)
    return checksum(swarm.first, project.name)


def repositories(destination: Repository) -> tuple[Repository, Repository]:
    """Return the repository of the state, and that of the volumes and images."""
    return destination, Repository(to=data_location(destination.to), secret=data_secret(destination.secret))


def restic(repository: Repository, *arguments: str) -> str:
    command = ["restic", "--quiet", "--no-cache", "--no-lock", *arguments]
    environment = repository.environment(Path("/"))
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout


def bare_restore(
    destination: Repository, target: Path, stacks: tuple[str, ...], snapshots: int
) -> tuple[int, float]:
    """Time one `restic restore` after another, for the newest snapshot of the state, each volume and each image.
    Returns the bytes and the seconds."""
    newest: dict[object, tuple[Repository, str]] = {}
    for repository in repositories(destination):
        for snapshot in sorted(
            json.loads(restic(repository, "snapshots", "--json")), key=lambda s: s["time"]
        ):
            names = [
                tag for tag in snapshot.get("tags", ()) if tag.startswith((*stacks, "pyswarm:reference="))
            ]
            newest[repository.to, *names] = repository, snapshot["id"]
    assert len(newest) == snapshots, newest
    started = time.monotonic()
    for repository, snapshot in newest.values():
        restic(repository, "restore", snapshot, "--target", str(target / snapshot))
    seconds = time.monotonic() - started
    size = sum(path.lstat().st_size for path in target.rglob("*"))
    shutil.rmtree(target)
    return size, seconds
