"""`python -m tests.chaos.postgres --seed N --rounds 20`: inject faults into the node of a PostgreSQL under load.

In each round it is drained, killed, cut off or filled up, or the node is lost that the data are on their way to.
What was acknowledged has to be there, but for what is newer than the copy that the database went on from; and nobody
else may write meanwhile. As root.
"""

from __future__ import annotations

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
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, containers_of
from tests.e2e.postgres import DATABASE, Clients, postgres_context

DISK = 2000
"""MiB of each worker."""
FULL = 10.0
"""Seconds for which a disk is full."""
PATIENCE = 180.0
QUESTIONS = (
    ("node", "ls"),
    ("service", "ps", "--no-trunc", "pg_db"),
    ("volume", "inspect", "pg_data"),
    ("service", "logs", "--tail", "40", "pg_db"),
)
"""What is asked when something went wrong."""


class Trial:
    """One database on two workers."""

    def __init__(self, swarm: LabCluster, directory: Path, rng: random.Random) -> None:
        swarm.build("postgres", postgres_context(directory))
        (directory / "compose.yml").write_text(DATABASE)
        swarm.cli("stack", "deploy", "-d", "-c", str(directory / "compose.yml"), "pg")
        swarm.wait_running("pg_db", 1)
        self.swarm = swarm
        self.rng = rng
        self.workers = [machine for machine in swarm.lab.machines if machine.role == "worker"]
        self.clients = Clients(swarm.first.address)
        self.forgiven: set[int] = set()
        """Newer than the copy that the database went on from."""
        self.two: list[str] = []
        self.faults: dict[str, Callable[[Machine], None]] = {
            "drained": self._drained,
            "killed": self._killed,
            "cut off": self._cut_off,
            "filled up": self._filled_up,
            "drained in vain": self._drained_in_vain,
        }
        until(lambda: self.clients.ask("CREATE TABLE t (n int, x text)") == "", "it takes queries", 60)

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Clients write, and somebody looks whether two databases run."""
        over = threading.Event()
        watch = threading.Thread(target=self._watch, args=(over,))
        watch.start()
        try:
            with self.clients.writing():
                until(lambda: len(self.clients.acknowledged) > 20, "rows are written")
                yield
        finally:
            over.set()
            watch.join()
        assert not self.two, "two write"

    def play(self, fault: str) -> str:
        """One round; says what it was like."""
        home = self._home()
        self.clients.longest = 0.0
        from_copy = self._volume().started_from
        until(lambda: self._volume().copies, "there is a copy", PATIENCE)
        self.faults[fault](home)
        self._goes_on()
        volume = self._volume()
        lost = {n: at for n, at in self.clients.lost().items() if n not in self.forgiven}
        if volume.started_from != from_copy and volume.started_from:
            newer = {number for number, at in lost.items() if at >= volume.started_from}
            self.forgiven |= newer
            lost = {number: at for number, at in lost.items() if number not in newer}
        assert not lost, f"{fault}: acknowledged, and not there: {sorted(lost)[:10]}"
        assert not self.two, f"{fault}: two write"
        return (
            f"{home.name} {fault}: {len(self.clients.acknowledged)} writes, {len(self.forgiven)} newer than a copy; "
            f"none for {self.clients.longest:.1f} s at most"
        )

    def _home(self) -> Machine:
        return self.swarm.lab.machine(self.swarm.where(self.swarm.wait_running("pg_db", 1, PATIENCE))[0])

    def _volume(self) -> Volume:
        found: list[Volume] = list(self.swarm.ask(lambda client: client.volumes()))  # type: ignore[call-overload]
        return next(volume for volume in found if volume.spec.name == "pg_data")

    def _goes_on(self) -> None:
        before = len(self.clients.acknowledged)
        until(lambda: len(self.clients.acknowledged) > before + 20, "rows are written again", PATIENCE)

    def _elsewhere(self, home: Machine) -> None:
        until(
            lambda: self.swarm.where(self.swarm.running("pg_db")) not in ([], [home.name]),
            "it runs on the other node",
            PATIENCE,
        )

    def _drained(self, home: Machine) -> None:
        self.swarm.cli("node", "update", "--availability", "drain", home.name)
        self._elsewhere(home)
        self.swarm.cli("node", "update", "--availability", "active", home.name)

    def _drained_in_vain(self, home: Machine) -> None:
        """The other node is lost when the data are on their way, or have just come."""
        (other,) = (machine for machine in self.workers if machine.name != home.name)
        self.swarm.cli("node", "update", "--availability", "drain", home.name)
        time.sleep(self.rng.uniform(0.0, 8.0))
        other.kill()
        self.swarm.wait_node(other.name, NodeState.DOWN)
        self.swarm.cli("node", "update", "--availability", "active", home.name)
        self._goes_on()
        other.start()
        self.swarm.wait_node(other.name, NodeState.READY)

    def _killed(self, home: Machine) -> None:
        home.kill()
        self._elsewhere(home)
        home.start()
        self.swarm.wait_node(home.name, NodeState.READY)

    def _cut_off(self, home: Machine) -> None:
        for other in self.swarm.lab.machines:
            if other.name != home.name:
                self.swarm.lab.partition(home, other)
        self._elsewhere(home)
        self.swarm.lab.heal()
        self.swarm.wait_node(home.name, NodeState.READY)

    def _filled_up(self, home: Machine) -> None:
        disks.fill(home)
        time.sleep(FULL)
        disks.free(home)

    def _watch(self, over: threading.Event) -> None:
        while not over.wait(0.2):
            writing = [machine.name for machine in self.workers if any(map(_writes, _containers(machine)))]
            if len(writing) > 1:
                self.two.append(f"{time.time():.1f}: {writing}")


def _containers(machine: Machine) -> list[int]:
    return list(containers_of(machine).values())


def _writes(pid: int) -> bool:
    """Whether a container's process is past runc's own beginning."""
    try:
        return not Path(f"/proc/{pid}/comm").read_text().startswith("runc")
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
            disks.give(machine, DISK)
        swarm.init()
        swarm.lab.join_all()
        trial = Trial(swarm, directory, rng)
        with trial.under_load():
            for number in range(1, options.rounds + 1):
                print(f"seed {options.seed}, round {number}:", trial.play(rng.choice(sorted(trial.faults))))
    except BaseException:
        print("logs:", swarm.keep_logs(Path("/tmp/pyswarm-chaos-postgres")))
        for question in QUESTIONS:
            answer = swarm.run_cli(*question)
            print(f"$ pyswarm {' '.join(question)}\n{answer.stdout}{answer.stderr}")
        raise
    finally:
        swarm.leave()
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
