"""`stack import` reports its changes, the steps that remain, and the settings that it does not convert."""

import pytest
from click.testing import CliRunner

from cli.releases.importing import import_
from compose.errors import ComposeErrors, Source
from compose.importing.conversion import import_file

LOOKALIKE = """services:
  mail: {image: a, environment: ["DEBUG=${DEBUG:-true}"], networks: [sealed]}
  web: {image: a, environment: ["DEBUG=${DEBUG:-false}", "P=${SERVICE_USER_PASSWORD}"]}
networks: {sealed: {internal: true}}
"""
DOKPLOY = """[variables]
admin = "${password:32}"
[config]
env = ["ADMIN=${admin}", "MODE=fast"]
domains = [{serviceName = "web", port = 8080, host = "${domain}"}]
mounts = [{filePath = "app.ini", content = "\\$"}]
"""


def service(settings=""):
    return f"services: {{web: {{image: a, {settings}}}}}\n"


def reader(files):
    return {name: text.encode() for name, text in files.items() if text is not None}.get


def notes(text, files=None):
    return "\n".join(map(str, import_file(Source("f.yml", text), read_bytes=reader(files or {})).notes))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (LOOKALIKE, "read as a Coolify template"),
        (LOOKALIKE, "services.web: DEBUG now has another default"),
        (LOOKALIKE, "services.mail: added networks.default"),
        (service("environment: [SERVICE_URL_A], labels: [traefik.enable=false]"), "A is not published"),
        (service(), "unchanged"),
        (service("volumes: ['data:/d']"), "volumes: added data"),
        (service("networks: [a]") + "networks: {a: {external: true, name: b}}", "network create b`"),
        (service("secrets: [a]") + "secrets: {a: {external: true}}", "secret create a FILE"),
        (service("command: '${A:?} $B ${C:-c}'"), "note: A, B: no value"),
        (service("command: '${A:?}',\n  networks: [gone]"), "does not load"),
        (service("env_file: gone.env"), "does not load: env file gone.env not found"),
        (
            service("deploy: {labels: {caddy_1: a.test, caddy_1.basic_auth.a: b}}"),
            "a.test, caddy_1.basic_auth.a)",
        ),
        (service("environment: [VIRTUAL_HOST=a.test, VIRTUAL_PORT=81]"), "a.test, VIRTUAL_PORT=81"),
        (service() + "captainVersion: 4", "CapRover's route to port 80"),
        (
            service() + "caproverOneClickApp: {variables: [{id: p, defaultValue: $$cap_gen_random_hex(8)}]}",
            "p: CapRover generates",
        ),
    ],
)
def test_the_notes_name(text, expected):
    assert expected in notes(text)


def test_a_variable_from_dotenv_does_not_make_a_template():
    files = {".env": "export SERVICE_USER_PASSWORD=mine\r\n"}
    assert import_file(Source("f.yml", LOOKALIKE), read_bytes=reader(files)).text == LOOKALIKE


@pytest.mark.parametrize("dotenv", ["VIRTUAL_HOST=hunter2", "VIRTUAL_HOST='hunter2"])
def test_no_value_from_dotenv_is_printed(dotenv):
    said = notes(service("env_file: .env, ports: [$VIRTUAL_HOST]"), {".env": dotenv})
    assert "VIRTUAL_HOST in .env" in said
    assert "hunter2" not in said
    assert "no value" not in said


def test_dokploys_template_beside_the_file_is_described(tmp_path):
    (tmp_path / "template.toml").write_text(DOKPLOY + "# é", "utf-8-sig", newline="\r\n")
    (tmp_path / "compose.yml").write_text(service())
    said = CliRunner().invoke(import_, [str(tmp_path / "compose.yml")]).stderr
    for expected in ("web:8080", "generates admin", "sets ADMIN from ${admin}, MODE", "app.ini"):
        assert expected in said


def test_a_file_beside_it_that_is_not_utf8_is_named():
    with pytest.raises(ComposeErrors, match=r"\.env is not UTF-8"):
        import_file(Source("f.yml", service()), read_bytes={".env": "A=1".encode("utf-16")}.get)


def test_dokploys_template_itself_is_refused_with_its_routes():
    with pytest.raises(ComposeErrors, match="web:8080"):
        notes(DOKPLOY)


@pytest.mark.parametrize("text", ["[config", "a=" + "[" * 9999, "a." * 999 + "a=1"], ids=range(3))
def test_an_unreadable_template_is_named(text):
    assert "not converted: template.toml: cannot be read" in notes(service(), {"template.toml": text})


def test_a_merged_file_with_routes_is_named():
    files = {"f.override.yml": service("environment: [VIRTUAL_HOST=a.test]")}
    assert "f.override.yml: it may have routes" in notes(service(), files)


@pytest.mark.parametrize(
    ("flag", "dynamic", "is_published"),
    [
        ("filename=/conf/a.yml", "tls: {certificates: []}", True),
        ("filename=/conf/a.yml", "tls: {options: {default: {clientAuth: {}}}}", False),
        ("filename=/conf/a.yml", "http: {routers: {}}", False),
        ("filename=/conf/a.yml", None, False),
        ("directory=/conf", "tls: {certificates: []}", False),
    ],
)
def test_a_file_provider_that_may_restrict_a_route_blocks_it(flag, dynamic, is_published):
    text = f"""services:
  traefik: {{image: traefik, command: --providers.docker --providers.file.{flag},
    ports: ["80:80"], volumes: ["./conf:/conf"]}}
  web: {{image: a, labels: ["traefik.http.routers.web.rule=Host(`a.test`)"]}}
"""
    imported = import_file(Source("f.yml", text), read_bytes=reader({"./conf/a.yml": dynamic}))
    assert ("domains" in imported.text) == is_published


def test_names_that_compose_config_has_derived_are_removed():
    text = """name: shop
services: {web: {image: a, volumes: ["data:/a", "logs:/b", "media:/c"]}}
networks: {default: {name: shop_default}}
volumes:
  data: {name: shop_data, labels: {a: b}}
  logs: {name: logs}
  media: {name: shop_media, external: true}
"""
    imported = import_file(Source("f.yml", text)).text
    assert "shop_data" not in imported and "shop_default" not in imported
    assert all(kept in imported for kept in ("name: shop\n", "name: logs", "name: shop_media", "a: b"))
    assert "volumes.data: removed name" in notes(text)
    assert "only stack shop has the data of shop_data" in notes(text)
