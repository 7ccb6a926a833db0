"""Single sign-on and tickets for private domains, from the web UI's routes to the leader."""

import asyncio
import base64
import json
import ssl
import time
from dataclasses import dataclass, replace
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest
from aiohttp import DummyCookieJar
from aiohttp.test_utils import TestClient, TestServer
from joserfc import jwk, jwt

from manager.auth import reserved_hosts
from manager.auth.rbac import access_of
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.certificates.pem import CLUSTER_CA
from manager.startup import bootstrap
from manager.store.backup import Backup
from manager.users import handlers as user_handlers
from manager.users import passwords
from manager.users.oidc import OidcClient
from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import Issuer, Node, Secret
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import SsoProvider
from pyswarm.transport import node_proxy, pki
from pyswarm.transport.rpc import Peer
from tests import oidc_provider
from tests.oidc_provider import CLIENT_ID, CLIENT_SECRET, new_key
from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains, write_shop
from tests.unit.stack_releases import service, write
from web import sign_in
from web.app import application
from web.auth.password_auth import PasswordAuth
from web.main import any_host

STATE, PASSWORD = "A" * 64, "a password of some length"


@pytest.fixture
def provider():
    with oidc_provider.serving() as provider:
        yield provider


@pytest.fixture
def manager(tmp_path, provider, monkeypatch):
    monkeypatch.setattr(passwords, "COST", 2)
    with running_with_domains(tmp_path / "run") as manager:
        manager("swarm", "update", "--ui-domain", "ui.test")
        mappings = (
            "--group",
            "devs",
            "operator=shop",
            "--group",
            "admins",
            "admin",
            "--email",
            "*@Shop.test",
            "guest",
        )
        assert "https://ui.test/sso/callback" in connect(manager, provider.issuer, *mappings).stdout
        yield manager


def connect(manager, issuer, *more, secret=CLIENT_SECRET, code=0):
    options = ("--issuer", issuer, "--client-id", CLIENT_ID, "--client-secret-file", "-", "--allow-http")
    return manager("user", "sso", *options, *more, input=f"{secret}\r\n", code=code)


@dataclass
class Site:
    http: TestClient
    provider: oidc_provider.Provider
    manager: object

    async def ask(self, method, path, cookie="", body=None):
        """Return the status, the JSON, and the cookie that was set."""
        headers = {"Origin": str(self.http.make_url("/")).rstrip("/"), "Cookie": cookie}
        async with self.http.request(method, path, json=body or {}, headers=headers) as answer:
            given = "".join(f"{name}={each.value}" for name, each in answer.cookies.items() if each.value)
            return answer.status, await answer.json(), given

    async def begin(self, **claims):
        _, answer, cookie = await self.ask("POST", "/api/sso/begin")
        return cookie, self.provider.authorize(answer["url"], **claims)

    async def finish(self, cookie, answer):
        return await self.ask("POST", "/api/sso/finish", cookie, answer)

    async def sign_in(self, **claims):
        """Return the session's cookie, or ""."""
        return (await self.finish(*await self.begin(**claims)))[2]

    async def user(self, session):
        return (await self.ask("POST", "/api/visit", session))[1].get("user")

    async def cli(self, *arguments, **options):
        return await asyncio.to_thread(self.manager, *arguments, **options)

    async def roles(self):
        return (await self.cli("user", "ls", "--format", "{{.Name}} {{.Roles}}")).stdout.splitlines()


@pytest.fixture
async def site(manager, provider):
    async with Client.local(manager.run_dir / "pyswarm.sock") as client:
        app = application(PasswordAuth(client, SystemClock()), SystemClock(), any_host)
        sign_in.add_routes(app, client)
        async with TestClient(TestServer(app), cookie_jar=DummyCookieJar()) as http:
            yield Site(http, provider, manager)


def write_domains(project, domains, name="shop", **top):
    write(project, {"web": service(**{"x-pyswarm": {"domains": domains}})}, name=name, **top)


