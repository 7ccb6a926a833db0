"""The web UI's view of domains in a browser. `SCREENSHOT=FILE` saves a picture of it."""

import json
import os
import re
from urllib.parse import urljoin

from playwright.sync_api import expect

from manager.domains.dns_records.zone import Record
from tests.e2e.browser import accessibility_violations, open_web_ui
from tests.unit import dns_cluster
from tests.unit.certificate_leader import NODE
from tests.unit.cli_manager import CliManager
from tests.unit.sample_domains import OBJECTS, REPORT


def test_domains_show_their_certificates_traffic_and_problems(tmp_path_factory) -> None:
    with CliManager(tmp_path_factory.mktemp("manager"), objects=OBJECTS) as manager:
        manager.report_proxy(NODE, REPORT)
        with open_web_ui(
            {"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")
        ) as page:
            problems = page.get_by_role("region", name="Problems")
            expect(problems).to_contain_text("<b>timeout</b>")
            expect(problems.get_by_role("button")).to_have_count(1)  # a failed domain cannot be dismissed
            problems.get_by_role("button", name="Dismiss old.example.com").click()
            page.reload()
            expect(page.get_by_text("1 dismissed problem")).to_be_visible()
            expect(problems).not_to_contain_text("old.example.com")
            problems.get_by_role("link", name="blog.example.com").click()
            shop = page.get_by_role("row").filter(has_text="https://shop.example.com")
            for text in ("Ready", "Test CA", "in 80 days", "1,200 requests", "3 server errors, 12 ms"):
                expect(shop).to_contain_text(text)
            if picture := os.environ.get("SCREENSHOT"):
                page.screenshot(path=picture)
            assert not accessibility_violations(page)
            shop.get_by_role("button", name="Renew certificate").click()
            page.get_by_role("dialog").get_by_role("button", name="Renew").click()
            expect(shop).to_contain_text("waiting for its certificate")
            page.set_viewport_size({"width": 360, "height": 740})
            assert page.locator("html").evaluate("html => html.scrollWidth") <= 360


def test_dns_records_show_in_the_plan_and_the_table(tmp_path_factory) -> None:
    with dns_cluster.running(tmp_path_factory.mktemp("manager")) as manager:
        manager(*dns_cluster.CONNECT, input=dns_cluster.TOKEN)
        manager.provider.records.add(Record("old.example.com", "CNAME", "<b>elsewhere</b>"))
        web = dns_cluster.site("shop.example.com", "old.example.com", "shop.example.org")
        with open_web_ui(
            {"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")
        ) as page:
            page.goto(urljoin(page.url, "/deploy"))
            page.get_by_label("Stack", exact=True).fill("shop")
            page.get_by_label("compose.yml").fill(json.dumps({"services": {"web": web}}))
            page.get_by_role("button", name="Show plan").click()
            planned = page.locator(".change").filter(has_text="create DNS records for shop.example.com")
            expect(planned).to_contain_text("203.0.113.1, 203.0.113.2")
            page.get_by_role("button", name="Deploy shop").click()
            dns_cluster.stored(manager, "shop.example.com", lambda name: len(name.published) == 2)
            page.goto(urljoin(page.url, "/domains"))
            expect(page.locator("[data-label='DNS records']")).to_have_text(
                [
                    "conflict",
                    re.compile("published.*203.0.113.1.*203.0.113.2"),
                    re.compile("^Set these yourself"),
                ]
            )
            expect(page.locator(".problem")).to_contain_text("is in the way (CNAME <b>elsewhere</b>)")
            assert not accessibility_violations(page)
            page.set_viewport_size({"width": 360, "height": 740})
            assert page.locator("html").evaluate("html => html.scrollWidth") <= 360
