"""Measure what saving PostgreSQL's log costs, and time `stack restore` against the same steps by hand.

`make bench NAME=postgres_log ARGS="--megabytes N --seconds N --rounds N"`, as root, on a new one-node cluster whose
destination is a local directory. The goals are 0.9 of pgbench's transactions without the log, less than 100 MB of extra
memory, and a restore that takes at most 1.5 times as long as by hand.
"""

import argparse
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from benchmarks.databases import DATA, Measurements, run_in
from benchmarks.rounds import in_turn, report
from node_agent.volumes.mirror import MIRROR
from pyswarm.restic.repository import Repository
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
from tests.databases import images
from tests.e2e.cluster import Cluster, until

IMAGE = "postgres:15"
MEGABYTES_PER_SCALE = 15.7
PGBENCH_SCALE = 10
PASSWORD = "RESTIC_PASSWORD=bench\n"
RATE, PEAK, LEAST = "transactions per second", "peak MB", "least MB"
STACK = f"""
name: bench
services:
  db:
    image: {IMAGE}
    environment: {{POSTGRES_PASSWORD: secret}}
    volumes: [data:{DATA}]
    healthcheck: {{test: pg_isready -h 127.0.0.1, start_period: 5m, start_interval: 200ms}}
    # By default, the command watches the new server for five more seconds while it already serves.
    deploy: {{update_config: {{monitor: 100ms}}}}
volumes:
  data:
"""
TOOLS = f"--name bench_tools --init --entrypoint sleep --mount source=by-hand,target={DATA} {IMAGE} 1000000"
"""An idle container outside the stack, for the restores by hand."""
COUNT = "SELECT count(*) FROM pgbench_history"
SEGMENTS = """SELECT name FROM pg_ls_waldir(), pg_replication_slots
WHERE slot_name = 'by_hand' AND name BETWEEN pg_walfile_name(restart_lsn) AND pg_walfile_name(pg_current_wal_lsn())"""

# PostgreSQL's manual, "Recovering Using a Continuous Archive Backup".
RECOVER = """
cd {data}
rm postmaster.pid
touch recovery.signal
pg_ctl start -D . --log /tmp/log --timeout 3600 -o "--restore_command='cp ../log/%f %p'" \\
    -o "--recovery_target_time='{target}' --recovery_target_action=promote"
until [ "$(psql -Atc 'SELECT pg_is_in_recovery()')" = f ]; do sleep 0.1; done
"""


def list_family(pid: int) -> Iterator[Path]:
    """Yield the directories in /proc of a process and its descendants."""
    yield Path(f"/proc/{pid}")
    with suppress(OSError):
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in children.read_text().split():
                yield from list_family(int(child))


def resident_bytes(process: Path) -> int:
    """Return a process's memory, or 0 for pgbench and for the server's processes that do not send its log."""
    with suppress(OSError):
        is_load = (process / "comm").read_text().strip() in ("postgres", "pgbench")
        if not is_load or b"walsender" in (process / "cmdline").read_bytes():
            return int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return 0