def verified(email):
    return {"email": email, "email_verified": True}


def unsigned(claims):
    parts = (
        base64.urlsafe_b64encode(json.dumps(part).encode()).decode() for part in ({"alg": "none"}, claims)
    )
    return ".".join((*parts, "")).replace("=", "")


async def test_a_person_gets_the_roles_of_her_groups_and_is_known_by_subject(site):
    ann = await site.sign_in(groups=["devs", "other"], **verified("Ann@shop.test"))
    identity = {"name": "ann@shop.test", "role": "operator", "stacks": ["shop"]}
    assert (await site.ask("GET", "/api/session", ann))[1]["user"] == identity
    assert await site.user(await site.sign_in(groups="devs", **verified("new@shop.test"))) == "ann@shop.test"

    other = await site.sign_in(sub="2", preferred_username="ann@shop.test", **verified("ann@shop.test"))
    assert (await site.user(other)).startswith("ann-")
    assert (await site.ask("GET", "/api/session", other))[0] == 401  # a guest
    await site.ask("DELETE", "/api/session", other)
    assert await site.user(other) is None

    await site.cli("user", "sso", "--group", "devs", "viewer")
    assert "ann@shop.test viewer" in await site.roles()
    assert (
        "change the password there"
        in (await site.cli("user", "update", "ann@shop.test", "--role", "admin", code=1)).stderr
    )
    assert not await site.sign_in(groups=["other"])
    assert await site.user(ann) is None
    assert "ann@shop.test none" in await site.roles()


async def test_roles_add_up_and_a_person_without_a_mapping_learns_what_was_reported(site):
    claims = {"groups": ["sales"], **verified("ann@a.test")}
    _, answer, _ = await site.finish(*await site.begin(**claims))
    assert "the groups sales and the verified address ann@a.test" in answer["error"]
    await site.cli(
        "user", "sso", "--group", "sales", "operator=crm", "--email", "ann@a.test", "operator=blog"
    )
    session = await site.sign_in(**claims | {"groups": ["sales", "devs"]})
    assert set((await site.ask("GET", "/api/session", session))[1]["user"]["stacks"]) == {
        "blog",
        "crm",
        "shop",
    }


async def test_a_mapping_for_a_group_that_was_not_stored_needs_the_next_sign_in(site):
    groups = [f"{number:099}" for number in range(11)]  # each takes 100 bytes with its comma
    await site.sign_in(groups=groups, **verified("ann@shop.test"))
    await site.cli("user", "sso", "--group", groups[9], "viewer", "--group", groups[10], "admin")
    assert await site.roles() == ["ann@shop.test viewer"]
    await site.sign_in(groups=groups, **verified("ann@shop.test"))
    assert "admin" in (await site.roles())[0]


async def test_an_unusable_address_or_another_issuer_gives_another_name(site):
    claims = {"preferred_username": "ann", **verified("o'hara@shop.test")}
    first = await site.user(await site.sign_in(**claims))
    with oidc_provider.serving() as site.provider:
        await asyncio.to_thread(
            connect, site.manager, site.provider.issuer, "--email", "*@shop.test", "guest"
        )
        second = await site.user(await site.sign_in(**claims))
    assert first != second and first.startswith("ann-") and second.startswith("ann-")


async def test_roles_can_come_from_another_claim_and_scopes_can_be_set(site):
    await site.cli("user", "sso", "--groups-claim", "roles", "--scope", "profile", "--scope", "email")
    assert "scope=openid+profile+email&" in (await site.ask("POST", "/api/sso/begin"))[1]["url"]
    assert await site.sign_in(roles=["devs"])
    assert not await site.sign_in(groups=["devs"])


