"""A real browser undoes a DELETE in a real PostgreSQL, and its tab closes while the restore runs."""

from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.databases import images
from tests.e2e.backup_lab import PASSWORD, lab
from tests.e2e.browser import check, open_web_ui, visit
from tests.e2e.cluster import until
from tests.e2e.postgres_log import STACK, insert, log_status, next_second, sql
from tests.integration.web_pages import press

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]


def test_a_delete_is_undone_to_the_second(tmp_path: Path) -> None:
    secret = tmp_path / "restic.env"
    secret.write_text(PASSWORD)
    (tmp_path / "compose.yml").write_text(STACK)
    with lab(0) as swarm:
        machine = swarm.first
        swarm.init()
        images.load(swarm, "postgres:15")
        swarm.cli("stack", "deploy", "-p", "shop", str(tmp_path / "compose.yml"))
        swarm.cli("backup", "--to", str(tmp_path / "share"), "--secret-file", str(secret), "--point-in-time")
        until(lambda: log_status(machine).startswith("protected"), "the log has a base copy", 300)
        sql(machine, "CREATE TABLE t AS SELECT generate_series(1, 120)")
        at = next_second()
        sql(machine, "DELETE FROM t")
        insert(machine, 1)

        with open_web_ui(machine.environment, tmp_path) as page:
            visit(page, "/history/shop")
            page.get_by_role("button", name="Restore PostgreSQL's log").click()
            dialog = page.get_by_role("dialog")
            dialog.get_by_label("Time in").fill(at)
            press(dialog, "Show plan")
            expect(dialog).to_contain_text("from PostgreSQL's log")
            press(dialog, "Restore shop")
            expect(dialog.get_by_role("status")).to_contain_text("replaying the log")
            page.reload()
            newest = page.locator(".revisions li").first
            expect(newest).to_contain_text("Revision 2currentsucceeded", timeout=300_000)
            assert sql(machine, "SELECT count(*) FROM t") == "120"
            check(page, "restored-from-log")

            page.get_by_role("button", name="Restore Replaced data").click()
            press(dialog, "Restore shop")
            expect(dialog).to_contain_text("shop is restored to", timeout=300_000)
            assert sql(machine, "SELECT count(*) FROM t") == "1"


def test_deleted_rows_come_back_from_a_copy_and_later_ones_stay(tmp_path: Path) -> None:
    secret = tmp_path / "restic.env"
    secret.write_text(PASSWORD)
    (tmp_path / "compose.yml").write_text(STACK)
    with lab(0) as swarm:
        machine = swarm.first
        swarm.init()
        images.load(swarm, "postgres:15")
        swarm.cli("stack", "deploy", "-p", "shop", str(tmp_path / "compose.yml"))
        sql(
            machine,
            "CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders VALUES (DEFAULT), (DEFAULT)",
        )
        swarm.cli("backup", "--to", str(tmp_path / "share"), "--secret-file", str(secret))
        sql(machine, "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (DEFAULT)")
        (task,) = swarm.running("shop_db")

        with open_web_ui(machine.environment, tmp_path) as page:
            visit(page, "/history/shop")
            page.get_by_role("button", name="Copy Backup").first.click()
            dialog = page.get_by_role("dialog")
            expect(dialog).to_contain_text("Copying shop to shop-copy")
            dialog.get_by_label("Name").fill("probe")
            press(dialog, "Show plan")
            expect(dialog).to_contain_text("Copying shop to probe")
            check(page, "copy-plan")
            press(dialog, "Copy shop")
            expect(dialog).to_contain_text("probe is a copy of shop", timeout=300_000)
            check(page, "copy-done")

        options = "--table orders --data-only --inserts --on-conflict-do-nothing --exclude-table-data *_seq"
        dump = machine.pyswarm("exec", "probe_db", "pg_dump", "-U", "shop", *options.split())
        sql(machine, "".join(line for line in dump.splitlines() if line.startswith(("INSERT", "SELECT"))))
        sql(machine, "INSERT INTO orders VALUES (DEFAULT)")
        assert sql(machine, "SELECT id FROM orders ORDER BY id").split() == ["1", "2", "3", "4"]
        assert [running.id for running in swarm.running("shop_db")] == [task.id]
        swarm.cli("stack", "rm", "probe")
        assert "probe" not in swarm.cli("volume", "ls")
