"""The web UI with several users: nothing outlives a session or a role, and a button appears only where it works."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from manager.users import passwords
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Config, Network, Secret, Volume
from pyswarm.specs import ConfigSpec
from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.sample_cluster import CLUSTER
from tests.integration.web_pages import press
from tests.unit.cli_manager import CliManager

PASSWORD = "correct horse battery staple"
SETTINGS = Config(id="k" * 25, spec=ConfigSpec(name="settings", data=b"for operators only"))


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    with (
        pytest.MonkeyPatch.context() as patch,
        CliManager(tmp_path_factory.mktemp("manager"), objects=(*CLUSTER, SETTINGS)) as manager,
    ):
        patch.setattr(passwords, "COST", 2)
        manager.played.answers |= {"volume.copies": [], "image.ls": []}
        yield manager


@pytest.fixture(scope="module")
def page(manager, tmp_path_factory):
    environment = {"PYSWARM_RUN_DIR": str(manager.run_dir)}
    with open_web_ui(environment, tmp_path_factory.mktemp("browser"), passwords=True) as page:
        yield page


def run(manager, *arguments, **options):
    with ThreadPoolExecutor() as threads:  # Playwright runs an event loop in this thread
        threads.submit(manager, *arguments, **options).result()


def sign_in_as_new_user(manager, page, name, *roles):
    options = [word for role in roles for word in ("--role", role)]
    run(manager, "user", "create", name, *options, "--password-stdin", input=PASSWORD)
    page.context.clear_cookies()
    page.reload()
    page.get_by_label("User name").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    press(page, "Sign in")


@pytest.mark.parametrize(
    ("name", "command", "then"),
    [
        ("bob", ("update", "bob", "--role", "viewer"), "Secrets and configs"),
        ("cat", ("rm", "cat"), "Sign in"),
    ],
)
def test_a_dialog_and_its_input_outlive_neither_a_role_nor_a_session(manager, page, name, command, then):
    sign_in_as_new_user(manager, page, name, "operator")
    visit(page, "/secrets")
    press(page, "settings")
    expect(page.get_by_role("dialog")).to_contain_text("for operators only")
    press(page, "Close")
    press(page, "New secret")
    page.get_by_label("Content").fill("not saved yet")
    run(manager, "user", *command)
    expect(page.locator("dialog")).to_have_count(0)
    expect(page.get_by_role("heading", level=1)).to_have_text(then)
    expect(page.get_by_role("button", name="New secret")).to_have_count(0)


def test_the_list_of_users_follows_the_command_line(manager, page):
    sign_in_as_new_user(manager, page, "boss", "admin")
    run(manager, "user", "create", "dan", "--role", "viewer", "--password-stdin", input=PASSWORD)
    visit(page, "/users")
    press(page, "Change roles: dan")
    page.get_by_label("Role in the whole cluster").select_option("admin")
    run(manager, "user", "update", "dan", "--role", "operator")
    expect(page.get_by_role("region", name="Changed in the meantime")).to_contain_text("operator")
    press(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("user dan was changed in the meantime")
    press(page, "Cancel")
    run(manager, "user", "rm", "dan")
    expect(page.get_by_role("row", name="dan")).to_have_count(0)


def test_an_operator_of_one_stack_gets_buttons_only_for_it(manager, page):
    sign_in_as_new_user(manager, page, "ann", "operator=shop", "viewer")
    for path in ("/stacks/blog", "/services/blog_php"):
        visit(page, path)
        expect(page.get_by_role("main").get_by_role("link", name="Logs", exact=True)).to_be_visible()
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    visit(page, "/images")
    expect(page.get_by_role("main").get_by_role("button")).to_have_text(["Pull"])
    visit(page, "/services/shop_web")
    press(page, "Scale")
    page.get_by_label("Replicas").fill("3")
    page.keyboard.press("Enter")
    expect(page.get_by_text("Scaling shop_web to 3 replicas")).to_be_visible()


def test_an_operator_creates_the_objects_of_her_stack(manager, page):
    sign_in_as_new_user(manager, page, "eve", "operator=shop")
    for kind, path in (
        (Secret, "/secrets"),
        (Config, "/secrets"),
        (Volume, "/volumes"),
        (Network, "/networks"),
    ):
        visit(page, path)
        press(page, f"New {kind.__name__.lower()}")
        page.get_by_label("Name", exact=True).fill("shop_new")
        if path == "/secrets":
            page.get_by_label("Content").fill("text")
        check(page, f"new-{kind.__name__}")
        press(page, "Create")
        expect(page.get_by_text("Created shop_new.")).to_be_visible()
        assert stack_of(manager.objects(lambda view, kind=kind: view.by_name(kind, "shop_new"))) == "shop"
