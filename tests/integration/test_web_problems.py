"""The web UI in a browser: what it shows for a problem, and the buttons that fix or dismiss it."""

import json
import re
import time
from dataclasses import replace
from urllib.parse import urljoin

import pytest
from playwright.sync_api import expect

from manager.control.streams import AgentStreams
from pyswarm.api import LogMessage
from pyswarm.objects import (
    Cluster,
    Endpoint,
    Meta,
    Service,
    Task,
    TaskState,
    TaskStatus,
    Volume,
    VolumeCopy,
    VolumeMove,
)
from pyswarm.specs import ContainerSpec, EndpointSpec, PortConfig, ServiceSpec, TaskSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.e2e.browser import accessibility_violations, check, open_web_ui
from tests.e2e.cluster import until
from tests.integration.sample_cluster import FULL, NODES
from tests.integration.web_pages import visit
from tests.unit.cli_manager import CliManager, ScriptedStreams

ATLAS, BOREA, CYGNUS = NODES
SPEC = TaskSpec(container=ContainerSpec(image="app:1"))
PORTS = (PortConfig(target_port=80, published_port=8080),)


def task(id, service, state, error=None, **fields):
    status = with_error(
        TaskStatus(state=state, timestamp=time.time() - 20, container_id=id), error, time.time()
    )
    return Task(
        id=id,
        service_id=service,
        service_name=service,
        slot=1,
        spec=SPEC,
        spec_version=1,
        status=status,
        **fields,
    )


NODE_DOWN = reason(
    Code.WAITING_FOR_VOLUME_NODE, reason(Code.NODE_DOWN), node="cygnus", volume="data", copy="borea"
)


def objects(now):
    return (
        Cluster(id="c"),
        *NODES,
        *(Service(id=name, spec=ServiceSpec(name=name, task=SPEC)) for name in ("app", "db", "cache")),
        Service(
            id="site",
            spec=ServiceSpec(name="site", task=SPEC, endpoint=EndpointSpec(ports=PORTS)),
            endpoint=Endpoint(ports=PORTS),
        ),
        task("serving", "site", TaskState.RUNNING, node_id=ATLAS.id),
        task("unreachable", "cache", TaskState.RUNNING, node_id=CYGNUS.id),
        task(
            "crashed",
            "app",
            TaskState.FAILED,
            reason(Code.EXITED, exit_code=3),
            node_id=ATLAS.id,
            desired_state=TaskState.SHUTDOWN,
            meta=Meta(created_at=now - 30),
        ),
        task(
            "next",
            "app",
            TaskState.READY,
            node_id=ATLAS.id,
            desired_state=TaskState.READY,
            meta=Meta(created_at=now - 20),
            not_before=now + 3000,
            backoff=9,
            failing_since=now - 2100,
        ),
        task("waiting", "db", TaskState.PENDING, NODE_DOWN, meta=Meta(created_at=now - 240)),
        Volume(
            id="data",
            spec=VolumeSpec(name="data"),
            node_id=CYGNUS.id,
            copies=(VolumeCopy(node_id=BOREA.id, at=now - 300),),
        ),
        Volume(
            id="media",
            spec=VolumeSpec(name="media"),
            node_id=ATLAS.id,
            move=VolumeMove(to=BOREA.id, group="media", since=now - 75),
        ),
    )


class RealLogsForCache(ScriptedStreams):
    """Serves the logs of the service `cache` as a real manager does. No agent is connected to it."""

    def logs(self, request, peer):
        return (AgentStreams if request.services == ("cache",) else ScriptedStreams).logs(self, request, peer)


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.unit.cli_manager.ScriptedStreams", RealLogsForCache)
        with CliManager(tmp_path_factory.mktemp("manager"), objects=objects(time.time())) as manager:
            manager.played.answers["volume.copies"] = []
            manager.played.logs.append(
                LogMessage(task_id="crashed", nanos=1, data=b"\x1b[31mno <b>config</b>\x1b[0m\n")
            )
            yield manager


@pytest.fixture(scope="module")
def page(manager, tmp_path_factory):
    with open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page:
        yield page
        assert "[native code]" in page.evaluate("String(WebSocket)"), "mock WebSockets only in a `tab`"


@pytest.fixture
def tab(page):
    """A page for one test that mocks WebSockets. Playwright never removes its mock, whose `readyState` stays OPEN
    while the real socket closes, so later tests would send on closing sockets."""
    with page.context.new_page() as tab:
        yield tab


