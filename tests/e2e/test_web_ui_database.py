"""A real browser shows a real database, and downloads its dump."""

import pytest
from playwright.sync_api import expect

from tests.databases import images
from tests.e2e.browser import accessibility_violations, open_web_ui, visit
from tests.e2e.cluster import until

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(600)]

FAILING_TOOL = "#!/bin/sh\nhead -c 3000000 /dev/zero; sleep 2; exit 1\n"
REPLACE_TOOLS = "tee /usr/lib/postgresql/15/bin/pg_dump*"


@pytest.fixture
def database(shared):
    images.load(shared, "postgres:15")
    shared.cli("service", "create", "--detach", "--name", "ui_db", "-e", "POSTGRES_PASSWORD=x", "postgres:15")
    fill = ("psql", "-h", "127.0.0.1", "-U", "postgres", "-c", "CREATE TABLE orders AS SELECT 1")
    until(lambda: shared.cli("exec", "ui_db", *fill, ok=False), "the database has its table")
    yield "ui_db"
    shared.cli("service", "rm", "ui_db")


def test_a_dump_is_downloaded_whole_or_not_at_all(shared, database, tmp_path):
    with open_web_ui(shared.environment, tmp_path) as page:
        visit(page, f"/services/{database}")
        card = page.get_by_role("region", name="Database")
        expect(card.get_by_role("definition")).to_have_text(["PostgreSQL", "15", "never"])
        assert accessibility_violations(page) == []

        def download():
            with page.expect_download() as started:
                card.get_by_role("link", name="Download a dump").click()
            return started.value

        dump = download().path().read_bytes()
        assert b"orders" in dump and len(dump) > 1000
        expect(card.get_by_role("definition").last).to_contain_text("ago")

        dumped_at = card.locator("time").get_attribute("datetime")
        shared.cli("exec", "-i", database, "sh", "-c", REPLACE_TOOLS, input=FAILING_TOOL)
        assert download().failure()
        page.reload()
        expect(card.locator("time")).to_have_attribute("datetime", dumped_at)
