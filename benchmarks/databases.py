"""Time `pyswarm database dump` and `upgrade` against PostgreSQL's own tools, and compare peak memory at two sizes.

`make bench-databases ARGS="--megabytes N --rounds N"`, as root. Each size gets a new one-node cluster, whose
PostgreSQL 16 has a table of orders. The baselines run the images' own programs, which `nsenter` starts in the
containers, so no byte of theirs passes through pyswarm. The goals are a ratio of at most 1.2, and the same memory at a
tenth of the size.
"""

import argparse
import json
import os
import re
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import IO

from benchmarks.rounds import in_turn, report
from pyswarm.host import syscalls
from tests.databases import images
from tests.databases.servers import SERVER_USER
from tests.e2e.cluster import Cluster

Measurements = dict[str, float]

OLD, NEW = 16, 17
ROWS_PER_MEGABYTE = 4_700
DAEMONS = ("manager", "agent")
PROGRAMS = ("client", *DAEMONS)
DATA = "/var/lib/postgresql/data"
COUNT = "psql -Atc 'SELECT count(*) FROM orders'"
TOOLS = f"""--name bench_tools --init --entrypoint sleep --mount source=by-hand,target={DATA}
    --mount source=bench_socket,target=/old,readonly postgres:{NEW} 1000000"""
"""An idle container for the upgrades by hand. It is outside the stack, where pyswarm's upgrade would pause it."""

FILL = """
psql --set=ON_ERROR_STOP=1 <<'SQL'
CREATE TABLE orders AS SELECT
    id::bigint,
    (random() * 100000)::int AS customer,
    now() - random() * interval '1000 days' AS placed_at,
    (random() * 500)::numeric(8, 2) AS total,
    md5(id::text) AS token,
    format('Deliver to %s Station Road, and send the receipt to user%s@example.com', id % 997, id % 99991) AS note
FROM generate_series(1, {rows}) AS id;
ALTER TABLE orders ADD PRIMARY KEY (id);
CREATE INDEX ON orders (customer);
VACUUM ANALYZE;
CHECKPOINT;
SQL
"""

# PostgreSQL's manual, "Upgrading Data via pg_dumpall". The old server's socket is in /old.
BY_THE_MANUAL = """
initdb
pg_ctl start --log /tmp/log
pg_dumpall --host /old | psql --quiet
vacuumdb --all --analyze-only
"""
# The same work as pyswarm's: the load is not durable until the end, and both servers count the rows.
WITH_THE_SAME_SETTINGS = f"""
initdb --no-sync
pg_ctl start --log /tmp/log -o '-c fsync=off -c full_page_writes=off -c synchronous_commit=off -c autovacuum=off' \\
    -o '-c wal_level=minimal -c max_wal_senders=0'
pg_dumpall --host /old | psql --quiet
{COUNT} --host /old &
{COUNT}
vacuumdb --all --analyze-only
wait
pg_ctl stop
initdb --sync-only
pg_ctl start --log /tmp/log
"""


def compose_file(major: int) -> str:
    database = {
        "image": f"postgres:{major}",
        "restart": "always",
        "shm_size": "256m",
        # By default, the command watches the new server for five more seconds while it already serves.
        "deploy": {"update_config": {"monitor": "100ms"}},
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": [f"data:{DATA}", "socket:/var/run/postgresql"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "start_period": "5m", "start_interval": "200ms"},
    }
    return json.dumps({"name": "bench", "services": {"db": database}, "volumes": {"data": {}, "socket": {}}})


def peak_memory(pid: int) -> float:
    """Return a process's largest resident size in MiB, or 0 once it has exited."""
    match = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(match[1]) / 1024 if match else 0


def watch_memory(pid: int) -> float:
    """Wait until a child exits, and return its peak memory. `ru_maxrss` would include this process's own."""
    peak = 0.0
    with os.fdopen(syscalls.pidfd_open(pid)) as exited:
        while not select.select([exited], [], [], 0.05)[0]:
            peak = max(peak, peak_memory(pid))
    return peak


