"""The command line against a real manager with an in-memory store and scripted agents."""

import base64
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import click
import pytest

from cli.commands.events import line
from cli.commands.service import service
from cli.main import run
from cli.output import rows
from cli.parsing.service_flags import apply
from deployer import credentials
from engine_api import structs
from manager.images.lookup import Images
from pyswarm import __version__
from pyswarm.api import EventMessage, LogMessage, ObjectBox
from pyswarm.client import Client
from pyswarm.contexts import context_store
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.images.registries import HUB
from pyswarm.objects import Node, NodeState, NodeStatus, Service, Task, TaskState, TaskStatus
from pyswarm.remote.detach_keys import Keys
from pyswarm.specs import NodeSpec, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit import docker_engine
from tests.unit.cli_manager import CliManager, live_manager


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Isolate the tests from the configuration of the user who runs them."""
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path / "pyswarm"))
    for name in ("PYSWARM_CONTEXT", "PYSWARM_HOST"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


@pytest.fixture
def swarm(home: Path) -> Iterator[CliManager]:
    with live_manager(home / "run") as manager:
        yield manager


LOADED = """
import sys
from cli.main import run
assert run(sys.argv[1:]) == 0
heavy = {"grpc", "google", "pydantic", "yaml", "networkx", "asyncio", "cryptography", "compose", "manager"}
print("loaded:", sorted(heavy & {name.partition(".")[0] for name in sys.modules}))
"""


def _python(code: str, *words: str) -> str:
    done = subprocess.run([sys.executable, "-c", code, *words], capture_output=True, text=True, check=True)
    return done.stdout


def test_help_and_lists_import_nothing_heavy(swarm: CliManager, monkeypatch: pytest.MonkeyPatch) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    monkeypatch.setenv("PYSWARM_RUN_DIR", str(swarm.run_dir))
    cases = (
        (["--help"], "Management Commands:", []),
        (["service", "ls"], "nginx:latest", ["google"]),
        (["stack", "ls"], "SERVICES", ["google"]),
        (["node", "ls"], "HOSTNAME", ["google"]),
        (["ps"], "CONTAINER ID", ["google"]),
    )
    for words, expected, loaded in cases:
        output = _python(LOADED, *words)
        assert output.endswith(f"loaded: {loaded}\n"), words
        assert expected in output


def test_an_unchanged_deploy_imports_only_what_it_needs(swarm: CliManager, tmp_path, monkeypatch) -> None:
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx}}")
    words = ["stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "app"]
    swarm(*words)
    monkeypatch.setenv("PYSWARM_RUN_DIR", str(swarm.run_dir))
    loaded = _python(f"{LOADED}print(*sys.modules)", *words).split()
    assert "deployer.deployment" in loaded
    unneeded = {"compose.plan", "pyswarm.docker.gotemplate.executor", "cryptography", "manager", "networkx"}
    unneeded |= {"aiohttp", "tenacity"}
    assert unneeded.isdisjoint(loaded)


def test_a_build_imports_only_what_it_needs(swarm: CliManager, tmp_path, monkeypatch) -> None:
    (context := tmp_path / "context").mkdir()
    (context / "Dockerfile").write_text("FROM scratch")
    swarm.played.answers["image.build"] = {"id": "built", "digests": {}}
    monkeypatch.setenv("PYSWARM_RUN_DIR", str(swarm.run_dir))
    loaded = _python(f"{LOADED}print(*sys.modules)", "image", "build", str(context)).split()
    assert loaded[0] == "built"
    unneeded = {"compose", "engine_api", "cryptography", "cli.output.table", "cli.pruning", "pyswarm.status"}
    assert (unneeded | {"tarfile"}) & set(loaded) == set()


def test_a_read_only_command_keeps_its_exit_code_and_flushes_its_output(swarm: CliManager) -> None:
    """Such a command exits without Python's usual interpreter shutdown."""
    swarm("service", "create", "-d", "--name", "web", "nginx")
    for words, code in ((["ls"], 0), (["inspect", "web", "other"], 1)):
        done = subprocess.run(
            [sys.executable, "-m", "cli.main", "service", *words],
            capture_output=True,
            text=True,
            check=False,
            env={**os.environ, "PYSWARM_RUN_DIR": str(swarm.run_dir)},
        )
        assert done.returncode == code
        assert "nginx" in done.stdout and ("no such service: other" in done.stderr.lower()) == bool(code)


def test_every_command_has_help() -> None:
    from cli.main import cli

    def walk(command: Any, path: list[str]) -> Iterator[list[str]]:
        yield path
        if hasattr(command, "list_commands"):
            ctx = command.make_context(path[-1] if path else "pyswarm", [], resilient_parsing=True)
            for name in command.list_commands(ctx):
                found = command.get_command(ctx, name)
                assert found is not None, [*path, name]
                assert found.name is not None and found.help, [*path, name]
                yield from walk(found, [*path, name])

    paths = list(walk(cli, []))
    assert len(paths) > 90
    for path in paths:
        assert run([*path, "--help"]) == 0, path


def test_help_lists_each_command_once(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["service", "--help"]) == 0
    rows = [line.split()[0] for line in capsys.readouterr().out.partition("Commands:\n")[2].splitlines()]
    assert rows == [
        "create",
        "inspect",
        "logs",
        "ls",
        "pause",
        "promote",
        "ps",
        "resume",
        "rm",
        "rollback",
        "scale",
        "start-empty",
        "update",
    ]


