"""The web UI in a browser, over a sample cluster: accessibility, forms and buttons.

`SCREENSHOT=docs/ui.png pytest tests/integration/test_web_ui.py` updates the manual's screenshot.
"""

import os
import re
import time

import pytest
from playwright.sync_api import expect

from pyswarm.api import LogMessage, MachineStats
from pyswarm.objects import Service
from tests.e2e.browser import HEIGHT, WIDTH, accessibility_violations, open_web_ui
from tests.integration.sample_cluster import CLUSTER, GIB, NODES
from tests.integration.web_pages import press, visit
from tests.unit.cli_manager import CliManager

VIEWS = (
    *("/", "/stacks/shop", "/services/shop_api", "/nodes", "/nodes/atlas"),
    *("/networks/shop_default", "/volumes", "/secrets", "/images"),
)
COLOURFUL = ("/", "/services/blog_php")


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    with CliManager(tmp_path_factory.mktemp("manager"), objects=CLUSTER) as manager:
        manager.played.answers["volume.copies"] = []
        manager.played.answers["image.ls"] = [
            {"Id": f"sha256:{'ab12' * 16}", "RepoTags": ["shop/web:2.1"], "Size": 1 << 20}
        ]
        yield manager


@pytest.fixture(scope="module")
def page(manager, tmp_path_factory):
    environment = {"PYSWARM_RUN_DIR": str(manager.run_dir)}
    with open_web_ui(environment, tmp_path_factory.mktemp("browser")) as page:
        yield page


def test_problems_come_first(manager, page):
    for node, share, memory, disk in zip(NODES, (0.35, 0.6), (11, 19), (120, 465), strict=False):
        manager.report_usage(
            node, MachineStats(cpu_share=share, memory=memory * GIB, disk=disk * GIB, disk_size=500 * GIB)
        )
    visit(page, "/")
    expect(page.get_by_role("region", name="Node atlas")).to_contain_text(
        re.compile(r"CPU2.8 of 8Memory11 GiB of \d+ GiBDisk120 GiB of 500 GiB")
    )
    wrong = page.get_by_role("region", name="Problems")
    expect(wrong.get_by_role("listitem")).to_have_count(2)
    expect(wrong).to_contain_text("2 insufficient memory")
    expect(page.get_by_role("region", name="Warnings and changes in progress")).to_contain_text(
        "3 of 6 tasks replaced"
    )
    expect(page.get_by_role("link", name=re.compile(r"shop_web\.\d: running"))).to_have_count(4)
    if picture := os.environ.get("SCREENSHOT"):
        page.screenshot(path=picture, full_page=True)


def test_every_view_is_accessible(page):
    """This includes screen readers and phone-sized screens."""
    findings = []
    for path in VIEWS:
        visit(page, path)
        findings += [(path, *found) for found in accessibility_violations(page)]
        page.set_viewport_size({"width": 360, "height": 740})
        wide = page.locator("html").evaluate("html => html.scrollWidth")
        findings += [(path, "is wider than a telephone", wide)] if wide > 360 else []
        page.set_viewport_size({"width": WIDTH, "height": HEIGHT})
    page.emulate_media(color_scheme="dark")
    for path in COLOURFUL:
        visit(page, path)
        findings += [(path, "dark", *found) for found in accessibility_violations(page)]
    page.emulate_media(color_scheme="light")
    assert not findings


