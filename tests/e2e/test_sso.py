"""Sign-in to the web UI and to a private app in Chromium, with passwords and with two real providers.

The browser and the providers run in the first machine's network namespace, which has no route out."""

import json
import os
import re
import signal
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from types import ModuleType

import pytest
from joserfc import jwk, jwt
from playwright.sync_api import Page, expect, sync_playwright

from cli.machine.lab import Machine
from node_agent.proxy.config import CONFIG
from node_agent.proxy.gate import COOKIE
from pyswarm.host import supervisor
from pyswarm.rules.domains.sign_in import COOKIE_LIFETIME
from tests import gitea, glewlwyd
from tests.e2e.browser import HEIGHT, WIDTH, check, find_browser
from tests.e2e.cluster import DEADLINE, busybox_context, until
from tests.e2e.lab_cluster import LabCluster, inside

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]

UI, STAFF, PASSWORD = "ui.internal", "staff.internal", "correct horse battery"
APPS = ("one.internal", "two.internal", "three.internal")
"""The app's hosts. The browser reaches each through another node."""
ADDRESS = "/reports/a%20b?from=1&to=%2F%3F#total"
ECHO = """() => new Promise((resolve) => {
    const socket = new WebSocket(`wss://${location.host}/echo`);
    socket.onopen = () => socket.send("hello");
    socket.onmessage = (event) => { resolve(event.data); socket.close(); };
    socket.onerror = () => resolve("refused");
})"""
POST = """([path, body]) =>
    fetch(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) })
        .then((response) => response.status)"""
