"""A stack's history in a browser: diffs, editing the deployed files, and rolling back."""

import re

from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.unit import stack_releases
from tests.unit.stack_releases import history, settled, specs

FILE = """services:
  web:
    image: app
    environment: [{setting}]
    volumes: ["./static:/static"]
    secrets: [key]
    configs: [site]
    deploy:
      update_config: {{monitor: 1ms}}
secrets:
  key: {{file: key.txt}}
configs:
  site: {{file: site.conf}}
"""


def test_a_release_is_compared_edited_and_rolled_back(swarm, project, tmp_path):
    def deploy(setting, config, code=0):
        (project / "compose.yml").write_text(FILE.format(setting=setting))
        (project / "site.conf").write_text(config)
        swarm("stack", "deploy", "-m", f"<b>{setting}</b>", "shop", code=code)

    (project / "key.txt").write_text("hunter2")
    deploy("COLOUR=red", "listen 80;\nroot /static;\n")
    first = specs(swarm)
    deploy("CRASH=1", "listen 81;\nroot /static;\n<script>alert(1)</script>\n", code=1)
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/stacks/shop")
        page.get_by_role("button", name="Roll back", exact=True).click()
        expect(page.get_by_role("heading", name="Roll back to revision 1")).to_be_visible()
        visit(page, "/stacks/shop")
        page.get_by_role("link", name="History").click()
        revisions, changes = (
            page.get_by_role("region", name="Revisions"),
            page.get_by_role("region", name="Changes"),
        )
        expect(revisions.get_by_role("link").first).to_contain_text("Revision 2currentfailed<b>CRASH=1</b>")
        expect(changes).to_contain_text("exited with code 3")
        changes.get_by_role("button", name="Show values").click()
        expect(changes.locator(".added").last).to_have_text("+<script>alert(1)</script>")
        check(page, "history")

        page.get_by_role("link", name="Roll back", exact=True).click()
        expect(changes.get_by_role("heading", level=2)).to_have_text(
            "Roll back to revision 1: 1 to update, 1 to replace"
        )
        assert len(history(swarm)) == 2
        check(page, "plan")
        page.get_by_role("button", name="Roll back shop").click()
        expect(revisions.get_by_role("link").first).to_contain_text("Revision 3currentsucceededRollback to 1")
        assert specs(swarm) == first

        page.get_by_role("link", name="Edit files").click()
        expect(page.get_by_label("compose.yml")).to_have_value(FILE.format(setting="COLOUR=red"))
        page.get_by_label("compose.yml").fill(FILE.format(setting="COLOUR=blue"))
        page.get_by_role("button", name="key.txt", exact=True).click()
        expect(page.get_by_role("textbox", name="key.txt")).to_have_value(re.compile("^pyswarm-kept-secret:"))
        page.get_by_label("Roll the release back").check()
        page.get_by_role("button", name="Show plan").click()
        expect(page.locator(".plan .sentence")).to_contain_text(["change variable COLOUR"])
        expect(page.locator(".plan")).not_to_contain_text("blue")
        page.get_by_role("button", name="Show values").click()
        expect(page.locator(".plan .sentence")).to_contain_text(['COLOUR from "red" to "blue"'])
        check(page, "edit")
        page.get_by_role("button", name="Deploy shop").click()
        expect(revisions.get_by_role("link").first).to_contain_text("Revision 4currentsucceededSet COLOUR")
        expect(changes).to_contain_text("Hidden lines: 1 added, 1 removed")
        changes.get_by_role("button", name="Show values").click()
        expect(changes.locator(".added")).to_have_text(["+    environment: [COLOUR=blue]"])
        page.set_viewport_size({"width": 390, "height": 800})
        check(page, "phone")
    settled(swarm, (1, "succeeded"), (2, "failed"), (3, "succeeded"), (4, "succeeded"))
    assert swarm.objects(lambda view: [each.spec.data for each in view.secrets()]) == [b"hunter2"]


def test_a_failed_rollback_is_repeated_without_its_step(swarm, project, tmp_path, monkeypatch):
    stack_releases.play_migrations(monkeypatch)
    awaits = {"migrate": {"condition": "service_completed_successfully"}}
    for version in (1, 2):
        migrate, web = (
            stack_releases.service(version, restart="no"),
            stack_releases.service(version, depends_on=awaits),
        )
        stack_releases.write(project, {"migrate": migrate, "web": web})
        swarm("stack", "deploy", "shop")
    swarm("stack", "rollback", "shop", code=1)
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/history/shop")
        page.get_by_role("link", name="Roll back without this step").click()
        expect(page.get_by_label("Skip the step shop_migrate")).to_be_checked()
        page.get_by_role("button", name="Roll back shop").click()
        stack_releases.settled(swarm, (1, "succeeded"), (2, "succeeded"), (3, "failed"), (4, "succeeded"))


def test_the_lines_around_an_outside_change_are_fetched_on_request(swarm, project, tmp_path):
    (project / "compose.yml").write_text("services:\n  web:\n    image: app\n    environment: [A=marked]\n")
    swarm("stack", "deploy", "shop")
    swarm("service", "scale", "--detach", "shop_web=2")
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/stacks/shop")
        card = page.get_by_role("region", name="Changes outside the files")
        expect(card).to_contain_text("Hidden lines")
        expect(card).not_to_contain_text("marked")
        card.get_by_text("Lines for the Compose file").click()
        expect(card).to_contain_text(re.compile("A=marked.*replicas: 2"))
