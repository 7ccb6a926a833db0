"""A team's web UI on three managers, with real containers and real servers for git, images and backups."""

import hmac
import json
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import pytest
from playwright.sync_api import Locator, Page, expect

from tests import git_server
from tests.e2e import backup_servers
from tests.e2e.cluster import busybox_context, until
from tests.e2e.keyboard import activate, type_into
from tests.e2e.lab_cluster import SERVE, inside
from tests.e2e.manager_roles import leader
from tests.e2e.team_site import PASSWORD, UI, USER, Site, running_site, sign_in
from tests.integration.image_lab import serve_registry
from tests.integration.web_pages import press

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(600)]

QUICK = {"update_config": {"monitor": "1ms", "parallelism": 0}, "rollback_config": {"monitor": "1ms"}}


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with running_site() as site:
        yield site


@pytest.fixture
def page(site: Site) -> Iterator[Page]:
    with site.open() as page:
        sign_in(page)
        yield page


def service(version: str, host: str = "", **more) -> dict:
    """Return a Compose service that logs its version and serves it."""
    return {
        "image": "web",
        "command": ["sh", "-c", f"echo {version} | tee /www/index.html; exec {' '.join(SERVE)}"],
        "stop_signal": "SIGKILL",
        "deploy": QUICK,
        **({"x-pyswarm": {"domains": [{"host": host, "port": 80}]}} if host else {}),
        **more,
    }


def compose(web: dict, **more) -> str:
    return json.dumps({"services": {"web": web}, **more})


def deploy(site: Site, stack: str, text: str, *flags: str) -> None:
    site.swarm.cli("stack", "deploy", *flags, "-c", "-", stack, input=text)


def button(scope: Page | Locator, name: str) -> Locator:
    return scope.get_by_role("button", name=name, exact=True)


def link(page: Page, name: str) -> Locator:
    return page.get_by_role("main").get_by_role("link", name=name, exact=True)


def running(page: Page, count: int) -> Locator:
    return page.get_by_text(f"{count} of {count} running", exact=True)


def confirm(page: Page, answer: str, operate: Callable[[Locator], None] = Locator.click) -> None:
    """Wait for the dialog's plan, accept the risks that it names, and give the answer."""
    dialog = page.get_by_role("dialog")
    expect(button(dialog, answer)).to_be_visible()
    expect(dialog).not_to_contain_text("Planning")
    for risk in dialog.get_by_role("checkbox", name="Accept").all():
        operate(risk)
    operate(button(dialog, answer))


def scale(page: Page, count: int) -> None:
    dialog = page.get_by_role("dialog")
    press(page.get_by_role("main"), "Scale")
    dialog.get_by_label("Replicas").fill(str(count))
    press(dialog, "Scale")
    expect(running(page, count)).to_be_visible()


def test_the_main_flows_work_with_the_keyboard_alone(site: Site) -> None:
    with site.open() as page:
        keys, main, dialog = page.keyboard, page.get_by_role("main"), page.get_by_role("dialog")
        expect(page.get_by_label("User name")).to_be_focused()
        keys.type(USER)
        keys.press("Tab")
        keys.type(f"{PASSWORD}\n")

        activate(page.get_by_role("navigation").get_by_role("link", name="Stacks"))
        expect(page.get_by_role("heading", level=1)).to_have_text("Stacks")
        activate(link(page, "Deploy").first)
        type_into(page.get_by_role("textbox", name="compose.yml"), compose(service("first")))
        type_into(page.get_by_label("Stack", exact=True), "keys")
        activate(button(page, "Show plan"))
        activate(button(page, "Deploy keys"))
        expect(page.get_by_role("heading", name="keys is running")).to_be_visible()

        activate(link(page, "keys_web"))
        activate(button(main, "Scale"))
        expect(dialog.get_by_label("Replicas")).to_be_focused()
        keys.press("Escape")
        expect(button(main, "Scale")).to_be_focused()
        keys.press("Enter")
        type_into(dialog.get_by_label("Replicas"), "2\n")
        expect(running(page, 2)).to_be_visible()
        assert len(site.swarm.cli("service", "ps", "-q", "keys_web").split()) == 2

        deploy(site, "keys", compose(service("second")))
        activate(link(page, "keys"))
        activate(link(page, "History"))
        revisions = page.get_by_role("region", name="Revisions").get_by_role("link")
        activate(revisions.filter(has_text=re.compile(r"^Revision 1")))
        activate(link(page, "Roll back to this"))
        activate(button(page, "Roll back keys"))
        expect(revisions.first).to_contain_text(re.compile("succeeded.*Rollback to 1"))
        assert site.swarm.cli("exec", "keys_web.1", "cat", "/www/index.html") == "first\n"

        activate(link(page, "Show stack"))
        expect(page.get_by_role("heading", level=1)).to_have_text("keys")
        activate(link(page, "Logs"))
        lines = page.get_by_role("listbox", name="Lines")
        expect(lines).to_contain_text("first")
        type_into(page.get_by_label("Search the logs"), "second")
        expect(lines).not_to_contain_text("first")
        expect(lines).to_contain_text("second")
        activate(lines, "ArrowUp")
        expect(lines.get_by_role("option", selected=True)).to_contain_text("second")

        activate(page.get_by_role("button", name="Find"))
        keys.type("keys stack\n")
        activate(button(main, "Remove"))
        confirm(page, "Remove", lambda control: activate(control, "Space"))
        until(lambda: "keys" not in site.swarm.cli("stack", "ls"), "the stack is gone")
        expect(link(page, "keys")).to_have_count(0)


