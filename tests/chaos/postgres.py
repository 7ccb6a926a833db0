"""`python -m tests.chaos.postgres --seed N --rounds 20`: inject faults into the node of a PostgreSQL under load.

Each round drains, kills or partitions that node, fills its disk, or kills the node that the data is moving to. Every
acknowledged write must survive, unless it is newer than the replica that the database failed over to. Two instances
must never write at once. Needs root.
"""

import argparse
import random
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from cli.machine.lab import Machine
from pyswarm.objects import NodeState, Volume
from tests.chaos import disks
from tests.e2e.cluster import containers_of, until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.postgres import DATABASE, Clients, postgres_context

DISK_MIB = 2000
"""The size of each worker's disk."""
DISK_FULL_SECONDS = 10.0
"""How long a disk stays full."""
TIMEOUT = 180.0
DIAGNOSTIC_COMMANDS = (
    ("node", "ls"),
    ("service", "ps", "--no-trunc", "pg_db"),
    ("volume", "inspect", "pg_data"),
    ("service", "logs", "--tail", "40", "pg_db"),
)
"""The commands whose output is printed after a failure."""


class Trial:
    """A database that can run on either of two workers, and the faults to inject into it."""

    def __init__(self, swarm: LabCluster, directory: Path, rng: random.Random) -> None:
        swarm.build("postgres", postgres_context(directory))
        (directory / "compose.yml").write_text(DATABASE)
        swarm.cli("stack", "deploy", "-d", "-c", str(directory / "compose.yml"), "pg")
        swarm.wait_running("pg_db", 1)
        self.swarm = swarm
        self.rng = rng
        self.workers = [machine for machine in swarm.lab.machines if machine.role == "worker"]
        self.clients = Clients(swarm.first.address)
        self.may_be_lost: set[int] = set()
        """Writes that are newer than the replica that the database failed over to."""
        self.concurrent_writers: list[str] = []
        self.faults: dict[str, Callable[[Machine], None]] = {
            "drained": self._drain,
            "killed": self._kill,
            "cut off": self._partition,
            "filled up": self._fill_disk,
            "drained in vain": self._drain_and_kill_target,
        }
        until(
            lambda: self.clients.ask("CREATE TABLE t (n int, x text)") == "",
            "the database accepts queries",
            60,
        )

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Write continuously during the block, and check that two instances of the database never run at once."""
        stop = threading.Event()
        watch = threading.Thread(target=self._watch_writers, args=(stop,))
        watch.start()
        try:
            with self.clients.writing():
                until(lambda: len(self.clients.acknowledged) > 20, "rows are written")
                yield
        finally:
            stop.set()
            watch.join()
        assert not self.concurrent_writers, "two instances ran at once"

    def play(self, fault: str) -> str:
        """Run one round with this fault, and return a summary."""
        home = self._home()
        self.clients.longest = 0.0
        from_copy = self._volume().started_from
        until(lambda: self._volume().copies, "the volume has a replica", TIMEOUT)
        self.faults[fault](home)
        self._wait_for_writes()
        volume = self._volume()
        lost = {n: at for n, at in self.clients.lost().items() if n not in self.may_be_lost}
        if volume.started_from != from_copy and volume.started_from:
            newer = {number for number, at in lost.items() if at >= volume.started_from}
            self.may_be_lost |= newer
            lost = {number: at for number, at in lost.items() if number not in newer}
        assert not lost, f"{fault}: acknowledged writes are missing: {sorted(lost)[:10]}"
        assert not self.concurrent_writers, f"{fault}: two instances ran at once"
        return (
            f"{home.name} {fault}: {len(self.clients.acknowledged)} writes, {len(self.may_be_lost)} newer than a copy; "
            f"none for {self.clients.longest:.1f} s at most"
        )

    def _home(self) -> Machine:
        return self.swarm.lab.machine(self.swarm.where(self.swarm.wait_running("pg_db", 1, TIMEOUT))[0])

    def _volume(self) -> Volume:
        found: list[Volume] = list(self.swarm.ask(lambda client: client.volumes()))  # type: ignore[call-overload]
        return next(volume for volume in found if volume.spec.name == "pg_data")

    def _wait_for_writes(self) -> None:
        before = len(self.clients.acknowledged)
        until(lambda: len(self.clients.acknowledged) > before + 20, "rows are written again", TIMEOUT)

    def _wait_for_move(self, home: Machine) -> None:
        until(
            lambda: self.swarm.where(self.swarm.running("pg_db")) not in ([], [home.name]),
            "the database runs on another node",
            TIMEOUT,
        )

    def _drain(self, home: Machine) -> None:
        self.swarm.cli("node", "update", "--availability", "drain", home.name)
        self._wait_for_move(home)
        self.swarm.cli("node", "update", "--availability", "active", home.name)

    def _drain_and_kill_target(self, home: Machine) -> None:
        """Drain the node, and kill the target node during the data's move or just after it."""
        (other,) = (machine for machine in self.workers if machine.name != home.name)
        self.swarm.cli("node", "update", "--availability", "drain", home.name)
        time.sleep(self.rng.uniform(0.0, 8.0))
        other.kill()
        self.swarm.wait_node(other.name, NodeState.DOWN)
        self.swarm.cli("node", "update", "--availability", "active", home.name)
        self._wait_for_writes()
        other.start()
        self.swarm.wait_node(other.name, NodeState.READY)

    def _kill(self, home: Machine) -> None:
        home.kill()
        self._wait_for_move(home)
        home.start()
        self.swarm.wait_node(home.name, NodeState.READY)

    def _partition(self, home: Machine) -> None:
        for other in self.swarm.lab.machines:
            if other.name != home.name:
                self.swarm.lab.partition(home, other)
        self._wait_for_move(home)
        self.swarm.lab.heal()
        self.swarm.wait_node(home.name, NodeState.READY)

    def _fill_disk(self, home: Machine) -> None:
        disks.fill(home)
        time.sleep(DISK_FULL_SECONDS)
        disks.free(home)

    def _watch_writers(self, stop: threading.Event) -> None:
        while not stop.wait(0.2):
            writing = [
                machine.name for machine in self.workers if any(map(_has_started, _containers(machine)))
            ]
            if len(writing) > 1:
                self.concurrent_writers.append(f"{time.time():.1f}: {writing}")


def _containers(machine: Machine) -> list[int]:
    return list(containers_of(machine).values())


def _has_started(pid: int) -> bool:
    """Return whether a container's process runs its command, rather than still being `runc init`."""
    try:
        return not any(name in Path(f"/proc/{pid}/cmdline").read_text() for name in ("runc\0", "crun\0"))
    except OSError:
        return False


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=20)
    options = parser.parse_args()
    rng = random.Random(options.seed)
    directory = Path(tempfile.mkdtemp(prefix="pspg-", dir="/var/tmp"))
    swarm = LabCluster("p", 1, 2)
    try:
        for machine in swarm.lab.machines[1:]:
            disks.attach(machine, DISK_MIB)
        swarm.init()
        swarm.lab.join_all()
        trial = Trial(swarm, directory, rng)
        with trial.under_load():
            for number in range(1, options.rounds + 1):
                print(f"seed {options.seed}, round {number}:", trial.play(rng.choice(sorted(trial.faults))))
    except BaseException:
        print("logs:", swarm.keep_logs(Path("/tmp/pyswarm-chaos-postgres")))
        for command in DIAGNOSTIC_COMMANDS:
            answer = swarm.run_cli(*command)
            print(f"$ pyswarm {' '.join(command)}\n{answer.stdout}{answer.stderr}")
        raise
    finally:
        swarm.leave()
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
