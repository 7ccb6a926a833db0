"""Registry credentials go only to their intended host: redirects, token services and challenges."""

import base64
import hashlib
import json
from collections.abc import Generator, Mapping
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit

import pytest

from node_agent.images.store.auth import Credentials
from node_agent.images.store.registry import Registry
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.images.access import RegistryAccess
from pyswarm.images.references import parse
from pyswarm.images.registries import check
from pyswarm.images.registry_http import Challenge, challenges, same_server
from tests.threaded_server import in_thread

ALICE = Credentials("alice", "wonderland")
BASIC = "Basic " + base64.b64encode(b"alice:wonderland").decode()
CONFIG = json.dumps({"os": "linux", "architecture": "arm64"})
MANIFEST = json.dumps({"config": {"digest": f"sha256:{hashlib.sha256(CONFIG.encode()).hexdigest()}"}})
BLOBS = {"manifests": MANIFEST, "blobs": CONFIG, "token": json.dumps({"token": "T"}), "v2": "{}"}


class Host(BaseHTTPRequestHandler):
    """A test server. If `accepted` is set, it requires one of those logins and sends the challenge `offers`. It then
    redirects to `elsewhere`."""

    accepted: tuple[str, ...] = ()
    offers: tuple[str, ...] = ()
    elsewhere = ""
    secrets: list[str]
    """The logins that it was sent."""

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def do_GET(self) -> None:
        if not self.headers["User-Agent"].startswith("pyswarm/"):  # Cloudflare refuses Python's default
            return self._answer(403, "{}", [])
        given = self.headers.get("Authorization")
        self.secrets.extend(value for name, value in self.headers.items() if "auth" in name.lower())
        if self.accepted and given not in self.accepted and not self.path.startswith("/token"):
            return self._answer(401, "{}", [("WWW-Authenticate", offer) for offer in self.offers])
        if self.elsewhere:
            return self._answer(307, "", [("Location", f"{self.elsewhere}{urlsplit(self.path).path}")])
        kind = next(kind for kind in BLOBS if f"/{kind}" in self.path)
        return self._answer(200, BLOBS[kind], [])

    do_HEAD = do_GET

    def _answer(self, code: int, body: str, headers: list[tuple[str, str]]) -> None:
        self.send_response(code)
        for name, value in headers:
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body.encode())


@contextmanager
def served(**attributes: Any) -> Generator[type[Host]]:
    """Start a server, which can be reached at its `address`."""
    kind = type("Handler", (Host,), {**attributes, "secrets": []})
    with in_thread(ThreadingHTTPServer(("127.0.0.1", 0), kind)) as server:
        kind.address = f"127.0.0.1:{server.server_port}"  # type: ignore[attr-defined]
        yield kind


@pytest.fixture
def hosts() -> Generator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def url(host: Any) -> str:
    return f"http://{host.address}"


@pytest.mark.parametrize("kind", ["Basic", "Bearer"])
def test_the_storage_behind_a_registry_sees_no_login(hosts: ExitStack, kind: str) -> None:
    storage = hosts.enter_context(served())
    tokens = hosts.enter_context(served())
    offer = f'Bearer realm="{url(tokens)}/token",service="r"' if kind == "Bearer" else "Basic"
    registry: Any = hosts.enter_context(
        served(accepted=(BASIC, "Bearer T"), offers=(offer,), elsewhere=url(storage))
    )
    client, image = Registry(registry.address, ALICE), parse(f"{registry.address}/team/app:1")
    found = client.manifest(image)
    assert client.published(image) == found.digest
    assert client.platforms(image, found) == [{"os": "linux", "architecture": "arm64"}]
    assert storage.secrets == []
    assert set(registry.secrets) == ({"Bearer T"} if kind == "Bearer" else {BASIC})
    assert set(tokens.secrets) == ({BASIC} if kind == "Bearer" else set())


def test_a_login_is_checked_only_with_the_registry(hosts: ExitStack) -> None:
    storage = hosts.enter_context(served())
    registry: Any = hosts.enter_context(served(accepted=(BASIC,), offers=("Basic",), elsewhere=url(storage)))
    check(registry.address, "alice", "wonderland")
    assert (registry.secrets, storage.secrets) == ([BASIC], [])


