"""The storm's rounds: each runs one user command or fault, and then has the oracle compare content.

A client has to read every acknowledged record afterwards. If a restore or copy has replaced it, the command that
`pyswarm why` gives has to bring it back. Only a failover may lose records: those newer than the replica's stated time.
"""

import os
import random
import re
import signal
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from cli.machine.lab import Machine
from pyswarm.host import supervisor
from pyswarm.objects import NodeState, Volume
from tests.chaos import disks
from tests.chaos.storm import oracle, stack
from tests.e2e.cluster import containers_of, until
from tests.e2e.lab_cluster import LabCluster

DISK_MIB = 2000
"""The size of each worker's disk."""
TIMEOUT = 300.0
"""Seconds. A node whose agent was stopped counts as down only after three minutes."""


@contextmanager
def storm(letter: str, seed: int) -> Iterator[Storm]:
    """Run the stack under load on a manager and three workers that cannot see each other's files."""
    private = tempfile.mkdtemp(prefix="psstorm-", dir="/var/tmp")
    swarm = LabCluster(letter, 1, 3, private_dirs=(private,))
    try:
        for machine in swarm.lab.machines[1:]:
            disks.attach(machine, DISK_MIB)
        swarm.init()
        swarm.lab.join_all()
        with Storm(swarm, random.Random(seed)).under_load() as running:
            yield running
    except BaseException:
        print(f"seed {seed}; logs: {swarm.keep_logs(Path(f'/tmp/pyswarm-storm-{swarm.name}'))}")
        for question in ("node ls", "stack ps --no-trunc storm", "volume ls", "volume backups", "why storm"):
            answer = swarm.run_cli(*question.split())
            print(f"$ pyswarm {question}\n{answer.stdout}{answer.stderr}")
        raise
    finally:
        swarm.leave()
        Path(private).rmdir()