async def test_a_session_lasts_12_hours_but_not_through_a_restore(site):
    await site.sign_in(groups=["devs"])
    cluster = site.manager.objects(lambda view: view.cluster)
    (user,) = cluster.users
    assert user.sessions[0].limit == user.created_at + 12 * 3600
    backup = Backup(objects=(cluster,), created_at=0.0, revision=1)
    restored, _ = bootstrap._restored_records(backup, cluster, Node(id="new"), 0.0)
    assert restored.users == (replace(user, sessions=()),)


async def test_a_context_outlasts_her_session_and_follows_the_mappings(site):
    def read_roles(view):
        return [
            grant.role for grant in access_of(view, Peer("user", user.id), user.sessions[0].limit + 1).grants
        ]

    await site.sign_in(groups=["devs"])
    (user,) = site.manager.objects(lambda view: view.cluster.users)
    assert site.manager.objects(read_roles) == ["operator"]
    await site.cli("user", "sso", "--group", "devs", "none")
    assert site.manager.objects(read_roles) == []
    await site.cli("user", "rm", user.name)
    with pytest.raises(PermissionDenied, match="user was removed"):
        site.manager.objects(read_roles)


def test_a_new_domain_for_the_web_ui_changes_the_cookies_key(manager):
    before = manager.objects(lambda view: view.cluster.ui_link)
    manager("swarm", "update", "--ui-domain", "ui2.test")
    assert manager.objects(lambda view: view.cluster.ui_link).proxy != before.proxy


