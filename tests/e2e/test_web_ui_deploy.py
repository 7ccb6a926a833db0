"""The web UI in a browser, on a real cluster: deploying a stack, its logs, a shell, and events."""

import itertools
import json
import re

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.browser import TIMEOUT_MS, accessibility_violations, open_web_ui
from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root]

LOG_SCRIPT = (
    "i=0; while [ $i -lt 3000 ]; do i=$((i+1)); "
    'echo "{\\"level\\": \\"info\\", \\"msg\\": \\"<b>line $i</b>\\"}"; done; '
    'printf "ERROR \\\\033[31mno beans\\\\033[0m\\\\n" >&2; while sleep 0.2; do echo tick; done'
)
COMPOSE = """services:
  talk:
    image: busybox
    stop_signal: SIGKILL
    command: ["sh", "-c", {command}]
    enviroment: {{A: "${{GREETING:?}}"}}
"""


def test_deploy_logs_shell_and_events_work_in_the_browser(shared, tmp_path):
    expect.set_options(timeout=TIMEOUT_MS)
    with open_web_ui(shared.environment, tmp_path) as page:
        expect(page.get_by_role("link", name="Deploy")).to_be_visible()
        try:
            for work in (deploy, logs, shell, events):
                work(page, shared)
        finally:
            shared.run_cli("stack", "rm", "talks")


def visit(page: Page, path: str) -> None:
    """Open the view by its URL, as from a shared link."""
    page.goto(re.sub(r"^(\w+://[^/]+).*", r"\1", page.url) + path)


def deploy(page: Page, cluster: Cluster) -> None:
    """Deploy: an error is shown at its line, the plan is shown before any change, and progress is shown until the stack
    runs."""
    visit(page, "/deploy")
    text = COMPOSE.format(command=json.dumps(LOG_SCRIPT.replace("$", "$$")))
    page.get_by_label("compose.yml").fill(text)
    page.get_by_label("Stack", exact=True).fill("talks")
    expect(page.locator("code-editor .invalid")).to_contain_text('did you mean "environment"')
    expect(page.get_by_role("button", name="Show plan")).to_be_disabled()
    page.get_by_label("compose.yml").fill(text.replace("enviroment", "environment"))
    page.get_by_role("region", name="Variables").get_by_label("GREETING").fill("$5")
    page.get_by_role("button", name="Show plan").click()
    expect(page.locator(".plan")).to_contain_text("create service talks_talk")
    assert "talks" not in cluster.cli("service", "ls")
    assert not accessibility_violations(page)
    page.get_by_role("button", name="Deploy talks").click()
    expect(page.get_by_role("heading", name="talks is running")).to_be_visible(timeout=60_000)
    assert "$5" in cluster.cli("stack", "env", "ls", "--reveal", "talks")


def logs(page: Page, cluster: Cluster) -> None:
    """Logs: follow, search and go back to the first line. Markup in a line stays plain text."""
    visit(page, "/logs?of=talks")
    lines = page.get_by_role("listbox", name="Lines")
    expect(lines.get_by_role("option").last).to_contain_text("tick")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    assert not accessibility_violations(page)
    page.get_by_label("Search the logs").fill("beans")
    expect(lines.get_by_role("option")).to_have_count(1)
    expect(lines.locator(".ink-1")).to_have_text("no beans")
    page.get_by_label("Search the logs").fill("line 1<")
    expect(lines.get_by_role("option")).to_have_count(1)
    expect(lines.get_by_role("option")).to_contain_text("<b>line 1</b>")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    assert download.value.path().read_text().count("<b>line 1</b>") == 1


def shell(page: Page, cluster: Cluster) -> None:
    """Shell: input, output, and a terminal size that follows the window."""
    task = cluster.cli("service", "ps", "-q", "--no-trunc", "talks_talk").strip()
    visit(page, f"/shell/{task}")
    screen = page.frame_locator("iframe").locator(".xterm-rows")
    expect(screen).to_contain_text("#")
    count = itertools.count(40)

    def columns() -> int:
        number = next(count)
        page.keyboard.type(f"clear; stty size; echo in $(({number}+2))\n")
        expect(screen).to_contain_text(f"in {number + 2}")
        return int(re.search(rf"\d+ (\d+)\s*in {number + 2}", screen.text_content())[1])

    wide, size = columns(), page.viewport_size
    page.set_viewport_size({**size, "width": size["width"] // 2})
    until(lambda: columns() < wide or None, "the terminal has become narrower")
    page.set_viewport_size(size)
    page.keyboard.type("exit 3\n")
    expect(page.get_by_text("The shell exited with code 3.")).to_be_visible()


def events(page: Page, cluster: Cluster) -> None:
    """Events: past events are listed, and new ones appear live."""
    visit(page, "/events?of=talks")
    expect(page.get_by_text("was created: busybox:latest")).to_be_visible()
    assert not accessibility_violations(page)
    cluster.cli("service", "scale", "-d", "talks_talk=2")
    expect(page.get_by_text("replicas 1 → 2")).to_be_visible()
