"""Variables that are stored with a stack, and the checks that keep a deploy to its variables and its cluster."""

import asyncio
import json
from dataclasses import replace
from pathlib import Path

import pytest

from deployer.deployment import Deployment, Options, deploy
from deployer.loading import load
from pyswarm.api import (
    ChangeVariablesRequest,
    GitInputs,
    PassVariablesRequest,
    SaveUserRequest,
    VariablesRequest,
)
from pyswarm.client import Client
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.images.registries import header
from pyswarm.objects import GitSource, Grant
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes
from tests.unit.leader_parts import call
from tests.unit.stack_releases import service, specs, write


def environment(manager) -> list[str]:
    return sorted(specs(manager)["shop_web"].task.container.env)


def stored(manager) -> list[str]:
    return manager(
        "stack", "env", "ls", "shop", "--reveal", "--format", "{{.Name}}={{.Value}}"
    ).stdout.split()


def test_variables_are_set_hidden_and_removed_and_bad_input_changes_nothing(swarm):
    swarm("stack", "env", "set", "shop", "A=x=y", "--env-file", "-", input="\ufeffA=0\r\n\r\nB='$2'\r\n")
    swarm("stack", "env", "set", "shop", "--stdin", "C", input="sesame\n")
    for bad in ("1A=1", "=1", "A B=1", "A=\0", "A=\udcff", "NOT_IN_SHELL", "A=" + "x" * 2**18, "--deploy"):
        swarm("stack", "env", "set", "shop", "D=1", bad, code=1)
    swarm("stack", "env", "unset", "shop", "A", "TYPO", code=6)
    assert stored(swarm) == ["A=x=y", "B=$2", "C=sesame"]
    assert "sesame" not in swarm("stack", "env", "ls", "shop", "--format", "json").stdout
    swarm("stack", "env", "unset", "shop", "--all")
    assert not stored(swarm)


def test_stdin_keeps_several_lines_exactly_and_strips_a_single_line(swarm):
    for given, kept in (("a\nb\n", "a\nb\n"), ("a\r\nb\r\n", "a\r\nb\r\n"), ("\ufeffa\r\n", "a")):
        swarm("stack", "env", "set", "shop", "--stdin", "KEY", input=given.encode())
        shown = swarm("stack", "env", "ls", "shop", "--reveal", "--format", "{{json .Value}}").stdout
        assert json.loads(shown) == kept


@pytest.mark.parametrize("form", [("-c", "-", "shop"), ()])
@pytest.mark.parametrize("reference", ["$A", "${A:?}"])
def test_precedence(swarm, project, monkeypatch, form, reference):
    write(project, {"web": service(environment=[f"A={reference}", "B"])}, name="shop")
    text = (project / "compose.yml").read_text()
    (project / ".env").write_text("B=default\n")
    swarm("stack", "env", "set", "shop", "A=stored", "B=stored")
    output = swarm("stack", "deploy", *form, input=text).stderr
    assert "override .env: B" in output and "not set" not in output
    assert environment(swarm) == ["A=stored", "B=stored"]
    swarm("stack", "plan", "--detailed-exitcode", *form, input=text)

    monkeypatch.setenv("A", "shell")
    output = swarm("stack", "deploy", "--env-file", ".env", *form, input=text).stderr
    assert "override stored variables: A, B" in output
    assert environment(swarm) == ["A=shell", "B=default"]


@pytest.mark.parametrize(
    "use", [*({"environment": [entry]} for entry in ("A=$A", "A=${A:-}", "A")), {"env_file": "web.env"}]
)
def test_a_deploy_blanks_a_variable_only_on_purpose(swarm, project, use):
    write(project, {"web": service(**use)})
    (project / "web.env").write_text("A=$A\n")
    (project / ".env").write_text("A=sesame\n")
    swarm("stack", "deploy", "shop")
    (project / ".env").unlink()
    assert "stack env set shop A=" in swarm("stack", "deploy", "shop", code=1).stderr
    assert "would blank A" in swarm("stack", "plan", "shop").output
    assert environment(swarm) == ["A=sesame"]
    swarm("stack", "env", "set", "shop", "A=")
    swarm("stack", "deploy", "shop")
    assert environment(swarm) == ["A="]


async def test_concurrent_changes_both_reach_a_deploy_from_python(swarm, project):
    write(project, {"web": service(environment=["A", "B"])}, name="shop")
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        await asyncio.gather(*(client.change_variables("shop", {name: "1"}) for name in "AB"))
        stack = load(project)
        await deploy(client, stack, Options(wait=False))
        with pytest.raises(Invalid, match="changed after loading"):
            await deploy(client, replace(stack, specs=replace(stack.specs, services=())))
    assert environment(swarm) == ["A=1", "B=1"]


