"""Debian's Glewlwyd as an OpenID Connect provider for tests. It listens on a fixed port, so start it only in a lab."""

import json
import shutil
import socket
import sqlite3
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from joserfc import jwk
from playwright.sync_api import Page

from tests.e2e.cluster import until

_PORT, _USER, _PASSWORD, _CLIENT, _SECRET = 4593, "ann", "only-for-tests", "pyswarm", "also-only-for-tests"
_SCHEMA = Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3")
_SETTINGS = """port = {port}
bind_address = "{host}"
external_url = "http://{host}:{port}"
login_url = "login.html"
api_prefix = "api"
static_files_path = "{home}/webapp/"
static_files_mime_types = (
  {{ extension = ".html"; mime_type = "text/html" }},
  {{ extension = ".css"; mime_type = "text/css" }},
  {{ extension = ".js"; mime_type = "application/javascript" }},
  {{ extension = ".json"; mime_type = "application/json" }}
)
log_mode = "console"
log_level = "ERROR"
cookie_secure = 0
session_key = "GLEWLWYD2_SESSION_ID"
admin_scope = "g_admin"
profile_scope = "g_profile"
user_module_path = "/usr/lib/glewlwyd/user"
client_module_path = "/usr/lib/glewlwyd/client"
user_auth_scheme_module_path = "/usr/lib/glewlwyd/scheme"
plugin_module_path = "/usr/lib/glewlwyd/plugin"
hash_algorithm = "SHA512"
database = {{ type = "sqlite3"; path = "{home}/db" }}
"""


@contextmanager
def provider(host: str, redirect_uri: str) -> Iterator[tuple[str, str, str]]:
    """Yield the issuer, and a client's id and secret. The one user is in the groups `Shop` and `devs`."""
    with tempfile.TemporaryDirectory(prefix="glewlwyd-") as directory:
        home, issuer = Path(directory), f"http://{host}:{_PORT}/api/oidc"
        # Glewlwyd follows no link out of this directory, and Debian's `config.json` is a directory.
        shutil.copytree(
            "/usr/share/glewlwyd/webapp", home / "webapp", ignore=shutil.ignore_patterns("config.json")
        )
        shutil.copy(next(Path("/etc/glewlwyd").rglob("config.json")), home / "webapp")
        (home / "conf").write_text(_SETTINGS.format(host=host, port=_PORT, home=home))
        with closing(sqlite3.connect(home / "db")) as database:
            database.executescript(f"PRAGMA synchronous = OFF; {_SCHEMA.read_text()}")
        with subprocess.Popen(["glewlwyd", f"--config-file={home}/conf"]) as server:
            try:
                until(lambda: _listens(host), "Glewlwyd listens")
                _configure(host, issuer, redirect_uri)
                yield issuer, _CLIENT, _SECRET
            finally:
                server.kill()


def sign_in(page: Page) -> None:
    """Fill in Glewlwyd's form, and confirm."""
    page.locator("#username").fill(_USER)
    page.locator("#password").fill(_PASSWORD)
    page.locator("#loginbut").click()
    page.get_by_role("button", name="Continue").click()


def _configure(host: str, issuer: str, redirect_uri: str) -> None:
    headers = {"Content-Type": "application/json"}

    def call(method: str, path: str, body: dict) -> None:
        with closing(HTTPConnection(host, _PORT, timeout=60)) as connection:
            connection.request(method, f"/api/{path}", json.dumps(body), headers)
            with connection.getresponse() as response:
                assert response.status == 200, (path, response.status, response.read())
                if cookie := response.getheader("Set-Cookie"):
                    headers["Cookie"] = cookie.partition(";")[0]

    call("POST", "auth/", {"username": "admin", "password": "password"})  # from the schema
    properties = {"groups": {"multiple": True, "read": True, "write": True}}
    parameters = {"use-glewlwyd-connection": True, "data-format": properties}
    call("PUT", "mod/user/database", {"module": "database", "order_rank": 0, "parameters": parameters})
    call("PUT", "mod/user/database/reset", {})
    key = jwk.RSAKey.generate_key(2048)
    plugin = {
        "iss": issuer,
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key.as_pem(private=True).decode(),
        "cert": key.as_pem(private=False).decode(),
        "jwks-show": True,
        "auth-type-code-enabled": True,
        "auth-type-refresh-enabled": True,
        "pkce-allowed": True,
        "subject-type": "public",
        "allowed-scope": ["openid"],
        "email-claim": "mandatory",
        "claims": [
            {"name": "groups", "user-property": "groups", "type": "string", "mandatory": True},
            {"name": "preferred_username", "user-property": "username", "type": "string", "mandatory": True},
        ],
    }
    call("POST", "mod/plugin/", {"module": "oidc", "name": "oidc", "parameters": plugin})
    user = {"username": _USER, "password": _PASSWORD, "email": "ann@example.test", "groups": ["Shop", "devs"]}
    call("POST", "user/", {**user, "scope": ["openid", "g_profile"], "enabled": True})
    client = {
        "client_id": _CLIENT,
        "name": _CLIENT,
        "confidential": True,
        "password": _SECRET,
        "redirect_uri": [redirect_uri],
        "authorization_type": ["code"],
        "token_endpoint_auth_method": ["client_secret_basic"],
        "scope": [],
        "enabled": True,
    }
    call("POST", "client/", client)


def _listens(host: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, _PORT)) == 0
