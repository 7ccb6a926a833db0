"""The Logs page in a browser, on the nodes' real log reader."""

import time
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.log_nodes import log_nodes
from tests.integration.web_pages import press

COUNT = 70_000
SPECIAL = {
    100: "\x1b[31mpayment\x1b[0m refused for /orders/4711",
    20_000: "ERROR order failed",
    20_001: "Traceback (most recent call last):",
    20_002: '  File "/app/shop.py", line 3, in charge',
    20_003: "KeyError: 4712",
    45_000: '{"level": "warn", "msg": "slow order 4713"}',
    69_990: "order 4714 shipped",
}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with log_nodes(tmp_path_factory.mktemp("manager"), "web", "db") as nodes:
        start = time.time_ns() - COUNT * 10**8
        nodes.write("web", ((start + n * 10**8, SPECIAL.get(n, f"INFO request {n}.")) for n in range(COUNT)))
        yield nodes


@pytest.fixture(scope="module")
def page(nodes, tmp_path_factory):
    with open_web_ui(
        {"PYSWARM_RUN_DIR": str(nodes.manager.run_dir)}, tmp_path_factory.mktemp("browser")
    ) as page:
        yield page


def lines(page):
    return page.get_by_role("listbox", name="Lines").locator(".text")


def status(page):
    return page.get_by_role("main").get_by_role("status")


def search(page, text):
    page.get_by_label("Search the logs").fill(text)


def test_a_phrase_is_found_across_a_colour_code(page):
    visit(page, "/logs?of=web")
    search(page, "Payment refused")
    expect(lines(page)).to_have_text(["payment refused for /orders/4711"])
    expect(lines(page).locator("mark")).to_have_text(["payment", " refused"])
    expect(status(page)).to_have_text("Live1 line")


def test_a_regex_finds_every_match_with_its_traceback_and_then_new_ones(nodes, page):
    visit(page, "/logs?of=web")
    search(page, r'/\b471\d( shipped|"})?$/')
    expect(lines(page)).to_have_count(len(SPECIAL))
    expect(lines(page).locator("mark")).to_have_text(["4711", "4712", "4714 shipped"])
    check(page, "logs-search")
    nodes.write("web", [(time.time_ns(), "INFO other"), (time.time_ns(), "new 4715")])
    expect(lines(page)).to_have_count(len(SPECIAL) + 1)
    expect(lines(page).last).to_have_text("new 4715")
    search(page, "/(/")
    expect(page.get_by_role("main").get_by_role("alert")).to_contain_text("missing )")


@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ("find=/orders/47", [100]),
        ("find=/slow|shipped/", [45_000, 69_990]),
        ("level=error", range(20_000, 20_004)),
    ],
)
def test_the_download_has_the_lines_of_the_search(page, query, numbers):
    visit(page, f"/logs?of=web&{query}")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    saved = Path(download.value.path()).read_text().splitlines()
    assert [line.partition("| ")[2] for line in saved] == [SPECIAL[number] for number in numbers]
    expect(lines(page)).to_have_count(len(saved))


def test_the_surrounding_lines_are_those_of_the_match(page):
    visit(page, "/logs?of=web&find=slow")
    expect(lines(page).locator("mark")).to_have_text(["slow"])
    lines(page).click()
    press(page, "Show surrounding lines")
    for text in ("request 44995.", "request 45005."):
        expect(lines(page).filter(has_text=text)).to_be_in_viewport()
    expect(page.get_by_role("listbox", name="Lines").get_by_role("option", selected=True)).to_contain_text(
        "slow order"
    )
    press(page, "Jump to the newest lines")
    expect(lines(page).filter(has_text="request 69999.")).to_be_in_viewport()


def test_older_lines_arrive_after_a_network_cut(page):
    visit(page, "/logs?of=web")
    expect(status(page)).to_have_text("Live999 lines")
    expect(lines(page).filter(has_text="request 69999.")).to_be_in_viewport()
    page.route("**/api/logs?*", lambda route: route.fulfill(status=502))
    page.get_by_role("listbox", name="Lines").evaluate("element => element.scrollTo(0, 0)")
    expect(status(page)).to_contain_text("Retrying")
    page.unroute("**/api/logs?*")
    expect(status(page)).to_have_text("Live1,998 lines")


def test_a_warning_ends_and_following_resumes_when_the_node_returns(nodes, page):
    nodes.write("db", [(time.time_ns() - 60 * 10**9, "old")])
    nodes.disconnect("db")
    visit(page, "/logs?of=db")
    expected = ["old"]
    for text in ("first", "second"):
        expect(page.locator(".warnings")).to_contain_text("node db is not connected")
        expect(page.locator(".warnings code")).to_have_text("pyswarm node ls")
        nodes.write("db", [(time.time_ns(), f"before the {text} return")])
        nodes.connect("db")
        expect(page.locator(".warnings")).to_have_count(0)
        nodes.write("db", [(time.time_ns(), f"after the {text} return")])
        expected += [f"before the {text} return", f"after the {text} return"]
        expect(lines(page)).to_have_text(expected)
        nodes.disconnect("db")
