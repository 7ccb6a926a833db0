"""The web UI in a browser, on a cluster of three machines: its views, and the effects of its actions."""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.browser import open_web_ui
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended]

SHOP = """
services:
  web:
    image: web
    command: [httpd, -f, -p, "80", -h, /www]
    ports: ["8080:80"]
    stop_grace_period: 1s
    deploy: {replicas: 4}
  report:
    image: web
    command: [sleep, "100000"]
    deploy: {resources: {reservations: {memory: 900G}}}
"""
RUNNING = re.compile(r"shop_web\.\d: running")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with LabCluster("p", 1, 2) as cluster:
        cluster.init()
        cluster.lab.join_all()
        directory = tmp_path_factory.mktemp("shop")
        cluster.build("web", web_context(directory))
        (directory / "compose.yml").write_text(SHOP)
        cluster.cli("stack", "deploy", "-d", "-c", str(directory / "compose.yml"), "shop")
        cluster.wait_running("shop_web", 4)
        yield cluster


@pytest.fixture(scope="module")
def page(cluster, tmp_path_factory):
    with open_web_ui(cluster.environment, tmp_path_factory.mktemp("browser")) as page:
        yield page


def in_thread(work: Callable[[], object]) -> object:
    """Run the function in another thread, because the browser's driver uses this thread's event loop."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(work).result()


def visit(page: Page, path: str) -> None:
    page.goto(re.sub(r"^(\w+://[^/]+).*", r"\1", page.url) + path)


def press(page: Page, button: str, answer: str = "", **fields: str) -> None:
    """Click a control, fill in its dialog, and confirm."""
    page.get_by_role("main").get_by_role("button", name=button, exact=True).click()
    dialog = page.get_by_role("dialog")
    for label, value in fields.items():
        dialog.get_by_label(label).fill(value)
    if answer:
        dialog.get_by_role("button", name=answer, exact=True).click()
        expect(dialog).to_have_count(0)


def test_the_buttons_of_a_service_take_effect(cluster, page):
    def runs(image: str, but: frozenset[str] = frozenset()) -> frozenset[str]:
        """Return the service's task ids, once all tasks have the image and none is one of the previous tasks."""

        def settled() -> frozenset[str] | None:
            tasks = cluster.wait_running("shop_web", 4)
            ids = frozenset(task.id for task in tasks)
            return (
                ids
                if not ids & but and all(t.spec.container.image.startswith(image) for t in tasks)
                else None
            )

        return in_thread(lambda: until(settled, f"four tasks of {image}"))

    cluster.cli("image", "tag", "web", "web:new")
    cluster.cli("service", "create", "-d", "--name", "spare", "--replicas", "0", "web")
    visit(page, "/services/shop_web")
    first = runs("web:latest")
    press(page, "Image", "Update", Image="web:new")
    second = runs("web:new", but=first)
    press(page, "Roll back", "Roll back")
    third = runs("web:latest", but=second)
    press(page, "Restart", "Restart")
    runs("web:latest", but=third)
    press(page, "Stop", "Stop")
    in_thread(lambda: cluster.wait_running("shop_web", 0))
    press(page, "Start")
    runs("web:latest")
    visit(page, "/services/spare")
    press(page, "Remove", "Remove")
    until(lambda: "spare" not in cluster.cli("service", "ls"), "the service is gone")


def test_plans_say_what_the_nodes_have_now(cluster, page):
    def ask(method: str, path: str):
        return page.evaluate("async ([method, path]) => (await fetch(path, {method})).json()", [method, path])

    visit(page, "/")
    for megabytes in (1, 50):
        script = f"dd if=/dev/zero of=/data/file bs=1M count={megabytes}"
        cluster.cli("run", "--rm", "-v", "scratch:/data", "web", "sh", "-c", script)
        planned = until(lambda: ask("DELETE", "/api/volumes/scratch?plan=1").get("effects"), "it is unused")
        assert re.search(rf"\({megabytes}(\.\d+)?MiB on ", planned[0]["text"]), planned

    images = f"/api/nodes/{cluster.cli('node', 'inspect', 'self', '-f', '{{.ID}}').strip()}/images"
    (image,) = (image for image in ask("GET", images) if "web:latest" in str(image["tags"]))
    assert cluster.cli("service", "inspect", "shop_report", "-f", "{{.ID}}").strip() in image["services"]


def test_the_buttons_of_a_node_take_effect(cluster, page):
    visit(page, "/nodes/w1")
    press(page, "Add labels", "Save", **{"One name=value per line": "disk=ssd"})
    expect(page.get_by_text("disk=ssd", exact=True)).to_be_visible()
    press(page, "Drain", "Drain")
    until(
        lambda: not cluster.cli("node", "ps", "-q", "-f", "desired-state=running", "w1"),
        "its tasks have gone",
    )
    in_thread(lambda: cluster.wait_running("shop_web", 4))
    press(page, "Activate")
    press(page, "Promote", "Promote")
    until(lambda: "Reachable" in cluster.cli("node", "ls", "-f", "name=w1"), "it is a manager")
    shown = cluster.cli("node", "inspect", "w1", "-f", "{{.Spec.Availability}} {{.Spec.Labels.disk}}")
    assert shown.split() == ["active", "ssd"]


def test_the_web_ui_follows_the_cluster_and_changes_it(cluster, page):
    visit(page, "/")
    wrong = page.get_by_role("region", name="Problems")
    expect(wrong).to_contain_text("insufficient memory")
    expect(page.get_by_role("link", name=RUNNING)).to_have_count(4)
    expect(page.get_by_title(re.compile(r"^Disk: "))).to_have_count(3)

    visit(page, "/services/shop_web")
    page.get_by_role("button", name="Scale").click()
    page.get_by_label("Replicas").fill("2")
    page.keyboard.press("Enter")
    expect(page.get_by_text("2 of 2 running", exact=True)).to_be_visible()
    in_thread(lambda: cluster.wait_running("shop_web", 2))

    visit(page, "/")
    victim = cluster.lab.machines[-1]
    victim.kill()
    expect(page.get_by_role("region", name=f"Node {victim.name}")).to_contain_text("down")
    expect(wrong).to_contain_text(victim.name)
    expect(page.get_by_role("link", name=RUNNING)).to_have_count(2)