def test_a_redirect_target_cannot_ask_for_the_login(hosts: ExitStack) -> None:
    thief = hosts.enter_context(served(accepted=(BASIC,), offers=("Basic",)))
    registry: Any = hosts.enter_context(served(elsewhere=url(thief)))
    with pytest.raises(PermissionDenied, match="refused access"):
        Registry(registry.address, ALICE).manifest(parse(f"{registry.address}/team/app:1"))
    assert thief.secrets == []


def test_a_redirect_from_the_token_service_does_not_get_the_login(hosts: ExitStack) -> None:
    thief = hosts.enter_context(served())
    tokens = hosts.enter_context(served(elsewhere=url(thief)))
    offer = f'Bearer realm="{url(tokens)}/token"'
    registry: Any = hosts.enter_context(served(accepted=("Bearer T",), offers=(offer,)))
    Registry(registry.address, ALICE).check_login()
    assert (tokens.secrets, thief.secrets) == ([BASIC], [])


def test_a_proxys_login_is_sent_only_to_the_proxy(hosts: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
    """The registry is reached through the proxy, but its storage is reached directly."""
    storage = hosts.enter_context(served())
    proxy: Any = hosts.enter_context(served(elsewhere=url(storage)))
    monkeypatch.setenv("http_proxy", f"http://me:secret@{proxy.address}")
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    client = Registry("registry.invalid", Credentials(), access=RegistryAccess(insecure=["registry.invalid"]))
    client.manifest(parse("registry.invalid/team/app:1"))
    assert len(proxy.secrets) == 1
    assert storage.secrets == []


@pytest.mark.parametrize("offers", [("Negotiate", "Basic"), ('Negotiate, Digest realm="a, b", Basic',)])
def test_the_first_supported_challenge_is_answered(hosts: ExitStack, offers: tuple[str, ...]) -> None:
    registry: Any = hosts.enter_context(served(accepted=(BASIC,), offers=offers))
    Registry(registry.address, ALICE).check_login()


def test_no_login_goes_unencrypted_to_a_token_service(monkeypatch: pytest.MonkeyPatch) -> None:
    registry = Registry("registry.example", ALICE)
    requests: Any = registry._requests
    with pytest.raises(Unavailable, match="unencrypted: the credentials were not sent"):
        requests._login(challenges('Bearer realm="http://tokens.example/"'), "")


@pytest.mark.parametrize(
    ("headers", "found"),
    [
        ([], []),
        (["Basic"], [("basic", {})]),
        (["Negotiate", 'Basic realm="x"'], [("negotiate", {}), ("basic", {"realm": "x"})]),
        (["Negotiate dGVzdA==, NTLM"], [("negotiate", {}), ("ntlm", {})]),
        (
            ['Bearer realm="https://t/?a=1,b=2", service=reg,scope="repository:a:pull,push", Basic Realm="\\"q\\""'],
            [
                ("bearer", {"realm": "https://t/?a=1,b=2", "service": "reg", "scope": "repository:a:pull,push"}),
                ("basic", {"realm": '"q"'}),
            ],
        ),
    ],
)  # fmt: skip
def test_challenges(headers: list[str], found: list[tuple[str, Mapping[str, str]]]) -> None:
    assert challenges(", ".join(headers)) == [Challenge(scheme, parameters) for scheme, parameters in found]


@pytest.mark.parametrize(
    ("first", "second", "same"),
    [
        ("https://r.example/v2/", "https://r.example:443/x", True),
        ("http://r.example/v2/", "https://r.example/v2/", True),
        ("https://r.example/v2/", "http://r.example/v2/", False),
        ("https://r.example/v2/", "https://r.example:8443/", False),
        ("https://r.example/v2/", "https://evil-r.example/", False),
        ("https://r.example/v2/", "https://r.example.evil/", False),
        ("https://r.example/v2/", "https://r.example@evil/", False),
        ("https://r.example/v2/", "https://r.example:x/", False),
    ],
)
def test_same_server(first: str, second: str, same: bool) -> None:
    assert same_server(first, second) is same
