"""Operates a page with keys alone. Nothing here moves the focus by script or uses the pointer."""

from playwright.sync_api import Locator, expect

MAX_TABS = 100
HAS_FOCUS = "(element) => element === document.activeElement"
SHOWS_FOCUS = """(element) => [element, element.parentElement].some((each) => {
    const { outlineStyle, boxShadow } = getComputedStyle(each);
    return outlineStyle !== "none" || boxShadow !== "none";
})"""


def tab_to(control: Locator) -> None:
    """Press Tab until the control has the focus, and assert that the user can see that."""
    expect(control).to_be_enabled()
    for _ in range(MAX_TABS):
        if control.evaluate(HAS_FOCUS):
            assert control.evaluate(SHOWS_FOCUS), f"{control} does not show the focus"
            return
        control.page.keyboard.press("Tab")
    raise AssertionError(f"Tab does not reach {control}")


def activate(control: Locator, key: str = "Enter") -> None:
    tab_to(control)
    control.page.keyboard.press(key)


def type_into(field: Locator, text: str) -> None:
    """Replace the field's text."""
    activate(field, "Control+a")
    field.page.keyboard.type(text)
