"""Time backups, `stack restore` and a deploy's checkpoint against restic and `cp`, while a visitor writes.

`make bench NAME=data_protection ARGS="--megabytes N --rounds N"`, as root. Each size gets a new one-node cluster on
an ext4 loop device, which is also the destination. Its stack has PostgreSQL with a table of random bytes, and ten
uploaded files for each of its megabytes. The visitor adds a row and a file ten times a second. Each floor is one
command for both volumes, which ignores that they change.
"""

import argparse
import json
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from benchmarks.databases import DATA, run_in
from benchmarks.rounds import in_turn
from benchmarks.volume_freeze import filesystem
from pyswarm.restic.repository import Repository
from tests.databases import images
from tests.databases.servers import SERVER_USER
from tests.e2e.cluster import Cluster, busybox_context

IMAGE, APP = "postgres:15", "bench-app"
PASSWORD = "RESTIC_PASSWORD=bench\n"
ROWS_PER_MEGABYTE, FILES_PER_MEGABYTE, FILE_SIZE = 976, 10, 10_000
# By default, a command watches a new task for five more seconds while it already serves.
DEPLOY = {"update_config": {"monitor": "100ms"}}
STORE_FILES = "while read -r name; do echo $$name > /uploads/$$name; echo stored; done"
SHOP = {
    "db": {
        "image": IMAGE,
        "command": "postgres -c max_wal_size=80MB",
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": [f"data:{DATA}"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "start_period": "5m", "start_interval": "200ms"},
        "deploy": DEPLOY,
    },
    "app": {
        "image": APP,
        "command": ["nc", "-ll", "-p", "8000", "-e", "sh", "-c", STORE_FILES],
        "init": True,
        "volumes": ["uploads:/uploads"],
        "deploy": DEPLOY,
    },
}
FILL = """
psql --quiet --set=ON_ERROR_STOP=1 <<'SQL'
CREATE TABLE visits (name text);
CREATE TABLE orders AS
SELECT id, (SELECT string_agg(sha512(int8send(id * 16 + n)), '') FROM generate_series(1, 15) AS n) AS note
FROM generate_series(1, {rows}) AS id;
VACUUM FREEZE;
CHECKPOINT;
SQL
"""


@dataclass(frozen=True)
class Timing:
    seconds: float
    floor: float
    longest_wait: float