@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        (["service", "create"], 2, "Missing argument 'IMAGE'"),
        (["service", "create", "--limit-memory", "x", "nginx"], 2, "invalid size 'x'"),
        (["service", "create", "--bogus", "nginx"], 2, "No such option"),
        (["servce", "ls"], 2, "Did you mean 'service'?"),
        (["service", "scale", "web"], 1, "invalid scale specifier 'web'"),
        (["service", "scale", "web=x"], 1, "web: invalid replicas value x"),
        (
            ["service", "create", "--mode", "global", "--replicas", "2", "nginx"],
            1,
            "replicas can only be used with",
        ),
        (["service", "create", "-p", "x", "nginx"], 1, "invalid port 'x'"),
        (
            ["service", "create", "--no-healthcheck", "--health-cmd", "x", "nginx"],
            1,
            "--no-healthcheck conflicts",
        ),
        (["service", "ls", "--filter", "name"], 1, "invalid filter 'name'"),
        (["node", "ls", "--filter", "colour=red"], 1, "invalid filter 'colour'"),
        (["service", "inspect", "nope"], 1, "Error: No such service: nope"),
        (["service", "inspect", "--pretty", "--format", "x", "nope"], 1, "--format is incompatible"),
        (["service", "logs", "nope"], 1, "Error: No such task or service: nope"),
        (["exec", "nope", "true"], 1, "Error: No such task or service: nope"),
        (["stack", "ps", "nope"], 1, "nothing found in stack: nope"),
        (["stack", "services", "nope"], 0, "Nothing found in stack: nope"),
        (["run", "-it", "--rm", "busybox"], 125, "the input device is not a TTY"),
        (["run", "-m", "much", "busybox"], 125, "invalid size 'much'"),
        (["run", "--restart", "on-failure:x", "busybox"], 125, "invalid restart policy"),
        (["container", "stop", "nope"], 1, "No such container: nope"),
        (["kill", "nope"], 1, "No such task or service: nope"),
        (["network", "connect", "a", "b"], 1, "use `pyswarm service update --network-add`"),
        (["volume", "create", "--group", "x", "v"], 1, "--group is not supported"),
        (["image", "prune", "--filter", "x=1"], 1, "invalid filter 'x': use one of label, label!, until"),
        (
            ["stack", "deploy", "-c", "/no/one.yml", "x"],
            1,
            "Error: cannot read /no/one.yml: no such file or directory\n",
        ),
        (["stack", "deploy", "-c", "/nonexistent.yml", "a b"], 1, "invalid stack name"),
        (["node", "rm", "nope"], 1, "Error: No such node: nope"),
        (["node", "update", "--label-rm", "q", "alpha"], 1, "key q doesn't exist in node's labels"),
        (["network", "inspect", "nope"], 1, "Error: No such network: nope"),
        (["ps", "--filter", "status=odd"], 1, "invalid filter 'status=odd'"),
        (["context", "use", "nope"], 1, "context not found"),
        (["context", "rm", "default"], 1, "cannot be removed"),
        (["--host", "tcp://10.0.0.1:2378", "service", "ls"], 1, "requires a client certificate"),
        (["--host", "ftp://x", "service", "ls"], 1, "invalid host"),
        (["--host", "unix:///nonexistent", "service", "ls"], 1, "cannot connect to the pyswarm manager"),
        (["logs", "--tail", "some", "x"], 6, "No such task or service: x"),
    ],
)
def test_invalid_commands_print_an_error_without_a_traceback(
    swarm: CliManager, arguments: list[str], code: int, text: str
) -> None:
    result = swarm(*arguments, code=code)
    assert text in result.stderr
    assert "Traceback" not in result.stderr


def test_a_service_is_created_updated_and_removed(swarm: CliManager) -> None:
    made = swarm(
        "service", "create", "-d", "--name", "web", "--replicas", "2", "nginx", "nginx", "-g", "x"
    ).stdout
    assert len(made.strip()) == 25
    assert (
        swarm("service", "ls", "--format", "{{.Name}} {{.Mode}} {{.Replicas}}").stdout
        == "web replicated 0/2\n"
    )
    assert swarm("service", "scale", "-d", "web=3").stdout == "web scaled to 3\n"
    assert (
        swarm("service", "update", "--detach=true", "--env-add", "A=1", "--image", "nginx:2", "web").stdout
        == "web\n"
    )
    found: Service = swarm.objects(lambda view: next(iter(view.services())))
    assert found.spec.mode.replicas == 3
    assert found.spec.task.container.env == ("A=1",)
    assert found.spec.task.container.image == "nginx:2"
    assert found.spec.task.container.args == ("nginx", "-g", "x")
    assert swarm("service", "rollback", "-d", "web").stdout == "web\n"
    assert swarm("service", "ps", "-q", "web").stdout.count("\n") >= 3
    both = swarm("service", "inspect", "web", "nope", "--format", "{{.Spec.Name}}", code=1)
    assert (both.stdout, both.stderr) == ("web\n", "Error: No such service: nope\n")
    assert swarm("service", "rm", "web", "nope", code=1).stdout == "web\n"
    assert swarm.objects(lambda view: next(iter(view.services())).pending_delete)


