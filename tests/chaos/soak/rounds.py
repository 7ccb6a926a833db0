"""The soak's faults, and the invariants that hold after each. No command but `stack deploy` changes the server."""

import contextlib
import functools
import os
import random
import shutil
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pyswarm.host import supervisor
from pyswarm.logs.retention import DISK_SHARE
from tests.chaos.soak import growth, project
from tests.chaos.storm import oracle, stack
from tests.e2e.cluster import containers_of, until
from tests.e2e.lab_cluster import LabCluster, fetch

MIB = 2**20
DISK_BYTES, MEMORY_BYTES = 2 * 10**9, 2**30
DIAGNOSTIC_COMMANDS = (("why",), ("stack", "ps", "--no-trunc", "soak"), ("system", "df"))


class Server:
    """One small node that runs the project."""

    def __init__(self, swarm: LabCluster, seed: int, revisions: int) -> None:
        self.swarm, self.machine = swarm, swarm.first
        self.rng = random.Random(seed)
        self.ledger = oracle.Ledger("pg", oracle.postgres_protocol(self.machine.address, stack.PORTS["pg"]))
        self.counts = Counter[str]()
        self.faults: dict[str, Callable[[], None]] = {
            "power cut after a release": self._cut_after_release,
            "power cut during a release": self._cut_during_release,
            "power cut during a boot": self._cut_during_boot,
            "daemon crash during a release": self._crash_daemon_during_release,
            "database crash": functools.partial(self._crash_container, "soak_pg"),
        }
        self._revisions = revisions
        self._directory = swarm.directory / "project"
        self._volumes = self.machine.state / "agent/volumes"
        self._kept_logs = self.machine.state / "agent/logs"
        self._most_kept_logs = 0
        self._allowed_checksums: set[str] = set()
        """Those of the last release that was reported as done, and of the interrupted releases since."""
        self._release_seconds = 0.0
        project.create(self._directory)

    # ------------------------------------------------------------------------------ rounds

    def shuffled_faults(self) -> Iterator[str]:
        """Yield faults forever, each once before any repeats."""
        while True:
            yield from self.rng.sample(sorted(self.faults), len(self.faults))

    def play(self, fault: str) -> None:
        _log(fault)
        self.faults[fault]()
        self.check_invariants()

    def fill_history(self) -> None:
        """Release until the stack has all the revisions that it keeps. Until then, disk use has to grow."""
        for _ in range(max(1, self._revisions - self.counts["releases"])):
            self.release()

    def play_calm_round(self, pause: float = 0.0) -> growth.Sample:
        """Release, and sometimes crash the site. This may disturb neither the daemons nor the database."""
        before = self._daemons(), self._container("soak_pg")
        self.release()
        if self.rng.random() < 0.25:
            self._crash_container("soak_site")
        time.sleep(pause)
        self.check_invariants()
        after = self._daemons(), self._container("soak_pg")
        assert after == before, f"a daemon or the database restarted: {before} became {after}"
        return self._sample()

    def release(self) -> None:
        result = self._deploy(project.edit(self._directory, self.rng))
        assert result.returncode == 0, f"an undisturbed release failed:\n{result.stdout}{result.stderr}"

    def _deploy(self, checksum: str) -> subprocess.CompletedProcess[str]:
        self._allowed_checksums.add(checksum)
        start = time.monotonic()
        result = self.swarm.run_cli("stack", "deploy", "-c", "compose.yml", "soak", cwd=self._directory)
        seconds = time.monotonic() - start
        _log(f"  release {checksum[:8]}: exit status {result.returncode} after {seconds:.1f} s")
        self.counts["interrupted releases" if result.returncode else "releases"] += 1
        if result.returncode == 0:
            self._allowed_checksums, self._release_seconds = {checksum}, seconds
        return result

    # ------------------------------------------------------------------------------ faults

    def _interrupt_release(self, interrupt: Callable[[], None]) -> None:
        delay = self.rng.uniform(0.05, 1.0) * self._release_seconds
        with ThreadPoolExecutor(1) as pool:
            deploy = pool.submit(self._deploy, project.edit(self._directory, self.rng))
            time.sleep(delay)
            interrupt()
            deploy.result()

    def _cut_power(self) -> None:
        self.machine.kill()
        self.counts["power cuts"] += 1

    def _cut_after_release(self) -> None:
        self.release()
        self._cut_power()
        self.machine.start()

    def _cut_during_release(self) -> None:
        self._interrupt_release(self._cut_power)
        self.machine.start()

    def _cut_during_boot(self) -> None:
        self._cut_during_release()
        time.sleep(self.rng.uniform(0.0, 6.0))
        self._cut_power()
        self.machine.start()

    def _crash_daemon_during_release(self) -> None:
        name = self.rng.choice(("agent", "etcd", "manager"))
        _log(f"  killing {name}")
        self._interrupt_release(functools.partial(os.kill, self._daemons()[name], signal.SIGKILL))
        self.counts["daemon crashes"] += 1

    def _crash_container(self, service: str) -> None:
        pid = self._container(service)
        os.kill(pid, signal.SIGKILL)
        until(lambda: self._container(service) != pid, f"{service} is restarted")
        self.counts["container crashes"] += 1

    # ------------------------------------------------------------------------------ invariants

    def check_invariants(self) -> None:
        start, runs = time.time(), self._job_runs()
        served = until(self._served_checksum, "the site answers")
        assert served in self._allowed_checksums, f"the site serves {served!r}, not {self._allowed_checksums}"
        until(lambda: self.ledger.written_since(start), "the database accepts rows")
        missing = self.ledger.missing()
        assert missing is not None, "the database stopped answering"
        assert not missing, f"acknowledged rows are lost: {sorted(missing)[:10]}"
        until(lambda: self._job_runs() > runs, "the scheduled job runs")
        until(lambda: self.swarm.running("soak_site"), "the manager answers")
        self._most_kept_logs = max(self._most_kept_logs, _used_bytes(self._kept_logs))
        assert self._most_kept_logs <= self._log_share(), f"the kept logs use {self._most_kept_logs} bytes"

    def check_growth(self, samples: Sequence[growth.Sample], *, warm: bool = True) -> None:
        """Print the run's report, and check that disk use and memory have leveled off."""
        totals = {**self.counts, "scheduled runs": self._job_runs(), "rows": len(self.ledger.acknowledged)}
        print(", ".join(f"{name}: {count}" for name, count in totals.items()))
        print(
            f"released layers: {self.counts['releases'] * project.LAYER_MIB * MIB / DISK_BYTES:.1f} times the disk"
        )
        print(f"kept logs: at most {self._most_kept_logs / MIB:.0f} of {self._log_share() / MIB:.0f} MiB")
        quiet = self.swarm.run_cli("logs", "soak_job")
        print(f"lines of the quiet job: {len(quiet.stdout.splitlines())} {quiet.stderr}")
        assert not quiet.stderr, "the noisy job has pushed out the quiet one's logs"
        trends = growth.trends(samples)
        print(growth.table(trends))
        growing = [trend.name for trend in trends if not trend.is_level(warm=warm)]
        assert not growing, f"still growing: {', '.join(growing)}"

    # ------------------------------------------------------------------------------ observations

    def _served_checksum(self) -> str:
        return fetch(f"{self.machine.address}:{project.SITE_PORT}", 10.0, "/cgi-bin/checksum")

    def _log_share(self) -> float:
        return shutil.disk_usage(self.machine.state).total * DISK_SHARE

    def _job_runs(self) -> int:
        log = self._volumes / "soak_runs/_data/log"
        return log.read_bytes().count(b"\n") if log.exists() else 0

    def _container(self, service: str) -> int:
        return until(
            lambda: containers_of(self.machine).get(self.swarm.wait_running(service, 1)[0].id),
            f"{service} has a container",
        )

    def _daemons(self) -> dict[str, int]:
        pids = {lock.stem: supervisor.holder(lock) for lock in sorted(self.machine.run.glob("*.lock"))}
        pids["etcd"] = self.swarm.pid("etcd")
        return {name: pid for name, pid in pids.items() if pid}

    def _sample(self) -> growth.Sample:
        used = shutil.disk_usage(self.machine.state).used
        disk = (used - _used_bytes(self._volumes) - _used_bytes(self._kept_logs)) / MIB
        mib = {growth.DISK: disk} | {name: _anonymous_mib(pid) for name, pid in self._daemons().items()}
        _log("  MiB: " + ", ".join(f"{name} {size:.1f}" for name, size in mib.items()))
        return growth.Sample(
            self.counts["releases"] + self.counts["container crashes"] + self._job_runs(), mib
        )


