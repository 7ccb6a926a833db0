"""A real PostgreSQL in the lab, and clients that write to it and know what it has acknowledged."""

import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.cluster import busybox_context

PORT = 15432
START = """#!/bin/sh
cd /data
[ -s pg/PG_VERSION ] || initdb -A trust -U postgres --no-sync --locale=C -D pg > /dev/null || exit 1
grep -q 'all all all' pg/pg_hba.conf || echo 'host all all all trust' >> pg/pg_hba.conf
exec postgres -D pg -c listen_addresses='*' -c unix_socket_directories=/tmp -c timezone=GMT -c log_timezone=GMT
"""
DOCKERFILE = """FROM scratch
COPY root /
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN ["/bin/chown", "70:70", "/data"]
ENV PATH=/usr/lib/postgresql/bin:/bin PGDATA=/data/pg
USER 70
CMD ["/start"]
"""
DATABASE = f"""
services:
  db:
    image: postgres
    volumes: [data:/data]
    ports: ["{PORT}:5432"]
    stop_signal: SIGINT
    healthcheck: {{test: nc -w 2 127.0.0.1 5432 < /dev/null, interval: 5s, start_interval: 200ms, start_period: 60s}}
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
volumes:
  data:
    x-pyswarm: {{copies: 2, every: 10s, failover: 30s, before: "true"}}
"""


def postgres_context(directory: Path) -> Path:
    """A build context with the PostgreSQL of this machine's package, and the libraries that it needs."""
    homes = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    assert homes, "the package postgresql is needed"
    home = homes[-1].parent.parent
    context = busybox_context(directory)
    root = context / "root"
    shutil.copytree(
        home, root / home.relative_to("/"), symlinks=True, ignore=shutil.ignore_patterns("bitcode")
    )
    (root / "usr/lib/postgresql/bin").symlink_to(f"{home.name}/bin")
    share = Path("/usr/share/postgresql") / home.name
    shutil.copytree(share, root / share.relative_to("/"), ignore=shutil.ignore_patterns("man", "extension"))
    shutil.copytree(share / "extension", root / share.relative_to("/") / "extension")
    for program in ("postgres", "initdb"):
        add_libraries(root, home / "bin" / program)
    (root / "etc").mkdir()
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\npostgres:x:70:70::/:/bin/sh\n")
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
    (root / "data").mkdir()
    (root / "start").write_text(START)
    (root / "start").chmod(0o755)
    (context / "Dockerfile").write_text(DOCKERFILE)
    return context


def add_libraries(root: Path, program: Path) -> None:
    """Copy the shared libraries that one of this machine's programs needs into an image's root."""
    output = subprocess.run(["ldd", program], capture_output=True, text=True, check=True).stdout
    for library in (word for word in output.split() if word.startswith("/")):
        target = root / library.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, target)


class Clients:
    """Clients that write consecutive numbers, and record which ones the database has acknowledged, and when."""

    def __init__(self, address: str, connect_timeout: int = 2) -> None:
        """The short default lets the clients get over a dead machine quickly."""
        # A query whose machine loses power gets neither an answer nor a reset.
        keepalives = "keepalives_idle=5 keepalives_interval=5 tcp_user_timeout=30000"
        self._psql = [
            "psql",
            "-qAtX",
            f"host={address} port={PORT} user=postgres connect_timeout={connect_timeout} {keepalives}",
        ]
        self.acknowledged: dict[int, float] = {}
        """The time at which the database acknowledged each number."""
        self.longest = 0.0
        """The longest time between two acknowledgements, in seconds."""
        self._last = time.monotonic()
        self._stop = threading.Event()

    def ask(self, query: str) -> str | None:
        """Run a query, and return its result, or None if it failed."""
        result = subprocess.run([*self._psql, "-c", query], capture_output=True, text=True, check=False)
        return result.stdout.strip() if result.returncode == 0 else None

    def write(self) -> None:
        number = 0
        while not self._stop.is_set():
            number += 1
            if (
                self.ask(f"INSERT INTO t SELECT {number}, repeat('x', 1000) FROM generate_series(1, 20)")
                is None
            ):
                continue
            now = time.monotonic()
            self.longest, self._last = max(self.longest, now - self._last), now
            self.acknowledged[number] = time.time()

    def lost(self) -> dict[int, float]:
        """Return the acknowledged numbers that are missing from the database."""
        known = dict(self.acknowledged)
        there = self.ask("SELECT n FROM t GROUP BY n HAVING count(*) = 20")
        assert there is not None, "the database answers, and has its table"
        present = set(map(int, there.splitlines()))
        return {number: at for number, at in known.items() if number not in present}

    @contextmanager
    def writing(self) -> Iterator[None]:
        thread = threading.Thread(target=self.write)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join()
