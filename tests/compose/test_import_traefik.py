"""`stack import` turns Traefik's labels into domains, and never opens a route that Traefik restricted."""

import json

import pytest

from compose.errors import Source
from compose.importing.conversion import import_file
from compose.importing.document import Document

R, M = "traefik.http.routers.", "traefik.http.middlewares."
HOST = "Host(`a.test`)"
EXACT = f"{HOST} && Path(`/metrics`)"
DEFINED = [
    "traefik.http.services.gate.loadbalancer.server.port=4180",
    f"{M}auth.basicAuth.users=ann:$$6$$salt$$hash",
    f"{M}old.basicauth.users=ann:$$apr1$$salt$$hash",
    f"{M}lan.ipWhiteList.sourceRange=10.0.0.0/8, 192.0.2.1",
    f"{M}sso.forwardauth.address=http://sso",
    f"{M}both.chain.middlewares=auth@docker,lan",
    f"{M}loop.chain.middlewares=loop,loop",
    f"{M}strip.stripprefix.prefixes=/api",
    f"{M}secure.redirectscheme.scheme=https",
    f"{M}safe.headers.frameDeny=true",
    f"{M}slash.redirectregex.regex=^(.*)/ui$$",
    f"{M}slash.redirectregex.replacement=$$1/ui/",
    M + r"bare.redirectregex.regex=^https://www\.(.*)",
    M + "bare.redirectregex.replacement=https://$${1}",
]
LAN = ["10.0.0.0/8", "192.0.2.1"]


def router(name="a", rule=HOST, **settings):
    return [
        f"{R}{name}.{key}={value}"
        for key, value in {"rule": rule, "entryPoints": "websecure", **settings}.items()
    ]


def under(path, **settings):
    return router("b", f"{HOST} && PathPrefix(`{path}`)", **settings)


def traefik(*flags, port="443:443", **more):
    return {
        "image": "traefik:3",
        "command": ["--entryPoints.websecure.address=:443", *flags],
        "ports": [port],
        **more,
    }


def convert(file, files=None):
    beside = {name: text.encode() for name, text in (files or {}).items() if text is not None}
    imported = import_file(Source("compose.yml", json.dumps(file)), read_bytes=beside.get)
    return Document(Source("f", imported.text)).data, "\n".join(map(str, imported.notes))


def domains(labels, files=None, **services):
    data, notes = convert(
        {"services": {"app": {"deploy": {"labels": labels}}, "other": {"labels": DEFINED}, **services}}, files
    )
    return data["services"]["app"].get("x-pyswarm", {}).get("domains", []), notes


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        (router(rule="Host(`a.test`,`b.test`)"), [{}, {"host": "b.test"}]),
        (router("${S?no. a=b}", "Host(`${D:-a.test}`)"), [{"host": "${D:-a.test}"}]),
        (
            {
                f"{R}A.Rule".upper(): HOST,
                f"{R}a.tls": True,
                "traefik.http.services.s.loadBalancer.server.port": 81,
            },
            [{"port": 81}],
        ),
        (router(entryPoints="web"), [{"tls": "off"}]),
        (router() + router("b", entryPoints="web"), [{}]),
        ([f"{R}a.rule={HOST}"], [{}]),
        ([*router(entryPoints="${ENTRY:-websecure}"), "traefik.enable=${ON:-true}"], [{}]),
        (under("/ui", middlewares="slash") + router(), [{"path": "/ui"}, {}]),
        (router() + router("b", entryPoints="web", middlewares="secure"), [{}]),
        (router(middlewares="both"), [{"basic_auth": "auth-users", "allow": LAN}]),
        (router(middlewares="old"), [{"basic_auth": "old-users"}]),
        (router(middlewares="lan") + router("b", entryPoints="web"), [{"allow": LAN}]),
        (router(middlewares="safe"), [{"response_headers": {"X-Frame-Options": "DENY"}}]),
        (under("/api", middlewares="strip"), [{"path": "/api", "strip_prefix": True}]),
        (
            router(rule=f"Host(`www.a.test`) || {HOST}", middlewares="bare"),
            [{"host": "www.a.test", "redirect": "https://a.test"}, {}],
        ),
        (under("/admin/", middlewares="lan") + router(), [{"path": "/admin", "allow": LAN}, {}]),
        (under("/admin", middlewares="lan") + router(), [{"path": "/admin*", "allow": LAN}, {}]),
        (
            under("/api", middlewares="lan,strip") + router(),
            [{"path": "/api", "allow": LAN, "strip_prefix": True}, {"path": "/api*", "allow": LAN}, {}],
        ),
        (router("b", EXACT, middlewares="lan") + router(), [{"path": "/metrics", "allow": LAN}, {}]),
        (router(middlewares="sso") + under("/hook"), [{"path": "/hook"}]),
        (router(rule="Host(`$D`)") + router("b", "Host(`x.${D}`)", middlewares="sso"), [{"host": "$D"}]),
        ([*router(), "traefik.enable=False"], []),
    ],
)
def test_routers_become_domains(labels, expected):
    assert domains(labels)[0] == [{"host": "a.test", **domain} for domain in expected]