def test_a_crash_loop_shows_its_duration_and_last_log_lines(page):
    visit(page, "/services/app")
    expect(page.locator("last-lines pre")).to_have_text("no <b>config</b>")
    expect(page.locator(".problem strong")).to_contain_text(
        re.compile(r"0 of 1 running, for [345]\d minutes")
    )
    expect(page.get_by_role("region", name="Tasks")).to_contain_text("failed, restarting in")
    assert not accessibility_violations(page)


def test_a_service_on_a_dead_node_is_started_from_a_copy(manager, page):
    visit(page, "/")
    page.get_by_role("button", name="Start on another node").click()
    options = page.get_by_role("dialog").get_by_role("option")
    expect(options).to_contain_text(["borea: copy from", "atlas: no copy, starts empty"])
    page.get_by_role("button", name="Show plan").click()
    expect(page.get_by_role("region", name="Plan")).to_contain_text(
        "may still be writing to its own copy of data"
    )
    page.get_by_label("Accept home-may-still-write").check()
    page.get_by_role("button", name="Start there").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert manager.objects(lambda view: view.get(Volume, "data")).node_id == BOREA.id


def test_a_moving_volume_shows_its_step_and_elapsed_time(page):
    visit(page, "/volumes/media")
    expect(page.get_by_role("main")).to_contain_text(
        "moving to borea copying the data while the services run"
    )
    expect(page.locator("elapsed-time")).to_contain_text(" min ")


def test_a_volume_without_backups_is_shown_as_not_protected(page):
    visit(page, "/volumes")
    expect(page.get_by_role("row").filter(has_text="media")).to_contain_text("not protected")
    expect(page.get_by_role("region", name="Other backups")).to_contain_text("not protected")
    expect(page.get_by_role("button", name="Set up backups")).to_be_visible()


def test_a_dialog_stays_open_when_the_request_fails(page):
    visit(page, "/services/app")
    page.get_by_role("button", name="Image", exact=True).click()
    page.get_by_label("Image", exact=True).fill(" ")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("image")
    expect(page.get_by_role("button", name="Update")).to_be_enabled()


def test_images_are_listed_pulled_and_removed(manager, page):
    answers = manager.played.answers
    answers["image.ls"] = [
        {"Id": "sha256:" + "ab" * 32, "RepoTags": ["app:1"], "Size": 5 << 20, "Containers": 2}
    ]
    answers["image.pull"] = {"id": "x", "digest": "", "newer": True}
    answers["image.identify"] = dict.fromkeys(("app:1", answers["image.ls"][0]["Id"]), "ab")
    answers["image.rm"] = []
    visit(page, "/images")
    expect(page.get_by_role("row").last).to_contain_text("5.0 MiB2 containers")
    page.get_by_role("button", name="Pull").click()
    page.get_by_role("textbox").fill("app:2")
    page.keyboard.press("Enter")
    expect(page.get_by_text("Pulled app:2.")).to_be_visible()
    page.get_by_role("button", name="Remove app:1").click()
    expect(page.get_by_role("alert")).to_contain_text("uses it")
    answers["image.ls"][0]["Containers"] = 0
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Remove app:1").click()
    page.get_by_role("dialog").get_by_role("button", name="Remove").click()
    expect(page.get_by_text("Removed app:1.")).to_be_visible()
    assert next(args for verb, args in manager.played.asked if verb == "image.rm")["references"] == ["app:1"]


def test_an_upgrade_shows_its_step(manager, page):
    manager.played.answers["node.program"] = {
        "upgrade": {"phase": "installing", "text": "", "since": time.time() - 90}
    }
    visit(page, "/nodes/atlas")
    expect(page.locator(".upgrade")).to_contain_text("installing the new version")
    expect(page.locator(".upgrade elapsed-time")).to_contain_text(" min ")


