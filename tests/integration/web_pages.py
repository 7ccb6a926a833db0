"""Steps in a browser that tests of the web UI share."""

import re

from playwright.sync_api import Page, expect

from tests.e2e.browser import HEIGHT, WIDTH, check


def visit(page: Page, path: str) -> None:
    """Open the view by its URL, as from a shared link."""
    page.goto(re.sub(r"^(\w+://[^/]+).*", r"\1", page.url) + path)
    expect(page.locator("main section").first).to_be_attached()


MARKUP = "<img src=x onerror=alert(1)>"


def press(scope, name: str) -> None:
    scope.get_by_role("button", name=name, exact=True).click()


def check_on_phone(page: Page, name: str) -> None:
    page.set_viewport_size({"width": 360, "height": HEIGHT})
    assert page.locator("html").evaluate("html => html.scrollWidth") <= 360
    check(page, f"{name}-phone")
    page.set_viewport_size({"width": WIDTH, "height": HEIGHT})
