"""Three managers that serve the web UI on a domain, and a laptop beside them. The lab has no route out.

The laptop is a lab machine that never joins. The browser and the tests' servers run in its network namespace, so they
outlive any node, and parallel tests leave their interfaces alone."""

import socket
import ssl
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from cli.machine.lab import Machine
from tests.e2e.browser import HEIGHT, TIMEOUT_MS, WIDTH, find_browser
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster, inside, web_context

UI, USER, PASSWORD = "ui.internal", "ann", "correct horse battery"


@dataclass(frozen=True)
class Site:
    swarm: LabCluster
    browser: Browser
    entrance: Machine
    """The manager that every `*.internal` name leads to."""

    @property
    def managers(self) -> tuple[Machine, ...]:
        return self.swarm.lab.machines[:-1]

    @property
    def laptop(self) -> Machine:
        return self.swarm.lab.machines[-1]

    def request(
        self, host: str, path: str = "/", body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, str]:
        """Return the status and the text of a visitor's GET, or POST with a body. No answer gives status 0."""
        trust = ssl._create_unverified_context()  # test_sso.py verifies these certificates
        try:
            with (
                closing(HTTPConnection(host)) as connection,
                socket.create_connection((self.entrance.address, 443), timeout=60) as plain,
            ):
                connection.sock = trust.wrap_socket(plain, server_hostname=host)
                connection.request("GET" if body is None else "POST", path, body, dict(headers or {}))
                with connection.getresponse() as response:
                    return response.status, response.read().decode().strip()
        except (OSError, HTTPException) as error:
            return 0, repr(error)

    def wait_for(self, host: str, text: str, path: str = "/") -> None:
        until(lambda: self.request(host, path) == (200, text), f"{host}{path} serves {text}")

    @contextmanager
    def open(self, origin: str = f"https://{UI}") -> Iterator[Page]:
        """Yield the sign-in page in a browser profile of its own. A JavaScript error fails the test."""
        viewport = {"width": WIDTH, "height": HEIGHT}
        with self.browser.new_context(
            base_url=origin, viewport=viewport, ignore_https_errors=True
        ) as context:
            context.set_default_timeout(TIMEOUT_MS)
            expect.set_options(timeout=TIMEOUT_MS)
            errors: list[str] = []
            context.on("weberror", lambda error: errors.append(str(error.error)))
            page = context.new_page()
            page.goto("/")
            try:
                yield page
            finally:
                print(page.url, page.locator("body").aria_snapshot(), sep="\n")  # shown if the test fails
            assert not errors, errors


def sign_in(page: Page) -> None:
    page.get_by_label("User name").fill(USER)
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("navigation").get_by_role("link", name="Stacks")).to_be_visible()


@contextmanager
def running_site() -> Iterator[Site]:
    """Yield the site, with the administrator `USER` and the image `web`."""
    with LabCluster("o", 3, 1) as swarm, ExitStack() as stack:
        _, second, entrance, laptop = swarm.lab.machines
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("no_proxy", "*")  # the nodes inherit it, and must reach the laptop directly
            swarm.init()
            swarm.lab.join(second)
            swarm.lab.join(entrance)
        swarm.cli("swarm", "update", "--ui-domain", UI, "--ui-addr", "0.0.0.0:8443")
        swarm.cli("user", "create", USER, "--role", "admin", "--password-stdin", input=PASSWORD)
        swarm.build("web", web_context(swarm.directory))
        with inside(laptop):
            playwright = stack.enter_context(sync_playwright())
        managers = "".join(f", EXCLUDE {machine.address}" for machine in swarm.lab.machines[:-1])
        rules = f"MAP *.internal {entrance.address}, MAP * ~NOTFOUND{managers}"
        flags = ["--no-sandbox", "--no-proxy-server", f"--host-resolver-rules={rules}"]
        browser = playwright.chromium.launch(executable_path=find_browser(), args=flags)
        stack.callback(browser.close)
        site = Site(swarm, browser, entrance)
        until(lambda: site.request(UI)[0] == 200, "the web UI is served")
        yield site