class Visitor:
    """Talks to processes in the containers, so it waits while they are paused or down."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._clients: dict[str, subprocess.Popen[bytes]] = {}
        self.longest_wait = 0.0

    @contextmanager
    def visiting(self) -> Generator[None]:
        stop = threading.Event()
        self._visit()
        thread = threading.Thread(target=self._run, args=(stop,), daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join(30)
            for service in list(self._clients):
                self._disconnect(service)

    def _run(self, stop: threading.Event) -> None:
        while not stop.wait(0.1):
            started = time.monotonic()
            self._visit()
            self.longest_wait = max(self.longest_wait, time.monotonic() - started)

    def _visit(self) -> None:
        name = os.urandom(8).hex()
        for service, line in ("app", name), ("db", f"INSERT INTO visits VALUES ('{name}');"):
            while not self._ask(service, line):
                self._disconnect(service)
                time.sleep(0.1)

    def _ask(self, service: str, line: str) -> bool:
        with suppress(OSError, ValueError):  # it has no running task, or has just stopped
            client = self._clients.get(service) or self._connect(service)
            client.stdin.write(f"{line}\n".encode())
            return bool(client.stdout.readline())
        return False

    def _connect(self, service: str) -> subprocess.Popen[bytes]:
        (task,) = self._cluster.running(f"bench_{service}")
        psql = ("--mount", f"--setuid={SERVER_USER}", "/usr/lib/postgresql/15/bin/psql", "-vON_ERROR_STOP=1")
        program = psql if service == "db" else ("busybox", "nc", "127.0.0.1", "8000")
        self._clients[service] = subprocess.Popen(
            ["nsenter", f"--target={task.status.pid}", "--net", *program],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        return self._clients[service]

    def _disconnect(self, service: str) -> None:
        if client := self._clients.pop(service, None):
            with client:
                client.kill()


class Shop:
    """The stack `bench`, and the four kinds of work on it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._volumes = [cluster.state / f"agent/volumes/bench_{name}/_data" for name in ("data", "uploads")]
        self._bare = Repository(to=str(cluster.directory / "bare"), secret=PASSWORD)
        self._scratch = cluster.directory / "scratch"
        self._release = 0
        self.visitor = Visitor(cluster)

    def create(self, megabytes: int) -> None:
        """Deploy the stack, back up its images, and then fill it."""
        cluster = self._cluster
        images.load(cluster, IMAGE)
        cluster.build(APP, busybox_context(cluster.directory))
        self._deploy("bench")
        self._deploy("empty")
        (secret := cluster.directory / "restic.env").write_text(PASSWORD)
        cluster.cli("backup", "--to", str(cluster.directory / "share"), "--secret-file", str(secret), "--yes")
        cluster.cli("backup", "--now")
        self._restic("init")
        run_in(cluster, "db", FILL.format(rows=megabytes * ROWS_PER_MEGABYTE))
        for number in range(megabytes * FILES_PER_MEGABYTE):
            (directory := self._volumes[1] / str(number % 100)).mkdir(exist_ok=True)
            (directory / str(number)).write_bytes(os.urandom(FILE_SIZE))

    def back_up(self, number: int) -> Timing:
        ours = partial(self._cluster.cli, "volume", "backup", "bench_data")
        return self._compare(number, ours, partial(self._restic, "backup", *self._volumes))

    def restore(self, number: int) -> Timing:
        self._cluster.cli("volume", "backup", "bench_data")
        run_in(self._cluster, "db", "psql -c 'DROP TABLE orders'")
        ours = partial(self._cluster.cli, "stack", "restore", "bench", "--yes")
        floor = partial(self._restic, "restore", "latest", "--target", self._scratch)
        timing = self._compare(0, ours, floor)  # the floor comes first, because a backup follows each restore
        run_in(self._cluster, "db", "psql -c 'SELECT FROM orders LIMIT 1'")
        return timing

    def checkpoint(self, number: int) -> Timing:
        """Time a deploy with a migration, less the same deploy of a stack without data."""

        def copy() -> None:
            self._scratch.mkdir()
            subprocess.run(["cp", "-a", *(data.parent for data in self._volumes), self._scratch], check=True)
            subprocess.run(["sync", "--file-system", self._scratch], check=True)

        def deploy() -> None:
            output = self._deploy("bench")
            assert "took a checkpoint of bench_data, bench_uploads" in output, output

        without = _time(partial(self._deploy, "empty"))
        timing = self._compare(number, deploy, copy)
        return Timing(timing.seconds - without, timing.floor, timing.longest_wait)

    def _compare(self, number: int, ours: Callable[[], object], floor: Callable[[], object]) -> Timing:
        seconds, longest_wait = {}, 0.0
        for side in in_turn(("floor", "ours"), number):
            os.sync()  # so that no side writes what the previous one has left
            self.visitor.longest_wait = 0.0
            seconds[side] = _time(ours if side == "ours" else floor)
            if side == "ours":
                time.sleep(0.5)  # until a waiting visitor has its answer
                longest_wait = self.visitor.longest_wait
            shutil.rmtree(self._scratch, ignore_errors=True)
        return Timing(seconds["ours"], seconds["floor"], longest_wait)

    def _deploy(self, stack: str) -> str:
        """Deploy a release that changes only a service without data, so that the visitor's services keep running."""
        self._release += 1
        worker = {
            "image": APP,
            "environment": {"RELEASE": str(self._release)},
            "init": True,
            "deploy": DEPLOY,
        }
        project = {"name": stack, "services": {"worker": {**worker, "x-pyswarm": {"pre_deploy": ["true"]}}}}
        if stack == "bench":
            project |= {"services": project["services"] | SHOP, "volumes": {"data": {}, "uploads": {}}}
        (self._cluster.directory / "compose.yml").write_text(json.dumps(project))
        done = self._cluster.run_cli("deploy", cwd=self._cluster.directory)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def _restic(self, *arguments: str | Path) -> None:
        environment = self._bare.environment(self._cluster.directory / "cache")
        subprocess.run(["restic", "-q", *arguments], env=environment, stdout=subprocess.DEVNULL, check=True)


def _time(work: Callable[[], object]) -> float:
    started = time.monotonic()
    work()
    return time.monotonic() - started


def measure(shop: Shop, rounds: int) -> None:
    print(f"{'':28}{'seconds':>9}{'floor':>9}{'ratio':>9}{'longest wait':>14}")
    rows = (
        ("first backup", shop.back_up, 1),
        ("nearly unchanged backup", shop.back_up, rounds),
        ("checkpoint", shop.checkpoint, rounds),
        ("stack restore", shop.restore, rounds),
    )
    for title, work, count in rows:
        timings = [work(number) for number in range(count)]
        seconds, floor = median(t.seconds for t in timings), median(t.floor for t in timings)
        ratio, wait = median(t.seconds / t.floor for t in timings), max(t.longest_wait for t in timings)
        print(f"{title:28}{seconds:9.1f}{floor:9.1f}{ratio:9.1f}{wait:14.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--megabytes", type=int, nargs="+", default=[100, 1000], help="the table's sizes")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    for megabytes in options.megabytes:
        print(f"\n== {megabytes} MB", flush=True)
        with filesystem("ext4", (20 * megabytes + 10_000) << 20) as (disk, _):
            cluster = Cluster(disk)
            try:
                cluster.init()
                shop = Shop(cluster)
                shop.create(megabytes)
                with shop.visitor.visiting():
                    measure(shop, options.rounds)
            finally:
                cluster.leave()
    print(f"\nload average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