def test_a_log_search_ignores_the_answer_to_the_previous_search(page, tab):
    def answer(route, text, before):
        route.fulfill(
            json={
                "tasks": [["t", "app", 1, "n"]],
                "rows": [[0, 10**15, 0, text, -1, []]],
                "since": 0,
                "before": before,
                "warnings": [],
            }
        )

    held = []

    def respond(route):
        if "find=second" in route.request.url:
            answer(route, "second search", before=None)
        elif "before=" in route.request.url:
            held.append(route)
        else:
            answer(route, "first search", before=1)

    tab.route("**/api/logs?*", respond)
    tab.route_web_socket(re.compile(r"/api/logs/follow\?.*of=db"), lambda socket: None)
    tab.goto(urljoin(page.url, "/logs?of=db&find=first"))
    until(lambda: tab.wait_for_timeout(20) or held, "older lines are requested")
    tab.get_by_label("Search the logs").fill("second")
    expect(tab).to_have_url(re.compile("find=second"))
    answer(held[0], "first search, older", before=None)
    expect(tab.get_by_role("listbox", name="Lines").locator(".text")).to_have_text(["second search"])


def test_the_logs_of_a_service_on_a_dead_node_are_reported_as_unavailable(page):
    page.goto(urljoin(page.url, "/logs?of=cache"))
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    expect(page.get_by_text("The logs could not be fetched. See the warning above.")).to_be_visible()
    expect(page.locator(".warnings")).to_contain_text(re.compile(r"cannot get the logs of cache: .*cygnus"))


def test_keys_typed_while_a_shell_connects_are_not_shortcuts(page):
    held = []
    status = page.get_by_role("main").get_by_role("status")
    page.route("**/terminal?task=*", lambda route: held.append(route))
    try:
        page.goto(urljoin(page.url, "/shell/serving"), wait_until="commit")
        expect(status).to_have_text("Connecting …")
        page.keyboard.type("gs/?")
        # Shortcuts act synchronously, so their effects would be there by now.
        assert page.evaluate("location.pathname") == "/shell/serving"
        assert page.get_by_role("dialog").count() == 0
        until(lambda: page.wait_for_timeout(20) or held, "the terminal is requested")
        held[0].continue_()
        expect(status).to_have_text("The shell exited.")
    finally:
        page.unroute("**/terminal?task=*")
    page.get_by_role("heading", name="Shell").click()
    page.keyboard.type("gs")
    expect(page).to_have_url(re.compile("/stacks$"))


def test_a_plan_that_the_cluster_rejects_cannot_be_deployed(page):
    def preview(port):
        page.get_by_label("compose.yml").fill(f"services: {{web: {{image: 'app:1', ports: ['{port}:80']}}}}")
        expect(page.locator(".plan .hint")).to_be_visible()
        page.get_by_role("button", name="Show plan").click()

    page.goto(urljoin(page.url, "/deploy"))
    page.get_by_label("Stack", exact=True).fill("blog")
    page.get_by_label("Resolve image tags").uncheck()
    preview(8080)
    rejection = page.get_by_text("This deploy would be rejected")
    expect(rejection).to_contain_text(re.compile("8080/tcp is already published by service site"))
    expect(page.get_by_role("button", name="Deploy blog")).to_be_disabled()
    preview(8081)
    expect(page.get_by_role("button", name="Deploy blog")).to_be_enabled()
    expect(rejection).to_have_count(0)


@pytest.fixture
def overview(manager, page):
    """The overview. The nodes and the dismissals are reset afterwards."""
    visit(page, "/")
    yield page
    page.evaluate("localStorage.clear()")
    for node in NODES:
        manager.note(node, status=node.status, description=node.description)


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def report_findings(manager, *findings):
    manager.note(BOREA, description=replace(BOREA.description, findings=findings))


def test_a_dismissed_problem_stays_hidden_for_its_user_until_it_is_restored(overview):
    page, problems = overview, overview.get_by_role("region", name="Problems")
    expect(problems.get_by_role("link", name="app", exact=True)).to_be_visible()
    expect(problems.get_by_role("button", name="Dismiss")).to_have_count(1)  # the services have outages
    check(page, "problems")
    button(page, "Dismiss cygnus").click()
    button(page, "Dismiss borea").click()
    expect(button(page, "Show dismissed problems")).to_be_focused()
    page.reload()
    expect(page.get_by_text("2 dismissed problems")).to_be_visible()
    expect(problems.get_by_role("link", name="cygnus")).to_have_count(0)

    session = page.evaluate("fetch('/api/session').then((response) => response.json())")
    other_user = session | {"user": session["user"] | {"name": "vic"}}
    page.route("**/api/session", lambda route: route.fulfill(json=other_user))
    try:
        page.reload()
        expect(button(page, "Dismiss cygnus")).to_be_visible()
    finally:
        page.unroute("**/api/session")

    page.reload()
    button(page, "Show dismissed problems").click()
    expect(page.get_by_role("region", name="Dismissed").get_by_role("listitem")).to_have_count(2)
    check(page, "dismissed")
    button(page, "Undismiss cygnus").click()
    expect(problems.get_by_role("link", name="cygnus")).to_be_visible()
    expect(page.get_by_text("1 dismissed problem", exact=True)).to_be_visible()