def test_open_pages_follow_a_leader_change(site: Site) -> None:
    """One page is served by a manager that survives, and one by the leader itself."""
    old = leader(site.swarm)
    survivor = next(machine for machine in site.managers if machine != old)
    placed = {**QUICK, "placement": {"constraints": [f"node.hostname=={survivor.name}"]}}
    deploy(site, "steady", compose(service("steady", deploy=placed)))
    with (
        site.open(f"https://{survivor.address}:8443") as page,
        site.open(f"https://{old.address}:8443") as cut,
    ):
        for each in (page, cut):
            sign_in(each)
            each.goto("/services/steady_web")
            expect(running(each, 1)).to_be_visible()
            each.evaluate("window.neverReloaded = true")
        warning = "out of date"

        old.kill()
        expect(cut.get_by_text(warning)).to_be_visible()
        assert leader(site.swarm) != old
        survivor.pyswarm("service", "scale", "-d", "steady_web=2")
        expect(running(page, 2)).to_be_visible()
        expect(page.get_by_text(warning)).to_be_hidden()
        scale(page, 3)

        old.start()
        expect(running(cut, 3)).to_be_visible()
        expect(cut.get_by_text(warning)).to_be_hidden()
        scale(cut, 1)
        expect(running(page, 1)).to_be_visible()
        assert page.evaluate("window.neverReloaded") and cut.evaluate("window.neverReloaded")
    site.swarm.cli("stack", "rm", "steady")
    until(lambda: "Down" not in site.swarm.cli("node", "ls"), "the old leader is ready")
    until(lambda: site.request(UI)[0] == 200, "the web UI's domain is served")


def test_tags_come_from_a_registry(site: Site, page: Page, tmp_path) -> None:
    swarm, dialog = site.swarm, page.get_by_role("dialog")
    context = busybox_context(tmp_path, "COPY version /www/index.html\n")

    def push(image: str, version: str) -> None:
        (context / "version").write_text(version)
        swarm.cli("build", "-t", image, str(context))
        swarm.cli("image", "push", image)
        swarm.cli("image", "rm", "--force", image)

    def change_image(image: str) -> None:
        press(page.get_by_role("main"), "Image")
        dialog.get_by_label("Image").fill(image)
        press(dialog, "Update")

    with ExitStack() as stack:
        with inside(site.laptop):
            registry = stack.enter_context(contextmanager(serve_registry)(tmp_path, "", site.laptop.address))
        for machine in site.managers:
            swarm.cli("node", "update", "--insecure-registry-add", registry.address, machine.name)
        app = f"{registry.address}/app"
        push(f"{app}:1", "one")
        push(f"{app}:2", "two")

        page.goto("/images?node=m2")
        press(page, "Pull")
        dialog.get_by_label("Image").fill(f"{app}:1")
        press(dialog, "Pull")
        expect(page.get_by_role("region", name="Images on m2")).to_contain_text(f"{app}:1")

        deploy(site, "tags", compose(service("", "tags.internal", image=f"{app}:1", command=SERVE)))
        page.goto("/services/tags_web")
        change_image(f"{app}:2")
        site.wait_for("tags.internal", "two")
        expect(page.get_by_role("region", name="Details")).to_contain_text(re.compile(f"{app}:2.*sha256:"))

        push(f"{app}:2", "moved")
        change_image(f"{app}:2")
        site.wait_for("tags.internal", "moved")

        change_image(f"{app}:mistyped")
        expect(page.get_by_role("alert").filter(has_text="mistyped")).to_be_visible()
        assert site.request("tags.internal") == (200, "moved")
        swarm.cli("stack", "rm", "tags")


