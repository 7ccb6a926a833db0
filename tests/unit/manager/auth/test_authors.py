"""A deploy has no more rights than the authors of the stored inputs that it uses."""

import json
from dataclasses import replace

import pytest

from manager.core.sealed import inputs_of
from manager.releases.git.builds import confined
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
from tests.unit.leader_parts import call, part
from tests.unit.manager.releases.git.git_stacks import connect, source
from tests.unit.stack_releases import history, pinned, service, specs, write
from tests.unit.timing import eventually
from tests.unit.web_client import web_client_over

ROOT = Peer("admin")
AGENT = service(volumes=["${DIRECTORY:-/default}:/host:ro"])


def operator(git_manager, name: str = "ann") -> Peer:
    request = SaveUserRequest(name=name, grants=(Grant(role="operator", stack="shop"),), create=True)
    return Peer("user", call(git_manager, git_manager.control.save_user(request, ROOT)).id)


def change(git_manager, peer: Peer, *unset: str, **values: str) -> None:
    request = ChangeVariablesRequest(stack="shop", values=values, unset=unset)
    call(git_manager, git_manager.control.change_variables(request, peer))


def connect_as(git_manager, peer: Peer, settings: GitSettings, **inputs) -> None:
    request = ConnectGitRequest(stack="shop", settings=settings, inputs=GitInputs(**inputs))
    call(git_manager, git_manager.control.connect_git(request, peer))


def logins(git_manager) -> dict[str, str]:
    return dict(git_manager.objects(lambda view: inputs_of(view, git_manager.parts.factory, "shop")).logins)


def mounted(git_manager) -> str:
    return specs(git_manager)["shop_agent"].task.container.mounts[0].source


def deploy(git_manager, code: int = 0) -> str:
    return git_manager("stack", "deploy", "-c", "compose.yml", "shop", code=code).stderr


def request_git_deploy(git_manager, peer: Peer) -> str:
    """Wait for the requested deploy, and return its failure."""
    call(git_manager, git_manager.control.change_git(ChangeGitRequest(stack="shop", action="deploy"), peer))
    eventually(lambda: not source(git_manager).requested)
    return source(git_manager).failure


@pytest.mark.parametrize("agent", [AGENT, service(cap_add=["SYS_ADMIN"], env_file=".env")])
@pytest.mark.parametrize("remedy", [("set", "shop", "DIRECTORY=/other"), ("unset", "shop", "DIRECTORY")])
def test_an_operators_change_reaches_a_privileged_service_only_once_approved(
    git_manager, project, agent, remedy
):
    ann = operator(git_manager)
    write(project, {"agent": agent})
    (project / ".env").write_text("")
    git_manager("stack", "env", "set", "shop", "DIRECTORY=/meant")
    deploy(git_manager)
    before = specs(git_manager)
    if remedy[0] == "set":
        change(git_manager, ann, DIRECTORY="/other")
    else:
        change(git_manager, ann, "DIRECTORY")
    error = deploy(git_manager, code=5)
    assert "rights of ann" in error and f"pyswarm stack env {remedy[0]} shop DIRECTORY" in error
    assert specs(git_manager) == before
    git_manager("stack", "env", *remedy)
    deploy(git_manager)
    assert specs(git_manager) != before


def test_an_operators_variable_limits_only_the_deploys_that_use_it(git_manager, project, monkeypatch):
    ann = operator(git_manager)
    change(git_manager, ann, COLOR="red", GONE="1")
    change(git_manager, ann, "GONE")
    write(project, {"agent": AGENT})
    deploy(git_manager)
    write(project, {"agent": AGENT, "web": service(environment=["COLOR"])})
    deploy(git_manager)
    assert specs(git_manager)["shop_web"].task.container.env == ("COLOR=red",)

    change(git_manager, ann, DIRECTORY="/other")
    monkeypatch.setenv("DIRECTORY", "/mine")
    write(project, {"agent": AGENT})
    deploy(git_manager)
    assert mounted(git_manager) == "/mine"
    git_manager("stack", "rollback", "shop")
    assert mounted(git_manager) == "/default"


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
def test_other_uses_of_an_operators_variable_are_refused(git_manager, project, services, value):
    (project.parent / "private.env").write_text("KEY=sesame\n")
    change(git_manager, operator(git_manager), **value)
    write(project, services)
    error = deploy(git_manager, code=1 if "FILE" in value else 5)  # a path makes the project itself invalid
    assert "ann" in error and f"stack env set shop {next(iter(value))}=VALUE" in error
    assert not specs(git_manager)