def test_a_dismissed_problem_returns_when_it_gets_worse_but_not_when_its_text_changes(manager, overview):
    button(overview, "Dismiss borea").click()
    button(overview, "Show dismissed problems").click()
    report_findings(manager, replace(FULL, text="the disk /var is 94% full"))
    expect(overview.get_by_role("region", name="Dismissed")).to_contain_text("94% full")
    report_findings(manager, replace(FULL, severe=True))
    expect(button(overview, "Dismiss borea")).to_be_visible()


def test_a_dismissed_problem_returns_when_it_recurs_while_another_view_is_open(manager, overview):
    button(overview, "Dismiss borea").click()
    overview.get_by_role("navigation").get_by_role("link", name="Nodes").click()
    row = overview.get_by_role("row").filter(has_text="borea")
    expect(row).to_contain_text("warning")
    report_findings(manager)
    expect(row).to_contain_text("ready")
    report_findings(manager, FULL)
    expect(row).to_contain_text("warning")
    visit(overview, "/")
    expect(button(overview, "Dismiss borea")).to_be_visible()


def test_a_dismissed_problem_returns_when_it_has_a_later_start_time(manager, overview):
    """The browser does not see the node recover, as if the web UI had been closed at that time."""
    button(overview, "Dismiss cygnus").click()
    expect(overview.get_by_text("1 dismissed problem")).to_be_visible()
    manager.note(CYGNUS, status=replace(CYGNUS.status, since=time.time() + 1))
    expect(button(overview, "Dismiss cygnus")).to_be_visible()


def test_a_dismissal_expires_only_if_the_problem_has_no_start_time(manager, overview):
    manager.note(CYGNUS, status=replace(CYGNUS.status, since=time.time() - 10 * 86400))
    expect(overview.get_by_role("region", name="Problems")).to_contain_text("Down for 10 days")
    button(overview, "Dismiss cygnus").click()
    button(overview, "Dismiss borea").click()
    overview.evaluate(
        """() => {
            const key = Object.keys(localStorage).find((each) => each.startsWith("dismissed/"));
            const backdate = (name, value) => (name === "at" ? value - 8 * 86400 : value);
            localStorage[key] = JSON.stringify(JSON.parse(localStorage[key], backdate));
        }"""
    )
    overview.reload()
    expect(button(overview, "Dismiss borea")).to_be_visible()
    expect(overview.get_by_text("1 dismissed problem")).to_be_visible()


def test_a_viewer_gets_no_forms_or_buttons_that_change_the_cluster(page):
    viewer = {
        "user": {"name": "vic", "role": "viewer"},
        "cluster": {"id": "c", "name": "prod"},
        "auth": "token",
    }
    page.route("**/api/session", lambda route: route.fulfill(body=json.dumps(viewer)))
    try:
        visit(page, "/")
        expect(page.get_by_role("banner")).to_contain_text("prod")
        expect(page.get_by_role("banner")).to_contain_text("vic")
        expect(page.get_by_role("region", name="Problems").get_by_role("button")).to_have_text(["Dismiss"])
        for path, role in (("shell", "operator"), ("deploy", "operator"), ("people", "admin")):
            page.goto(f"{page.url.rpartition('/')[0]}/{path}")
            expect(page.get_by_role("main")).to_contain_text(f"You need the {role} role")
            expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    finally:
        page.unroute("**/api/session")


def test_a_crash_loop_stays_a_problem_between_its_crashes(manager, page):
    status = TaskStatus(state=TaskState.RUNNING, timestamp=time.time(), running_since=time.time())
    manager.note(Task(id="next"), status=status, desired_state=TaskState.RUNNING, not_before=0.0)
    visit(page, "/")
    expect(
        page.get_by_role("listitem").filter(has_text="Restarted after 9 failures in a row")
    ).to_be_visible()
