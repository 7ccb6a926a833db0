"""A sign-in at npm's oidc-provider, which sends a person's claims only at its userinfo endpoint."""

import shutil
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qsl, urljoin, urlsplit

import pytest
import requests

from manager.users.oidc import OidcClient
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.specs import SsoProvider

pytestmark = pytest.mark.extended

SECRET, REDIRECT, BROWSER_SECRET = "only for: tests+%", "https://ui.test/sso/callback", "b" * 43


@pytest.fixture
def issuer(tmp_path):
    install = [
        "npm",
        "install",
        "--prefix",
        tmp_path,
        "--ignore-scripts",
        "--no-audit",
        "oidc-provider@8.8.1",
    ]
    subprocess.run(install, check=True)
    script = shutil.copy(Path(__file__).with_name("node_oidc_provider.mjs"), tmp_path)
    with subprocess.Popen(["node", script, SECRET, REDIRECT], stdout=subprocess.PIPE, text=True) as server:
        try:
            yield next(line.strip() for line in server.stdout if line.startswith("http://"))
        finally:
            server.kill()


def fetch_code(url):
    """Fill in the provider's two forms, and return the code in its last redirect."""
    forms = iter(({"prompt": "login", "login": "ann"}, {"prompt": "consent"}))
    with requests.Session() as browser:
        browser.trust_env = False
        while not url.startswith(REDIRECT):
            form = next(forms) if "/interaction/" in url else None
            answer = browser.request("POST" if form else "GET", url, data=form, allow_redirects=False)
            url = urljoin(url, answer.headers["Location"])
    return dict(parse_qsl(urlsplit(url).query))["code"]


def test_the_secret_is_checked_and_a_person_signs_in_once(issuer):
    client = OidcClient(SsoProvider(issuer=issuer, client_id="pyswarm", allow_http=True), SECRET, REDIRECT)
    client.check()
    with pytest.raises(Invalid, match="refuses the client"):
        replace(client, client_secret="mistyped").check()
    code = fetch_code(client.authorization_url(BROWSER_SECRET))
    account, _ = client.identify(code, BROWSER_SECRET, time.time())
    assert (account.subject, account.email, account.groups) == ("ann", "ann@shop.test", ("devs",))
    with pytest.raises(PermissionDenied, match="invalid_grant"):
        client.identify(code, BROWSER_SECRET, time.time())
