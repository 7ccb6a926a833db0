"""A one-node cluster saves PostgreSQL's log, and is destroyed. An empty machine gets every row back."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from tests.databases import images
from tests.e2e.cluster import until
from tests.e2e.test_backup_round_trip import PASSWORD, destroy_and_restore, lab

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1200)]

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
SLOT = "SELECT count(*), current_setting('max_slot_wal_keep_size') FROM pg_replication_slots"


def sql(machine, statement: str) -> str:
    return machine.pyswarm("exec", "shop_db", "psql", "-qAt", "-U", "shop", "-c", statement).strip()


def log_status(machine) -> str:
    rows = machine.exec(
        "pyswarm", "backup", "--status", "--format", "{{.Kind}} {{.Status}}: {{.Detail}}"
    ).stdout
    return next((row.removeprefix("log ") for row in rows.splitlines() if row.startswith("log ")), "")


def test_a_lost_cluster_gets_its_database_back_to_the_end_of_the_log(tmp_path: Path) -> None:
    secret, share = tmp_path / "restic.env", tmp_path / "share"
    secret.write_text(PASSWORD)
    (tmp_path / "compose.yml").write_text(STACK)
    setting = ("backup", "--to", str(share), "--secret-file", str(secret), "--point-in-time")
    with lab(1) as swarm:
        old, new = swarm.lab.machines
        status = partial(log_status, old)
        swarm.init()
        images.load(swarm, "postgres:15")
        swarm.cli("stack", "deploy", "-p", "shop", str(tmp_path / "compose.yml"))
        assert "kept for 7 days" in swarm.cli(*setting)
        until(lambda: status().startswith("protected"), "the log has a base copy", 300)
        swarm.cli("backup", "--now")

        away = share.rename(tmp_path / "away")
        sql(old, "CREATE TABLE t AS SELECT generate_series(1, 120)")
        until(lambda: status().startswith("failed: PostgreSQL's log is not being saved"), "the alarm", 200)
        away.rename(share)
        until(lambda: status().startswith("protected"), "the log has caught up")

        destroy_and_restore(swarm, str(share), secret)
        assert sql(new, "SELECT count(*) FROM t") == "120"
        until(lambda: log_status(new).startswith("protected"), "a new history has a base copy", 300)

        assert "retention-shortened" in new.exec("pyswarm", *setting, "off").stderr
        new.pyswarm(*setting, "off", "--accept", "retention-shortened")
        until(lambda: sql(new, SLOT) == "0|-1", "the slot is gone")