class Database:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._share, self._secret = cluster.directory / "share", cluster.directory / "restic.env"
        self._bases = Repository(to=data_location(str(self._share)), secret=data_secret(PASSWORD))
        self._segments = Repository(to=str(cluster.directory / "segments"), secret=PASSWORD)

    def create(self) -> None:
        cluster = self._cluster
        images.load(cluster, IMAGE)
        (cluster.directory / "compose.yml").write_text(STACK)
        self._secret.write_text(PASSWORD)
        cluster.cli("deploy", cwd=cluster.directory)
        self._fill(PGBENCH_SCALE)
        self._set_log(is_on=False)
        cluster.cli("backup", "--now")
        cluster.cli("volume", "verify", "bench_data")  # it would otherwise run during the first round

    def run_pgbench(self, seconds: int, *, has_log: bool) -> Measurements:
        self._set_log(is_on=has_log)
        self._sql("CHECKPOINT")
        daemons = [self._cluster.pid(name) for name in ("manager", "agent")]
        container, megabytes = self._root_of("db") / "proc", list[float]()
        with ThreadPoolExecutor() as pool:
            output = pool.submit(self._pgbench, seconds)
            while not wait([output], 0.1).done:
                processes = [*container.glob("[0-9]*"), *(p for pid in daemons for p in list_family(pid))]
                megabytes.append(sum(map(resident_bytes, processes)) / 1e6)
        if has_log:
            assert self._log_status() == "protected"
        rate = float(re.findall(r"tps = ([\d.]+)", output.result())[0])
        return {RATE: rate, PEAK: max(megabytes), LEAST: min(megabytes)}

    def prepare_restores(self, megabytes: int, seconds: int) -> Mapping[str, Callable[[], Measurements]]:
        """Make a base copy, `seconds` of pgbench and a wrong DELETE. Returns the ways to undo that."""
        cluster = self._cluster
        self._set_log(is_on=False)
        self._sql(
            "ALTER SYSTEM SET max_wal_size = '128MB'", "SELECT pg_reload_conf()"
        )  # keeps the copy small
        self._fill(max(1, round(megabytes / MEGABYTES_PER_SCALE)))
        self._set_log(is_on=True)
        size = int(self._sql("SELECT pg_database_size('postgres')"))
        print(f"\n== {size / 1e6:.0f} MB", flush=True)
        self._sql("SELECT pg_create_physical_replication_slot('by_hand', true)")
        self._pgbench(seconds)
        rows, second = self._sql(COUNT), int(time.time()) + 1
        until(lambda: time.time() > second, "the target has passed")
        self._sql("DELETE FROM pgbench_history")
        base = cluster.ask(lambda client: client.restore_points("bench")).ranges[-1].bases[-1].snapshot

        self._restic(self._segments, "init")
        copies = self._cluster.directory / "copies"
        copies.mkdir()
        subprocess.run(
            ["cp", "-p", *self._sql(SEGMENTS).split(), copies], cwd=self._data_of("db") / "pg_wal", check=True
        )
        self._restic(self._segments, "backup", ".", cwd=copies)
        self._sql("SELECT pg_drop_replication_slot('by_hand')")
        cluster.cli("service", "create", *TOOLS.split())
        target = datetime.fromtimestamp(second, UTC).isoformat()
        return {
            "pyswarm": partial(self._restore, target, rows),
            "by hand": partial(self._restore_by_hand, base, target, rows),
        }

    def _restore(self, target: str, rows: str) -> Measurements:
        started = time.monotonic()
        done = self._cluster.run_cli("stack", "restore", "bench", "--at", target, "--yes", seconds=3600)
        seconds = time.monotonic() - started
        assert done.returncode == 0, done.stdout + done.stderr
        assert self._sql(COUNT) == rows
        self._await_base()
        self._sql("DELETE FROM pgbench_history")
        self._cluster.cli("volume", "purge", "--all", "--force")
        return {"restore": seconds}

    def _restore_by_hand(self, base: str, target: str, rows: str) -> Measurements:
        directory, data, started = self._data_of("tools"), f"{DATA}/{MIRROR}", time.monotonic()
        self._restic(self._bases, "restore", base, f"--target={directory}")
        self._restic(self._segments, "restore", "latest", f"--target={directory}/log")
        subprocess.run(["chown", f"--reference={directory}", directory / "log"], check=True)
        run_in(self._cluster, "tools", RECOVER.format(data=data, target=target))
        seconds = time.monotonic() - started
        assert self._sql(COUNT, service="tools") == rows
        run_in(self._cluster, "tools", f"pg_ctl stop -D {data} --mode immediate; rm -r {DATA}/*")
        return {"restore": seconds}

    def _set_log(self, *, is_on: bool) -> None:
        destination = ("--to", str(self._share), "--secret-file", str(self._secret))
        self._cluster.cli("backup", *destination, "--point-in-time", "7d" if is_on else "off", "--yes")
        if is_on:
            self._await_base()
        else:
            until(lambda: self._sql("SELECT count(*) FROM pg_replication_slots") == "0", "the slot is gone")

    def _await_base(self) -> None:
        until(lambda: self._log_status() == "protected", "the log has a base copy", 3600)

    def _log_status(self) -> str:
        rows = self._cluster.cli("backup", "--status", "--format", "{{.Kind}} {{.Status}}", ok=False)
        return dict(row.split(" ", 1) for row in rows.splitlines()).get("log", "")

    def _fill(self, scale: int) -> None:
        run_in(self._cluster, "db", f"pgbench --initialize --quiet --scale={scale}")
        self._sql("CHECKPOINT")

    def _pgbench(self, seconds: int) -> str:
        return run_in(self._cluster, "db", f"pgbench --client=4 --jobs=2 --time={seconds}")

    def _sql(self, *statements: str, service: str = "db") -> str:
        return run_in(self._cluster, service, "psql -qAt" + "".join(f' -c "{s}"' for s in statements)).strip()

    def _root_of(self, service: str) -> Path:
        (task,) = self._cluster.running(f"bench_{service}")
        return Path(f"/proc/{task.status.pid}/root")

    def _data_of(self, service: str) -> Path:
        return self._root_of(service) / DATA.lstrip("/")

    def _restic(self, repository: Repository, *arguments: str, cwd: Path | None = None) -> None:
        environment = repository.environment(self._cluster.directory / "cache")
        command = ["restic", "--quiet", *arguments]
        subprocess.run(command, env=environment, cwd=cwd, stdout=subprocess.DEVNULL, check=True)


def compare(sides: Mapping[str, Callable[[], Measurements]], rounds: int) -> dict[str, list[Measurements]]:
    results: dict[str, list[Measurements]] = {side: [] for side in sides}
    for number in range(1, rounds + 1):  # the baseline begins
        for side in in_turn(sides, number):
            os.sync()  # so that no side writes what the previous one has left
            results[side].append(sides[side]())
    return results


def measure(database: Database, options: argparse.Namespace) -> None:
    pgbench = partial(database.run_pgbench, options.seconds)
    sides = {"with log": partial(pgbench, has_log=True), "without": partial(pgbench, has_log=False)}
    results = compare(sides, options.rounds)
    report(results, "pgbench")
    # The daemons keep memory that they have once used, so only the first round is free of the log's. Its peak
    # may include restic, which backs up the cluster's state.
    extra = max(run[PEAK] for run in results["with log"]) - results["without"][0][LEAST]
    print(f"{'extra MB at the highest peak':36}{extra:10.2f}")
    report(compare(database.prepare_restores(options.megabytes, options.seconds), options.rounds), "seconds")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=1000, help="the size of the restored database")
    parser.add_argument("--seconds", type=int, default=60, help="the length of each run of pgbench")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="pslog-", dir="/var/tmp")))
    try:
        cluster.init()
        database = Database(cluster)
        database.create()
        measure(database, options)
    finally:
        cluster.leave()
    print(f"\nload average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