def test_an_image_is_resolved_only_when_the_user_names_one(
    swarm: CliManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise `scale` would replace the running tasks of a service whose image is not pinned."""
    asked: list[str] = []

    async def digest(
        images: Images, image: str, auth: str, local: bool = False, reads_env: bool = False
    ) -> dict[str, str]:
        asked.append(image)
        return {"pinned": f"{image}@sha256:{'0' * 64}"}

    monkeypatch.setattr(Images, "_resolve", digest)
    swarm("service", "create", "-d", "--no-resolve-image", "--name", "web", "nginx:1")
    swarm("service", "scale", "-d", "web=3")
    swarm("service", "update", "-d", "--env-add", "A=1", "web")
    assert asked == []
    swarm("service", "update", "-d", "--image", "nginx:1", "web")
    assert asked == ["nginx:1"]


def test_create_waits_until_the_service_has_converged(swarm: CliManager) -> None:
    """The agents are simulated, so the test itself reports the tasks as running."""

    def agent() -> None:
        while not stop.wait(0.005):
            tasks: list[Task] = swarm.objects(lambda view: list(view.tasks()))
            for task in tasks:
                if task.status.state < TaskState.RUNNING and task.node_id:
                    swarm.report(task, TaskStatus(state=TaskState.RUNNING, timestamp=1.0, running_since=1.0))
            if len(tasks) == 2 and all(task.status.state == TaskState.RUNNING for task in tasks):
                return

    stop = threading.Event()
    thread = threading.Thread(target=agent)
    thread.start()
    result = swarm("service", "create", "--name", "web", "--replicas", "2", "--update-monitor", "0s", "nginx")
    stop.set()
    thread.join()
    assert "web: 2/2 running\nverify: Service web converged\n" in result.stderr


def test_a_timeout_prints_the_reason_and_the_log(swarm: CliManager) -> None:
    swarm.played.logs = [LogMessage(data=b"starting\ncannot find the database\n")]
    swarm("service", "create", "-d", "--name", "web", "--restart-condition", "none", "nginx")
    task: Task = swarm.wait_for(lambda view: next((t for t in view.tasks() if t.node_id), None))
    swarm.report(
        task,
        with_error(
            TaskStatus(state=TaskState.FAILED, timestamp=2.0, exit_code=3),
            reason(Code.EXITED, exit_code=3),
            0,
        ),
    )
    result = swarm("service", "update", "--timeout", "60s", "--label-add", "a=b", "web", code=1)
    assert "Error: service web: web.1: task: non-zero exit (3)" in result.stderr
    assert result.stderr.count("  | cannot find the database\n") == 1
    result = swarm(
        "service",
        "create",
        "--timeout",
        "0s",
        "--name",
        "slow",
        "--constraint",
        "node.hostname==x",
        "nginx",
        code=1,
    )
    assert "service slow not converged after 0 s" in result.stderr or "not converged" in result.stderr


def test_nodes(swarm: CliManager) -> None:
    swarm(
        "node", "update", "--availability", "drain", "--label-add", "rack=9", "--label-rm", "disk", "beta10"
    )
    shown = json.loads(swarm("node", "inspect", "beta10").stdout)[0]
    assert shown["Spec"] == {"Labels": {"rack": "9", "zone": "a"}, "Role": "worker", "Availability": "drain"}
    assert swarm("node", "ls", "--filter", "role=worker", "--format", "{{.Hostname}}").stdout == "beta10\n"
    assert "is already a manager" in swarm("node", "promote", "alpha").stdout
    assert swarm("node", "inspect", "self", "--format", "{{.Description.Hostname}}").stdout == "alpha\n"


def test_a_service_can_switch_between_the_host_network_and_an_overlay(swarm: CliManager) -> None:
    def targets() -> str:
        return swarm("service", "inspect", "--format", "{{json .Spec.TaskTemplate.Networks}}", "web").stdout

    front = swarm("network", "create", "front").stdout.strip()
    swarm("service", "create", "-d", "--name", "web", "--network", "host", "nginx")
    assert targets() == '[{"Target":"host"}]\n'
    swarm("service", "update", "-d", "--network-rm", "host", "--network-add", "front", "web")
    assert targets() == f'[{{"Target":"{front}"}}]\n'


def test_networks_secrets_and_configs(swarm: CliManager, tmp_path: Path) -> None:
    swarm(
        "network",
        "create",
        "--subnet",
        "10.9.0.0/24",
        "--label",
        "a=b",
        "--attachable",
        "--ipv6=false",
        "front",
    )
    shown = json.loads(swarm("network", "inspect", "front").stdout)[0]
    assert (shown["Driver"], shown["Attachable"], shown["Labels"]) == ("overlay", True, {"a": "b"})
    assert shown["IPAM"]["Config"][0]["Subnet"] == "10.9.0.0/24"
    assert json.loads(swarm("network", "inspect", "-v", "front").stdout)[0]["Services"] == {}
    assert "already" in swarm("network", "create", "front", code=1).stderr

    swarm("secret", "create", "-l", "k=v", "password", "-", input="s3cret")
    assert "s3cret" not in swarm("secret", "inspect", "password").stdout
    assert swarm("secret", "ls", "--format", "{{.Name}} {{.Labels}}").stdout == "password k=v\n"

    file = tmp_path / "settings"
    file.write_bytes(b"a = 1\n\xff")
    swarm("config", "create", "settings", str(file))
    shown = json.loads(swarm("config", "inspect", "settings").stdout)[0]
    assert base64.b64decode(shown["Spec"]["Data"]) == b"a = 1\n\xff"
    assert "a = 1" in swarm("config", "inspect", "--pretty", "settings").stdout
    for kind, limit in (("config", 1024000), ("secret", 512000)):
        assert (
            f"limit of {limit} bytes" in swarm(kind, "create", "big", "-", input=bytes(2**25), code=1).stderr
        )
    assert "nonexistent" in swarm("config", "create", "x", "/nonexistent", code=1).stderr

    swarm("service", "create", "-d", "--name", "web", "--network", "front", "--secret", "password", "nginx")
    assert "Error:" in swarm("secret", "rm", "password", code=1).stderr
    swarm("service", "update", "-d", "--secret-rm", "password", "--network-rm", "front", "web")
    found: Service = swarm.objects(lambda view: next(iter(view.services())))
    assert (found.spec.task.container.secrets, found.spec.task.networks) == ((), ())
    swarm("service", "rm", "web")
    assert swarm("secret", "rm", "password").stdout == "password\n"
    assert swarm("config", "rm", "settings").stdout == "settings\n"
    swarm("network", "create", "spare")
    assert swarm("network", "prune", "-f").stdout == "Deleted Networks:\nspare\n\n"
    assert swarm("network", "rm", "-f", "gone").stdout == "gone\n"


def test_a_volume_without_data_starts_empty(swarm: CliManager, monkeypatch: pytest.MonkeyPatch) -> None:
    bind = Client.bind

    async def bind_and_start_task(client: Client, *arguments: Any) -> Any:
        swarm.played.answers["volume.copies"] = [{"Name": "data", "Size": 4096, "Writer": "shop_db.1"}]
        return await bind(client, *arguments)

    monkeypatch.setattr(Client, "bind", bind_and_start_task)
    swarm("volume", "create", "data")
    swarm.played.answers["volume.copies"] = []
    assert "data: starts empty" in swarm("volume", "update", "--node", "alpha", "data").stderr


def test_why_shows_a_service_and_the_volume_of_the_same_name(swarm: CliManager) -> None:
    swarm("volume", "create", "db")
    swarm("service", "create", "-d", "--no-resolve-image", "--replicas", "0", "--name", "db", "postgres")
    shown = swarm("why", "db").stdout
    assert shown.startswith("db: Healthy") and "\nvolume db: The volume has no home node" in shown


def test_volumes(swarm: CliManager) -> None:
    assert swarm("volume", "create", "--label", "a=b", "data").stdout == "data\n"
    assert swarm("volume", "create", "data").stdout == "data\n", (
        "as in Docker: scripts create a volume without checking whether it exists"
    )
    assert swarm("volume", "ls").stdout == "DRIVER    VOLUME NAME\nlocal     data\n"
    shown = json.loads(swarm("volume", "inspect", "data").stdout)[0]
    assert shown["Mountpoint"] == "/var/lib/pyswarm/agent/volumes/data/_data"
    copy = {"Name": "data", "Size": 1_200_000, "Writer": "shop_db.1", "WrittenAt": ""}
    swarm.played.answers["volume.copies"] = [copy]
    header, line = swarm("volume", "ls").stdout.splitlines()
    assert header.split() == ["DRIVER", "VOLUME", "NAME", "NODE", "SIZE", "LAST", "WRITTEN", "BY"]
    assert line.split()[:4] == ["local", "data", "alpha", "1.2MB"]
    bound = swarm("volume", "update", "--node", "alpha", "data")
    assert bound.stdout == "data\n"
    assert "data: continues with the 1.2MB on that node, last written by shop_db.1" in bound.stderr
    (shown,) = json.loads(swarm("volume", "inspect", "data").stdout)[0]["Status"]["Copies"]
    assert (shown["Node"], shown["Size"], shown["LastWriter"]) == ("alpha", 1_200_000, "shop_db.1")
    assert swarm("volume", "rm", "data").stdout == "data\n"
    swarm("volume", "create", "old")
    swarm.played.answers["volume.ls"] = [{"Name": name, "Labels": {}} for name in ("old", "anonymous")]
    swarm.played.answers["volume.rm"] = copy
    sizes = {"old": 1000, "anonymous": 2000, "of-a-stopped-service": 4000}
    swarm.played.answers["system.df"] = {"volumes": {"size": 7000, "reclaimable": 7000, "sizes": sizes}}
    assert (
        "to free 3kB, run `pyswarm volume prune -a`, and then"
        in swarm("system", "df", "--node", "alpha").stderr
    )
    assert (
        swarm("volume", "prune", "-af").stdout
        == "Deleted Volumes:\nold\nanonymous\n\nTotal reclaimed space: 0B\n"
    )
    assert swarm("volume", "prune", input="n\n").stdout.startswith("WARNING!")


COMPOSE = """
services:
  web:
    image: nginx
    networks: [front]
    secrets: [password]
networks: {front: {}}
secrets: {password: {file: ./password}}
"""


@pytest.mark.parametrize("kind", ["network", "volume"])
def test_a_dry_run_fails_if_the_deploy_would(swarm: CliManager, tmp_path: Path, kind: str) -> None:
    file = tmp_path / "compose.yml"
    used = "absent:/data" if kind == "volume" else "absent"
    file.write_text(
        f"services: {{web: {{image: nginx, {kind}s: ['{used}']}}}}\n{kind}s: {{absent: {{external: true}}}}"
    )
    assert "absent" in swarm("stack", "deploy", "-d", "-c", str(file), "shop", code=1).stderr
    result = swarm("stack", "deploy", "--dry-run", "-c", str(file), "shop", code=1)
    assert "absent" in result.stderr
    assert "shop_web" in result.stdout


def test_a_stack_is_planned_deployed_and_removed(swarm: CliManager, tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(COMPOSE)
    (tmp_path / "password").write_text("x")
    planned = swarm("stack", "plan", "-c", str(file), "--detailed-exitcode", "shop", code=3).stdout
    assert "shop_web" in planned and "3 to create" in planned
    assert swarm("stack", "deploy", "--dry-run", "-c", str(file), "shop").stdout == planned
    assert swarm.objects(lambda view: list(view.services())) == []
    first = swarm("stack", "deploy", "-d", "-c", str(file), "shop").stdout
    assert first.splitlines() == [
        "Creating network shop_front",
        "Creating secret shop_password",
        "Creating service shop_web",
    ]
    assert swarm("stack", "deploy", "-d", "-c", str(file), "shop").stdout == "Stack shop is up to date\n"
    assert swarm("stack", "rm", "shpo").stderr == "Nothing found in stack: shpo (did you mean shop?)\n"
    assert "nothing to do" in swarm("stack", "plan", "-c", str(file), "shop").stdout
    assert swarm("stack", "ls", "--format", "table").stdout == "NAME      SERVICES\nshop      1\n"
    assert swarm("stack", "services", "shop", "--format", "{{.Name}}").stdout == "shop_web\n"
    assert swarm("stack", "ps", "shop", "--format", "{{.Name}}").stdout == "shop_web.1\n"
    assert "image: nginx" in swarm("stack", "config", "-c", str(file)).stdout
    override = tmp_path / "override.yml"
    override.write_text("services: {web: {user: '7'}}")
    assert 'user: "7"' in swarm("stack", "config", "-c", f"{file},{override}").stdout
    piped = swarm("stack", "deploy", "-d", "-c", "-", "shop2", input="services: {a: {image: b}}")
    assert "Creating service shop2_a" in piped.stdout
    assert swarm("stack", "rm", "-d", "shop2", "none").stderr.splitlines() == [
        "Removing stack shop2 on this machine's cluster",
        "Kept a restore point for seven days. To undo the removal, run pyswarm stack restore shop2",
        "Nothing found in stack: none",
    ]


def test_a_bad_compose_file_changes_nothing(swarm: CliManager, tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    file.write_text("services:\n  web: {imaje: x, ports: ['x']}\n  api: {image: a, networks: [none]}\n")
    result = swarm("stack", "deploy", "-c", str(file), "shop", code=1)
    assert result.stderr.count("compose.yml:") >= 3
    assert 'did you mean "image"?' in result.stderr
    assert swarm.objects(lambda view: list(view.services())) == []


def test_a_stack_builds_its_images(swarm: CliManager, tmp_path: Path) -> None:
    project = tmp_path / "project"
    project.mkdir()
    (project / "Dockerfile").write_text("FROM scratch\n")
    (project / "app.py").write_text("pass")
    file = project / "compose.yml"
    file.write_text("services: {web: {build: {context: ., args: {A: b}}}}")
    swarm.played.answers["image.build"] = {"id": "sha256:1", "digests": {}}
    swarm("stack", "deploy", "-d", "-c", str(file), "shop")
    verb, args = swarm.played.asked[0]
    assert (verb, args["tags"], args["args"], args["context"]) == (
        "image.build",
        ["shop-web:latest"],
        {"A": "b"},
        "-",
    )
    assert all(name in swarm.played.received for name in (b"Dockerfile", b"app.py", b"compose.yml"))
    swarm.played.answers["image.build"] = Invalid("RUN failed")
    failed = swarm("stack", "deploy", "-d", "-c", str(file), "other", code=1)
    assert "services.web.build: RUN failed\n  doing image.build" in failed.stderr
    assert len(swarm.objects(lambda view: list(view.services()))) == 1


def test_logs(swarm: CliManager) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    common: dict[str, Any] = {
        "task_id": "t" * 25,
        "service_name": "web",
        "slot": 1,
        "node_id": docker_engine.NODE1,
    }
    swarm.played.logs = [
        LogMessage(data=b"one\n", **common),
        LogMessage(data=b"two\n", stream="stderr", **common),
        LogMessage(warning="node beta10 did not answer"),
    ]
    result = swarm("service", "logs", "web")
    assert result.stdout == "web.1.tttttttttttt@alpha    | one\n"
    assert result.stderr == "web.1.tttttttttttt@alpha    | two\nwarning: node beta10 did not answer\n"
    assert swarm("logs", "--raw", "web").stdout == "one\n"
    assert swarm("logs", "--tail", "1", "web").stdout == ""
    assert 'use a number or "all"' in swarm("logs", "--tail", "x", "web", code=1).stderr


def test_exec(swarm: CliManager) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    assert "has no running task" in swarm("exec", "web", "true", code=1).stderr
    task: Task = swarm.wait_for(lambda view: next((t for t in view.tasks() if t.node_id), None))
    assert "is not running" in swarm("exec", "web.1", "true", code=1).stderr
    swarm.report(task, TaskStatus(state=TaskState.RUNNING, timestamp=1.0))
    swarm.played.exec_code = 7
    result = swarm("exec", "-e", "A=b", "-u", "me", "-w", "/w", "web", "sh", "-c", "exit 7", code=7)
    assert (result.stdout, result.stderr) == ("out\n", "err\n")
    start = swarm.played.execs[0]
    assert (start.task, start.argv, start.env, start.user) == (
        task.id,
        ("sh", "-c", "exit 7"),
        ("A=b",),
        "me",
    )
    assert "not a TTY" in swarm("exec", "-it", "web", "sh", code=1).stderr
    swarm("exec", "web", "--", "rm", "--", "x", code=7)
    assert swarm.played.execs[-1].argv == ("rm", "--", "x")
    assert "COMMAND" in swarm("exec", "web", "--", code=2).stderr
    swarm("container", "exec", "web", "--", "rm", code=7)
    assert swarm.played.execs[-1].argv == ("--", "rm"), "as with Docker"
    swarm("service", "scale", "-d", "web=0")
    swarm.wait_for(lambda view: view.get(Task, task.id).desired_state == TaskState.REMOVE)
    swarm("exec", "web", "true", code=7)
    assert swarm.played.execs[-1].task == task.id, "a task that is finishing its job can still be reached"


def test_an_image_that_cannot_be_pinned_causes_a_warning(swarm: CliManager) -> None:
    words = "image nginx:latest could not be accessed on a registry to record\nits digest."
    assert words in swarm("service", "create", "-d", "--name", "web", "nginx").stderr
    assert "digest" not in swarm("service", "create", "-d", "--no-resolve-image", "nginx").stderr
    assert "digest" not in swarm("service", "update", "-d", "--env-add", "A=1", "web").stderr
    assert "image nginx:2 could" in swarm("service", "update", "-d", "--image", "nginx:2", "web").stderr


def test_kill_and_stats(swarm: CliManager) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    task: Task = swarm.wait_for(lambda view: next((t for t in view.tasks() if t.node_id), None))
    swarm.report(task, TaskStatus(state=TaskState.RUNNING, timestamp=1.0, container_id=task.id))
    both = "{{.State.Status}} {{.Status.ContainerStatus.ContainerID}}"
    assert swarm("inspect", "-f", both, task.id).stdout == f"running {task.id}\n"
    assert swarm("container", "inspect", "-f", "{{.State.Running}}", task.id).stdout == "true\n"
    swarm.played.answers["task.kill"] = {}
    assert swarm("kill", "-s", "HUP", "web").stdout == "web\n"
    shown = swarm("stats", "--no-stream", "web", "--format", "{{.Name}} {{.MemPerc}}").stdout
    assert shown == f"{task.name} --\n"


def test_detach_keys() -> None:
    keys = Keys("ctrl-p,ctrl-q")
    assert keys.passed(b"ab\x10") == b"ab" and not keys.complete
    assert keys.passed(b"c\x10\x10") == b"\x10c\x10" and not keys.complete
    assert keys.passed(b"\x11d") == b"" and keys.complete
    assert Keys("a,@").passed(b"aa@") == b"a"
    with pytest.raises(Invalid, match="unknown key 'ctrl-1'"):
        Keys("ctrl-1")


IMAGES = [
    {
        "Id": "sha256:" + "a" * 64,
        "RepoTags": ["nginx:1", "reg:5000/x:2"],
        "RepoDigests": ["nginx@sha256:" + "d" * 64],
        "Created": 100,
        "Size": 7_800_000,
        "Labels": {"l": "1"},
        "Containers": 1,
    },
    {"Id": "sha256:" + "b" * 64, "RepoTags": [], "RepoDigests": [], "Created": 50, "Size": 5, "Labels": {}},
]


def test_images(swarm: CliManager, tmp_path: Path) -> None:
    swarm.played.answers["image.ls"] = IMAGES
    lines = swarm("image", "ls", "--format", "{{.Repository}}:{{.Tag}} {{.ID}} {{.Size}}").stdout.splitlines()
    assert lines == [
        f"nginx:1 {'a' * 12} 7.8MB",
        f"reg:5000/x:2 {'a' * 12} 7.8MB",
        f"<none>:<none> {'b' * 12} 5B",
    ]
    assert swarm("image", "ls", "-q").stdout == f"{'a' * 12}\n{'b' * 12}\n"
    assert swarm("image", "ls", "-q", "-f", "dangling=true").stdout == f"{'b' * 12}\n"
    assert swarm("image", "ls", "-q", "nginx").stdout == f"{'a' * 12}\n"
    assert "invalid filter" in swarm("image", "ls", "-f", "colour=red", code=1).stderr
    swarm.played.answers["image.pull"] = {"id": "sha256:1", "digest": "sha256:2", "newer": True}
    credentials.store("reg:5000", credentials.Login(username="me", password="pw"))
    result = swarm("image", "pull", "reg:5000/x")
    assert result.stdout.splitlines() == [
        "Using default tag: latest",
        "Digest: sha256:2",
        "Status: Downloaded newer image for reg:5000/x:latest",
        "reg:5000/x:latest",
    ]
    verb, args = swarm.played.asked[-1]
    assert (verb, args["reference"]) == ("image.pull", "reg:5000/x:latest")
    assert json.loads(base64.urlsafe_b64decode(args["auth"]))["username"] == "me"
    swarm.played.answers["image.pull"] = NotFound("manifest unknown")
    assert "manifest unknown" in swarm("image", "pull", "x", code=1).stderr
    swarm.played.answers["image.rm"] = [{"Untagged": "x:latest"}, {"Deleted": "sha256:1"}]
    assert swarm("image", "rm", "x").stdout == "Untagged: x:latest\nDeleted: sha256:1\n"
    swarm.played.answers["image.prune"] = {"deleted": [], "reclaimed": 0}
    assert swarm("image", "prune", "-f").stdout == "Total reclaimed space: 0B\n"
    (tmp_path / "D").write_text("FROM scratch\n")
    swarm.played.answers["image.build"] = {"id": "sha256:9", "digests": {}}
    assert (
        swarm("image", "build", "-t", "me", "-f", str(tmp_path / "D"), str(tmp_path)).stdout == "sha256:9\n"
    )
    assert swarm.played.asked[-1][1]["dockerfile"] == "D"
    (tmp_path / "app").mkdir()
    (tmp_path / "app/D").write_text("FROM other\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        swarm("image", "build", "-f", "D", "app")
    assert swarm.played.asked[-1][1]["dockerfile"] == ".pyswarm.Dockerfile"
    assert "path '/nonexistent' not found" in swarm("image", "build", "/nonexistent", code=1).stderr
    swarm.played.answers["system.df"] = {
        "images": {"total": 2, "active": 1, "size": 1000, "reclaimable": 250}
    }
    df = swarm("system", "df", "--node", "alpha").stdout.splitlines()[1]
    assert df.split() == ["Images", "2", "1", "1kB", "250B", "(25%)"]


def test_containers(home: Path) -> None:
    place = home / "run"
    place.mkdir()
    now = 1_000_000.0
    objects = docker_engine.world(now)
    with CliManager(place, node_id=docker_engine.NODE1, objects=objects) as swarm:
        names = swarm("ps", "--format", "{{.Names}}").stdout.splitlines()
        assert sorted(name.rpartition(".")[0] for name in names) == ["web.1", "web.2"]
        lines = swarm("ps", "-a", "--format", "{{.State}} {{.Node}} {{.Ports}}").stdout.splitlines()
        assert sorted(lines) == ["exited alpha ", "running alpha ", "running beta10 0.0.0.0:9090->90/tcp"]
        assert swarm("ps", "-q", "--filter", "status=exited").stdout == "dddddddddddd\n"
        assert swarm("ps", "-lq").stdout.count("\n") == 1
        shown = json.loads(swarm("task", "inspect", "02" + "t" * 23).stdout)[0]
        assert shown["Status"]["ContainerStatus"]["PID"] == 0
        assert shown["NetworksAttachments"][0]["Network"]["Spec"]["Name"] == "front"


def test_info_of_a_machine_without_a_manager(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path / "config"))
    where = ["--state-dir", str(tmp_path), "--run-dir", str(tmp_path)]
    state = ["info", "-f", "{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}} {{.Swarm.NodeID}}"]
    assert run([*where, *state]) == 0
    assert capsys.readouterr().out == "inactive false \n"
    config = NodeConfig(
        node_id="n1",
        cluster_id="c1",
        service_manager="systemd",
        state_dir=str(tmp_path),
        run_dir=str(tmp_path),
    )
    nodeconfig.save(config)
    assert run([*where, *state]) == 0
    assert run([*where, "info"]) == 0
    assert capsys.readouterr().out.startswith(
        f"active false n1\nServer Version: {__version__}\nSwarm: active\n NodeID: n1\n"
    )
    nodeconfig.save(replace(config, role="manager"))
    assert run([*where, *state]) == 1


def test_info_and_version(swarm: CliManager) -> None:
    assert "Nodes: 2" in swarm("info").stdout
    assert json.loads(swarm("info", "--format", "json").stdout)["Swarm"]["Nodes"] == 2
    assert swarm("version", "--format", "{{.Server.Version}} {{.Client.Context}}").stdout == "1.2.3 default\n"
    result = swarm("--host", "unix:///nonexistent", "version", code=1)
    assert result.stdout.startswith("Client:") and "cannot connect" in result.stderr
    assert swarm("join-token", "-q", "worker").stdout == "SWMTKN-1-a-worker\n"
    assert (
        "    echo SWMTKN-1-a-manager | pyswarm join --token - 10.0.0.1:2377\n"
        in swarm("swarm", "join-token", "manager").stdout
    )


# ------------------------------------------------------------------------------------------- no manager needed


def test_contexts(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for part in ("ca", "cert", "key"):
        (home / part).write_text(part)
    files = [f"--{part}={home / part}" for part in ("ca", "cert", "key")]
    assert run(["context", "create", "far", "--host", "tcp://10.0.0.9:2378", *files]) == 0
    assert run(["context", "create", "far", "--host", "tcp://10.0.0.9:2378", *files]) == 1
    assert run(["context", "create", "bad", "--host", "tcp://x:1"]) == 1
    assert (home / "pyswarm" / "contexts" / "far" / "key.pem").stat().st_mode & 0o777 == 0o600
    assert run(["context", "use", "far"]) == 0
    assert context_store.current() == "far"
    assert context_store.tls_of("far").key == b"key"
    capsys.readouterr()
    assert run(["context", "ls", "-q"]) == 0
    assert capsys.readouterr().out == "default\nfar\n"
    assert run(["context", "ls", "--format", "{{.Name}} {{.Current}} {{.Endpoint}}"]) == 0
    assert "far true tcp://10.0.0.9:2378" in capsys.readouterr().out
    assert run(["context", "rm", "far"]) == 1
    assert run(["context", "rm", "-f", "far"]) == 0
    assert context_store.current() == "default"
    with pytest.raises(Invalid, match="is invalid"):
        context_store.load("../x")
    with pytest.raises(Conflict, match="already exists"):
        context_store.create(context_store.Stored(context_store.Context("default", "tcp://x"), b"", b"", b""))


def test_credentials_in_dockers_file(home: Path) -> None:
    place = home / "docker"
    place.mkdir()
    entry = base64.b64encode(b"me:p:w").decode()
    (place / "config.json").write_text(
        json.dumps({"auths": {"https://reg.example/v2/": {"auth": entry}}, "x": 1})
    )
    assert credentials.find("reg.example") == credentials.Login(username="me", password="p:w")
    assert credentials.find("other") == credentials.Login()
    assert credentials.registry_auth("other/x") == ""
    assert credentials.store("", credentials.Login(username="hub", password="s")) is False
    assert json.loads((place / "config.json").read_text())["x"] == 1
    assert (place / "config.json").stat().st_mode & 0o777 == 0o600
    decoded = json.loads(base64.urlsafe_b64decode(credentials.registry_auth("nginx")))
    assert decoded == {"username": "hub", "password": "s", "serveraddress": HUB}
    assert credentials.erase("docker.io") and not credentials.erase("docker.io")
    (place / "config.json").write_text("[")
    with pytest.raises(Invalid, match="cannot read the Docker configuration"):
        credentials.find("x")


def test_credential_helpers(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (home / "docker").mkdir()
    kept = home / "kept"
    helper = home / "docker-credential-test"
    helper.write_text(
        "#!/bin/sh\ncase $1 in\nstore) cat > " + str(kept) + ";;\nerase) rm " + str(kept) + ";;\n"
        "get) if [ -f "
        + str(kept)
        + " ]; then cat "
        + str(kept)
        + "; else echo credentials not found; exit 1; fi;;\nesac\n"
    )
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{home}:{os.environ['PATH']}")
    (home / "docker" / "config.json").write_text(
        json.dumps({"credHelpers": {"reg": "test", "odd": "missing"}})
    )
    assert credentials.find("reg") == credentials.Login()
    assert credentials.store("reg", credentials.Login(username="me", password="pw")) is True
    assert credentials.find("reg") == credentials.Login(username="me", password="pw")
    assert "pw" not in (home / "docker" / "config.json").read_text()
    assert credentials.erase("reg") is True
    with pytest.raises(Invalid, match="docker-credential-missing"):
        credentials.find("odd")
    credentials.store("reg", credentials.Login(username="me", password="pw"))
    warnings: list[str] = []
    assert list(credentials.registry_auths(warnings.append)) == ["reg"], (
        "a build continues without the unreadable login"
    )
    assert len(warnings) == 1 and "without the login for odd" in warnings[0]


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_scripts(shell: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["completion", shell]) == 0
    assert "_PYSWARM_COMPLETE" in capsys.readouterr().out


OFFERED = {
    "service inspect w": ["web"],
    "service s": ["scale", "start-empty"],
    "image ": [
        "build",
        "history",
        "import",
        "inspect",
        "load",
        "ls",
        "prune",
        "pull",
        "push",
        "rm",
        "save",
        "tag",
    ],
    "--con": ["--context"],
    "image rm ng": ["nginx:1"],
    "service create --network fr": ["front"],
    "service update --network-add fr": ["front"],
}
"""The completions that are expected after each partial command line."""
TABS = """
import contextlib, os, sys
from cli import completers, main

completers.TIMEOUT = 60
for words in sys.argv[1:]:
    os.environ |= {"COMP_WORDS": f"pyswarm {words}", "COMP_CWORD": str(len(words.split(" ")))}
    with contextlib.suppress(SystemExit):
        main.main()
    print("--", flush=True)
"""


def test_tab_completion(swarm: CliManager) -> None:
    swarm("service", "create", "-d", "--name", "web", "nginx")
    swarm("network", "create", "front")
    swarm.played.answers["image.ls"] = IMAGES
    shell = {"_PYSWARM_COMPLETE": "bash_complete", "PYSWARM_RUN_DIR": str(swarm.run_dir)}
    command = [sys.executable, "-c", TABS, *OFFERED]
    done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, **shell}, check=False)
    offers = [sorted(offer.split()) for offer in done.stdout.split("--\n")[:-1]]
    assert offers == [[f"plain,{each}" for each in offered] for offered in OFFERED.values()], done.stderr


def test_compose_commands(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "compose.yml"
    file.write_text("name: demo\nservices: {web: {image: nginx}, api: {build: .}}")
    assert run(["compose", "config", "-f", str(file), "--services"]) == 0
    assert capsys.readouterr().out == "api\nweb\n"
    assert run(["compose", "config", "-f", str(file), "--format", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["services"]["web"]["image"] == "nginx"
    assert run(["compose", "check", "-f", str(file)]) == 0
    assert run(["compose", "config", "-f", str(file), "--hash", "nope"]) == 1


@pytest.mark.parametrize("mode", ["replicated-job", "global-job"])
@pytest.mark.parametrize(
    ("flags", "condition"), [((), "on-failure"), (("--restart-condition", "none"), "none")]
)
def test_a_job_restarts_on_failure_by_default(mode: str, flags: tuple[str, ...], condition: str) -> None:
    words = ["--mode", mode, *flags, "--restart-delay", "1s", "busybox"]
    given = service.get_command(click.Context(service), "create").make_context("create", words).params
    assert apply(ServiceSpec(), given, {}).task.restart.condition == condition
    body = {"TaskTemplate": {}, "Mode": {"GlobalJob": {}}}
    assert structs.service_spec(body).task.restart.condition == "on-failure"


@pytest.mark.parametrize(
    ("crashes", "text"),
    [(0, '"restarts in 5 s"'), (1, '"restarts in 5 s"'), (4, '"restarts in 5 s, after 4 failures in a row"')],
)
def test_ps_shows_the_restart_delay_of_a_crash_loop(crashes: int, text: str) -> None:
    status = TaskStatus(state=TaskState.READY)
    held = Task(id="t", service_id="s", service_name="web", slot=1, not_before=105.0, status=status)
    held = replace(held, backoff=crashes, desired_state=TaskState.READY)
    (row,) = rows.tasks([held], {}, 100.0, full=True)
    assert row["Error"] == text
    (row,) = rows.tasks([held], {}, 106.0, full=True)
    assert not row["Error"]


def test_events_with_a_past_until_time_exits(swarm: CliManager) -> None:
    """It exits whether or not another event happens after that time."""
    swarm("secret", "create", "s", "-", input="x")
    lines = swarm("events", "--since", "1h", "--until", "0s").stdout.splitlines()
    assert [line.split()[1:3] for line in lines if "name=s" in line] == [["secret", "create"]]


def test_logs_of_several_services_and_with_grep(swarm: CliManager) -> None:
    for name in ("web", "web10"):
        swarm("service", "create", "-d", "--name", name, "nginx")
    swarm.played.logs = [
        LogMessage(service_name="web", data=b"GET /one\n"),
        LogMessage(service_name="web", data=b"POST /two\n"),
    ]
    assert swarm("logs", "--raw", "--grep", "^POST.*two$", "web", "web10").stdout == "POST /two\n"
    assert swarm("logs", "--raw", "--all").stdout == "GET /one\nPOST /two\n"
    swarm.played.logs = [LogMessage(data=each) for each in (b"INFO a\n", b"b\n", b'{"level":"error"}\n')]
    assert swarm("logs", "--raw", "--level", "WARNING", "web").stdout == '{"level":"error"}\n'
    for flags, shown in (("-A1", "b\n{"), ("-B1", "INFO a\nb\n"), ("-C 1 -B 0", "b\n{")):
        assert swarm("logs", "--raw", "--grep", "^b", *flags.split(), "web").stdout.startswith(shown)
    assert "need --grep or --level" in swarm("logs", "-C", "1", "web", code=2).stderr
    assert "0<=x<=1000" in swarm("logs", "--grep", "b", "-A", "1001", "web", code=2).stderr
    assert "specify services" in swarm("logs", code=2).stderr
    assert "--grep: missing )" in swarm("logs", "--grep", "(", "web", code=1).stderr
    assert "no lookarounds" in swarm("logs", "--grep", "GET(?! /)", "web", code=1).stderr
    assert "(did you mean web?)" in swarm("service", "ps", "wbe", code=1).stderr


@pytest.mark.parametrize(
    ("words", "answer"),
    [
        (["rollback", "shop"], "Did you mean 'stack rollback'?"),
        (["up"], "Did you mean 'stack deploy'?"),
        (["sevice", "ls"], "Did you mean 'service'?"),
    ],
)
def test_a_mistaken_command_gets_a_suggestion(swarm: CliManager, words: list[str], answer: str) -> None:
    assert answer in swarm(*words, code=2).stderr


def test_help_is_a_command_too(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["help", "node", "ls"]) == run(["node", "ls", "--help"]) == 0
    first, second = capsys.readouterr().out.split("Usage: ")[1:]
    assert first == second != ""


def test_task_events_show_the_exit_reason() -> None:
    status = with_error(TaskStatus(state=TaskState.FAILED, exit_code=3), reason(Code.EXITED, exit_code=3), 0)
    task = Task(id="t1", node_id="n1", status=status)
    event = EventMessage(action="update", kind="task", id="t1", name="web.1", object=ObjectBox(task=task))
    assert line(event).endswith(
        "task update t1 (name=web.1, state=failed, node=n1, error=task: non-zero exit (3), reason=exited, exitCode=3)"
    )


def test_node_events_show_the_state() -> None:
    node = Node(id="n1", status=NodeStatus(state=NodeState.DOWN), spec=NodeSpec(availability="drain"))
    event = EventMessage(action="update", kind="node", id="n1", name="m1", object=ObjectBox(node=node))
    assert line(event).endswith("node update n1 (name=m1, state=down, availability=drain, role=worker)")


@pytest.mark.parametrize("command", [("volume", "prune"), ("system", "prune", "--volumes")])
@pytest.mark.parametrize(("chosen", "kept"), [("label!=dear", "dear"), ("label=dear", "plain")])
def test_prune_keeps_the_volumes_that_its_filter_excludes(swarm, command, chosen, kept):
    nothing = {"deleted": [], "reclaimed": 0}
    listed = [{"Name": "dear", "Labels": {"dear": ""}}, {"Name": "plain", "Labels": {}}]
    listed = [{**row, "Anonymous": True} for row in listed]
    swarm.played.answers |= {"volume.ls": listed, "volume.rm": {}, "image.prune": nothing}
    swarm(*command, "-f", "--filter", chosen)
    removed = {arguments["name"] for verb, arguments in swarm.played.asked if verb == "volume.rm"}
    assert removed == {"dear", "plain"} - {kept}


def test_past_events_are_printed_although_the_end_has_passed(swarm):
    swarm("network", "create", "first")
    swarm("network", "create", "earlier")
    assert "name=earlier" in swarm("events", "--since", "10m", "--until", "0s").stdout


def test_prune_reports_removals_that_the_managers_refuse(swarm, monkeypatch):
    async def refuse(*arguments):
        raise Conflict("volume old is in use by now")

    swarm("volume", "create", "old")
    swarm.played.answers["volume.ls"] = []
    monkeypatch.setattr("pyswarm.client.Client.remove", refuse)
    assert "in use by now" in swarm("volume", "prune", "-af", code=1).stderr


@pytest.mark.parametrize(
    "before", [(), ("-u", "me"), ("-qu", "me"), ("-ume",), ("--user", "me"), ("--user=me",)]
)
def test_flags_after_the_image_are_passed_to_the_container(
    swarm: CliManager, before: tuple[str, ...]
) -> None:
    own = ("app", "--quiet=false", "--init=true")
    swarm("service", "create", "-d", *before, "--tty=true", "nginx", *own)
    (container,) = swarm.objects(lambda view: [each.spec.task.container for each in view.services()])
    assert (container.args, container.tty) == (own, True)


@pytest.mark.parametrize("level", ["warning", "warn"])
def test_a_stack_trace_has_the_level_of_the_line_before_it(swarm: CliManager, level: str) -> None:
    trace = ["ERROR no", "Traceback (most recent call last):", '  File "a.py", line 1', "KeyError: 1"]
    entries = [("a", trace[0]), ("b", "  of another task"), *(("a", each) for each in trace[1:])]
    entries += [("a", each) for each in ("GET /", "  of that", "INFO yes", "  of this")]
    swarm.played.logs = [
        LogMessage(task_id=task, nanos=at, data=f"{text}\n".encode())
        for at, (task, text) in enumerate(entries)
    ]
    assert swarm("logs", "--raw", "--level", level, "--all").stdout.splitlines() == trace


@pytest.mark.parametrize("command", ["compose check -f {}", "compose -f {} up", "stack deploy -c {} shop"])
def test_an_unknown_key_and_a_bad_constraint_are_reported_together(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(
        "name: p\nservices:\n  a:\n    image: x\n    deploy: {placement: {constraints: [node.rol==manager]}}\n"
        "    enviroment: {}\n"
    )
    assert run(command.format(file).split()) == 1
    first, second = capsys.readouterr().err.splitlines()
    assert "compose.yml:5:" in first and "did you mean node.role?" in first
    assert "compose.yml:6:" in second and 'unknown key "enviroment"' in second


def test_the_node_checks_a_login_for_a_registry_that_this_machine_cannot_reach(swarm: CliManager) -> None:
    login = ("login", "-u", "me", "--password-stdin", "127.0.0.1:1")
    assert "cannot reach registry 127.0.0.1:1" in swarm(*login, input="pw", code=1).stderr
    swarm.played.answers["image.login"] = {}
    assert swarm(*login, input="pw").stdout == "Login Succeeded\n"
    assert swarm.played.asked[-1] == (
        "image.login",
        {"server": "127.0.0.1:1", "username": "me", "password": "pw"},
    )
