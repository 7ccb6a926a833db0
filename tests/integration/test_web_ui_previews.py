"""Previews on the web UI's Stacks pages, in a browser."""

import pytest
from playwright.sync_api import expect

from pyswarm.objects import StackPreviews
from tests.e2e.browser import check, open_web_ui
from tests.integration.web_pages import check_on_phone, visit
from tests.unit.previews import deploy_preview, running_with_domains, write_shop


@pytest.fixture
def manager(tmp_path_factory, project):
    with running_with_domains(tmp_path_factory.mktemp("manager")) as manager:
        write_shop(project)
        manager("deploy")
        deploy_preview(manager, "feature/login")
        yield manager


def test_previews_are_listed_under_their_stack_and_can_be_removed(manager, tmp_path_factory):
    with open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page:
        visit(page, "/stacks")
        table = page.get_by_role("region", name="shop", exact=True).get_by_role(
            "table", name="Previews of shop"
        )
        expect(table.get_by_role("link", name="https://feature-login-shop.try.test")).to_be_visible()
        expect(page.get_by_role("region", name="shop--feature-login")).to_have_count(0)
        check(page, "previews")
        check_on_phone(page, "previews")

        table.get_by_role("link", name="feature/login").click()
        expect(page.locator("main")).to_contain_text("A preview of shop. It expires in 6 days.")
        expect(page.get_by_role("link", name="Edit")).to_have_count(0)
        check(page, "preview")

        visit(page, "/stacks/shop")
        page.get_by_role("button", name="Remove the preview feature/login").click()
        page.get_by_role("dialog").get_by_role("button", name="Remove").click()
        manager.wait_for(lambda view: not view.get(StackPreviews, "shop").active or None)