class Storm:
    """The stack, its clients, and what can happen to them."""

    def __init__(self, swarm: LabCluster, rng: random.Random) -> None:
        self._swarm = swarm
        self._rng = rng
        self._workers = swarm.lab.machines[1:]
        self._version = 0
        self._concurrent: list[str] = []
        self._saved: set[int] = set()
        """The records from before the last restored backup. Both the restored and the kept data have them."""
        self.totals: Counter[str] = Counter()
        """Counts what happened to records, and the outcomes that depend on timing."""
        protocols = {
            "pg": oracle.postgres_protocol,
            "sqlite": oracle.line_protocol,
            "mmap": oracle.line_protocol,
        }
        self._ledgers = {
            name: oracle.Ledger(name, protocol(swarm.first.address, stack.PORTS[name]))
            for name, protocol in protocols.items()
        }
        self.events: dict[str, Callable[[str], None]] = {
            "update": self._update,
            "scale to 0 and prune": self._scale_and_prune,
            "down": self._down,
            "drain two nodes": self._drain_two,
            "leave and join": self._leave_and_join,
            "remove a partitioned node": self._remove_partitioned,
            "stop the agent": self._stop_agent,
            "power cut": self._power_cut,
            "cut off the manager": self._cut_off_manager,
            "power cut of the manager": self._cut_managers_power,
            "full disk": self._fill_disk,
            "backup": self._back_up,
            "restore": self._restore,
            "restore after stack rm": self._restore_removed_stack,
            "restore and power cut": self._restore_and_cut_power,
            "restore and failover": self._restore_and_fail_over,
            "copy": self._copy,
            "prune": self._prune,
            "prune during a copy": self._prune_during_copy,
        }

    @contextmanager
    def under_load(self) -> Iterator[Storm]:
        """Deploy the stack, and write to it for the duration of the block."""
        self._swarm.build("storm", stack.image_context(self._swarm.directory))
        created = self._swarm.run_cli("secret", "create", "key", "-", input="RESTIC_PASSWORD=storm\n")
        assert created.returncode == 0, created.stderr
        self._deploy()
        over = threading.Event()
        work = [*(each.write_until for each in self._ledgers.values()), self._watch_writers]
        threads = [threading.Thread(target=each, args=(over,)) for each in work]
        for thread in threads:
            thread.start()
        try:
            self._wait_for_writes()
            yield self
        finally:
            over.set()
            for thread in threads:
                thread.join()

    def play(self, event: str = "", service: str = "") -> str:
        """Play one round, by default a random one, and return a summary."""
        event = event or self._rng.choice(sorted(self.events))
        service, started = service or self._rng.choice(sorted(self._ledgers)), time.monotonic()
        self.events[event](service)
        self._wait_for_writes()
        for ledger in self._ledgers.values():
            missing = self._missing(ledger)
            assert not missing, (
                f"{event}: {ledger.name} has lost acknowledged records: {sorted(missing)[:10]}"
            )
        assert not self._concurrent, f"{event}: two writers at once: {self._concurrent[:3]}"
        records = sum(len(each.acknowledged) for each in self._ledgers.values())
        return f"{event} ({service}): {records} records intact after {time.monotonic() - started:.0f} s"

    # ------------------------------------------------------------------------------ user commands

    def _deploy(self, *flags: str) -> None:
        file = self._swarm.directory / "compose.yml"
        file.write_text(stack.compose_file(self._swarm.directory / "backups", self._version))
        self._swarm.cli("stack", "deploy", "--timeout", f"{TIMEOUT:.0f}s", "-c", str(file), *flags, "storm")

    def _update(self, service: str) -> None:
        """Replace every task. The anonymous volume's content has to come back from its restore point."""
        self._version += 1
        text, name = f"scratch {self._version}", f"rescued{self._version}"
        self._swarm.wait_running("storm_scratch", 1, TIMEOUT)
        self._swarm.cli("exec", "storm_scratch.1", "sh", "-c", f"echo {text} > /scratch/file")
        before = self._discarded_scratch()
        self._deploy()
        (id,) = until(
            lambda: self._discarded_scratch() - before,
            "the anonymous volume has left a restore point",
            TIMEOUT,
        )
        self._swarm.cli("volume", "create", name)
        self._swarm.cli(
            "volume", "restore", "--from-volume", "storm_scratch.1:/scratch", "--snapshot", id, name
        )
        assert (self._home(name).state / f"agent/volumes/{name}/_data/file").read_text() == f"{text}\n"

    def _scale_and_prune(self, service: str) -> None:
        services = [f"storm_{name}" for name in self._ledgers]
        self._swarm.cli("service", "scale", *(f"{name}=0" for name in services))
        self._prune(service)
        self._swarm.cli("service", "scale", "--detach", *(f"{name}=1" for name in services))

    def _down(self, service: str) -> None:
        file = self._swarm.directory / "external.yml"
        file.write_text(stack.external_file())
        self._swarm.cli(
            "compose",
            "-p",
            "storm",
            "-f",
            str(file),
            "down",
            "--allow-stack",
            "--volumes",
            "--remove-orphans",
        )
        self._deploy()

    def _drain_two(self, service: str) -> None:
        """Drain the service's node, and then the node that its volumes are moving to."""
        name = stack.VOLUMES[service][0]
        first = self._home(name)
        self._swarm.cli("node", "update", "--availability", "drain", first.name)
        volume = self._volume(name)
        second = self._machine(volume.move.to if volume.move else volume.node_id)
        time.sleep(self._rng.uniform(0.0, 2.0))
        self._swarm.cli("node", "update", "--availability", "drain", second.name)
        (third,) = (each for each in self._workers if each not in (first, second))
        for each in (*self._ledgers, "scratch"):
            until(lambda each=each: self._swarm.on(f"storm_{each}", third.name), f"{each} has moved", TIMEOUT)
        for machine in (first, second):
            self._swarm.cli("node", "update", "--availability", "active", machine.name)

    def _prune(self, service: str) -> None:
        self._swarm.cli("volume", "prune", "--all", "--force")

    def _back_up(self, service: str) -> None:
        self._swarm.cli("volume", "backup", *stack.VOLUMES[service])

    def _restore(self, service: str) -> None:
        with self._restoring(service) as kept:
            self._wait_for_writes()
        with self._bringing_back(service):
            self._follow_advice(service, kept)

    def _restore_removed_stack(self, service: str) -> None:
        """Name only one of PostgreSQL's volumes, while no service says that the other belongs to it."""
        with self._restoring(service, without_stack=True) as kept:
            self._deploy()
            self._wait_for_writes()
        with self._bringing_back(service):
            self._follow_advice(service, kept)

    def _copy(self, service: str) -> None:
        """Undo a restore with a copy from another node while clients write, and then undo that copy."""
        with self._restoring(service) as kept:
            self._wait_for_writes()
        other = self._rng.choice([worker for worker in self._workers if worker != self._home(kept[0])])
        self._swarm.cli("volume", "move", kept[0], other.name)
        replaced = self._missing(self._ledgers[service])
        kept = self._follow_advice(service, kept)
        self._check_brought_back(service, replaced)
        with self._bringing_back(service):
            self._follow_advice(service, kept)

    def _prune_during_copy(self, service: str) -> None:
        """Prune while the only volumes that have some records are the sources of copies."""
        with self._restoring(service) as kept:
            self._wait_for_writes()
        names = stack.VOLUMES[service]
        with self._bringing_back(service):
            command = self._read_advice(service, kept)
            (task,) = self._swarm.wait_running(f"storm_{service}", 1, TIMEOUT)
            # A hung server makes the copy wait for the whole grace period.
            os.kill(containers_of(self._home(names[0]))[task.id], signal.SIGSTOP)
            self._swarm.cli(*command, "--detach")
            self._prune(service)
            self.totals["prunes that ended during a copy"] += any(self._volume(name).move for name in names)
            until(lambda: not any(self._volume(name).move for name in names), "the copies end", TIMEOUT)

    # ------------------------------------------------------------------------------ replaced data

    @contextmanager
    def _restoring(self, service: str, *, without_stack: bool = False) -> Iterator[list[str]]:
        """Restore a new backup, and yield the kept volumes. After the block, the restore must still be in effect."""
        ledger = self._ledgers[service]
        self._saved = set(ledger.acknowledged)
        self._back_up(service)
        with ledger.pause:
            perhaps_saved = set(ledger.acknowledged)
        self._wait_for_writes()
        unsaved = set(ledger.acknowledged) - perhaps_saved
        if without_stack:
            self._swarm.cli("stack", "rm", "storm")
        yield self._replace_data("volume", "restore", stack.VOLUMES[service][0])
        missing = self._missing(ledger)
        assert self._saved.isdisjoint(missing), f"{service} lacks records that are older than its backup"
        assert unsaved <= missing.keys(), f"{service} has the data from before its restore"

    @contextmanager
    def _bringing_back(self, service: str) -> Iterator[None]:
        """Require the block to bring back every record that the service lacks.

        Two histories cannot be merged, so this gives up the records that only the present data has. The writes pause,
        so that a client has read all of those first."""
        ledger = self._ledgers[service]
        with ledger.pause:
            replaced = self._missing(ledger)
            assert replaced, f"{service} has nothing to bring back"
            yield
            self._check_brought_back(service, replaced)
            given_up = [number for number in self._missing(ledger) if number not in self._saved]
            self.totals["records read, and then replaced on purpose"] += len(given_up)
            ledger.forget(given_up)

    def _check_brought_back(self, service: str, replaced: dict[int, float]) -> None:
        lost = replaced.keys() & self._missing(self._ledgers[service])
        assert not lost, f"{service}: the advice did not bring back {sorted(lost)[:10]}"
        self.totals["records brought back"] += len(replaced)

    def _replace_data(self, *command: str) -> list[str]:
        """Run a restore or copy, and return the kept volumes that it names."""
        done = self._swarm.run_cli(*command)
        ids = tuple(re.findall(r"is in restore point (\w+)", done.stderr))
        kept = [
            volume.spec.name
            for volume in self._swarm.ask(lambda client: client.volumes())
            if volume.id.startswith(ids)
        ]
        assert done.returncode == 0, done.stderr
        assert kept, done.stderr
        return kept

    def _read_advice(self, service: str, kept: Sequence[str]) -> list[str]:
        """Return the command that returns to one of these kept volumes. Each brings back all of them."""
        advised = [
            ["volume", "restore", "--snapshot", point.id[:8], point.spec.labels["pyswarm.kept-of"]]
            for point in map(self._volume, kept)
        ]
        assert sorted(command[-1] for command in advised) == sorted(stack.VOLUMES[service]), advised
        return self._rng.choice(advised)

    def _follow_advice(self, service: str, kept: Sequence[str]) -> list[str]:
        """Bring back kept volumes, and return those that this leaves in turn."""
        return self._replace_data(*self._read_advice(service, kept))

    # ------------------------------------------------------------------------------ faults

    def _restore_and_cut_power(self, service: str) -> None:
        """Keep the node off for longer than `failover`. Its service may fail over only to the restored data."""
        with self._restoring(service) as kept, self._losing_node(service, wait_for_copies=False) as home:
            home.kill()
            self._swarm.wait_node(home.name, NodeState.DOWN, TIMEOUT)
            time.sleep(stack.FAILOVER + 5.0)
            has_waited = self._home(stack.VOLUMES[service][0]) == home
            self.totals["power cuts between a restore and its replica"] += has_waited
            home.start()
        with self._bringing_back(service):
            self._follow_advice(service, kept)

    def _restore_and_fail_over(self, service: str) -> None:
        with self._restoring(service) as kept, self._losing_node(service) as home:
            home.kill()
            self._wait_for_failover(service, home)
            home.start()
        with self._bringing_back(service):
            self._follow_advice(service, kept)

    def _leave_and_join(self, service: str) -> None:
        with self._losing_node(service, wait_for_copies=False) as home:
            old_id = self._swarm.nodes()[home.name].id
            home.pyswarm("leave", "--force")
            self._swarm.wait_node(home.name, NodeState.DOWN, TIMEOUT)
            if removed_first := self._rng.random() < 0.5:
                self._swarm.cli("node", "rm", "--force", old_id)
            self._swarm.lab.join(home)
            if not removed_first:
                self._swarm.cli("node", "rm", home.name)

    def _remove_partitioned(self, service: str) -> None:
        with self._losing_node(service) as home:
            for other in self._swarm.lab.machines:
                if other != home:
                    self._swarm.lab.partition(home, other)
            self._swarm.cli("node", "rm", "--force", home.name)
            self._wait_for_failover(service, home)
            self._swarm.lab.heal()
            home.pyswarm("leave", "--force")
            self._swarm.lab.join(home)

    def _stop_agent(self, service: str) -> None:
        with self._losing_node(service) as home:
            os.kill(supervisor.holder(home.run / "supervisor.lock"), signal.SIGTERM)
            self._wait_for_failover(service, home)
            home.pyswarm("start")

    def _power_cut(self, service: str) -> None:
        with self._losing_node(service) as home:
            home.kill()
            if self._rng.random() < 0.5:
                self._wait_for_failover(service, home)
            home.start()

    def _cut_off_manager(self, service: str) -> None:
        with self._losing_manager() as manager:
            for worker in self._workers:
                self._swarm.lab.partition(manager, worker)
            for worker in self._workers:
                self._swarm.wait_node(worker.name, NodeState.DOWN, TIMEOUT)
            time.sleep(stack.FAILOVER + 5.0)
            self._swarm.lab.heal()

    def _cut_managers_power(self, service: str) -> None:
        with self._losing_manager() as manager:
            manager.kill()
            time.sleep(stack.FAILOVER + 5.0)
            manager.start()

    @contextmanager
    def _losing_manager(self) -> Iterator[Machine]:
        """Yield the manager. No worker fails meanwhile, so no volume may fail over."""
        homes = {name: self._home(name).name for names in stack.VOLUMES.values() for name in names}
        yield self._swarm.first
        self._wait_for_writes()
        for worker in self._workers:
            self._swarm.wait_node(worker.name, NodeState.READY, TIMEOUT)
        assert {name: self._home(name).name for name in homes} == homes

    def _fill_disk(self, service: str) -> None:
        machine = self._rng.choice([self._home(stack.VOLUMES[service][0]), *self._workers])
        disks.fill(machine)
        time.sleep(self._rng.uniform(5.0, 15.0))
        disks.free(machine)
        until(
            lambda: not any(each.severe for each in self._swarm.nodes()[machine.name].description.findings),
            f"{machine.name} no longer reports a full disk",
            TIMEOUT,
        )

    @contextmanager
    def _losing_node(self, service: str, *, wait_for_copies: bool = True) -> Iterator[Machine]:
        """Yield the service's node. Afterwards, forgive the loss of records that are newer than the copy which a
        service has failed over to. That copy has to be at least as new as the one that was reported before."""
        names, began = [name for each in stack.VOLUMES.values() for name in each], time.time()
        if wait_for_copies:
            until(
                lambda: all(self._copy_time(name) > began for name in names),
                "all replicas are up to date",
                TIMEOUT,
            )
        before = {name: (self._volume(name).started_from, self._copy_time(name)) for name in names}
        home = self._home(stack.VOLUMES[service][0])
        yield home
        self._swarm.wait_node(home.name, NodeState.READY, TIMEOUT)
        self._wait_for_writes()
        for ledger in self._ledgers.values():
            name = stack.VOLUMES[ledger.name][0]
            (previous, promised), stated = before[name], self._volume(name).started_from
            if stated and stated != previous:
                assert stated >= promised, f"{name} failed over to an older copy than the one reported"
                newer = [number for number, at in self._missing(ledger).items() if at >= stated]
                self.totals["records newer than a failover's replica"] += len(newer)
                ledger.forget(newer)

    # ------------------------------------------------------------------------------ inspecting and waiting

    def _volume(self, name: str) -> Volume:
        return self._swarm.ask(lambda client: client.get(Volume, name))

    def _discarded_scratch(self) -> set[str]:
        lines = self._swarm.cli("volume", "backups", "--format", "{{.ID}} {{.Volume}}").splitlines()
        return {line.split()[0] for line in lines if line.endswith(" storm_scratch.1:/scratch")}

    def _copy_time(self, name: str) -> float:
        return max((copy.at for copy in self._volume(name).copies), default=0.0)

    def _machine(self, node_id: str) -> Machine:
        return self._swarm.lab.machine(
            next(n for n, node in self._swarm.nodes().items() if node.id == node_id)
        )

    def _home(self, name: str) -> Machine:
        return self._machine(self._volume(name).node_id)

    def _missing(self, ledger: oracle.Ledger) -> dict[int, float]:
        deadline = time.monotonic() + TIMEOUT
        while (missing := ledger.missing()) is None:
            assert time.monotonic() < deadline, f"{ledger.name} does not answer"
            time.sleep(oracle.PAUSE)
        return missing

    def _wait_for_writes(self) -> None:
        now = time.time() + 1.0  # an answer that was already on its way does not count
        for ledger in self._ledgers.values():
            until(lambda ledger=ledger: ledger.written_since(now), f"{ledger.name} accepts writes", TIMEOUT)

    def _wait_for_failover(self, service: str, home: Machine) -> None:
        others = [each.name for each in self._workers if each != home]
        until(
            lambda: any(self._swarm.on(f"storm_{service}", name) for name in others),
            f"{service} runs on another node",
            TIMEOUT,
        )

    def _watch_writers(self, over: threading.Event) -> None:
        while not over.wait(0.2):
            self._concurrent += oracle.concurrent_writers(self._workers, stack.MARKERS)