def test_a_private_repositorys_webhook_deploys_commits_and_previews(site: Site, page: Page, tmp_path) -> None:
    dialog, card = page.get_by_role("dialog"), page.get_by_role("region", name="Git repository")

    def files(version: str) -> dict[str, str]:
        previews = {"x-pyswarm": {"previews": {"domain": "try.internal"}}}
        return {"compose.yml": compose(service(version, "shop.internal"), **previews)}

    def announce(key: str) -> int:
        signed = {"X-Hub-Signature-256": "sha256=" + hmac.new(key.encode(), b"{}", "sha256").hexdigest()}
        return site.request(UI, "/hooks/git/shop", b"{}", signed)[0]

    with ExitStack() as stack:
        with inside(site.laptop):
            repository = stack.enter_context(git_server.serving(tmp_path / "shop", site.laptop.address))
        repository.login = "ann:to$ken"
        first = repository.push("First", files("one"))[:7]
        page.goto("/stacks")
        press(page, "Connect repository")
        dialog.get_by_label("Stack", exact=True).fill("shop")
        dialog.get_by_label("URL").fill(repository.url)
        dialog.get_by_label("Token or SSH key").fill(repository.login)
        dialog.get_by_text("More settings").click()
        dialog.get_by_label("Branches that get a preview").fill("feature/*")
        dialog.get_by_label("Time between checks").fill("0")
        press(dialog, "Connect and deploy")
        expect(card).to_contain_text(re.compile(f"At each webhook.*{first} became revision 1 succeeded"))
        site.wait_for("shop.internal", "one")

        *_, key = site.swarm.cli("stack", "git", "webhook", "shop").split()
        second = repository.push("Second", files("two"))[:7]
        assert (announce("mistyped"), announce(key)) == (403, 202)
        expect(card).to_contain_text(f"{second} became revision 2 succeeded")
        site.wait_for("shop.internal", "two")

        repository.git("switch", "-q", "-c", "feature/login")
        repository.push("Login", files("login"))
        repository.git("switch", "-q", "main")
        assert announce(key) == 202
        host, previews = "feature-login-shop.try.internal", page.get_by_role("table", name="Previews of shop")
        site.wait_for(host, "login")
        with page.expect_popup() as opened:
            previews.get_by_role("link", name=f"https://{host}").click()
        expect(opened.value.locator("body")).to_have_text("login")

        page.bring_to_front()
        press(previews, "Remove the preview feature/login")
        confirm(page, "Remove")
        expect(previews).to_be_hidden()
        until(lambda: "shop--" not in site.swarm.cli("service", "ls"), "the preview is gone")
        assert site.request("shop.internal") == (200, "two")
        site.swarm.cli("stack", "rm", "shop")


def test_a_canary_is_rolled_back_and_the_next_is_promoted(site: Site, page: Page) -> None:
    host, main = "canary.internal", page.get_by_role("main")

    def release(version: str, *flags: str) -> None:
        web = service(version, host)
        web["x-pyswarm"]["canary"] = {"weight": "50%", "for": "1h"}
        deploy(site, "canary", compose(web), *flags)

    def wait_for_versions(*versions: str) -> None:
        expected = {(200, version) for version in versions}
        until(lambda: {site.request(host) for _ in range(30)} == expected, f"visitors get {versions}")

    release("old")
    page.goto("/services/canary_web")
    release("bad", "--detach")
    wait_for_versions("old", "bad")
    expect(button(main, "Promote")).to_be_visible()
    press(main, "Roll back")
    confirm(page, "Roll back")
    wait_for_versions("old")
    expect(button(main, "Promote")).to_be_hidden()

    release("good", "--detach")
    wait_for_versions("old", "good")
    press(main, "Promote")
    wait_for_versions("good")
    expect(button(main, "Promote")).to_be_hidden()
    site.swarm.cli("stack", "rm", "canary")