def run_in(cluster: Cluster, service: str, script: str, output: IO[bytes] | int = subprocess.PIPE) -> str:
    """Run a script in the container of `bench_SERVICE` as the server's user, without pyswarm in between."""
    (task,) = cluster.running(f"bench_{service}")
    enter = ("nsenter", f"--target={task.status.pid}", "--mount", "--pid", "--ipc", "--net")
    user = (f"--setuid={SERVER_USER}", f"--setgid={SERVER_USER}")
    prelude = f'PATH="$PATH:$(echo /usr/lib/postgresql/*/bin)"; export PGDATA={DATA}/new\n'
    done = subprocess.run(
        [*enter, *user, "bash", "-eo", "pipefail", "-c", prelude + script],
        env={"PATH": "/usr/bin:/bin", "LANG": "en_US.utf8"},
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.PIPE,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{script}\n{done.stderr}"
    return done.stdout or ""


class Database:
    """The stack `bench`, and the ways to dump and upgrade it. Each leaves the old version running on its data."""

    def __init__(self, cluster: Cluster, rows: int) -> None:
        self._cluster = cluster
        self._rows = rows
        self._dump = cluster.directory / "dump.sql"

    def create(self) -> float:
        """Deploy and fill the database, and return its size in MB."""
        file = self._cluster.directory / "compose.yml"
        images.load(self._cluster, f"postgres:{OLD}", f"postgres:{NEW}")
        file.write_text(compose_file(OLD))
        self._cluster.cli("deploy", cwd=file.parent)
        file.write_text(compose_file(NEW))
        self._cluster.cli("service", "create", *TOOLS.split())
        run_in(self._cluster, "db", FILL.format(rows=self._rows))
        return int(run_in(self._cluster, "db", "psql -Atc \"SELECT pg_database_size('postgres')\"")) / 1e6

    def dump(self) -> Measurements:
        measured = self._measure_command("database", "dump", "bench_db", "--output", str(self._dump))
        self._check_dump()
        return measured

    def dump_by_hand(self) -> Measurements:
        started = time.monotonic()
        with self._dump.open("wb") as file:
            run_in(self._cluster, "db", "pg_dumpall", output=file)
            os.fsync(file.fileno())  # as both `pg_dumpall --file` and `pyswarm database dump --output` do
        seconds = time.monotonic() - started
        self._check_dump()
        return {"seconds": seconds}

    def upgrade(self) -> Measurements:
        measured = self._measure_command("database", "upgrade", "db")
        self._check_new_server("db")
        self._cluster.cli("database", "upgrade", "--revert", "bench_db")
        self._cluster.cli("volume", "purge", "--all", "--force")
        run_in(
            self._cluster, "db", "pg_dumpall > /dev/null"
        )  # the copied files are then cached like the first ones
        return measured

    def upgrade_by_hand(self, script: str) -> Measurements:
        started = time.monotonic()
        run_in(self._cluster, "tools", script)
        seconds = time.monotonic() - started
        self._check_new_server("tools")
        run_in(self._cluster, "tools", 'pg_ctl stop --mode immediate; rm -r "$PGDATA"')
        return {"seconds": seconds}

    def _check_dump(self) -> None:
        with self._dump.open("rb") as file:
            assert sum(1 for _ in file) > self._rows
        self._dump.unlink()

    def _check_new_server(self, service: str) -> None:
        assert run_in(self._cluster, service, "psql -Atc 'SHOW server_version'").startswith(f"{NEW}.")
        assert int(run_in(self._cluster, service, COUNT)) == self._rows

    def _measure_command(self, *arguments: str) -> Measurements:
        """Return the seconds that `pyswarm ARGUMENTS` takes, and each program's peak memory meanwhile."""
        cluster = self._cluster
        pids = {daemon: cluster.pid(daemon) for daemon in DAEMONS}
        for pid in pids.values():
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        log, started = cluster.directory / "command.log", time.monotonic()
        with (
            log.open("w") as output,
            subprocess.Popen(
                [sys.executable, "-m", "cli.main", *arguments],
                cwd=cluster.directory,
                env=cluster.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            ) as client,
        ):
            client_memory = watch_memory(client.pid)
        seconds = time.monotonic() - started
        assert client.returncode == 0, log.read_text()
        daemons = {daemon: peak_memory(pid) for daemon, pid in pids.items()}
        return {"seconds": seconds, "client": client_memory, **daemons}


@contextmanager
def running_database(megabytes: float) -> Generator[Database]:
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="psdatabases-", dir="/var/tmp")))
    try:
        cluster.init()
        database = Database(cluster, round(megabytes * ROWS_PER_MEGABYTE))
        print(f"\n== {database.create():.0f} MB", flush=True)
        yield database
    finally:
        cluster.leave()


def compare(title: str, sides: Mapping[str, Callable[[], Measurements]], rounds: int) -> Measurements:
    """Let the sides take turns, and print their times. Returns the first side's peak memory in any round."""
    results: dict[str, list[Measurements]] = {side: [] for side in sides}
    for number in range(rounds):
        for side in in_turn(sides, number):
            os.sync()  # so that no side writes what the previous one has left
            results[side].append(sides[side]())
    times = {side: [{title: run["seconds"]} for run in runs] for side, runs in results.items()}
    report(times, "seconds")
    ours = next(iter(results.values()))
    return {f"{title}, {program}": max(run[program] for run in ours) for program in PROGRAMS}


def measure(megabytes: float, rounds: int) -> Measurements:
    """Print the times at one size, and return the peak memory."""
    with running_database(megabytes) as database:
        dumps = {"pyswarm": database.dump, "by hand": database.dump_by_hand}
        upgrades = {
            "pyswarm": database.upgrade,
            "by the manual": partial(database.upgrade_by_hand, BY_THE_MANUAL),
            "same settings": partial(database.upgrade_by_hand, WITH_THE_SAME_SETTINGS),
        }
        return compare("dump", dumps, rounds) | compare("upgrade", upgrades, rounds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=1000, help="the size of the database")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    tenth = measure(options.megabytes / 10, options.rounds)
    full = measure(options.megabytes, options.rounds)
    report({"full size": [full], "a tenth": [tenth]}, "peak MiB")
    print(f"\nload average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