def test_a_phone_shows_whole_log_lines_dependencies_and_names(manager, page):
    task = manager.objects(lambda view: next(iter(view.tasks_of_service(view.service_named("shop_web").id))))
    source = {
        "task_id": task.id,
        "service_id": task.service_id,
        "service_name": "shop_web",
        "node_id": task.node_id,
    }
    began = time.time_ns() - 60 * 10**9
    manager.played.logs = [
        LogMessage(**source, nanos=began + n * 10**6, data=f"{'word ' * (n % 40)}line {n}.\n".encode())
        for n in range(200)
    ]
    overflow = "element => element.scrollWidth - element.clientWidth"
    page.set_viewport_size({"width": 360, "height": 740})
    visit(page, "/stacks/shop")
    assert page.get_by_role("group", name="Dependencies").evaluate(overflow) == 0
    assert page.locator(".identity.user").evaluate(overflow) == 0
    page.goto(page.url.replace("/stacks/shop", "/logs?of=shop_web"))
    lines = page.get_by_role("listbox", name="Lines")
    expect(lines.get_by_role("option").filter(has_text="line 199.")).to_be_in_viewport(ratio=0.9)
    assert lines.evaluate(overflow) == 0
    lines.evaluate("element => element.scrollTo(0, 0)")
    expect(lines.get_by_role("option").filter(has_text="line 0.")).to_be_in_viewport()
    page.set_viewport_size({"width": WIDTH, "height": HEIGHT})


def test_a_service_is_found_by_typing_and_scaled(manager, page):
    visit(page, "/")
    page.keyboard.press("/")
    page.get_by_role("combobox", name="Find").fill("web serv")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1, name="web")).to_be_visible()
    expect(page.get_by_text("GREETING=(hidden)")).to_be_visible()
    page.get_by_role("button", name="Show values").click()
    expect(page.get_by_text("GREETING=<img src=x onerror=alert(1)>")).to_be_visible()
    page.get_by_role("button", name="Scale").click()
    page.get_by_label("Replicas").fill("2")
    page.keyboard.press("Enter")
    expect(page.get_by_text("Scaling shop_web to 2 replicas")).to_be_visible()
    found = manager.objects(lambda view: view.service_named("shop_web"))
    assert found.spec.mode.replicas == 2


def test_a_page_has_one_main_action_and_no_removal_beside_it(page):
    for path, action in (("/stacks/shop", "Edit and deploy"), ("/services/shop_web", "Logs")):
        visit(page, path)
        expect(page.locator("main .primary")).to_have_text([action])
        expect(page.locator("main .title")).not_to_contain_text("Remove")


def test_escape_asks_before_it_discards_input(page):
    visit(page, "/stacks/shop")
    press(page, "Add variables")
    page.get_by_role("textbox").fill("A=1")
    page.keyboard.press("Escape")
    press(page, "Keep editing")
    expect(page.get_by_role("textbox")).to_have_value("A=1")
    page.keyboard.press("Escape")
    press(page, "Discard")
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_a_refused_action_shows_its_reason(page):
    visit(page, "/secrets")
    page.get_by_role("button", name="Remove shop_password").click()
    expect(page.get_by_role("alert")).to_contain_text("in use")
    expect(page.get_by_role("dialog").get_by_role("button", name="Remove")).to_be_disabled()


def test_a_service_is_removed(manager, page):
    visit(page, "/services/metrics_grafana")
    page.get_by_role("button", name="Remove").click()
    page.get_by_role("dialog").get_by_role("button", name="Remove").click()
    expect(page.get_by_role("heading", level=1, name="metrics")).to_be_visible()
    gone = manager.objects(lambda view: [s for s in view.services() if s.spec.name == "metrics_grafana"])
    assert all(isinstance(each, Service) and each.pending_delete for each in gone)


def test_a_stack_is_removed_and_keeps_its_volumes(manager, page):
    visit(page, "/stacks/shop")
    page.get_by_role("button", name="Remove", exact=True).click()
    expect(page.get_by_role("group", name="Kept")).to_contain_text("Volume shop_data")
    page.get_by_role("dialog").get_by_role("button", name="Remove").click()
    expect(page.get_by_text("Removing shop.")).to_be_visible()
    expect(page).to_have_url(re.compile("/stacks$"))
    services = manager.objects(lambda view: [s for s in view.services() if s.spec.name.startswith("shop_")])
    assert all(each.pending_delete for each in services)
    assert manager.objects(lambda view: [each.spec.name for each in view.volumes()]) == ["shop_data"]