def test_a_terminal_asks_for_the_client_secret(manager, provider, monkeypatch):
    monkeypatch.setattr("cli.reply.sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True)))
    manager("user", "sso", "--off")
    options = ("--issuer", provider.issuer, "--client-id", CLIENT_ID, "--allow-http")
    output = manager("user", "sso", *options, input=f"{CLIENT_SECRET}\n").output
    assert "Client secret:" in output and CLIENT_SECRET not in output


@pytest.mark.parametrize("trusted_by", ["system", "cluster", "flag"])
def test_the_providers_certificate_needs_a_trusted_ca(manager, tmp_path, monkeypatch, trusted_by):
    root, root_file = pki.create_root(time.time()), tmp_path / "root.pem"
    root_file.write_bytes(root.cert)
    pair = pki.issue(root, pki.Subject("id", "manager", "c"), time.time())
    (tmp_path / "server.pem").write_bytes(pair.cert + pair.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")
    with oidc_provider.serving(tls) as provider:
        assert "--cacert" in connect(manager, provider.issuer, code=1).stderr
        if trusted_by == "system":
            monkeypatch.setenv("SSL_CERT_FILE", str(root_file))
        elif trusted_by == "cluster":
            manager._call(lambda tx: tx.put(Issuer(id=CLUSTER_CA, root=root.cert.decode())))
        options = ("--cacert", str(root_file)) if trusted_by == "flag" else ()
        if trusted_by == "flag":
            root_file.write_text(root.cert.decode(), "utf-16")
            assert "save it as UTF-8" in connect(manager, provider.issuer, *options, code=1).stderr
            root_file.write_text(root.cert.decode(), "utf-8-sig", newline="\r\n")
        assert provider.issuer in connect(manager, provider.issuer, *options).stdout


def test_the_provider_is_reached_through_the_nodes_proxy(provider, monkeypatch):
    monkeypatch.setattr(RegistryAccess, "is_direct", lambda *_: False)  # loopback would skip the proxy
    monkeypatch.setenv("no_proxy", "")
    provider.down = True
    with oidc_provider.serving() as proxy:
        proxy.answers[f"{provider.issuer}/.well-known/openid-configuration"] = 200, provider.metadata
        monkeypatch.setattr(node_proxy, "_current", RegistryAccess(proxy=proxy.issuer))
        client = OidcClient(SsoProvider(issuer=provider.issuer), "", "")
        assert f"{provider.issuer}/token" in client.discover_endpoints()


async def test_a_token_that_proves_nothing_gives_nothing(site, provider):
    secret = jwk.OctKey.import_key(CLIENT_SECRET)

    def altered(claims):
        header, _, signature = provider.sign({**claims, "groups": []}).split(".")
        return f"{header}.{unsigned(claims).split('.')[1]}.{signature}"

    cases = {
        "expired": {"exp": int(time.time()) - 120},
        "without expiry": {"exp": None},
        "not yet valid": {"nbf": int(time.time()) + 600},
        "altered": {"sign": altered},
        "unsigned": {"sign": unsigned},
        "signed with the client secret": {
            "sign": lambda claims: jwt.encode({"alg": "HS256"}, claims, secret)
        },
        "another key": {
            "sign": lambda claims: jwt.encode({"alg": "ES256", "kid": "1"}, claims, new_key("1"))
        },
        "encrypted": {"sign": lambda _: "a.b.c.d.e"},
        "no token": {"sign": lambda _: "text"},
        "another audience": {"aud": "other"},
        "an audience that contains ours": {"aud": f"{CLIENT_ID}2"},
        "several audiences": {"aud": [CLIENT_ID, "other"]},
        "another party": {"azp": "other"},
        "another issuer": {"iss": f"{provider.issuer}/other"},
        "another nonce": {"nonce": "other"},
        "without nonce": {"nonce": None},
        "without subject": {"sub": None},
        "an empty subject": {"sub": ""},
        "unmapped": {"groups": ["Admins", "admins2"]},
        "unverified": {"groups": [], "email": "ann@shop.test", "email_verified": "false"},
        "not said to be verified": {"groups": [], "email": "ann@shop.test"},
        "a similar domain": {"groups": [], **verified("ann@evilshop.test")},
        "two domains": {"groups": [], **verified("ann@evil.test@shop.test")},
        "another person's userinfo": {"groups": None},
    }
    for name, claims in cases.items():
        provider.info = {"sub": "2" if "userinfo" in name else "1", "groups": ["admins"]}
        status, _, session = await site.finish(*await site.begin(**{"groups": ["admins"], **claims}))
        assert status in (400, 403) and not session, name
    assert await site.roles() == []
    assert await site.sign_in(sub="2")


async def test_an_idle_session_can_only_visit_and_sign_out(site, monkeypatch):
    monkeypatch.setattr(user_handlers, "IDLE_TIMEOUT", 0)
    here, elsewhere = [await site.sign_in(groups=["admins"]) for _ in range(2)]
    assert (await site.ask("POST", "/api/visit", here))[1]["has_role"]
    assert [(await site.ask(method, "/api/session", here))[0] for method in ("PUT", "GET")] == [401, 401]
    await site.ask("DELETE", "/api/session", here)
    assert not await site.user(here) and await site.user(elsewhere)
    monkeypatch.setattr(user_handlers, "SESSION_LIFETIME", 0)
    assert not await site.user(await site.sign_in(groups=["admins"]))


async def test_a_sign_in_ends_the_browsers_previous_session(site):
    await site.cli("user", "create", "bob", "--role", "guest", "--password-stdin", input=PASSWORD)
    first = await site.sign_in(groups=["devs"])
    await site.ask("POST", "/api/session", first, {"name": "bob", "password": "mistyped"})
    assert await site.user(first)
    *_, second = await site.ask("POST", "/api/session", first, {"name": "bob", "password": PASSWORD})
    cookie, answer = await site.begin(groups=["devs"])
    *_, third = await site.finish(f"{cookie}; {second}", answer)
    assert [bool(await site.user(session)) for session in (first, second, third)] == [False, False, True]


@pytest.mark.parametrize(
    "command", ["ca --rotate --detach", "user update --revoke ann@a.test", "user sso --group devs none"]
)
async def test_a_command_ends_a_session(site, command):
    session = await site.sign_in(groups=["devs"], **verified("ann@a.test"))
    assert await site.user(session)
    await site.cli(*command.split())
    assert not await site.user(session)


async def test_any_claim_may_be_only_at_userinfo(site, provider):
    provider.info = {"sub": "1", **verified("Ann@shop.test")}
    assert not await site.sign_in(email="boss@shop.test")
    assert not await site.sign_in(email="ann@shop.test", email_verified=False)
    assert await site.user(await site.sign_in(email="ann@shop.test", groups=[])) == "ann@shop.test"
    provider.info["groups"] = {"devs": {"1": "shop.test"}, "admins": False}
    await site.sign_in()
    assert await site.roles() == ["ann@shop.test operator=shop"]


async def test_a_failed_read_of_userinfo_takes_nothing_away(site, provider):
    session = await site.sign_in(groups=["admins"])
    for answer in ((429, {}), (500, {}), (302, {}), (200, "a page"), (200, {"sub": "2"}), (401, {})):
        provider.answers["/userinfo"] = answer
        assert not await site.sign_in() and not await site.sign_in(groups=[])
        assert await site.user(session), answer
    assert await site.sign_in(groups=["admins"], email="ann@other.test"), "no mapping has her address"
    await site.cli("user", "sso", "--email", "*@shop.test", "none")
    assert await site.sign_in(groups=["admins"]), "the token has all that the mappings read"


def test_the_check_does_not_depend_on_the_providers_wording(manager, provider):
    provider.wrong_code = 400, {"error": "unauthorized_client", "error_description": "no such secret code"}
    for status, error in ((401, "unauthorized_client"), (401, "access_denied"), (400, "unauthorized_client")):
        provider.wrong_secret = status, {"error": error, "error_description": "no"}
        assert "refuses the client" in connect(manager, provider.issuer, secret="wrong", code=1).stderr
        manager("user", "sso", "--check")
    for path, status, advice in (("/token", 429, "try again"), ("/keys", 200, "signing key")):
        provider.answers = {path: (status, {})}
        assert advice in manager("user", "sso", "--check", code=1).stderr


async def test_the_hosts_of_the_providers_endpoints_are_reserved(site, provider, project):
    def reserved(view):
        return set(reserved_hosts.of_settings(view.settings)) - {"127.0.0.1"}

    provider.metadata["authorization_endpoint"] = "https://login.test/"
    await site.cli("user", "sso", "--check")
    await site.cli("user", "sso", "--group", "devs", "viewer")
    assert site.manager.objects(reserved) == {"login.test"}
    provider.metadata["authorization_endpoint"] = "https://moved.test/"
    await site.begin()
    assert site.manager.objects(reserved) == {"moved.test"}

    await site.cli("user", "create", "olga", "--role", "operator", "--password-stdin", input=PASSWORD)
    for stack, domain in (("auth", "id.test"), ("blog", "id.test/login")):
        write_domains(project, [domain], name=stack)
        await site.cli("deploy")
    provider.metadata["authorization_endpoint"] = "https://id.test/login"
    assert "auth_web, blog_web share it" in (await site.cli("user", "sso", "--check", code=1)).stderr


async def test_a_code_works_once_and_only_in_its_browser(site):
    cookie, answer = await site.begin(groups=["admins"])
    other_cookie, other_answer = await site.begin(groups=["admins"])
    attempts = (
        ("", answer),
        (other_cookie, answer),
        (other_cookie, {**answer, "state": other_answer["state"]}),
        (cookie, {**answer, "iss": "https://evil.test"}),
        (cookie, answer),
        (cookie, answer),
    )
    statuses = [(await site.finish(*each))[0] for each in attempts]
    assert statuses == [403] * 4 + [200, 403]


async def test_keys_can_rotate_and_passwords_work_without_the_provider(site, provider):
    assert await site.sign_in(groups=["devs"])
    stale = await site.begin(groups=["devs"])
    provider.key = new_key("2")
    assert (await site.finish(*stale))[0] == 403
    session = await site.sign_in(groups=["devs"])
    assert session

    provider.down = True
    assert "status 502" in (await site.ask("POST", "/api/sso/begin"))[1]["error"]
    await site.cli("user", "sso", "--group", "admins", "none")
    await site.cli("user", "create", "bob", "--role", "guest", "--password-stdin", input=PASSWORD)
    assert (
        await site.user(
            (await site.ask("POST", "/api/session", "", {"name": "bob", "password": PASSWORD}))[2]
        )
        == "bob"
    )
    await site.cli("user", "sso", "--off")
    assert await site.user(session) is None
    assert not site.manager.objects(lambda view: list(view.all(Secret)))


async def test_a_ticket_leads_only_to_a_private_domain_of_this_cluster(site, project):
    domains = [
        {"host": "app.test", "sign_in": True},
        {"host": "*.wild.test", "sign_in": ["bob"]},
        "open.test",
    ]
    write_domains(project, domains)
    await site.cli("deploy")
    session = await site.sign_in(**verified("ann@shop.test"))

    async def visit(host, path="/", session=session, state=STATE):
        body = {"host": host, "state": state, "path": base64.urlsafe_b64encode(path.encode()).decode()}
        return (await site.ask("POST", "/api/visit", session, body))[1].get("url")

    foreign = ("evil.test", "open.test", "ui.test", "app.test.evil.test", "app.test@evil.test", "*.wild.test")
    for host in (*foreign, "evil/.wild.test", "evil#.wild.test", "app.test:1", "APP.test"):
        assert not await visit(host), host
    assert not await visit("app.test", session="")
    assert not await visit("app.test", state="")
    assert (await visit("a.wild.test")).startswith("https://a.wild.test/.well-known/pyswarm/sign-in?")
    for path, expected in {
        "/a?b=%20": "/a?b=%20",
        "@evil.test": "/",
        ".evil.test": "/",
        "/\r\nX: y": "/%0D%0AX:%20y",
        "/café": "/caf%C3%A9",
    }.items():
        (ticket,) = parse_qs(urlsplit(await visit("app.test", path)).query)["ticket"]
        assert json.loads(base64.urlsafe_b64decode(ticket.split(".")[1] + "=="))["path"] == expected

    def visitors(view):
        return [
            each.name
            for entry in ProxyTracker(view).value.services
            if entry.gate
            for each in entry.gate.visitors
        ]

    assert site.manager.objects(visitors) == ["ann@shop.test"]
    await site.cli("user", "rm", "ann@shop.test")
    assert site.manager.objects(visitors) == []


def test_the_provider_is_checked_and_its_secret_is_reserved(manager, provider):
    before = manager("user", "sso").stdout
    assert "refuses the client" in connect(manager, provider.issuer, secret="wrong", code=1).stderr
    assert f"calls itself {provider.issuer}, not" in connect(manager, f"{provider.issuer}/", code=1).stderr
    assert "--allow-http" in manager("user", "sso", "--no-allow-http", code=1).stderr
    assert "invalid role" in manager("user", "sso", "--group", "a", "root", code=1).stderr
    assert "secret is missing" in manager("user", "sso", "--issuer", "http://127.0.0.1:1", code=1).stderr
    provider.metadata["authorization_endpoint"] = "javascript:alert(1)"
    assert "is not a URL" in manager("user", "sso", "--check", code=1).stderr
    manager("swarm", "update", "--task-history-limit", "2")
    assert manager("user", "sso").stdout == before
    assert (
        manager.objects(lambda view: view.by_name(Secret, "sso-client")).reserved_for == "sso.provider.secret"
    )
    manager("secret", "rm", "sso-client", code=1)


def test_google_vouches_only_for_the_addresses_that_it_hosts():
    client = OidcClient(SsoProvider(issuer="https://accounts.google.com"), "", "")
    assert client._verified_email([{**verified("ann@shop.test"), "hd": "shop.test"}])
    assert client._verified_email([verified("ann@gmail.com")])
    assert not client._verified_email([verified("ann@shop.test")])


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"sign_in": []}, "must be true, false or a list"),
        ({"sign_in": None}, "must be true, false or a list"),
        ({"sign_in": "ann"}, "is not true or false"),
        ({"sign_in": ["a b"]}, "neither a user's name nor group:NAME"),
        ({"sign_in": True, "tls": "off"}, "needs HTTPS"),
        ({"sign_in": True, "open_paths": "/"}, "is not a path"),
        ({"sign_in": True, "path": "/a", "open_paths": "/ab"}, "is not below"),
    ],
)
def test_a_doubtful_setting_is_refused(manager, project, options, error):
    write_domains(project, [{"host": "app.test", **options}])
    assert error in manager("deploy", code=1).stderr