def test_a_variable_without_an_author_counts_as_an_operators_if_there_is_one(git_manager, project):
    git_manager("stack", "env", "set", "shop", "DIRECTORY=/meant")
    git_manager._call(lambda tx: tx.put(replace(tx.view.get(StackVariables, "shop"), authors=())))
    write(project, {"agent": AGENT})
    deploy(git_manager)
    operator(git_manager)
    write(project, {"agent": {**AGENT, "image": pinned(2)}})
    assert "an unrecorded user" in deploy(git_manager, code=5)


@pytest.mark.needs("git")
def test_a_privileged_repository_has_only_the_rights_of_its_variables_authors(git_manager, repository):
    ann = operator(git_manager)
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": AGENT}})})

    with part(git_manager, git_manager.parts.follower.run):
        connect(git_manager, repository, "--privileged")
        change(git_manager, ann, DIRECTORY="/other")
        failure = request_git_deploy(git_manager, ann)
        assert "rights of ann, who set what it uses: variable DIRECTORY" in failure
        assert "--privileged" not in failure and mounted(git_manager) == "/default"
        git_manager("stack", "env", "set", "shop", "DIRECTORY=/other")
        assert not request_git_deploy(git_manager, ann)
    assert mounted(git_manager) == "/other"
    assert [revision.author == "ann" for revision in history(git_manager)] == [False, True]


@pytest.mark.needs("git")
def test_authors_outlast_the_connection_and_confine_its_builds(git_manager, repository, project):
    def build(**more) -> str:
        command = BuildImage(context="-", stack="shop", tags=("shop-web",), **more).command()
        return git_manager.objects(lambda view: confined(view, git_manager.parts.factory, command)).verb

    ann = operator(git_manager)
    repository.push("First", {"a": ""})
    connect_as(git_manager, ROOT, GitSettings(url=repository.url, privileged=True))
    assert build() == BuildImage.verb
    change(git_manager, ann, DIRECTORY="/other")
    assert build() == BuildInSandbox.verb
    with pytest.raises(PermissionDenied, match="variable DIRECTORY"):
        build(network="host")
    git_manager("stack", "git", "disconnect", "shop")
    write(project, {"agent": AGENT})
    assert "rights of ann" in deploy(git_manager, code=5)


@pytest.mark.needs("git")
async def test_replacing_the_git_secret_is_an_input(git_manager, repository):
    ann = operator(git_manager)
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": AGENT}})})
    token = SecretSpec(name="shop_token", labels={STACK_LABEL: "shop"}, data=b"token")
    async with Client.local(git_manager.run_dir / "pyswarm.sock") as client:
        await client.create(token)
        connect_as(git_manager, ROOT, GitSettings(url=repository.url, privileged=True, secret="shop_token"))
        await client.speaking_for(ann).remove("secret", "shop_token")
        await client.speaking_for(ann).create(token)
    with part(git_manager, git_manager.parts.follower.run):
        assert "ann, who set what it uses: git secret shop_token" in eventually(
            lambda: source(git_manager).failure
        )


@pytest.mark.needs("git")
@pytest.mark.parametrize("step", ["url", "path", "env file"])
def test_an_operator_keeps_only_their_own_logins_for_other_files(git_manager, repository, step):
    ann, settings = operator(git_manager), GitSettings(url=repository.url)
    repository.push("First", {"a": ""})
    connect_as(git_manager, ROOT, settings, logins={"admin.example": "a"})
    connect_as(git_manager, ann, settings, logins={"ann.example": "b"})
    assert logins(git_manager) == {"admin.example": "a", "ann.example": "b"}
    other = {"url": {"url": f"{repository.url}/"}, "path": {"path": "other"}}.get(step, {})
    files = (SourceFile(name="compose.override.yml"),) if step == "env file" else ()
    connect_as(git_manager, ann, replace(settings, **other), env_files=files)
    assert logins(git_manager) == {"ann.example": "b"}


