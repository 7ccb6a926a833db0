"""Runs Chromium and the web UI of `pyswarm ui` on a private loopback interface.

A browser aborts its requests whenever a network interface of its machine changes, which parallel tests cause all the
time. The web UI's server needs only the manager's local socket.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urljoin

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import ConsoleMessage, Page, expect, sync_playwright

from tests.e2e.cluster import DEADLINE

TIMEOUT_MS = 60_000
"""How long a test waits for the web UI, in milliseconds."""
WIDTH, HEIGHT = 1280, 800
BROWSERS = ("chromium", "google-chrome-stable")


def find_browser() -> str:
    browser = next(filter(None, map(shutil.which, BROWSERS)), None)
    if browser is None and "ubuntu" in Path("/etc/os-release").read_text().lower():
        pytest.skip("Ubuntu packages no browser that a test can drive: install google-chrome-stable")
    assert browser, "chromium is not installed: apt-get install chromium"
    return browser


@contextmanager
def open_web_ui(
    environment: Mapping[str, str], directory: Path, *, strict: bool = False, passwords: bool = False
) -> Iterator[Page]:
    """Yield a browser page with the web UI of the cluster that `environment` names. A JavaScript error or a violation
    of the content security policy fails the test, and with `strict` so does a refused request. With `passwords`,
    the page asks its user to sign in."""
    browser = find_browser()
    with _namespace() as inside:
        wrapper = directory / "chromium"
        wrapper.write_text(f'#!/bin/sh\nexec {" ".join(inside)} {browser} "$@"\n')
        wrapper.chmod(0o755)
        with served(inside, environment, passwords) as address, sync_playwright() as playwright:
            chromium = playwright.chromium.launch(executable_path=wrapper, args=["--no-sandbox"])
            context = chromium.new_context(viewport={"width": WIDTH, "height": HEIGHT})
            context.set_default_timeout(TIMEOUT_MS)
            expect.set_options(timeout=TIMEOUT_MS)
            page = context.new_page()
            errors: list[str] = []
            context.on("weberror", lambda error: errors.append(str(error.error)))
            context.on(
                "console", lambda message: errors.append(message.text) if _is_error(message, strict) else None
            )
            page.goto(address)
            yield page
            chromium.close()
            assert not errors, errors


def visit(page: Page, path: str) -> None:
    """Open a path of the web UI, once the browser has signed in."""
    expect(page.get_by_role("navigation").get_by_role("link", name="Stacks")).to_be_visible()
    page.goto(urljoin(page.url, path))


def accessibility_violations(page: Page) -> list[tuple[str, str, str]]:
    """Return the rule, the element and the explanation of each violation in the current view."""
    # A dialog that is still fading in has less contrast than it ends with.
    page.evaluate("Promise.allSettled(document.getAnimations().map((animation) => animation.finished))")
    found = Axe().run(page).response["violations"]
    return [(rule["id"], node["html"], node["failureSummary"]) for rule in found for node in rule["nodes"]]


def check(page: Page, name: str) -> None:
    """Assert that the page is accessible. With `SCREENSHOTS=DIR`, also save a picture of it."""
    expect(page.locator("h1").first).to_be_attached()  # a view is loaded on demand
    violations = accessibility_violations(page)
    if directory := os.environ.get("SCREENSHOTS"):
        page.screenshot(path=f"{directory}/{name}.png", full_page=True)
    assert not violations, violations


def _is_error(message: ConsoleMessage, strict: bool = False) -> bool:
    """Return whether a console message is a real error. Browsers also log refused requests as errors."""
    is_refusal = re.search(
        "the server responded with a status of|HTTP Authentication failed|Unexpected response code",
        message.text,
    )
    return message.type == "error" and (strict or not is_refusal)


@contextmanager
def _namespace() -> Iterator[list[str]]:
    """Create a network namespace with only loopback, and yield the command prefix that enters it."""
    command = "ip link set lo up && echo up && exec sleep infinity"
    with subprocess.Popen(["unshare", "--net", "sh", "-c", command], stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None and holder.stdout.readline() == b"up\n"
        try:
            yield ["nsenter", f"--net=/proc/{holder.pid}/ns/net", "--"]
        finally:
            holder.kill()


@contextmanager
def served(inside: list[str], environment: Mapping[str, str], passwords: bool) -> Iterator[str]:
    """Run `pyswarm ui`, yield the address that it prints, and stop it as Ctrl-C would."""
    server = ["tests.e2e.password_ui"] if passwords else ["cli.main", "ui", "--no-open"]
    command = [*inside, sys.executable, "-m", *server]
    env = {**os.environ, **environment}
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True, env=env
    ) as ui:
        assert ui.stdout is not None
        line = ui.stdout.readline()
        try:
            yield re.findall(r"http\S+", line)[0]
            ui.send_signal(signal.SIGINT)
            assert ui.wait(DEADLINE) == 0
        finally:
            ui.kill()