def test_a_plan_warns_of_a_published_port_and_sign_in_needs_the_web_uis_domain(manager, project):
    private = {"x-pyswarm": {"domains": [{"host": "app.test", "sign_in": True}]}}
    write(project, {"web": service(ports=["8000:80"], **private)}, name="shop")
    assert "port 8000, which bypasses the `sign_in` of app.test" in manager("stack", "plan").output
    manager("swarm", "update", "--ui-domain", "")
    assert "--ui-domain" in manager("deploy", code=1).stderr


def test_nothing_opens_or_closes_a_private_domain_unnoticed(manager, project):
    def deploy(**options):
        write_domains(project, [{"host": "app.test", **options}])
        return manager("stack", "plan").output + manager("deploy").output

    def add(domain):
        return manager("service", "update", "-d", "--domain-add", domain, "shop_web").stderr

    deploy()
    assert "0.6.0" not in deploy(sign_in=True)
    assert "public" not in add("app.test,port=81").partition("Domains that")[0]
    assert "any user" in manager("domain", "ls").stdout
    assert "reach app.test/api by editing" in add("app.test/api,sign-in=false")
    assert json.loads(manager("stack", "export", "shop").stdout)["services"]["web"]["x-pyswarm"][
        "domains"
    ] == [
        {"host": "app.test", "port": 81, "sign_in": True},
        {"host": "app.test", "path": "/api", "sign_in": False},
    ]
    moved = manager("swarm", "update", "--ui-domain", "ui2.test").stderr
    assert "sign in again at app.test" in moved and "https://ui2.test/sso/callback" in moved
    assert "app.test keeps its `sign_in`" in deploy()
    assert "makes it public" in deploy(sign_in=False)


