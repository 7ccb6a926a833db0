"""In a browser: a plan belongs to one text, a draft to one revision, and a command to one press of Run."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import check_on_phone, press
from tests.unit.stack_releases import history, specs

FILE = """services:
  web:
    image: app
    environment: [{}]
    deploy:
      replicas: 3
      update_config: {{monitor: 1ms}}
"""


@pytest.fixture
def page(swarm, project, tmp_path):
    (project / "compose.yml").write_text(FILE.format("A=deployed"))
    swarm("stack", "deploy", "shop")
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        yield page


def test_a_draft_is_deployed_only_as_it_was_planned_and_is_rolled_back(swarm, page):
    visit(page, "/deploy?stack=shop")
    editor, held = page.get_by_role("textbox", name="compose.yml"), []
    expect(editor).to_have_value(FILE.format("A=deployed"))
    editor.fill(FILE.format("A=planned"))
    page.route("**/api/compose/plan?*", lambda route: held.append(route), times=1)
    with page.expect_request("**/api/compose/plan?*"):
        press(page, "Show plan")
    editor.fill(FILE.format("CRASH=1"))
    held[0].continue_()
    expect(page.get_by_role("button", name="Show plan")).to_be_enabled()
    expect(page.locator(".plan")).to_contain_text("The plan appears here")

    page.get_by_role("link", name="Stacks").click()
    with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop
        pool.submit(swarm, "service", "scale", "shop_web=4").result()
    page.go_back()
    expect(page.get_by_role("region", name="Changed in the meantime")).to_contain_text("from 3 to 4")
    expect(page.get_by_text("This is your draft")).to_be_visible()
    expect(editor).to_have_value(FILE.format("CRASH=1"))
    check_on_phone(page, "outdated-draft")

    press(page, "Show plan")
    press(page, "Deploy shop")
    expect(page.locator(".plan")).to_contain_text(re.compile("did not converge.*[23]/3 running"))
    check(page, "failed-deploy")
    page.get_by_role("link", name="Roll back").click()
    page.get_by_role("button", name="Roll back shop").dblclick()
    expect(page.get_by_role("region", name="Revisions")).to_contain_text("Revision 3currentsucceeded")
    assert (len(history(swarm)), specs(swarm)["shop_web"].task.container.env) == (3, ("A=deployed",))


def test_only_the_run_button_runs_a_command(swarm, page):
    def command_of(action) -> str:
        with page.expect_websocket(lambda socket: "/api/shell/" in socket.url) as opened:
            action()
        return opened.value.url.partition("command=")[2]

    task = swarm.objects(lambda view: next(iter(view.tasks())).id)
    origin = page.evaluate("location.origin")
    assert command_of(lambda: page.goto(f"{origin}/shell/{task}?command=reboot")) == ""
    page.get_by_label("Command").fill("migrate")
    assert command_of(lambda: page.get_by_label("Command").press("Enter")) == "migrate"
    page.get_by_role("link", name="Stacks").click()
    expect(page.get_by_role("heading", name="Stacks")).to_be_visible()
    assert command_of(page.go_back) == ""
    assert command_of(page.reload) == ""
    assert command_of(lambda: page.goto(f"{origin}/terminal?task={task}&command=reboot")) == ""
