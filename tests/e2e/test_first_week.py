"""A team's everyday tasks, done only in the web UI, on a real cluster."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Page, expect

from tests import git_server
from tests.e2e.browser import TIMEOUT_MS, check, open_web_ui, visit
from tests.e2e.cluster import Cluster, busybox_context, until
from tests.e2e.lab_cluster import LabCluster
from tests.integration.web_pages import check_on_phone, press

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.needs("git", "restic")]

PASSWORD = "dsfla83hkh$ksdhc"
WIKI = """# Our wiki.
services:
  web:
    image: busybox
    stop_signal: SIGKILL
    command: [sh, -c, "echo serving; exec httpd -f -p 80"]
    environment:
      PASSWORD: ${PASSWORD:-none}
    deploy:
      replicas: 1  # enough for now
      update_config: {monitor: 1ms}
  db:
    image: busybox
    stop_signal: SIGKILL
    command: sleep 1d
    volumes: [pages:/pages]
  report:
    image: busybox
    command: echo reported
    x-pyswarm: {schedule: "0 3 1 1 *"}
volumes:
  pages:
"""
BLOG = """services:
  web:
    image: busybox
    stop_signal: SIGKILL
    command: sleep 1d
    environment: [TITLE]
    deploy: {update_config: {monitor: 1ms}}