def test_a_dropped_folder_is_served(site: Site, page: Page, tmp_path) -> None:
    host, folder = "folder.internal", tmp_path / "folder"
    (folder / "site/deep").mkdir(parents=True)
    (folder / "site/deep/a page.html").write_text("grüße")
    (folder / "site/binary").write_bytes(binary := bytes(range(256)))
    (folder / ".env").write_text("PRICE='$5'\n")
    web = service("", host, command=SERVE, volumes=["./site:/www:ro"], env_file=".env")
    (folder / "compose.yml").write_text(compose(web))

    page.goto("/deploy")
    page.get_by_label("Stack", exact=True).fill("folder")
    box = page.get_by_role("textbox", name="compose.yml").bounding_box()
    drag = {"x": box["x"] + 9, "y": box["y"] + 9}
    drag["data"] = {"items": [], "files": [str(folder)], "dragOperationsMask": 1}
    devtools = page.context.new_cdp_session(page)
    for kind in ("dragEnter", "dragOver", "drop"):
        devtools.send("Input.dispatchDragEvent", {"type": kind, **drag})
    press(page, "Show plan")
    press(page, "Deploy folder")
    expect(page.get_by_role("heading", name="folder is running")).to_be_visible()

    site.wait_for(host, "grüße", "/deep/a%20page.html")
    shown = site.swarm.cli("exec", "folder_web.1", "sh", "-c", 'echo "$PRICE"; xxd -p -c 256 /www/binary')
    assert shown.split() == ["$5", binary.hex()]
    site.swarm.cli("stack", "rm", "folder")


@pytest.mark.parametrize("kind", [pytest.param("s3", marks=pytest.mark.needs("weed")), "sftp"])
def test_backups_are_set_up_taken_listed_and_restored(site: Site, page: Page, tmp_path, kind: str) -> None:
    swarm, host, dialog = site.swarm, f"{kind}.internal", page.get_by_role("dialog")

    def write(text: str) -> None:
        swarm.cli("exec", f"{kind}_web.1", "sh", "-c", f"echo {text} > /www/index.html")

    web = service("", host, command=SERVE, volumes=["data:/www"])
    deploy(site, kind, compose(web, volumes={"data": {}}))
    with ExitStack() as stack:
        with inside(site.laptop):
            if kind == "s3":
                to, credentials = stack.enter_context(backup_servers.s3(tmp_path / kind, site.laptop.address))
            else:
                to = stack.enter_context(backup_servers.sftp(tmp_path / kind, site.laptop.address))
                credentials = ""
        write("early")
        page.goto("/volumes")
        press(page, "Set up backups")
        dialog.get_by_role("textbox", name="Destination").fill(to)
        dialog.get_by_role("textbox", name="Credentials").fill(credentials)
        dialog.get_by_label("I have saved").check()
        press(dialog, "Turn on backups")
        press(page, "Back up everything")
        expect(dialog).to_contain_text("The backup is complete.")
        press(dialog, "Close")

        link(page, f"{kind}_data").click()
        backups = page.get_by_role("region", name="Restore points").get_by_role(
            "button", name="Restore backup"
        )
        expect(backups.first).to_be_visible()
        write("wanted")
        earlier = backups.count()
        press(page, "Back up now")
        expect(dialog).to_contain_text(f"Backed up {kind}_data.")
        press(dialog, "Close")
        expect(backups.nth(earlier)).to_be_visible()

        write("spoiled")
        backups.first.click()
        confirm(page, "Restore")
        expect(dialog).to_contain_text(f"Restored {kind}_data.")
        site.wait_for(host, "wanted")
        swarm.cli("backup", "--off")
        swarm.cli("stack", "rm", kind)