def _used_bytes(directory: Path) -> int:
    # du fails if a file is deleted meanwhile, but still prints the total.
    du = subprocess.run(["du", "-sB1", directory], capture_output=True, check=False)
    return int(du.stdout.split()[0]) if du.stdout else 0


def _anonymous_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def _log(message: str) -> None:
    print(time.strftime("%T"), message, flush=True)


@contextlib.contextmanager
def soak(seed: int, revisions: int = 10) -> Iterator[Server]:
    """Yield a server whose database is under writes, and whose power was cut just after its first release."""
    _log(f"seed {seed}")
    swarm = LabCluster("p", 1, 0, disk=DISK_BYTES, memory=MEMORY_BYTES)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(swarm.leave)
        swarm.init()
        swarm.cli(
            "swarm", "update", f"--stack-history-limit={revisions}", f"--task-history-limit={revisions // 2}"
        )
        swarm.build("storm", stack.image_context(swarm.directory))
        server, stop = Server(swarm, seed, revisions), threading.Event()
        writer = threading.Thread(target=server.ledger.write_until, args=(stop,))
        writer.start()
        cleanup.callback(writer.join)
        cleanup.callback(stop.set)
        try:
            server.play("power cut after a release")
            yield server
        except Exception:
            print("logs:", swarm.keep_logs(Path(f"/tmp/pyswarm-soak-{seed}")))
            for command in DIAGNOSTIC_COMMANDS:
                result = swarm.run_cli(*command)
                print(f"$ pyswarm {' '.join(command)}\n{result.stdout}{result.stderr}")
            raise
