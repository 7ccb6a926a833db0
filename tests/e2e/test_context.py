"""Remote access with a context's client certificate over mutual TLS; other clients are rejected."""

import http.client
import json
import ssl
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport import pki
from tests.e2e.cluster import DEADLINE, Cluster, until
from tests.e2e.contexts import context_of, remote_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root]


def test_a_context_reaches_the_cluster(shared: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "laptop.pyswarmcontext"
    shared.cli("context", "export", "laptop", str(file), "--admin")
    assert file.stat().st_mode & 0o777 == 0o600
    imported = remote_cli(tmp_path / "home", "context", "import", "prod", str(file))
    assert imported.returncode == 0, imported.stderr
    listed = remote_cli(tmp_path / "home", "--context", "prod", "node", "ls", "-q")
    assert listed.stdout.split() == [shared.config.node_id], listed.stderr
    remote_cli(tmp_path / "home", "context", "use", "prod")
    assert remote_cli(tmp_path / "home", "node", "ls", "-q").stdout == listed.stdout


def test_a_foreign_certificate_is_refused(shared: Cluster, tmp_path: Path) -> None:
    now = SystemClock().now()
    stranger = pki.create_root(now)
    pair = pki.issue(stranger, pki.Subject("mallory", "client", shared.config.cluster_id), now)
    for name, data in (("ca", shared.config.cert("ca.pem")), ("cert", pair.cert), ("key", pair.key)):
        (tmp_path / f"{name}.pem").write_bytes(data)
    host = f"tcp://127.0.0.1:{shared.config.ports.api}"
    files = [f"--{name}={tmp_path / name}.pem" for name in ("ca", "cert", "key")]
    created = remote_cli(tmp_path / "home", "context", "create", "bad", "--host", host, *files)
    assert created.returncode == 0, created.stderr
    refused = remote_cli(tmp_path / "home", "--context", "bad", "node", "ls")
    assert refused.returncode == 1
    assert shared.config.node_id not in refused.stdout


STACK = """\
services:
  web:
    image: busybox
    command: sleep 1000000
    stop_grace_period: 100ms
    volumes: [%s]
"""


def test_an_operator_deploys_a_stack_of_their_own(shared: Cluster, tmp_path: Path) -> None:
    shared.cli("user", "create", "ann", "--role", "operator=people")
    home, file = context_of(shared, "ann", tmp_path), tmp_path / "compose.yml"
    file.write_text(STACK % '"data:/data"' + "volumes: {data: {}}\n")
    deployed = remote_cli(home, "stack", "deploy", "-c", str(file), "people")
    assert deployed.returncode == 0, deployed
    assert "people_web" in remote_cli(home, "service", "ls").stdout
    assert remote_cli(home, "exec", "people_web.1", "hostname").returncode == 0
    other = remote_cli(home, "stack", "deploy", "-c", str(file), "others")
    assert "may not deploy stack others" in other.stderr
    file.write_text(STACK % '"/:/host"')
    taken = remote_cli(home, "stack", "deploy", "-c", str(file), "people")
    assert "needs more access to its node than ann may grant (bind /)" in taken.stderr, taken
    removed = remote_cli(home, "stack", "rm", "people")
    assert removed.returncode == 0, removed
    shared.cli("volume", "rm", "people_data")
    shared.cli("user", "rm", "ann")


def test_a_users_context_and_session_are_limited_by_their_role(shared: Cluster, tmp_path: Path) -> None:
    """This holds on another machine's command line and in the managers' web UI, until the user is removed."""
    shared.cli("user", "create", "eve", "--password-stdin", input="correct horse battery\n")
    home, file = context_of(shared, "eve", tmp_path), tmp_path / "eve.pyswarmcontext"
    assert remote_cli(home, "node", "ls", "-q").stdout.split() == [shared.config.node_id]
    for command in (("secret", "create", "s", str(file)), ("join-token", "worker"), ("user", "ls")):
        refused = remote_cli(home, *command)
        assert (
            refused.returncode == (1 if command[0] == "secret" else 5)
            and "this requires the" in refused.stderr
        ), (command, refused)

    # outside the ephemeral range, so no other connection takes it meanwhile
    port = shared.config.ports.join + 9
    shared.cli("swarm", "update", "--ui-addr", f"127.0.0.1:{port}")
    trust = ssl.create_default_context(cafile=str(shared.config.certs / "ca.pem"))

    def ask(method: str, path: str, body: object = None, cookie: str = "") -> SimpleNamespace:
        headers = {"Origin": f"https://127.0.0.1:{port}", "Cookie": cookie, "Connection": "close"}
        with closing(
            http.client.HTTPSConnection("127.0.0.1", port, context=trust, timeout=DEADLINE)
        ) as connection:
            connection.request(method, path, json.dumps(body), headers)
            with connection.getresponse() as answer:
                return SimpleNamespace(status=answer.status, headers=answer.headers, body=answer.read())

    def page() -> bool:
        try:
            return ask("GET", "/").status == 200
        except OSError, http.client.HTTPException:  # refused, reset, or broken off
            return False

    until(page, "the manager serves the page")
    entered = ask("POST", "/api/session", {"name": "eve", "password": "correct horse battery"})
    cookie = entered.headers["Set-Cookie"].partition(";")[0]
    assert "Secure" in entered.headers["Set-Cookie"] and cookie.startswith("__Host-")
    assert json.loads(ask("GET", "/api/session", cookie=cookie).body)["user"]["name"] == "eve"
    assert shared.cli("user", "rm", "eve") == "eve\n"
    assert "removed" in remote_cli(home, "node", "ls").stderr
    until(lambda: ask("GET", "/api/session", cookie=cookie).status == 401, "the session has ended")
    shared.cli("swarm", "update", "--ui-addr", "")
    until(lambda: not page(), "nobody serves the page any more")
    output = shared.cli("events", "--since", "10m", "--until", "0s", "--filter", "type=user")
    assert "user remove" in output and "by=root" in output, output


@pytest.mark.extended
def test_an_operator_manages_a_projects_service_once_its_bound_secret_is_a_copy(
    shared: Cluster, tmp_path: Path
) -> None:
    web = {"image": "busybox", "stop_grace_period": "0s", "secrets": ["key"]}
    file = tmp_path / "compose.yml"
    file.write_text(
        json.dumps({"name": "keys", "services": {"web": web}, "secrets": {"key": {"file": "key"}}})
    )
    (tmp_path / "key").write_text("secret")
    compose = ("compose", "-f", str(file))
    read_key = (*compose, "exec", "-T", "web", "cat", "/run/secrets/key")
    shared.cli("user", "create", "olga", "--role", "operator=keys")
    try:
        home = context_of(shared, "olga", tmp_path)
        shared.cli(*compose, "up", "-d")
        refused = remote_cli(home, "service", "update", "--env-add", "A=1", "keys_web")
        assert refused.returncode == 1 and f"(bind {tmp_path}/key)" in refused.stderr, refused
        refused = remote_cli(home, *read_key)
        assert refused.returncode == 1 and "admin" in refused.stderr, refused

        replaced = remote_cli(home, *compose, "up", "-d")
        assert replaced.returncode == 0, replaced.stderr
        shared.cli(*compose, "up", "-d")
        assert remote_cli(home, *read_key).stdout == "secret"
    finally:
        shared.run_cli(*compose, "down")
        shared.cli("user", "rm", "olga")