@pytest.mark.needs("git")
def test_an_operators_variable_does_not_select_another_users_login(git_manager, repository):
    repository.push("First", {"compose.yml": json.dumps({"services": {"web": service(image="$IMAGE")}})})
    connect_as(git_manager, ROOT, GitSettings(url=repository.url), logins={"admin.example": "a"})
    change(git_manager, operator(git_manager), IMAGE=f"admin.example/{pinned(1)}")
    with part(git_manager, git_manager.parts.follower.run):
        assert "another user's login for admin.example" in eventually(lambda: source(git_manager).failure)


@pytest.mark.needs("git")
def test_privileged_does_not_keep_an_operators_settings(git_manager, repository):
    repository.push("First", {"a": ""})
    connect_as(git_manager, operator(git_manager), GitSettings(url=repository.url, follow=True, path="mine"))
    assert (
        "that ann chose (path)" in connect(git_manager, repository, "--privileged", "--detach", code=1).stderr
    )


@pytest.mark.needs("git")
def test_an_operators_env_file_limits_a_plan_until_an_administrator_gives_it_again(
    git_manager, repository, project
):
    agent = service(cap_add=["SYS_ADMIN"], env_file="agent.env")
    repository.push("First", {"compose.yml": json.dumps({"services": {"agent": agent}})})
    files = (SourceFile(name="agent.env", data=b"A=ann\n"),)
    connect_as(git_manager, operator(git_manager), GitSettings(url=repository.url), env_files=files)
    plan = ("stack", "plan", "--git", repository.url, "--privileged", "shop")
    assert "env file agent.env" in git_manager(*plan, code=None).output
    (project / "agent.env").write_text("A=admin\n")
    assert "rights of" not in git_manager(*plan, "--env-file", "agent.env").output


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


def move_tag(git_manager) -> None:
    git_manager.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 2.0}


def test_an_unchanged_privileged_service_blocks_a_deploy_only_if_its_digest_would_change(
    git_manager, project
):
    ann = operator(git_manager)
    write(project, TAGGED)
    deploy(git_manager)
    agent = specs(git_manager)["shop_agent"]
    assert agent.task.container.image == pinned(1)
    change(git_manager, ann, TAG="1")
    deploy(git_manager)
    assert specs(git_manager)["shop_web"].task.container.env == ("TAG=1",)

    move_tag(git_manager)
    change(git_manager, ann, TAG="2")
    command = ("stack", "deploy", "-c", "compose.yml", "shop", "--resolve-image")
    for resolve in ("always", "never"):
        assert "service shop_agent needs more access" in git_manager(*command, resolve, code=5).stderr
    git_manager(*command, "changed")
    assert specs(git_manager)["shop_web"].task.container.env == ("TAG=2",)
    assert specs(git_manager)["shop_agent"] == agent


@pytest.mark.needs("git")
def test_an_operator_deploys_from_git_beside_an_unchanged_privileged_service(git_manager, repository):
    ann = operator(git_manager)
    repository.push("First", {"compose.yml": json.dumps({"services": TAGGED})})

    def deploy_as_ann(tag: str) -> str:
        change(git_manager, ann, TAG=tag)
        return request_git_deploy(git_manager, ann)

    with part(git_manager, git_manager.parts.follower.run):
        connect(git_manager, repository, "--privileged")
        assert not deploy_as_ann("1")
        move_tag(git_manager)
        assert "service shop_agent needs more access" in deploy_as_ann("2")
    assert specs(git_manager)["shop_web"].task.container.env == ("TAG=1",)
    assert specs(git_manager)["shop_agent"].task.container.image == pinned(1)


def test_an_unchanged_build_of_a_privileged_service_blocks_no_deploy(git_manager, project):
    def build(digit: str) -> None:
        digests = {"app:latest": f"sha256:{digit * 64}"}
        git_manager.played.answers["image.build"] = {"id": "sha256:1", "digests": digests}

    mount = {"type": "image", "source": "app", "target": "/tools"}
    (project / "Dockerfile").write_text("FROM scratch\n")
    write(project, {**TAGGED, "agent": {**TAGGED["agent"], "build": ".", "volumes": [mount]}})
    build("1")
    deploy(git_manager)
    agent = specs(git_manager)["shop_agent"]
    assert agent.task.container.mounts[0].source == pinned(1)
    change(git_manager, operator(git_manager), TAG="1")
    deploy(git_manager)
    build("2")
    assert "service shop_agent needs more access" in deploy(git_manager, code=5)
    assert specs(git_manager)["shop_agent"] == agent
