"""The steps of `test_https.py` that a browser and a git server take at the web UI's domain."""

import base64
import hashlib
import shlex
import shutil
import socket
import ssl
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from playwright.sync_api import expect, sync_playwright

from cli.machine.lab import Machine
from pyswarm.transport import pki
from tests.e2e.browser import BROWSERS, TIMEOUT_MS, check, visit

HOST, PASSWORD = "ui.example.com", "correct horse battery"


def post(machine: Machine, root: str, path: str, body: bytes, headers: Mapping[str, str]) -> int:
    """Return the status of a request through the machine's proxy, whose certificate is verified with `root`."""
    with closing(HTTPConnection(HOST)) as connection:
        plain = socket.create_connection((machine.address, 443), timeout=60)
        connection.sock = ssl.create_default_context(cadata=root).wrap_socket(plain, server_hostname=HOST)
        connection.request("POST", path, body, dict(headers))
        with connection.getresponse() as response:
            return response.status


def _key_digest(machine: Machine, root: str) -> str:
    """Return the digest of the verified certificate's key. Chromium has a flag for that, but none for a root."""
    with (
        socket.create_connection((machine.address, 443), timeout=60) as plain,
        ssl.create_default_context(cadata=root).wrap_socket(plain, server_hostname=HOST) as secure,
    ):
        (leaf,) = pki.load_certificates(ssl.DER_cert_to_PEM_cert(secure.getpeercert(binary_form=True)))
    key = leaf.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(key).digest()).decode()


def browse(visitor: Machine, proxy: Machine, root: str, task: str, directory: Path) -> None:
    """Sign in, see the state that the event stream brings, and use a shell. Chromium runs on the machine `visitor`,
    whose interfaces parallel tests leave alone."""
    with sync_playwright() as playwright:
        wrapper, browser = directory / "chromium", next(filter(None, map(shutil.which, BROWSERS)))
        wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(visitor.argv([browser]))} "$@"\n')
        wrapper.chmod(0o755)
        flags = [
            "--no-sandbox",
            "--no-proxy-server",
            f"--host-resolver-rules=MAP {HOST} {proxy.address}, MAP * ~NOTFOUND",
        ]
        flags.append(f"--ignore-certificate-errors-spki-list={_key_digest(proxy, root)}")
        page = playwright.chromium.launch(executable_path=wrapper, args=flags).new_page()
        expect.set_options(timeout=TIMEOUT_MS)
        page.goto(f"http://{HOST}/")
        page.get_by_label("User name").fill("ann")
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Sign in").click()
        visit(page, "/domains")
        expect(page.get_by_role("row").filter(has_text=f"https://{HOST}")).to_contain_text("web UI3 managers")
        check(page, "ui-domain")
        assert "__Host-pyswarm-ui" in [cookie["name"] for cookie in page.context.cookies()]
        visit(page, f"/shell/{task}")
        screen = page.frame_locator("iframe").locator(".xterm-rows")
        expect(screen).to_contain_text("#")
        page.keyboard.type("echo in $((40+2))\n")
        expect(screen).to_contain_text("in 42")