"""


@pytest.fixture
def own():
    with LabCluster("r", 1, 0) as cluster:
        cluster.init()
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_the_web_ui_is_enough(own, tmp_path):
    with open_web_ui(own.environment, tmp_path, strict=True) as page:
        paste_a_file(page)
        scale_and_add_a_domain(page)
        set_a_variable(page, own)
        edit_and_roll_back(page, own)
        read_logs_and_run_a_job(page, own)
        back_up_and_restore(page, own, tmp_path / "backups")
        with git_server.serving(tmp_path / "git", own.lab.gateway) as repository:
            connect_a_repository(page, own, repository)
        add_users(page, own)
        add_a_server(page)


def spec_of(cluster: Cluster, service: str):
    with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop
        return pool.submit(cluster.service, service).result().spec


def look(page: Page, name: str) -> None:
    for scheme in ("dark", "light"):
        page.evaluate("(scheme) => document.documentElement.dataset.theme = scheme", scheme)
        check(page, f"week-{name}-{scheme}")
    check_on_phone(page, f"week-{name}")


def scale(page: Page, service: str, count: int) -> None:
    visit(page, f"/services/{service}")
    press(page, "Scale")
    page.get_by_label("Replicas").fill(str(count))
    press(page.get_by_role("dialog"), "Scale")


def save_variables(page: Page, stack: str, text: str) -> None:
    visit(page, f"/stacks/{stack}")
    press(page, "Add variables")
    page.get_by_role("dialog").get_by_role("textbox").fill(text)
    page.mouse.click(1, 1)  # beside the dialog
    press(page.get_by_role("dialog"), "Save and deploy")
    expect(page.get_by_role("dialog")).to_have_count(0)


def paste_a_file(page: Page) -> None:
    visit(page, "/deploy")
    page.get_by_label("Stack", exact=True).fill("wiki")
    page.get_by_label("compose.yml").press_sequentially("#")
    page.get_by_label("compose.yml").fill(WIKI)
    page.get_by_label("Resolve image tags").uncheck()
    with page.expect_event("dialog") as asked:
        page.evaluate("setTimeout(() => location.reload())")
    asked.value.dismiss()
    press(page, "Show plan")
    press(page, "Deploy wiki")
    expect(page.get_by_role("heading", name="wiki is running")).to_be_visible(timeout=2 * TIMEOUT_MS)
    page.get_by_role("navigation").get_by_role("link", name="Deploy").click()
    expect(page.get_by_label("compose.yml")).to_have_value("")


def scale_and_add_a_domain(page: Page) -> None:
    scale(page, "wiki_web", 2)
    press(page, "Add domain")
    page.get_by_role("dialog").get_by_label("Domain").fill("wiki.test")
    look(page, "add-domain")
    press(page.get_by_role("dialog"), "Add")
    expect(page.get_by_role("region", name="Domains")).to_contain_text(
        re.compile("https://wiki.test.*Ready.*A [0-9.]+.*Expiry")
    )
    outside = page.get_by_role("region", name="Changes outside the files")
    expect(outside.get_by_role("listitem")).to_have_text(
        ["web: scale from 1 to 2 replicas", "web: add https://wiki.test"]
    )
    look(page, "service")


def set_a_variable(page: Page, cluster: Cluster) -> None:
    save_variables(page, "wiki", f"PASSWORD={PASSWORD}\nSPARE=1")
    expect(page.get_by_role("region", name="Revisions")).to_contain_text("Revision 3currentsucceeded")
    spec = spec_of(cluster, "wiki_web")
    assert (spec.task.container.env, spec.mode.replicas, len(spec.domains)) == (
        (f"PASSWORD={PASSWORD}",),
        2,
        1,
    )
    visit(page, "/stacks/wiki")
    expect(page.get_by_role("listitem").filter(has_text="Unused")).to_contain_text("SPARE")
    look(page, "stack")


def edit_and_roll_back(page: Page, cluster: Cluster) -> None:
    page.get_by_role("link", name="Edit").first.click()
    expect(page.get_by_role("heading", name="Edit wiki")).to_be_visible()
    editor = page.get_by_role("textbox", name="compose.yml")
    expect(editor).to_have_value(
        re.compile("^# Our wiki.*replicas: 2  # enough for now.*wiki.test", re.DOTALL)
    )
    editor.fill(editor.input_value().replace("wiki.test", "docs.test"))
    press(page, "Show plan")
    expect(page.locator(".sentence")).to_have_text(["add https://docs.test", "remove https://wiki.test"])
    expect(page.locator(".plan")).to_contain_text("this deploy undoes that: remove https://wiki.test")
    look(page, "plan")
    press(page, "Deploy wiki")
    expect(page.get_by_role("heading", name="wiki is running")).to_be_visible()
    visit(page, "/history/wiki?rollback")
    press(page, "Roll back wiki")
    expect(page.get_by_role("region", name="Revisions")).to_contain_text("Revision 5currentsucceeded")
    visit(page, "/domains")
    look(page, "domains")
    press(page, "Remove: wiki.test")
    press(page.get_by_role("dialog"), "Remove")
    expect(page.get_by_text("No service has a domain yet.")).to_be_visible()
    assert not spec_of(cluster, "wiki_web").domains


def read_logs_and_run_a_job(page: Page, cluster: Cluster) -> None:
    visit(page, "/services/wiki_report")
    expect(page.get_by_role("region", name="Details")).to_contain_text(re.compile(r"Next run1/1/\d{4}"))
    press(page, "Run now")
    until(lambda: "reported" in cluster.cli("service", "logs", "wiki_report") or None, "the job has run")
    press(page, "Pause")
    expect(page.get_by_role("button", name="Resume")).to_be_visible()
    look(page, "job")
    page.get_by_role("link", name="Logs", exact=True).last.click()
    expect(page.get_by_role("listbox", name="Lines")).to_contain_text("reported")


def in_shell(page: Page, command: str, expected: str) -> None:
    visit(page, "/services/wiki_db")
    page.get_by_role("link", name="Shell in wiki_db.1").click()
    screen = page.frame_locator("iframe").locator(".xterm-rows")
    expect(screen).to_contain_text("#")
    page.evaluate("(text) => navigator.clipboard.writeText(text)", command)
    page.keyboard.press("Control+V")
    page.keyboard.press("Enter")
    expect(screen).to_contain_text(expected)


def back_up_and_restore(page: Page, cluster: Cluster, destination) -> None:
    dialog = page.get_by_role("dialog")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    in_shell(page, "echo $((40+2)) | tee /pages/home", "42")
    visit(page, "/volumes")
    press(page, "Set up backups")
    dialog.get_by_label("Destination").first.fill(str(destination))
    dialog.get_by_label("I have saved").check()
    look(page, "backup-setup")
    press(dialog, "Turn on backups")
    press(page, "Back up everything")
    expect(dialog).to_contain_text("The backup is complete.", timeout=4 * TIMEOUT_MS)
    press(dialog, "Close")
    in_shell(page, "echo $((6+7)) | tee /pages/home", "13")
    visit(page, "/volumes/wiki_pages")
    backups = page.get_by_role("region", name="Restore points").get_by_role("button", name="Restore backup")
    expect(backups.first).to_be_visible()
    count = backups.count()
    press(page, "Back up now")
    expect(dialog.get_by_role("progressbar")).to_be_visible()
    check(page, "week-progress")
    expect(dialog).to_contain_text("Backed up wiki_pages.")
    press(dialog, "Close")
    expect(backups).to_have_count(count + 1)
    look(page, "volume")
    backups.nth(1).click()
    press(dialog, "Restore")
    expect(dialog).to_contain_text("Restored wiki_pages.", timeout=2 * TIMEOUT_MS)
    look(page, "restored")
    in_shell(page, "cat /pages/home", "42")


def connect_a_repository(page: Page, cluster: Cluster, repository) -> None:
    dialog, card = page.get_by_role("dialog"), page.get_by_role("region", name="Git repository")
    repository.push("Start", {"compose.yml": BLOG})
    visit(page, "/stacks")
    press(page, "Connect repository")
    dialog.get_by_label("Stack", exact=True).fill("blog")
    dialog.get_by_label("URL").fill(repository.url)
    press(dialog, "Connect and deploy")
    expect(card).to_contain_text("revision 1 succeeded")
    scale(page, "blog_web", 2)
    page.get_by_text("Lines for the Compose file").click()
    expect(page.get_by_role("region", name="Changes outside the files")).to_contain_text(
        re.compile(r"commit these lines.*\+.*replicas: 2")
    )
    save_variables(page, "blog", "TITLE=News")
    expect(card).to_contain_text("revision 2 succeeded")
    assert spec_of(cluster, "blog_web").mode.replicas == 2
    repository.push("Sleep longer", {"compose.yml": BLOG.replace("1d", "2d")})
    expect(page.get_by_role("region", name="Changes outside the files")).to_be_visible()
    press(page, "Deploy latest commit")
    dialog.get_by_label("Keep the changes").uncheck()
    press(dialog, "Deploy")
    expect(card).to_contain_text("this deploy undoes that: scale from 2 to 1 replica")


def add_users(page: Page, cluster: Cluster) -> None:
    dialog = page.get_by_role("dialog")
    visit(page, "/users")
    press(page, "New user")
    dialog.get_by_label("Name").fill("ann")
    dialog.get_by_role("group", name="Operator of these stacks").get_by_label("wiki").check()
    look(page, "user")
    press(dialog, "Create")
    expect(page.get_by_role("row").last).to_contain_text("operator=wiki viewer")
    press(page, "Change roles: ann")
    dialog.get_by_label("Role in the whole cluster").select_option("guest")
    dialog.get_by_role("group", name="Viewer of these stacks").get_by_label("blog").check()
    press(dialog, "Save")
    expect(page.get_by_role("row").last).to_contain_text("viewer=blog")
    assert cluster.cli("user", "ls", "--format", "{{.Roles}}") == "operator=wiki viewer=blog\n"


def add_a_server(page: Page) -> None:
    visit(page, "/nodes")
    press(page, "Add a node")
    page.get_by_label("SSH login").fill("ann@server2")
    expect(page.get_by_role("dialog")).to_contain_text("pyswarm node add ssh://ann@server2")
    look(page, "node")