@pytest.mark.parametrize(
    ("labels", "reason"),
    [
        (router(middlewares="sso"), "forwardauth"),
        (router(middlewares="auth@file"), "no single definition"),
        (router(middlewares="${AUTH:-safe}"), "no single definition"),
        (router(middlewares="loop"), "too long"),
        (router(middlewares="auth,old"), "second"),
        (router(entryPoints="vpn"), "may be private"),
        (router(**{"tls.options": "mtls@file"}), "tls.options"),
        (router(**{"middlewares[0]": "sso"}), "may restrict"),
        (router(rule=f"{HOST} && ClientIP(`10.0.0.0/8`)"), "ClientIP"),
        (router(rule=f"{HOST} && !PathPrefix(`/admin`)"), "negation"),
        (router(rule=f"{HOST} && Path(`/`)"), "exact Path"),
        (router(rule="(" * 5000), "unreadable"),
        (router() + under("/admin/", middlewares="sso"), "router b restricts"),
        (router() + under("/admin/", service="noop@internal"), "router b restricts"),
        (router() + router("b", f"{EXACT} && Method(`GET`)", middlewares="lan"), "Method"),
        (router(middlewares="lan") + router("b", EXACT), "exact Path"),
        (router() + router("b", EXACT, service="gate"), "exact Path"),
        (router("b", EXACT), "exact Path"),
        (
            router()
            + under("/admin/", middlewares="both")
            + router("c", f"{HOST} && PathPrefix(`/admin`)", middlewares="lan"),
            "router c restricts",
        ),
        (router() + under("/admin${X}/", middlewares="sso"), "router b restricts"),
        (router() + router("b", "PathRegexp(`\\.php$$`)", middlewares="lan"), "router b restricts"),
        (router(middlewares="lan", priority=99) + under("/hook"), "higher priority"),
        (router(middlewares="lan", priority="$P") + under("/hook"), "router a restricts"),
        (router(middlewares="lan") + under("/hook/"), "final /"),
        (router(rule="Host(`$D`)") + under("/admin/", middlewares="sso"), "router b restricts"),
        (router() + router("b", f"{HOST} && Method(`POST`)", service="gate"), "sends to other"),
        ([*router(), "${AUTH_LABEL}"], "more labels"),
        (["traefik.frontend.rule=Host:a.test"], "Traefik 2 and 3"),
    ],
)
def test_no_route_gets_around_a_restriction(labels, reason):
    published, notes = domains(labels)
    assert all(domain.get("allow") == LAN for domain in published)
    assert reason in notes


@pytest.mark.parametrize(
    ("proxy", "allowed"),
    [
        (traefik(), [None]),
        (traefik("--entrypoints.websecure.http.middlewares", "lan@docker"), [LAN]),
        (traefik(volumes=["./conf:/etc/traefik:ro"]), [LAN]),
        (traefik(volumes=["./missing.yml:/traefik.yml"]), []),
        (traefik(volumes=["./missing:/etc/traefik"], command=[]), []),
        (traefik(port="127.0.0.1:443:443"), []),
        (traefik(port="${LISTEN:-127.0.0.1:8443}:443"), []),
        (traefik(port="${LISTEN}:443"), []),
        (traefik(port="${PORT:-443}:443"), [None]),
        (traefik(port="443"), []),
        (traefik("--providers.docker"), []),
        (traefik(port={"host_ip": "${IP:-0.0.0.0}", "published": 443, "target": 443}), []),
        (traefik("--providers.swarm.exposedByDefault=false"), []),
        (traefik("--providers.swarm.constraints=Label(`zone`,`public`)"), []),
    ],
)
def test_traefiks_own_settings_apply(proxy, allowed):
    files = {"./conf/traefik.yml": "entryPoints: {websecure: {address: ':443', http: {middlewares: [lan]}}}"}
    assert [domain.get("allow") for domain in domains(router(), files, proxy=proxy)[0]] == allowed


