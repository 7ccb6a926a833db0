"""A PostgreSQL stack in a lab, and waiting until its log has reached the backup destination."""

import time
from datetime import UTC, datetime

from tests.e2e.cluster import until

STACK = """
services:
  db:
    image: postgres:15
    read_only: true
    tmpfs: [/run, /tmp]
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: secret}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 90}
volumes:
  data:
"""


def sql(machine, statement: str) -> str:
    return machine.pyswarm("exec", "shop_db", "psql", "-qAt", "-U", "shop", "-c", statement).strip()


def insert(machine, count: int) -> None:
    """Add rows, and wait until the destination has them. Only then does the slot advance."""
    sql(machine, f"INSERT INTO t SELECT generate_series(1, {count})")
    position = sql(machine, "SELECT pg_current_wal_flush_lsn() - 1")
    is_sent = f"SELECT restart_lsn >= '{position}' FROM pg_replication_slots"
    until(lambda: sql(machine, is_sent) == "t", "the rows are at the destination", 200)


def next_second() -> str:
    """Return a time after all commits so far, and before all later ones."""
    second = int(time.time()) + 1
    until(lambda: time.time() > second, "that second has begun")
    return datetime.fromtimestamp(second, UTC).isoformat()


def log_status(machine) -> str:
    rows = machine.exec(
        "pyswarm", "backup", "--status", "--format", "{{.Kind}} {{.Status}}: {{.Detail}}"
    ).stdout
    return next((row.removeprefix("log ") for row in rows.splitlines() if row.startswith("log ")), "")
