"""The web UI names what a change opens to strangers, and asks first."""

import json
import re

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import check_on_phone, press
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, specs, write

HOST = "invoices.accountspayable.backoffice.internal.mycompany.test"
"""It is wider than a dialog."""
ADDRESS = f"{HOST}/admin"
PRIVATE = {"host": HOST, "path": "/admin", "allow": "192.0.2.1"}
WARNING = re.compile(f"makes {ADDRESS}(/keys)? public")


def build_services(*domains):
    return {"web": service(**{"x-pyswarm": {"domains": list(domains)}})}


@pytest.fixture
def manager(tmp_path_factory, project):
    with running_with_domains(tmp_path_factory.mktemp("manager")) as manager:
        for stack, domain in (("site", HOST), ("admin", ADDRESS), ("admin", PRIVATE)):
            write(project, build_services(domain), name=stack)
            manager("stack", "deploy")
        yield manager


def expect_whole_warning(scope):
    warning = scope.get_by_text(WARNING)
    expect(warning).to_be_visible()
    assert warning.evaluate("text => text.scrollWidth <= text.clientWidth")


def remove_domain(page):
    visit(page, "/domains")
    page.get_by_role("row").filter(has_text=ADDRESS).get_by_role("button", name="Remove").click()


def edit_domain(page):
    visit(page, "/domains")
    press(page, f"Edit: {ADDRESS}")
    page.get_by_role("textbox", name="Domain").fill(f"{HOST}/staff")
    press(page, "Save")


def remove_service(page):
    visit(page, "/services/admin_web")
    press(page, "Remove")


def remove_stack(page):
    visit(page, "/stacks/admin")
    press(page, "Remove")


def deploy(page):
    visit(page, "/deploy")
    page.get_by_label("Stack", exact=True).fill("admin")
    page.get_by_label("compose.yml").fill(
        json.dumps({"services": build_services(PRIVATE, f"{ADDRESS}/keys")})
    )
    press(page, "Show plan")
    expect_whole_warning(page.locator(".plan"))
    check_on_phone(page, "opening-plan")
    press(page, "Deploy admin")


def test_each_change_asks_before_it_opens_a_domain(manager, tmp_path_factory):
    before = specs(manager)
    with open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page:
        question = page.get_by_role("dialog").filter(has=page.get_by_role("region", name="Plan"))
        for change in (
            remove_domain,
            edit_domain,
            remove_service,
            remove_stack,
            deploy,
        ):
            change(page)
            expect_whole_warning(question)
            page.keyboard.press("Enter")  # one key press too many must open nothing
            page.keyboard.press("Escape")
            expect(question).to_have_count(0)
            assert specs(manager) == before

        visit(page, "/domains")
        press(page, f"Edit: {ADDRESS}")
        page.get_by_label("Container port").fill("81")
        press(page, "Save")
        manager.wait_for(lambda view: view.service_named("admin_web").spec.domains[0].port or None)
        visit(page, "/services/admin_web")
        press(page, f"Edit: {ADDRESS}")
        expect(page.get_by_label("Container port")).to_have_value("81")
        check_on_phone(page, "edit-domain")

        remove_domain(page)
        expect(question).to_be_visible()
        check(page, "opening")
        check_on_phone(page, "opening")
        expect(question.get_by_role("button", name="Remove")).to_be_disabled()
        question.get_by_label("Accept domain-opened").check()
        press(question, "Remove")
        expect(page.get_by_text(f"Removed {ADDRESS}.")).to_be_visible()
        assert not specs(manager)["admin_web"].domains