APP = {
    "image": "app",
    "command": ["/usr/bin/python3", "-BS", "/app/private_app.py"],
    "volumes": [
        *(f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64") if Path(path).exists()),
        *(
            f"{Path(__file__).with_name(name)}:/app/{name}:ro"
            for name in ("private_app.py", "ingress_app.py")
        ),
    ],
    "deploy": {"update_config": {"monitor": "1ms"}, "placement": {"constraints": ["node.hostname==m1"]}},
    "x-pyswarm": {
        "domains": [
            *({"host": host, "port": 8000, "sign_in": True, "open_paths": ["/health"]} for host in APPS),
            {"host": STAFF, "port": 8000, "sign_in": ["group:Shop"]},
        ]
    },
}


def status(machine: Machine, root: str, host: str, path: str = "/", cookie: str = "") -> int:
    """Return the status of a request through the machine's proxy, or 0 if there is no answer."""
    try:
        with closing(HTTPConnection(host)) as connection:
            with socket.create_connection((machine.address, 443), timeout=60) as plain:
                trust = ssl.create_default_context(cadata=root)
                connection.sock = trust.wrap_socket(plain, server_hostname=host)
            connection.request("GET", path, headers={"Cookie": f"{COOKIE}={cookie}"} if cookie else {})
            with connection.getresponse() as response:
                return response.status
    except OSError, HTTPException:
        return 0


@pytest.fixture(scope="module")
def swarm() -> Iterator[LabCluster]:
    with LabCluster("e", 3, 0) as swarm:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("no_proxy", "*")  # the managers inherit it, and must reach the providers directly
            swarm.init()
            swarm.lab.join_all()
        swarm.cli("swarm", "update", "--ui-domain", UI)
        swarm.build("app", busybox_context(swarm.directory))
        (swarm.directory / "compose.yml").write_text(json.dumps({"services": {"app": APP}}))
        swarm.cli("stack", "deploy", "-c", str(swarm.directory / "compose.yml"), "shop")
        root = swarm.cli("domain", "ca")
        expected = {(UI, "/"): 200, (STAFF, "/"): 401, **{(host, "/health"): 200 for host in APPS}}
        until(
            lambda: all(
                status(machine, root, *address) == code
                for machine in swarm.lab.machines
                for address, code in expected.items()
            ),
            "every node serves the domains",
        )
        yield swarm


@pytest.fixture
def page(swarm: LabCluster) -> Iterator[Page]:
    """A new browser. A JavaScript error fails the test, unless it is in a provider's page."""
    machines = swarm.lab.machines
    nodes = {UI: machines[2], STAFF: machines[1], **dict(zip(APPS, machines, strict=True))}
    rules = "".join(f"MAP {host} {machine.address}, " for host, machine in nodes.items())
    rules += f"MAP * ~NOTFOUND, EXCLUDE {swarm.first.address}"
    with ExitStack() as stack:
        with inside(swarm.first):
            playwright = stack.enter_context(sync_playwright())
        flags = ["--no-sandbox", "--no-proxy-server", f"--host-resolver-rules={rules}"]
        chromium = playwright.chromium.launch(executable_path=find_browser(), args=flags)
        stack.callback(chromium.close)
        # `status` verifies the certificates.
        context = chromium.new_context(viewport={"width": WIDTH, "height": HEIGHT}, ignore_https_errors=True)
        context.set_default_timeout(DEADLINE * 1000)
        expect.set_options(timeout=DEADLINE * 1000)
        errors: list[tuple[str, str]] = []
        context.on("weberror", lambda error: errors.append((error.page.url, str(error.error))))
        page = context.new_page()
        yield page
        assert not [error for error in errors if swarm.first.address not in error[0]]


def check_both_widths(page: Page, name: str) -> None:
    for suffix, width in (("-phone", 360), ("", WIDTH)):
        page.set_viewport_size({"width": width, "height": HEIGHT})
        check(page, f"{name}{suffix}")
        assert page.evaluate("document.documentElement.scrollWidth") <= width


def enter_password(page: Page, name: str) -> None:
    page.get_by_label("User name").fill(name)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in", exact=True).click()


def expect_app(page: Page, host: str, user: str) -> None:
    """The browser is at `ADDRESS`, and the app knows the visitor but not her cookie."""
    expect(page.locator("#Remote-User")).to_have_text(user)
    assert page.url == f"https://{host}{ADDRESS}"
    assert page.inner_text("#path") == ADDRESS.partition("#")[0]
    assert page.inner_text("#Cookie") == ""
    assert page.evaluate(ECHO) == "hello"


def open_through_each_node(page: Page, user: str) -> None:
    for host in APPS:
        page.goto("about:blank")  # otherwise the same address with a fragment would send no request
        page.goto(f"https://{host}{ADDRESS}", wait_until="commit")
        expect_app(page, host, user)


def sign_in_as_new_guest(swarm: LabCluster, page: Page, name: str) -> None:
    swarm.cli("user", "create", name, "--role", "guest", "--password-stdin", input=PASSWORD)
    page.goto(f"https://{APPS[0]}{ADDRESS}")
    enter_password(page, name)
    expect_app(page, APPS[0], name)


def app_cookie(page: Page) -> str:
    return next(
        each["value"] for each in page.context.cookies(f"https://{APPS[0]}") if each["name"] == COOKIE
    )


def age_cookie(swarm: LabCluster, page: Page, seconds: int) -> None:
    """Replace the browser's cookie with one that the proxy could have issued that much earlier."""
    config = (swarm.first.run / "agent" / "proxy" / CONFIG).read_text()
    key = jwk.OctKey.import_key(re.findall(r"proc\.cookie_key str\((\w+)\)", config)[0])
    claims = jwt.decode(app_cookie(page), key).claims
    value = jwt.encode({"alg": "HS256"}, {**claims, "exp": claims["exp"] - seconds}, key)
    page.context.add_cookies([{"name": COOKIE, "value": value, "url": f"https://{APPS[0]}/", "secure": True}])


@contextmanager
def losing_access(swarm: LabCluster, page: Page, cause: str) -> Iterator[None]:
    """Every node accepts the browser's cookie before the block, and refuses it soon after its start."""
    root, cookie = swarm.cli("domain", "ca"), app_cookie(page)

    def answers() -> set[int]:
        return {status(machine, root, APPS[0], cookie=cookie) for machine in swarm.lab.machines}

    until(lambda: answers() == {200}, "every node accepts the cookie")
    start = time.monotonic()
    yield
    until(lambda: answers() == {401}, "every node refuses the cookie")
    print(f"from the start of {cause} until all nodes refuse the cookie: {time.monotonic() - start:.1f} s")


def test_a_guest_opens_only_her_apps_and_signs_out(swarm: LabCluster, page: Page) -> None:
    sign_in_as_new_guest(swarm, page, "bob")
    open_through_each_node(page, "bob")

    page.goto(f"https://{STAFF}/", wait_until="commit")
    expect(page.get_by_text("signed in as bob, who may not open this page")).to_be_visible()
    check_both_widths(page, "sign-in-refused")
    page.goto(f"https://{UI}/sso/callback?error=invalid_scope")
    expect(page.get_by_role("alert").filter(has_text="--scope")).to_be_visible()
    expect(page.get_by_text("can still open private apps as bob")).to_be_visible()
    page.goto(f"https://{UI}/")
    expect(page.get_by_text("The web UI needs a role")).to_be_visible()
    check_both_widths(page, "sign-in-guest")

    with losing_access(swarm, page, "signing out"):
        page.get_by_role("button", name="Sign out").click()
    expect(page.get_by_label("User name")).to_be_visible()
    page.goto(f"https://{APPS[0]}/")
    expect(page.get_by_text(f"to continue to {APPS[0]}")).to_be_visible()
    check_both_widths(page, "sign-in-password")


@pytest.mark.extended
def test_a_failed_sign_out_says_so(swarm: LabCluster, page: Page) -> None:
    swarm.cli("user", "create", "eve", "--role", "viewer", "--password-stdin", input=PASSWORD)
    page.goto(f"https://{UI}/")
    enter_password(page, "eve")
    button = page.get_by_role("button", name="Sign out")
    expect(button).to_be_visible()
    page.route(
        "**/api/session",
        lambda route: route.abort() if route.request.method == "DELETE" else route.fallback(),
    )
    for path in ("/sign-in", "/"):
        page.goto(f"https://{UI}{path}")
        button.click()
        expect(page.get_by_role("alert").filter(has_text="You may still be signed in.")).to_be_visible()
        expect(button).to_be_visible()
    check_both_widths(page, "sign-out-failed")

    page.unroute("**/api/session")
    button.click()
    expect(page.get_by_label("User name")).to_be_visible()
    expect(page.get_by_text("You may still be signed in.")).to_have_count(0)


@pytest.mark.extended
def test_a_form_outlives_the_cookie_but_access_ends_with_the_user(swarm: LabCluster, page: Page) -> None:
    sign_in_as_new_guest(swarm, page, "cat")
    page.locator("[name=note]").fill("draft")
    age_cookie(swarm, page, COOKIE_LIFETIME // 2)
    old = app_cookie(page)
    assert page.evaluate(POST, ["/", {}]) == 200
    assert app_cookie(page) != old  # renewed
    age_cookie(swarm, page, COOKIE_LIFETIME)
    assert page.evaluate(ECHO) == "refused"
    page.get_by_role("button", name="Send").click()
    expect(page.get_by_text("Your form was not sent")).to_be_visible()
    check_both_widths(page, "sign-in-form")
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="Sign in").click()
    expect(opened.value.locator("#Remote-User")).to_have_text("cat")
    page.reload()
    expect(page.locator("#form")).to_have_text("note=draft")

    with losing_access(swarm, page, "`user rm`"):
        swarm.cli("user", "rm", "cat")


@pytest.mark.parametrize(
    ("provider", "name", "groups"),
    [
        pytest.param(
            gitea,
            r"ann@example\.test",
            "Shop,Shop:owners",
            marks=[pytest.mark.needs("gitea"), pytest.mark.extended],
            id="gitea",
        ),
        pytest.param(
            glewlwyd, r"ann-[0-9a-f]{8}", "Shop,devs", marks=pytest.mark.needs("glewlwyd"), id="glewlwyd"
        ),
    ],
)
def test_a_person_signs_in_at_a_provider(
    swarm: LabCluster, page: Page, provider: ModuleType, name: str, groups: str
) -> None:
    (redirect_uri,) = re.findall(r"https://\S+", swarm.cli("user", "sso", "--off"))
    with ExitStack() as stack:
        with inside(swarm.first):
            issuer, client_id, secret = stack.enter_context(
                provider.provider(swarm.first.address, redirect_uri)
            )
        stack.callback(swarm.cli, "user", "sso", "--off")
        connect = ("user", "sso", "--issuer", issuer, "--allow-http", "--client-secret-file", "-")
        for given_id, given_secret in ((client_id, "wrong"), ("unknown", secret)):
            refused = swarm.run_cli(*connect, "--client-id", given_id, input=given_secret)
            assert refused.returncode == 1 and "the provider refuses the client" in refused.stderr
        swarm.cli(*connect, "--client-id", client_id, "--group", "Shop", "operator", input=secret)

        page.goto(f"https://{APPS[1]}{ADDRESS}")
        button = page.get_by_role("button", name=f"Sign in with {swarm.first.address}")
        expect(button).to_be_visible()
        check_both_widths(page, "sign-in-provider")
        button.click()
        provider.sign_in(page)
        expect(page.locator("#Remote-Groups")).to_have_text(groups)
        user = page.inner_text("#Remote-User")
        assert re.fullmatch(name, user)
        expect_app(page, APPS[1], user)
        open_through_each_node(page, user)
        page.goto(f"https://{STAFF}{ADDRESS}", wait_until="commit")
        expect_app(page, STAFF, user)

        page.goto(f"https://{UI}/")
        expect(page.get_by_title(f"Signed in as {user} (operator)")).to_be_visible()
        assert page.evaluate(POST, ["/api/configs", {"name": client_id, "data": "text"}]) < 300
        assert page.evaluate(POST, ["/api/join/rotate", {}]) == 403
        events = swarm.cli("events", "--since", "1h", "--until", "0s").splitlines()
        assert user in next(
            line for line in events if "config create" in line and f"name={client_id}" in line
        )

        with losing_access(swarm, page, "`user rm`"):
            swarm.cli("user", "rm", user)

        # The provider still vouches for her. This time she starts at the web UI.
        page.goto("about:blank")
        page.context.clear_cookies()
        page.goto(f"https://{UI}/stacks")
        button.click()
        provider.sign_in(page)
        expect(page.get_by_title(f"Signed in as {user} (operator)")).to_be_visible()
        expect(page).to_have_url(f"https://{UI}/stacks")


@contextmanager
def managers_down(swarm: LabCluster) -> Iterator[None]:
    """The supervisors are stopped, so that they cannot restart the managers."""
    locks = [machine.run / "manager.lock" for machine in swarm.lab.machines]
    with ExitStack() as stack:
        for lock in locks:
            keeper, manager = supervisor.holder(lock.with_name("supervisor.lock")), supervisor.holder(lock)
            assert keeper and manager
            os.kill(keeper, signal.SIGSTOP)
            stack.callback(os.kill, keeper, signal.SIGCONT)
            os.kill(manager, signal.SIGKILL)
        until(lambda: not any(map(supervisor.holder, locks)), "the managers are gone")
        yield
        assert not any(map(supervisor.holder, locks))


@pytest.mark.extended
def test_visitors_are_served_while_every_manager_is_down(swarm: LabCluster, page: Page) -> None:
    """It is the last test, so that none has to wait for a new leader."""
    sign_in_as_new_guest(swarm, page, "dan")
    open_through_each_node(page, "dan")
    root = swarm.cli("domain", "ca")
    with managers_down(swarm):
        end = time.monotonic() + 3
        while time.monotonic() < end:
            open_through_each_node(page, "dan")
        assert {status(machine, root, APPS[0]) for machine in swarm.lab.machines} == {401}
