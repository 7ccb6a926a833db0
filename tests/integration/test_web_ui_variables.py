"""In a browser: a pasted file that needs variables, and a changed variable that makes its task crash."""

from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import check_on_phone, press
from tests.unit.stack_releases import specs

FILE = """services:
  web:
    image: app
    command: ["${MODE:?what to run}"]
    environment: {MOTD: "${MOTD:?}", TAG: $TAG}
    deploy:
      update_config: {monitor: 1ms}
      restart_policy: {condition: none}
"""


def test_variables_are_entered_and_a_crash_takes_one_row(swarm, project, tmp_path):
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/deploy")
        page.get_by_label("compose.yml").fill(FILE)
        fields = page.get_by_role("region", name="Variables")
        expect(fields.get_by_role("textbox")).to_have_count(3)
        check_on_phone(page, "variables")
        fields.get_by_label("MODE").fill("serve")
        fields.get_by_label("MOTD").fill("$5 'a' #\nb")
        page.get_by_label("Stack", exact=True).fill("shop")
        press(page, "Show plan")
        expect(page.locator(".plan")).to_contain_text("Variables to store: MODE, MOTD")
        check(page, "variables")
        press(page, "Deploy shop")
        expect(page.get_by_role("heading", name="shop is running")).to_be_visible()
        assert "MOTD=$5 'a' #\nb" in specs(swarm)["shop_web"].task.container.env

        visit(page, "/stacks/shop")
        press(page, "Change MODE")
        page.get_by_role("dialog").get_by_label("Value").fill("CRASH")
        check_on_phone(page, "save-and-deploy")
        press(page, "Save and deploy")
        expect(page.get_by_role("region", name="Revisions")).to_contain_text("Revision 2")
        assert specs(swarm)["shop_web"].task.container.args == ("CRASH",)

        visit(page, "/events?kind=task")
        crash = page.locator("view-events li.bad")
        expect(crash).to_contain_text("non-zero exit (3)")
        expect(crash.get_by_text("was assigned")).to_be_hidden()
        crash.get_by_text("earlier step").click()
        expect(crash.get_by_text("was assigned")).to_be_visible()
        check(page, "events")


def test_a_template_is_converted_in_the_editor(swarm, tmp_path):
    template = "services:\n  web:\n    image: app\n    environment: [SERVICE_URL_WEB_80]\n    volumes: [data:/data]\n"
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/deploy")
        page.get_by_label("compose.yml").fill(template)
        expect(page.locator(".file-status")).to_contain_text("Coolify template")
        card = page.get_by_role("region", name="Conversion")
        card.get_by_label("Domain").fill("shop.test")
        check(page, "convert")
        press(page, "Convert")
        expect(card).to_contain_text("https://shop.test")
        expect(page.get_by_text("The file is valid")).to_be_visible()
        press(page, "Undo")
        expect(page.get_by_label("compose.yml")).to_have_value(template)