def test_traefik_goes_with_its_network_and_volume_unless_it_routes_tcp():
    app = {"labels": [*router(), "team=a"], "networks": ["edge", "back"], "depends_on": ["proxy"]}
    file = {
        "services": {"app": app, "proxy": traefik(networks=["edge"], volumes=["acme:/acme"])},
        "networks": {"edge": {"external": True}, "back": None},
        "volumes": {"acme": None},
    }
    assert convert(file)[0] == {
        "services": {
            "app": {
                "labels": ["team=a"],
                "networks": ["back"],
                "x-pyswarm": {"domains": [{"host": "a.test"}]},
            }
        },
        "networks": {"back": None},
    }
    app["labels"].append("traefik.tcp.routers.ssh.rule=HostSNI(`*`)")
    assert convert(file)[0]["services"]["proxy"]["ports"] == []


APP = {"image": "app", "labels": router()}


@pytest.mark.parametrize(
    ("services", "files", "reason"),
    [
        ({}, {"docker-compose.override.yaml": f"{R}a.middlewares=auth"}, "docker-compose.override.yaml"),
        ({"admin": {"label_file": "admin.labels"}}, {}, "admin.labels"),
        ({"worker": {"extends": "app"}}, {}, "worker extends"),
        ({"other": {"labels": ["traefik.enable=true"]}}, {}, "traefik.enable is not set"),
        ({"app": {"labels": [*router(), "traefik.enable=${ON:-true}"]}}, {".env": "ON=false"}, "${ON:-true}"),
        ({"app": {"labels": router(entryPoints="${ENTRY}")}}, {}, "${ENTRY}"),
        ({"app": {"labels": router(**{"tls.future": "x"})}}, {}, "tls.future"),
        ({"app": APP | {"deploy": {"labels": router(middlewares="")}}}, {}, "differ"),
        ({"app": APP | {"ports": ["127.0.0.1:9229:9229"]}}, {}, "names no port"),
        ({"proxy": traefik("--providers.docker.exposedByDefault=false")}, {}, "needs traefik.enable"),
    ],
)
def test_a_route_in_doubt_is_refused(services, files, reason):
    file = {"services": {"app": APP, **services}}
    data, notes = convert(file, files)
    assert data == file
    assert reason in notes


@pytest.mark.parametrize(
    ("text", "published"), [(None, False), ("image: traefik", False), ("image: db", True)]
)
def test_an_included_file_blocks_unless_it_is_unrelated(text, published):
    data, _ = convert({"include": [{"path": ["b.yml"]}], "services": {"app": APP}}, {"b.yml": text})
    assert ("x-pyswarm" in data["services"]["app"]) == published


def test_all_that_traefik_did_is_kept_or_listed():
    proxy = traefik(
        "--providers.docker.defaultRule=x",
        "--certificatesresolvers.a.acme.dnschallenge.provider=x",
        "--future.setting=hidden",
        port="8443:443",
        networks={"sealed": {"aliases": ["sso.test"]}},
        profiles=["edge"],
    )
    app = APP | {"networks": ["sealed"], "expose": [9000, 800]}
    tunnel = {"command": "--url https://proxy:443", "networks": ["sealed"]}
    networks = {"sealed": {"internal": True}}
    data, notes = convert({"services": {"app": app, "proxy": proxy, "tunnel": tunnel}, "networks": networks})
    assert data["networks"] == networks
    assert data["services"]["app"]["x-pyswarm"]["domains"] == [{"host": "a.test", "port": 800}]
    for text in (
        "--dns-always",
        "future.setting",
        "8443",
        "sso.test",
        "profiles",
        "tunnel.command",
        "tunnel.labels",
    ):
        assert text in notes
    assert "hidden" not in notes


def test_plain_http_is_served_with_a_note_if_traefik_did_so():
    proxy = traefik("--entrypoints.web.address=:80", ports=["80:80", "443:443"])
    published, notes = domains(router(tls=True) + router("b", entryPoints="web"), proxy=proxy)
    assert published == [{"host": "a.test", "https_redirect": False}]
    assert "unencrypted" in notes


def test_a_kept_traefik_gets_no_http_routers():
    stream = "traefik.tcp.routers.ssh.rule=HostSNI(`*`)"
    data, _ = convert(
        {"services": {"app": APP, "git": {"labels": [*under("/git"), stream]}, "proxy": traefik()}}
    )
    assert data["services"]["app"]["labels"] == {"traefik.enable": "false"}
    assert data["services"]["git"]["labels"] == [stream]