def test_a_branch_cannot_open_a_private_preview(manager, project):
    write_shop(project, sign_in=["group:devs"])
    manager("deploy")
    domain = {"host": "shop.test", "sign_in": True, "open_paths": ["/admin"]}
    write_domains(project, [domain])
    deploy_preview(manager, "a")
    manager("service", "update", "-d", "--domain-add", "a-shop-x.try.test,port=80", "shop--a_web")
    table = manager.objects(lambda view: ProxyTracker(view).value)
    (routes,) = (entry.routes for entry in table.services if entry.name == "shop--a_web")
    assert [(each.sign_in, each.open_paths) for each in routes] == [(("group:devs",), ())] * 2
    assert all(replace(each, sign_in=()).passwords for each in routes)
    write_shop(project, sign_in=False)
    assert "reach a-shop-x.try.test by editing its `sign_in`" in manager("stack", "plan").output


def test_a_preview_has_its_branchs_guards_and_not_productions(manager, project):
    def write_guard(**guard):
        write_domains(project, [{"host": "shop.test", **guard}], **PREVIEWS)

    write_guard(sign_in=True)
    manager("deploy")
    write_guard(allow="192.0.2.0/24")
    deploy_preview(manager, "a")
    table = manager.objects(lambda view: ProxyTracker(view).value)
    ((route,),) = (entry.routes for entry in table.services if entry.name == "shop--a_web")
    assert (route.sign_in, route.allow) == ((), ("192.0.2.0/24",))
