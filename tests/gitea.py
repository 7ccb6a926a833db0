"""A real Gitea as a git server or an OpenID Connect provider. Its port is fixed, so start it only in a lab."""

import base64
import json
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from playwright.sync_api import Page

from tests.e2e.cluster import until

_PORT, _NOBODY, _USER, _PASSWORD = 3000, 65534, "ann", "only-for-tests"
_SETTINGS = """RUN_USER = nobody
[server]
HTTP_ADDR = {host}
HTTP_PORT = {port}
ROOT_URL = http://{host}:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[repository]
ENABLE_PUSH_CREATE_USER = true
DEFAULT_PUSH_CREATE_PRIVATE = false
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""


@contextmanager
def serving(name: str, host: str) -> Iterator[tuple[str, str]]:
    """Yield the URLs for fetching from and pushing to a repository, which the first push creates."""
    with _running(host):
        location = f"{host}:{_PORT}/{_USER}/{name}.git"
        yield f"http://{location}", f"http://{_USER}:{_PASSWORD}@{location}"


@contextmanager
def provider(host: str, redirect_uri: str) -> Iterator[tuple[str, str, str]]:
    """Yield the issuer, and a client's id and secret. The one user owns the organization `Shop`."""
    with _running(host):
        _create(host, "orgs", {"username": "Shop"})
        settings = {"name": "pyswarm", "redirect_uris": [redirect_uri], "confidential_client": True}
        client = _create(host, "user/applications/oauth2", settings)
        yield f"http://{host}:{_PORT}", client["client_id"], client["client_secret"]


def sign_in(page: Page) -> None:
    """Fill in Gitea's form, and consent if it asks."""
    page.locator("#user_name").fill(_USER)
    page.locator("#password").fill(_PASSWORD)
    page.get_by_role("button", name="Sign In").click()
    page.wait_for_url(lambda url: "/user/login" not in url, wait_until="commit")
    if "/login/oauth/authorize" in page.url:
        page.get_by_role("button", name="Authorize Application").click()


def _create(host: str, path: str, body: dict) -> dict:
    credentials = base64.b64encode(f"{_USER}:{_PASSWORD}".encode()).decode()
    headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
    with closing(HTTPConnection(host, _PORT, timeout=60)) as connection:
        connection.request("POST", f"/api/v1/{path}", json.dumps(body), headers)
        with connection.getresponse() as response:
            assert response.status == 201, response.read()
            return json.load(response)


@contextmanager
def _running(host: str) -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="gitea-") as directory:
        home = Path(directory)
        # Gitea refuses to run as root, and another user may not be able to read the test cache.
        program = shutil.copy(shutil.which("gitea") or "gitea", home)
        (home / "app.ini").write_text(_SETTINGS.format(host=host, port=_PORT))
        for path in (home, home / "app.ini"):
            os.chown(path, _NOBODY, _NOBODY)
        gitea = [program, "--work-path", directory, "--config", str(home / "app.ini")]
        environment = {"PATH": "/usr/bin:/bin", "HOME": directory, "USER": "nobody"}
        options = {"user": _NOBODY, "group": _NOBODY, "extra_groups": (), "env": environment, "cwd": home}
        account = ["--username", _USER, "--password", _PASSWORD, "--email", "ann@example.test"]
        for command in (["migrate"], ["admin", "user", "create", *account, "--must-change-password=false"]):
            subprocess.run([*gitea, *command], check=True, **options)
        with subprocess.Popen([*gitea, "web"], **options) as server:
            try:
                until(lambda: _listens(host), "Gitea listens")
                yield
            finally:
                server.kill()


def _listens(host: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, _PORT)) == 0
