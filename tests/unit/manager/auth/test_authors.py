"""A deploy has no more rights than the authors of the stored inputs that it uses."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from manager.control.variables import inputs_of
from manager.git.builds import confined
from pyswarm.api import (
    ChangeGitRequest,
    ChangeVariablesRequest,
    ConnectGitRequest,
    GitInputs,
    SaveUserRequest,
    SourceFile,
    VariableValues,
)
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from pyswarm.objects import GitSettings, Grant, InputAuthor, StackVariables
from pyswarm.specs import STACK_LABEL, SecretSpec
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes
from tests.unit.leader_parts import call, eventually, part
from tests.unit.manager.git.test_git_deploys import connect, manager, repository, source  # noqa: F401
from tests.unit.stack_releases import history, pinned, project, service, specs, write  # noqa: F401
from tests.unit.web_client import web_client_over

# ruff: noqa: F811

ROOT = Peer("admin")
AGENT = service(volumes=["${DIRECTORY:-/default}:/host"])


def operator(manager, name: str = "ann") -> Peer:
    request = SaveUserRequest(name=name, grants=(Grant(role="operator", stack="shop"),), create=True)
    return Peer("user", call(manager, manager.control.save_user(request, ROOT)).id)


def change(manager, peer: Peer, *unset: str, **values: str) -> None:
    request = ChangeVariablesRequest(stack="shop", values=values, unset=unset)
    call(manager, manager.control.change_variables(request, peer))


def connect_as(manager, peer: Peer, settings: GitSettings, **inputs) -> None:
    request = ConnectGitRequest(stack="shop", settings=settings, inputs=GitInputs(**inputs))
    call(manager, manager.control.connect_git(request, peer))


def logins(manager) -> dict[str, str]:
    return dict(manager.objects(lambda view: inputs_of(view, manager.parts.factory, "shop")).logins)


def mounted(manager) -> str:
    return specs(manager)["shop_agent"].task.container.mounts[0].source


def deploy(manager, code: int = 0) -> str:
    return manager("stack", "deploy", "-c", "compose.yml", "shop", code=code).stderr


@pytest.mark.parametrize("agent", [AGENT, service(cap_add=["SYS_ADMIN"], env_file=".env")])
@pytest.mark.parametrize("remedy", [("set", "shop", "DIRECTORY=/other"), ("unset", "shop", "DIRECTORY")])
def test_an_operators_change_reaches_a_privileged_service_only_once_approved(manager, project, agent, remedy):
    ann = operator(manager)
    write(project, {"agent": agent})
    (project / ".env").write_text("")
    manager("stack", "env", "set", "shop", "DIRECTORY=/meant")
    deploy(manager)
    before = specs(manager)
    if remedy[0] == "set":
        change(manager, ann, DIRECTORY="/other")
    else:
        change(manager, ann, "DIRECTORY")
    error = deploy(manager, code=1)
    assert "rights of ann" in error and f"pyswarm stack env {remedy[0]} shop DIRECTORY" in error
    assert specs(manager) == before
    manager("stack", "env", *remedy)
    deploy(manager)
    assert specs(manager) != before


def test_an_operators_variable_limits_only_the_deploys_that_use_it(manager, project, monkeypatch):
    ann = operator(manager)
    change(manager, ann, COLOR="red", GONE="1")
    change(manager, ann, "GONE")
    write(project, {"agent": AGENT})
    deploy(manager)
    write(project, {"agent": AGENT, "web": service(environment=["COLOR"])})
    deploy(manager)
    assert specs(manager)["shop_web"].task.container.env == ("COLOR=red",)

    change(manager, ann, DIRECTORY="/other")
    monkeypatch.setenv("DIRECTORY", "/mine")
    write(project, {"agent": AGENT})
    deploy(manager)
    assert mounted(manager) == "/mine"
    manager("stack", "rollback", "shop")
    assert mounted(manager) == "/default"


@pytest.mark.parametrize(
    ("services", "value"),
    [
        (
            {"debug": service(cap_add=["SYS_ADMIN"], profiles=["debug"]), "web": service()},
            {"COMPOSE_PROFILES": "debug"},
        ),
        ({"agent": {**AGENT, "x-pyswarm": {"pre_deploy": "true"}}}, {"DIRECTORY": "/other"}),
        ({"web": service(env_file="${FILE}")}, {"FILE": "../private.env"}),
        ({"web": service(volumes=["./${FILE}:/data:ro"])}, {"FILE": "../private.env"}),
    ],
)
def test_other_uses_of_an_operators_variable_are_refused(manager, project, services, value):
    (project.parent / "private.env").write_text("KEY=sesame\n")
    change(manager, operator(manager), **value)
    write(project, services)
    error = deploy(manager, code=1)
    assert "ann" in error and f"stack env set shop {next(iter(value))}=VALUE" in error
    assert not specs(manager)


def test_a_variable_without_an_author_counts_as_an_operators_if_there_is_one(manager, project):
    manager("stack", "env", "set", "shop", "DIRECTORY=/meant")
    manager._call(lambda tx: tx.put(replace(tx.view.get(StackVariables, "shop"), authors=())))
    write(project, {"agent": AGENT})
    deploy(manager)
    operator(manager)
    write(project, {"agent": {**AGENT, "image": pinned(2)}})
    assert "an unrecorded user" in deploy(manager, code=1)


@pytest.mark.needs("git")
def test_a_privileged_repository_has_only_the_rights_of_its_variables_authors(manager, repository):
    ann = operator(manager)
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": AGENT}})})

    def deploy_as_ann() -> str:
        call(manager, manager.control.change_git(ChangeGitRequest(stack="shop", action="deploy"), ann))
        eventually(lambda: not source(manager).requested)
        return source(manager).failure

    with part(manager, manager.parts.follower.run):
        connect(manager, repository, "--privileged")
        change(manager, ann, DIRECTORY="/other")
        failure = deploy_as_ann()
        assert "rights of ann, who set what it uses: variable DIRECTORY" in failure
        assert "--privileged" not in failure and mounted(manager) == "/default"
        manager("stack", "env", "set", "shop", "DIRECTORY=/other")
        assert not deploy_as_ann()
    assert mounted(manager) == "/other"
    assert [revision.author == "ann" for revision in history(manager)] == [False, True]


@pytest.mark.needs("git")
def test_authors_outlast_the_connection_and_confine_its_builds(manager, repository, project):
    def build(**more) -> str:
        command = BuildImage(context="-", stack="shop", tags=("shop-web",), **more).command()
        return manager.objects(lambda view: confined(view, manager.parts.factory, command)).verb

    ann = operator(manager)
    repository.push("First", {"a": ""})
    connect_as(manager, ROOT, GitSettings(url=repository.url, privileged=True))
    assert build() == BuildImage.verb
    change(manager, ann, DIRECTORY="/other")
    assert build() == BuildInSandbox.verb
    with pytest.raises(PermissionDenied, match="variable DIRECTORY"):
        build(network="host")
    manager("stack", "git", "disconnect", "shop")
    write(project, {"agent": AGENT})
    assert "rights of ann" in deploy(manager, code=1)


@pytest.mark.needs("git")
async def test_replacing_the_git_secret_is_an_input(manager, repository):
    ann = operator(manager)
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": AGENT}})})
    token = SecretSpec(name="shop_token", labels={STACK_LABEL: "shop"}, data=b"token")
    async with Client.local(manager.run_dir / "pyswarm.sock") as client:
        await client.create(token)
        connect_as(manager, ROOT, GitSettings(url=repository.url, privileged=True, secret="shop_token"))
        await client.speaking_for(ann).remove("secret", "shop_token")
        await client.speaking_for(ann).create(token)
    with part(manager, manager.parts.follower.run):
        assert "ann, who set what it uses: git secret shop_token" in eventually(
            lambda: source(manager).failure
        )


@pytest.mark.needs("git")
@pytest.mark.parametrize("step", ["url", "path", "env file"])
def test_an_operator_keeps_only_their_own_logins_for_other_files(manager, repository, step):
    ann, settings = operator(manager), GitSettings(url=repository.url)
    repository.push("First", {"a": ""})
    connect_as(manager, ROOT, settings, logins={"admin.example": "a"})
    connect_as(manager, ann, settings, logins={"ann.example": "b"})
    assert logins(manager) == {"admin.example": "a", "ann.example": "b"}
    other = {"url": {"url": f"{repository.url}/"}, "path": {"path": "other"}}.get(step, {})
    files = (SourceFile(name="compose.override.yml"),) if step == "env file" else ()
    connect_as(manager, ann, replace(settings, **other), env_files=files)
    assert logins(manager) == {"ann.example": "b"}


@pytest.mark.needs("git")
def test_an_operators_variable_does_not_select_another_users_login(manager, repository):
    repository.push("First", {"compose.yml": json.dumps({"services": {"web": service(image="$IMAGE")}})})
    connect_as(manager, ROOT, GitSettings(url=repository.url), logins={"admin.example": "a"})
    change(manager, operator(manager), IMAGE=f"admin.example/{pinned(1)}")
    with part(manager, manager.parts.follower.run):
        assert "another user's login for admin.example" in eventually(lambda: source(manager).failure)


@pytest.mark.needs("git")
def test_privileged_does_not_keep_an_operators_settings(manager, repository):
    repository.push("First", {"a": ""})
    connect_as(manager, operator(manager), GitSettings(url=repository.url, follow=True, path="mine"))
    assert "that ann chose (path)" in connect(manager, repository, "--privileged", "--detach", code=1).stderr


@pytest.mark.needs("git")
def test_an_operators_env_file_limits_a_plan_until_an_administrator_gives_it_again(
    manager, repository, project
):
    agent = service(cap_add=["SYS_ADMIN"], env_file="agent.env")
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": agent}})})
    files = (SourceFile(name="agent.env", data=b"A=ann\n"),)
    connect_as(manager, operator(manager), GitSettings(url=repository.url), env_files=files)
    plan = ("stack", "plan", "--git", repository.url, "--privileged", "shop")
    assert "env file agent.env" in manager(*plan, code=None).output
    (project / "agent.env").write_text("A=admin\n")
    assert "rights of" not in manager(*plan, "--env-file", "agent.env").output


async def test_the_web_ui_applies_the_same_limit(tmp_path):
    ann = InputAuthor(name="ann", grant=Grant(role="operator", stack="shop"), inputs=("variable DIRECTORY",))
    values = to_bytes(VariableValues(values={"DIRECTORY": "/other"}))
    async with web_client_over(tmp_path, StackVariables(id="shop", values=values, authors=(ann,))) as ui:
        body = {"stack": "shop", "files": {"compose.yml": json.dumps({"services": {"agent": AGENT}})}}
        assert "rights of ann" in str(await ui("POST", "/api/compose/deploy", body, status=403))


TAGGED = {
    "web": service(environment={"TAG": "${TAG:-0}"}),
    "agent": {**AGENT, "image": "app", "cap_add": ["NET_ADMIN"]},
}


def move_tag(manager) -> None:
    manager.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 2.0}


def test_an_unchanged_privileged_service_blocks_a_deploy_only_if_its_digest_would_change(manager, project):
    ann = operator(manager)
    write(project, TAGGED)
    deploy(manager)
    agent = specs(manager)["shop_agent"]
    assert agent.task.container.image == pinned(1)
    change(manager, ann, TAG="1")
    deploy(manager)
    assert specs(manager)["shop_web"].task.container.env == ("TAG=1",)

    move_tag(manager)
    change(manager, ann, TAG="2")
    command = ("stack", "deploy", "-c", "compose.yml", "shop", "--resolve-image")
    for resolve in ("always", "never"):
        assert "service shop_agent needs more access" in manager(*command, resolve, code=1).stderr
    manager(*command, "changed")
    assert specs(manager)["shop_web"].task.container.env == ("TAG=2",)
    assert specs(manager)["shop_agent"] == agent


@pytest.mark.needs("git")
def test_an_operator_deploys_from_git_beside_an_unchanged_privileged_service(manager, repository):
    ann = operator(manager)
    repository.push("First", {"compose.yml": json.dumps({"services": TAGGED})})

    def deploy_as_ann(tag: str) -> str:
        change(manager, ann, TAG=tag)
        call(manager, manager.control.change_git(ChangeGitRequest(stack="shop", action="deploy"), ann))
        eventually(lambda: not source(manager).requested)
        return source(manager).failure

    with part(manager, manager.parts.follower.run):
        connect(manager, repository, "--privileged")
        assert not deploy_as_ann("1")
        move_tag(manager)
        assert "service shop_agent needs more access" in deploy_as_ann("2")
    assert specs(manager)["shop_web"].task.container.env == ("TAG=1",)
    assert specs(manager)["shop_agent"].task.container.image == pinned(1)


def test_an_unchanged_build_of_a_privileged_service_blocks_no_deploy(manager, project):
    def build(digit: str) -> None:
        digests = {"app:latest": f"sha256:{digit * 64}"}
        manager.played.answers["image.build"] = {"id": "sha256:1", "digests": digests}

    mount = {"type": "image", "source": "app", "target": "/tools"}
    (project / "Dockerfile").write_text("FROM scratch\n")
    write(project, {**TAGGED, "agent": {**TAGGED["agent"], "build": ".", "volumes": [mount]}})
    build("1")
    deploy(manager)
    agent = specs(manager)["shop_agent"]
    assert agent.task.container.mounts[0].source == pinned(1)
    change(manager, operator(manager), TAG="1")
    deploy(manager)
    build("2")
    assert "service shop_agent needs more access" in deploy(manager, code=1)
    assert specs(manager)["shop_agent"] == agent