def test_a_git_connections_variables_are_the_stacks_and_outlast_it(swarm):
    swarm._call(lambda tx: tx.put(GitSource(id="shop", inputs=to_bytes(GitInputs(variables={"A": "1"})))))
    swarm("stack", "env", "set", "shop", "B=2")
    swarm("stack", "git", "disconnect", "shop")
    assert stored(swarm) == ["A=1", "B=2"]


def test_a_stacks_viewer_sees_only_names(swarm):
    control, grants = (
        swarm.control,
        (Grant(role="viewer", stack="shop"), Grant(role="operator", stack="blog")),
    )
    user = call(
        swarm, control.save_user(SaveUserRequest(name="ann", grants=grants, create=True), Peer("admin"))
    )
    ann = Peer("user", user.id)
    swarm("stack", "env", "set", "shop", "A=1")
    assert call(swarm, control.variables(VariablesRequest(stack="shop"), ann)).values == {"A": ""}
    for method, request in (
        (control.variables, VariablesRequest(stack="shop", reveal=True)),
        (control.variables, VariablesRequest(stack="other")),
        (control.change_variables, ChangeVariablesRequest(stack="shop", unset=("A",))),
    ):
        with pytest.raises(PermissionDenied):
            call(swarm, method(request, ann))


def test_a_file_is_deployed_only_to_the_cluster_that_it_names(swarm, project):
    write(project, {"web": service()}, **{"x-pyswarm": {"cluster": "other"}})
    for command in (("stack", "deploy", "shop"), ("compose", "up", "-d")):
        assert "is for cluster other" in swarm(*command, code=1).stderr
    assert not specs(swarm)
    write(project, {"web": service()}, **{"x-pyswarm": {"cluster": ["other", "c" * 25]}})
    swarm("stack", "deploy", "shop")
    assert "stack shop on this machine's cluster" in swarm("stack", "rm", "-d", "shop").stderr


async def test_a_login_that_expires_gets_a_warning(swarm, project):
    servers = {"web": "1.dkr.ecr.eu-west-1.example", "api": "registry.example"}
    write(project, {name: service(image=f"{server}/app") for name, server in servers.items()})
    options, events = Options(with_registry_auth=True, logins=dict.fromkeys(servers.values(), "login")), []
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        await Deployment.prepare(client, load(project), options, events.append)
    (warning,) = events
    assert f"{servers['web']} expires" in warning.text


def web_token(expiry):
    return f"e30.{header({'exp': expiry}).rstrip('=')}.signature"


@pytest.mark.parametrize(
    ("login", "expiry"),
    [
        ({"username": "oauth2accesstoken", "password": "t"}, "within an hour"),
        ({"username": "_dcgcloud_token", "password": "t"}, "within an hour"),
        ({"username": "gitlab-ci-token", "password": "t"}, "with its CI job"),
        ({"username": "ann", "password": "ghs_t"}, "with its CI job"),
        ({"identitytoken": web_token(86400)}, "on 1970-01-02 at 00:00 UTC"),
        ({"username": "ann", "password": web_token(10**11)}, ""),
        ({"username": "_json_key", "password": "a.ü.c"}, ""),
    ],
)
async def test_short_lived_tokens_are_recognized(swarm, project, login, expiry):
    write(project, {"web": service(image="registry.example/app")})
    options, events = Options(with_registry_auth=True, logins={"registry.example": header(login)}), []
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        await Deployment.prepare(client, load(project), options, events.append)
    assert [f"expires {expiry}:" in event.text for event in events] == [True] * bool(expiry)


@pytest.mark.parametrize("has_file", [True, False])
def test_stored_variables_reach_a_service_that_reads_the_projects_dotenv(swarm, project, has_file):
    write(project, {"web": service(env_file=[".env", "web.env"], environment=["COPY=$KEY"])})
    (project / "web.env").write_text("OWN=file\n")
    if has_file:
        (project / ".env").write_text("KEY=local\n")
    swarm("stack", "env", "set", "shop", "KEY=stored", "NEW=1", "OWN=stored")
    assert "NEW" not in swarm("stack", "deploy", "-d", "shop").stderr
    assert environment(swarm) == ["COPY=stored", "KEY=stored", "NEW=1", "OWN=file"]


def test_a_missing_dotenv_is_refused_until_all_its_variables_are_stored(swarm, project):
    write(project, {"web": service(env_file=".env")})
    (project / ".env").write_text("A=1\nB=2\n")
    swarm("stack", "deploy", "-d", "shop")
    (project / ".env").unlink()
    swarm("stack", "env", "set", "shop", "A=1")
    assert "would blank B," in swarm("stack", "deploy", "-d", "shop", code=1).stderr
    swarm("stack", "env", "set", "shop", "B=2")
    swarm("stack", "deploy", "-d", "shop")
    assert environment(swarm) == ["A=1", "B=2"]


