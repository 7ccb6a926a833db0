"""PostgreSQL's log outlasts the faults of a real cluster, and brings its rows back."""

import os
import signal
import time
from functools import partial
from pathlib import Path

import pytest

from pyswarm.host import supervisor
from pyswarm.objects import NodeState
from tests.databases import images
from tests.e2e.backup_lab import PASSWORD, destroy_and_restore, lab
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.postgres_log import STACK, insert, log_status, next_second, sql

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1200)]

SLOT = "SELECT count(*), current_setting('max_slot_wal_keep_size') FROM pg_replication_slots"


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


def test_each_history_stays_reachable_through_faults(tmp_path: Path) -> None:
    secret, share = tmp_path / "restic.env", tmp_path / "share"
    secret.write_text(PASSWORD)
    (tmp_path / "compose.yml").write_text(STACK)
    with LabCluster("k", 1, 1) as swarm:
        leader, worker = swarm.lab.machines
        status = partial(log_status, leader)

        def ranges():
            return swarm.ask(lambda client: client.restore_points("shop")).ranges

        def await_history(number: int) -> None:
            until(lambda: len(ranges()) == number, f"history {number} has a base copy", 300)

        swarm.init()
        images.load(swarm, "postgres:15")
        swarm.cli("stack", "deploy", "-p", "shop", str(tmp_path / "compose.yml"))
        swarm.lab.join(worker)
        swarm.cli("backup", "--to", str(share), "--secret-file", str(secret), "--point-in-time")
        until(lambda: status().startswith("protected"), "the log has a base copy", 300)
        sql(leader, "CREATE TABLE t AS SELECT generate_series(1, 67)")
        before_delete = next_second()
        sql(leader, "DELETE FROM t")
        asked_at = time.time()
        assert ranges()[0].end > asked_at - 2

        swarm.cli("volume", "move", "shop_data", worker.name)
        await_history(2)
        for machine, daemon in ((worker, "agent"), (leader, "manager")):
            sql(leader, "INSERT INTO t VALUES (1)")
            os.kill(supervisor.holder(machine.run / f"{daemon}.lock"), signal.SIGKILL)
            until(lambda: sql(leader, "SELECT 1"), f"the {daemon} is back")
        worker.kill()
        worker.start()
        until(lambda: sql(leader, "SELECT 1"), "the database is back", 300)
        insert(leader, 1)
        assert len(ranges()) == 2 and status().startswith("protected")

        away = share.rename(tmp_path / "away")
        sql(leader, "ALTER SYSTEM SET max_slot_wal_keep_size = 1")
        sql(leader, "SELECT pg_reload_conf()")
        for _ in range(3):
            sql(leader, "INSERT INTO t VALUES (1); SELECT pg_switch_wal(); CHECKPOINT")
        in_gap = time.time()
        sql(leader, "ALTER SYSTEM RESET max_slot_wal_keep_size")
        sql(leader, "SELECT pg_reload_conf()")
        away.rename(share)
        await_history(3)
        assert status().startswith("failed") and "gap" in status()
        assert not [span for span in ranges() if span.start <= in_gap <= span.end]

        insert(leader, 114)
        worker.kill()
        swarm.wait_node(worker.name, NodeState.DOWN)
        print(swarm.cli("stack", "restore", "shop", "--yes"))
        assert sql(leader, "SELECT count(*) FROM t") == "120"
        await_history(4)
        print(swarm.cli("stack", "restore", "shop", "--at", before_delete, "--yes"))
        assert sql(leader, "SELECT count(*) FROM t") == "67"
