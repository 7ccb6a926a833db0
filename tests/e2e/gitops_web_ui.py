"""The steps of `test_gitops.py` that a user takes in the web UI."""

import re

from playwright.sync_api import Page, expect

from tests.e2e.browser import check, visit


def watch_build(page: Page, url: str) -> None:
    """The stack's page shows the repository, the running build's step, and the channels."""
    visit(page, "/stacks/shop")
    build = page.get_by_role("region", name="Building shop-web")
    expect(build).to_contain_text(
        re.compile(r"\d+ sSTEP \d/\d: RUN echo compiling.*compiling$"), timeout=120_000
    )
    expect(page.get_by_role("region", name="Git repository")).to_contain_text(re.compile(f"preparing.*{url}"))
    expect(page.get_by_role("row").filter(has_text="deploy-failure")).to_contain_text("delivered")
    check(page, "gitops-building")


def see_broken_commit(page: Page, commit: str, cause: str) -> None:
    repository = page.get_by_role("region", name="Git repository")
    expect(repository).to_contain_text(f"Commit {commit[:7]} cannot be deployed")
    expect(repository).to_contain_text(cause)
    check(page, f"gitops-broken-{cause.split()[0]}")


def read_history(page: Page) -> None:
    """The history has every commit with its outcome, and shows each one's cause or changes."""
    page.get_by_role("link", name="History").click()
    entries = page.get_by_role("region", name="Revisions").get_by_role("link")
    changes = page.get_by_role("region", name="Changes")
    expected = (
        ("Revision 5currentsucceededFix", "+motd5"),
        ("Revision 4succeededRollback to 2", '-    "echo no database'),
        ("Revision 3failedCrash", "Last log linesno database"),
        ("not deployedFailing build", "no compiler"),
        ("not deployedSyntax error", "compose.yml:2"),
        ("Revision 2succeededGood", "+motd1"),
        ("Revision 1succeededStart", "+motd0"),
    )
    expect(entries).to_contain_text([entry for entry, _ in expected])
    expect(entries).to_have_count(len(expected))
    for number, (_, detail) in enumerate(expected):
        entries.nth(number).click()
        if detail.startswith(("+", "-")):  # a line of a diff
            changes.get_by_role("button", name="Show values").click()
        expect(changes).to_contain_text(detail)
        expect(changes).not_to_contain_text(re.compile(r"key\d"))  # the secret's value
        check(page, f"gitops-history-{number}")


def roll_back(page: Page) -> None:
    """Return from revision 5 to revision 2, after reading the plan."""
    entries = page.get_by_role("region", name="Revisions").get_by_role("link")
    changes = page.get_by_role("region", name="Changes")
    entries.filter(has_text="Revision 2").click()
    page.get_by_role("link", name="Roll back to this").click()
    expect(changes.get_by_role("heading", level=2)).to_have_text(
        "Roll back to revision 2: 1 to update, 2 to replace"
    )
    changes.get_by_role("button", name="Show values").click()
    expect(changes).to_contain_text("+motd1")
    expect(entries.first).to_contain_text("Revision 5current")
    check(page, "gitops-plan")
    page.get_by_role("button", name="Roll back shop").click()
    expect(entries.first).to_contain_text("Revision 6currentsucceededRollback to 2", timeout=120_000)
    page.get_by_role("link", name="Show stack").click()
    expect(page.get_by_role("region", name="Git repository")).to_contain_text("paused")
    check(page, "gitops-paused")