def test_a_variable_that_only_feeds_a_secret_stays_out_of_the_environment(swarm, project):
    web = service(env_file=".env", secrets=["key"])
    write(project, {"web": web}, secrets={"key": {"environment": "KEY"}})
    swarm("stack", "env", "set", "shop", "A=1", "KEY=sesame")
    swarm("stack", "deploy", "-d", "shop")
    assert environment(swarm) == ["A=1"]


def test_a_variable_that_only_feeds_a_build_secret_counts_as_used(swarm, project):
    web = service(build={"context": ".", "secrets": ["key"]})
    write(project, {"web": web}, secrets={"key": {"environment": "KEY"}})
    swarm("stack", "env", "set", "shop", "KEY=sesame", "SPARE=1")
    assert "do not use: SPARE\n" in swarm("stack", "deploy", "-d", "--no-build", "shop").stderr


@pytest.mark.parametrize("file", [".env", "web.env"])
def test_a_value_that_is_cut_at_a_dollar_gets_one_warning_even_with_strict(swarm, project, file):
    write(project, {"web": service(env_file=file)}, name="shop")
    (project / file).write_text("DOLLAR=pa$word9$$x\nQUOTED='pa$word9'\nOPTIONAL=${word9:-}\n")
    for command in (("stack", "plan"), ("compose", "config")):
        warnings = swarm(*command, "--strict").stderr
        assert "DOLLAR" in warnings and warnings.count("single quotes") == 1 and "word9" not in warnings


@pytest.mark.parametrize(
    ("mode", "settings", "warns"),
    [
        (0o777, {"volumes": ["./my.cnf:/my.cnf:ro"]}, True),
        (0o777, {"build": "."}, True),
        (0o777, {}, False),
        (0o644, {"build": "."}, False),
    ],
)
async def test_files_sent_from_a_windows_drive_get_a_warning(swarm, project, mode, settings, warns):
    write(project, {"db": service(**settings)})
    (project / "my.cnf").write_text("[mysqld]")
    (project / "Dockerfile").write_text("FROM scratch")
    for file in filter(Path.is_file, project.iterdir()):
        file.chmod(mode)
    events = []
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        await Deployment.prepare(client, load(project), Options(), events.append)
    assert any("mode 777" in event.text for event in events) == warns


def deploy_with_every_kind_of_value(swarm, project, monkeypatch) -> None:
    (project / ".env").write_text('PART=p4rt\nIN_DOTENV="a ${PART}"\nSTORED=overridden\n')
    (project / "web.env").write_text("IN_ENV_FILE='f$ile'\n")
    monkeypatch.setenv("IN_SHELL", "sh3ll")
    monkeypatch.setenv("IN_SECRET", "s3cret")
    environment = ["ALL=${IN_DOTENV} ${IN_SHELL} ${STORED} ${GENERATED}"]
    web = service(environment=environment, env_file="web.env", secrets=["key"])
    write(project, {"web": web}, name="shop", secrets={"key": {"environment": "IN_SECRET"}})
    swarm("stack", "env", "set", "shop", "STORED=st0red")
    swarm("stack", "env", "generate", "shop", "GENERATED")
    swarm("deploy")


@pytest.mark.parametrize("target", [["staging"], ["--previews", "shop"]])
def test_named_values_are_passed_on_unseen(swarm, project, monkeypatch, target):
    deploy_with_every_kind_of_value(swarm, project, monkeypatch)
    expected = dict(entry.split("=") for entry in stored(swarm))
    expected |= {"IN_DOTENV": "a p4rt", "IN_SECRET": "s3cret", "IN_ENV_FILE": "f$ile", "IN_SHELL": "sh3ll"}
    swarm("stack", "env", "set", *target, "--from", "shop", "PART", "TYPO", code=6)
    result = swarm("stack", "env", "set", *target, "--from", "shop", *expected)
    assert not any(value in result.stdout + result.stderr for value in expected.values())
    shown = swarm("stack", "env", "ls", *target, "--reveal", "--format", "{{.Name}}={{.Value}}").stdout
    assert dict(line.split("=") for line in shown.splitlines()) == expected


def test_passing_a_value_on_needs_the_role_that_reveals_it(swarm, project, monkeypatch):
    deploy_with_every_kind_of_value(swarm, project, monkeypatch)

    def pass_on(role: str, name: str) -> None:
        grants = (Grant(role="operator", stack="staging"), Grant(role=role, stack="shop"))
        wanted = SaveUserRequest(name=f"{role}-{name.lower()}", grants=grants, create=True)
        user = call(swarm, swarm.control.save_user(wanted, Peer("admin")))
        request = PassVariablesRequest(stack="staging", original="shop", names=(name,))
        call(swarm, swarm.control.pass_variables(request, Peer("user", user.id)))

    with pytest.raises(PermissionDenied):
        pass_on("viewer", "STORED")
    with pytest.raises(NotFound, match="administrator"):
        pass_on("operator", "IN_SECRET")
    pass_on("operator", "STORED")
