"""`stack plan` and `doctor` on a machine without a cluster."""

import json
import platform
import ssl
from pathlib import Path

import pytest
from click.testing import CliRunner

from pyswarm.contexts import context_store
from pyswarm.objects import Finding
from tests.unit.answers import read_answer
from tests.unit.cli_manager import Program

SHOP = """
services:
  web:
    build: .
    ports: ["8080:80"]
    volumes: ["./site:/www:ro"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {replicas: 2}
    x-pyswarm: {domains: [shop.example.com]}
  db:
    image: postgres
    healthcheck: {test: pg_isready}
    secrets: [password]
secrets:
  password: {file: password.txt}
"""
OUTLINE = """
shop: 4 to create

Start order
  1. db   1 replica
  2. web  2 replicas, once db is healthy

Ports
  8080/tcp  to web:80, on every node

Domains
  https://shop.example.com  to web

Builds
  shop-web:latest  from .

Files
  ./site          shipped read-only (1 file, 3B)
  ./password.txt  stored as secret password

To deploy, first create a cluster: pyswarm init ssh://root@server
"""


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    for name in ("CONFIG", "STATE_DIR", "RUN_DIR"):
        monkeypatch.setenv(f"PYSWARM_{name}", str(tmp_path / name.lower()))
    monkeypatch.setenv("COLUMNS", "80")
    (tmp_path / "shop/site").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "shop")
    for name, text in {"compose.yml": SHOP, "site/index.html": "hi\n", "password.txt": "hunter2"}.items():
        Path(name).write_text(text)


def pyswarm(*arguments, code=0):
    result = CliRunner().invoke(Program("pyswarm"), arguments)
    assert result.exit_code == code, result.output
    return result


def test_the_plan_outlines_the_stack_and_writes_nothing(tmp_path):
    before = set(tmp_path.rglob("*"))
    result = pyswarm("stack", "plan")
    assert result.stdout.endswith(OUTLINE)
    assert result.stderr == "Using compose.yml for stack shop on an empty cluster (none is configured)\n"
    assert set(tmp_path.rglob("*")) == before


def test_json_is_only_the_plan():
    result = pyswarm("stack", "plan", "--format", "json", "--detailed-exitcode", code=3)
    assert json.loads(result.stdout)["stack"] == "shop"
    assert "hunter2" not in result.output


@pytest.mark.parametrize(("network", "refused"), [("bridge", False), ("edge", True)])
def test_only_the_built_in_networks_exist(network, refused):
    Path("compose.yml").write_text(
        f"services: {{web: {{image: a, networks: [{network}]}}}}\nnetworks: {{{network}: {{external: true}}}}"
    )
    assert ("a deploy would be refused" in pyswarm("stack", "plan").stderr) == refused


@pytest.mark.parametrize("by", ["host", "context", "unused context", "socket", "node", "closed directory"])
def test_a_configured_cluster_that_does_not_answer_is_an_error(by, tmp_path, monkeypatch):
    host = f"unix://{tmp_path}/absent.sock"
    if "context" in by:
        context_store.create(context_store.Stored(context_store.Context("prod", host), b"", b"", b""))
    if file := {"socket": "run_dir/pyswarm.sock", "node": "state_dir/node.json"}.get(by):
        (tmp_path / file).parent.mkdir()
        (tmp_path / file).touch()
    if by == "closed directory":
        (tmp_path / "state_dir").symlink_to("state_dir")  # unlike mode 0700, a loop stops root too
    monkeypatch.setattr("cli.app.App._start_daemons", lambda app: None)
    options = {"host": ("--host", host), "context": ("--context", "prod")}.get(by, ())
    result = pyswarm(
        *options, "stack", "plan", code=1 if by == "context" else 7
    )  # that context lacks its keys
    assert result.stdout == ""
    assert "empty cluster" not in result.stderr


@pytest.mark.parametrize(
    "command", ["stack deploy -d", "stack deploy --dry-run", "stack plan --build", "stack ls"]
)
def test_other_commands_name_init_over_ssh(command):
    assert (
        "pyswarm init ssh://root@server"
        in pyswarm(*command.split(), code=1 if command == "stack ls" else 7).stderr
    )


def test_doctor_notes_missing_privileges_without_failing(monkeypatch):
    monkeypatch.setattr("cli.commands.doctor._check_this_machine", lambda app: {"laptop": ()})
    monkeypatch.setattr("node_admin.privileges.missing_privilege", lambda: "this needs root: use sudo")
    result = pyswarm("doctor")
    runtime, report = result.stdout.splitlines()
    assert runtime.endswith(
        f"runs Python {platform.python_version()} with OpenSSL {ssl.OPENSSL_VERSION.split()[1]}"
    )
    assert report == "laptop: no problems"
    assert "cannot run a node here" in result.stderr and "ssh://root@server" in result.stderr


def test_doctor_gives_a_program_each_problem_with_its_remedy(monkeypatch):
    report = {"m1": [Finding(check="disk", text="full", remedy="prune", severe=True)], "w1": []}
    monkeypatch.setattr("cli.commands.doctor._check_this_machine", lambda app: report)
    answer = read_answer("doctor", pyswarm("doctor", "--format=json", code=1))
    checks = [(check["subject"], check["status"], check["remedy"]) for check in answer["checks"]]
    assert (answer["code"], checks) == ("unhealthy", [("m1", "severe", "prune"), ("w1", "ok", None)])
