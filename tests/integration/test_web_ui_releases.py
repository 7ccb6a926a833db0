"""Setting up and running releases in a browser: repositories, variables, channels, logs and dropped folders."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import Page, expect

from pyswarm.errors import Invalid
from pyswarm.objects import Channel, GitSource
from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import MARKUP, check_on_phone, press
from tests.unit.leader_parts import part
from tests.unit.manager.releases.git.git_stacks import compose, source
from tests.unit.stack_releases import history, pinned, service, specs, write

pytestmark = pytest.mark.needs("git")


@pytest.fixture
def swarm(git_manager):
    with part(git_manager, git_manager.parts.follower.run):
        yield git_manager


@pytest.fixture
def page(swarm, tmp_path):
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        yield page


def run(swarm, *arguments: str) -> str:
    with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop
        return pool.submit(swarm, *arguments).result().output


def drop(page: Page, path) -> None:
    box = page.locator(".editor-pane").bounding_box()
    data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
    devtools = page.context.new_cdp_session(page)
    for kind in ("dragEnter", "dragOver", "drop"):
        devtools.send(
            "Input.dispatchDragEvent", {"type": kind, "x": box["x"] + 9, "y": box["y"] + 9, "data": data}
        )


def test_a_dropped_folder_is_deployed_and_edited_beside_other_releases(swarm, page, project):
    def deploy():
        press(page, "Show plan")
        press(page, "Deploy shop")
        expect(page.get_by_role("heading", name="shop is running")).to_be_visible()
        (bundle,) = history(swarm)[-1].bundles
        return bundle

    write(project, {"web": service(volumes=["./site:/site:ro"], environment=["COLOUR=red"])})
    (project / "compose.yml").rename(project / "stack.yml")
    (project / "site").mkdir()
    (project / "site/old.html").write_text("old")
    visit(page, "/deploy")
    page.get_by_label("Stack", exact=True).fill("shop")
    drop(page, project)
    first = deploy()

    (project / "site/old.html").rename(project / "site/new.html")
    drop(page, project)
    expect(page.get_by_role("group", name="Files")).to_have_text("stack.ymlsite/new.html×")
    second = deploy()
    assert second != first

    visit(page, "/deploy?stack=shop")
    editor = page.get_by_role("textbox", name="stack.yml")
    for colour in ("blue", "green"):
        editor.fill((project / "stack.yml").read_text().replace("=red", f"={colour}"))
        assert deploy() == second
        assert specs(swarm)["shop_web"].task.container.env == (f"COLOUR={colour}",)

    editor.fill((project / "stack.yml").read_text())
    run(swarm, "service", "update", "-d", "--env-add", "HOTFIX=1", "shop_web")
    press(page, "Show plan")
    expect(page.get_by_role("button", name="Overwrite revision 5")).to_be_visible()
    check(page, "outdated-edit")
    write(project, {"api": service()})
    run(swarm, "stack", "deploy", "-c", "compose.yml", "shop")
    press(page, "Overwrite revision 5")
    expect(page.get_by_role("alert")).to_contain_text("revision 6")
    assert len(history(swarm)) == 6

    visit(page, "/stacks/shop")
    expect(page.get_by_role("row").filter(has_text="Leftover").get_by_role("link")).to_have_text(["web"])
    check(page, "leftover")
    write(project, {"api": service(2, **{"x-pyswarm": {"pre_deploy": ["HANG"]}})})
    run(swarm, "stack", "deploy", "-d", "shop")
    press(page, "Cancel release")
    check(page, "cancel")
    press(page.get_by_role("dialog"), "Cancel release")
    release = page.get_by_role("region", name="Latest release")
    expect(release).to_contain_text(re.compile("Revision 7 failed.*cancelled"))
    check_on_phone(page, "cancelled")


def test_a_held_back_commit_goes_live_only_after_it_was_shown(swarm, page, repository):
    def container():
        return specs(swarm)["shop_web"].task.container

    dialog, card = page.get_by_role("dialog"), page.get_by_role("region", name="Git repository")
    repository.push("First", compose(1, env_file=".env"))
    visit(page, "/stacks")
    press(page, "Connect repository")
    dialog.get_by_label("Stack", exact=True).fill("shop")
    dialog.get_by_label("URL").fill(repository.url)
    dialog.get_by_label("Variables").fill("HASH=$2b$10$abc/def\nPW=pa$$word")
    press(dialog, "Connect and deploy")
    expect(card).to_contain_text("revision 1 succeeded")
    assert container().env == ("HASH=$2b$10$abc/def", "PW=pa$$word")

    press(card, "Pause")
    expect(card).to_contain_text("paused")
    repository.push("Held back", compose(2, env_file=".env"))
    press(page, "Change PW")
    dialog.get_by_label("Value").fill(" two\nlines ")
    run(swarm, "stack", "env", "set", "shop", "PW=theirs")
    press(dialog, "Save and deploy")
    expect(dialog.get_by_role("alert")).to_contain_text("changed in the meantime")
    expect(dialog.get_by_role("region", name="Changed in the meantime")).to_contain_text("theirs")
    press(dialog, "Save and deploy")
    expect(card).to_contain_text("revision 2 succeeded")
    assert (container().image, container().env[1]) == (pinned(1), "PW= two\nlines ")

    press(page, "Deploy latest commit")
    expect(dialog).to_contain_text("Held back")
    check_on_phone(page, "latest-commit")
    repository.push("Unseen", compose(3, env_file=".env"))
    press(dialog, "Deploy")
    expect(dialog).to_contain_text(re.compile("Unseen.*changed in the meantime", re.DOTALL))
    assert container().image == pinned(1)
    press(dialog, "Deploy")
    expect(card).to_contain_text("revision 3 succeeded")
    assert container().image == pinned(3)


@pytest.mark.extended
def test_a_private_repository_is_connected_changed_and_disconnected(swarm, page, repository):
    def tokens() -> list[bytes]:
        return swarm.objects(lambda view: [secret.spec.data for secret in view.secrets()])

    dialog, card = page.get_by_role("dialog"), page.get_by_role("region", name="Git repository")
    repository.login = "ann:token"
    first = repository.push(MARKUP, compose(1, env_file=".env"))[:7]
    visit(page, "/stacks")
    press(page, "Connect repository")
    dialog.get_by_label("Stack", exact=True).fill("shop")
    dialog.get_by_label("URL").fill(repository.url)
    dialog.get_by_label("Token or SSH key").fill("ann:mistyped")
    dialog.get_by_label("Variables").fill("# a comment\nMOTD='good day'\n")
    dialog.get_by_text("More settings").click()
    dialog.get_by_label("(prune)").check()
    press(dialog, "Connect and deploy")
    expect(dialog.get_by_role("alert")).to_contain_text("Authentication failed")
    assert tokens() == []
    check_on_phone(page, "connect")
    dialog.get_by_label("Token or SSH key").fill("ann:token\n")
    press(dialog, "Connect and deploy")
    expect(card).to_contain_text(re.compile(f"{first}.*succeeded"))
    assert source(swarm).settings.prune

    press(page, "Change MOTD")
    expect(dialog.get_by_label("Value")).to_have_value("good day")
    dialog.get_by_label("Value").fill(f"$1 {MARKUP}")
    press(dialog, "Save")
    press(page, "Add variables")
    dialog.get_by_role("textbox").fill("SPARE=1")
    press(dialog, "Save")
    press(page, "Remove SPARE")
    press(dialog, "Remove")
    expect(page.get_by_role("region", name="Variables").get_by_role("listitem")).to_have_text(["MOTDChange"])
    page.get_by_role("button", name="Remove", exact=True).click()
    expect(dialog).to_contain_text("MOTD. A new deploy gets them if you accept the risk")
    press(dialog, "Cancel")

    repository.login = "ann:rotated"
    second = repository.push("Second", compose(2, environment=["MOTD=$MOTD"]))[:7]
    press(card, "Settings")
    dialog.get_by_label("Token or SSH key").fill("ann:rotated")
    check(page, "settings")
    press(dialog, "Save and deploy")
    expect(dialog).to_have_count(0)
    expect(card).to_contain_text(re.compile(rf"{second} became revision \d succeeded"))
    assert tokens() == [b"ann:rotated"]
    assert specs(swarm)["shop_web"].task.container.env == (f"MOTD=$1 {MARKUP}",)

    swarm.played.answers["image.build"] = Invalid(f"no compiler {MARKUP}")
    files = {"compose.yml": "services: {web: {build: .}}", "Dockerfile": "FROM scratch"}
    broken = repository.push("Broken", files)[:7]
    press(page, "Deploy latest commit")
    press(dialog, "Deploy")
    expect(card).to_contain_text(f"Live commit{second} Newest commit{broken} failed")
    check(page, "stack")
    check_on_phone(page, "stack")
    visit(page, "/")
    problems = page.get_by_role("region", name="Problems")
    expect(problems).to_contain_text(f"Commit {broken} failed. Commit {second} is live.")
    check(page, "overview")
    problems.get_by_role("link", name="Show history").click()
    press(page, "Release log")
    expect(dialog).to_contain_text("doing image.build")
    check_on_phone(page, "log")

    visit(page, "/history/shop/1?rollback")
    changes = page.get_by_role("region", name="Changes")
    expect(changes).to_contain_text(f"from app:latest (commit {second}) to app:latest (commit {first})")
    expect(changes).to_contain_text("a rollback pauses deploys")
    check(page, "rollback")
    printed_plan = run(swarm, "stack", "rollback", "--dry-run", "shop", "1")
    assert f"(commit {second}) to app:latest (commit {first})" in printed_plan
    assert "a rollback pauses deploys" in printed_plan

    viewer = {"user": {"name": "vic", "role": "viewer"}, "cluster": {"id": "c"}, "auth": "token"}
    page.route("**/api/session", lambda route: route.fulfill(json=viewer))
    visit(page, "/stacks/shop")
    expect(page.get_by_role("main")).to_contain_text(re.compile(f"Live commit{second}.*MOTD"))
    expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    page.unroute("**/api/session")

    visit(page, "/stacks/shop")
    press(card, "Disconnect")
    press(dialog, "Disconnect")
    expect(page.get_by_text("Disconnected shop.")).to_be_visible()
    assert (source(swarm), tokens()) == (None, [])


def test_a_channel_is_added_tested_and_removed(swarm, page, repository):
    dialog, card = page.get_by_role("dialog"), page.get_by_role("region", name="Notification channels")
    swarm._call(lambda tx: [tx.put(GitSource(id=name)) for name in ("shop", "blog")])
    visit(page, "/stacks")
    press(card, "New channel")
    dialog.get_by_label("Name").fill(MARKUP)
    dialog.get_by_label("URL").fill(repository.url)  # a server that refuses webhooks
    dialog.get_by_label("Failed deploys").check()
    dialog.get_by_label("Stacks").fill("shpo")
    press(dialog, "Add")
    expect(dialog.get_by_role("alert")).to_contain_text("did you mean shop")
    dialog.get_by_label("Stacks").fill("shop, blog,")
    press(dialog, "Add")
    expect(dialog.get_by_role("alert")).to_contain_text(MARKUP)
    check_on_phone(page, "channel")
    dialog.get_by_label("Name").fill("ops")
    press(dialog, "Add")
    expect(card).to_contain_text(re.compile("ops.*deploy-failureshop, blog"))
    press(card, "Test ops")
    expect(page.get_by_role("alert")).to_contain_text("cannot deliver to notification channel ops")
    assert repository.requests == 1
    press(card, "Remove ops")
    press(dialog, "Remove")
    expect(card).to_contain_text("Nobody is notified")
    assert swarm.objects(lambda view: list(view.all(Channel))) == []
