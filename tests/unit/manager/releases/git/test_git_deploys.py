"""Deploys from git, with the real git program, a git server on loopback, and the real child process."""

import hmac
import json
import os
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp.test_utils import TestClient, TestServer

from compose import deployment
from compose.errors import ComposeErrors
from compose.load import load_project
from deployer.binds.content import DiskReader
from deployer.binds.declared import binds_of
from deployer.checkout import Checkout
from manager.releases import retries
from manager.releases.auto_update import ImageUpdater
from manager.releases.git import follower, remote
from pyswarm.api import (
    ChangeGitRequest,
    ConnectGitRequest,
    DeployRequest,
    Empty,
    GitWebhookKeyRequest,
    GitWebhookRequest,
    PlanGitRequest,
    Release,
    RemoveUserRequest,
    SaveUserRequest,
)
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import Channel, GitSettings, GitSource, Grant, Secret
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.stacks.git import check_settings
from pyswarm.transport.rpc import Peer
from tests import sops_files
from tests.suites import parameters
from tests.unit.leader_parts import call, part
from tests.unit.manager.releases.git.git_stacks import compose, connect, source
from tests.unit.stack_releases import fail_pulls, history, pinned, report_database, service, specs
from tests.unit.timing import eventually
from web.app import application
from web.auth.password_auth import PasswordAuth
from web.routes import git_webhook

pytestmark = pytest.mark.needs("git")

ROOT = Peer("admin")
ROLLBACKS = ["stack rollback shop", "service rollback shop_web"]
NOT_LIVE = ["paused", "broken", "rolled back"]


@pytest.fixture
def swarm(git_manager):
    with part(git_manager, git_manager.parts.follower.run):
        yield git_manager


def image(git_manager) -> str:
    return specs(git_manager)["shop_web"].task.container.image


def announce(git_manager) -> None:
    git_manager.objects(lambda view: git_manager.parts.follower.check_soon("shop"))


def wait_for_commit(git_manager, commit: str) -> GitSource:
    eventually(lambda: source(git_manager).commit == commit)
    eventually(lambda: all(each.finished_at for each in history(git_manager)))
    return source(git_manager)


def deploy_commit(git_manager, repository, message: str, files: dict[str, str]) -> GitSource:
    """Push a commit, announce it, and wait until its deploy has ended."""
    commit = repository.push(message, files)
    announce(git_manager)
    return wait_for_commit(git_manager, commit)


def checked_again(git_manager, repository) -> None:
    """Wait until one whole check has run. The second begins only after the first has ended."""
    for _ in range(3):
        before = repository.requests
        announce(git_manager)
        eventually(lambda before=before: repository.requests >= before + 2)


def test_good_commits_go_live_and_bad_ones_leave_the_stack_running(swarm, repository):
    first = repository.push("First", compose(1))
    assert f"Commit {first[:7]} is live as revision 1" in connect(swarm, repository, "--poll", "1s").stdout

    broken = wait_for_commit(swarm, repository.push("Typo", {"compose.yml": "services:\n  web: [\n"}))
    assert broken.failure.startswith("compose.yml:") and not broken.revision
    assert "compose.yml:" in swarm("stack", "git", "ls").stdout
    assert f"Commit {broken.commit[:7]}" in swarm("why", "shop", code=1).stdout

    crash = repository.push("Crash", compose(2, environment=["CRASH=1"]))
    wait_for_commit(swarm, crash)
    status = swarm("stack", "git", "ls", "--format", "{{.Live}} {{.Commit}} {{.Outcome}}: {{.Error}}").stdout
    assert status.startswith(f"{first[:7]} {crash[:7]} rolled back: shop_web exited")
    assert image(swarm) == pinned(1)

    good = repository.push("Fix", compose(3))
    assert not wait_for_commit(swarm, good).failure
    checked_again(swarm, repository)
    assert image(swarm) == pinned(3)
    assert [(r.trigger, r.commit, r.message, r.state) for r in history(swarm)] == [
        ("git", first, "First", "succeeded"),
        ("git", crash, "Crash", "failed"),
        ("rollback", first, "", "succeeded"),
        ("git", good, "Fix", "succeeded"),
    ]
    listed = swarm(
        "stack", "history", "--format", "{{.Revision}} {{.State}} {{.Description}}: {{.Error}}", "shop"
    )
    assert listed.stdout.splitlines()[3].startswith("- failed Typo: compose.yml:")
    assert swarm("stack", "history", "-q", "shop").stdout.split() == ["4", "3", "2", "1"]


@pytest.fixture
def moved_tag(swarm, repository):
    """Follow a repository without polling, and then move its service's tag to version 2."""
    repository.push("First", compose(1, image="app"))
    connect(swarm, repository, "--poll", "0s")
    swarm.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 1.0}


def edit_readme(swarm, repository, text: str) -> None:
    deploy_commit(swarm, repository, text, {"README": text})


def test_a_commit_keeps_a_databases_image_and_names_the_command_that_updates_it(moved_tag, swarm, repository):
    report_database(swarm, "shop_web")
    edit_readme(swarm, repository, "Typo")
    assert image(swarm) == pinned(1)
    eventually(lambda: any("`pyswarm stack git deploy shop`" in text for text in source(swarm).warnings))
    assert "Image of shop_web" in swarm("stack", "git", "deploy", "shop").stderr
    assert image(swarm) == pinned(2)


@pytest.mark.extended
def test_a_variable_or_a_commit_that_is_not_live_keeps_a_databases_image(moved_tag, swarm, repository):
    report_database(swarm, "shop_web")
    assert "holds a database" in swarm("stack", "env", "set", "--deploy", "shop", "A=b").stderr
    swarm("stack", "env", "set", "shop", "A=c")
    swarm("stack", "git", "deploy", "shop")
    repository.push("Typo", {"README": "Typo"})
    swarm("stack", "git", "deploy", "shop")
    assert image(swarm) == pinned(1)


@pytest.mark.extended
def test_a_database_without_tasks_keeps_its_image_under_a_new_name(swarm, repository):
    def push(name: str) -> str:
        services = {name: service(image="app", volumes=["data:/db"])}
        return repository.push(
            name, {"compose.yml": json.dumps({"services": services, "volumes": {"data": {}}})}
        )

    push("db")
    connect(swarm, repository, "--poll", "0s", "--prune")
    report_database(swarm, "shop_db")
    swarm("service", "scale", "shop_db=0")
    swarm.wait_for(lambda view: not list(view.tasks()) or None)
    swarm.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 1.0}
    commit = push("web")
    announce(swarm)
    wait_for_commit(swarm, commit)
    assert image(swarm) == pinned(1)


def set_mode(swarm, repository, mode: str) -> None:
    deploy_commit(swarm, repository, mode, compose(1, image="app", environment={"MODE": mode}))


@pytest.mark.extended
def test_a_digest_that_failed_with_new_settings_is_retried_when_they_change(
    moved_tag, swarm, repository, monkeypatch
):
    failing = fail_pulls(monkeypatch, pinned(2), outage=False)
    set_mode(swarm, repository, "wrong")
    failing.clear()
    edit_readme(swarm, repository, "Unrelated")
    assert image(swarm) == pinned(1)
    set_mode(swarm, repository, "right")
    assert image(swarm) == pinned(2)


@pytest.mark.extended
def test_a_commit_that_adds_a_variable_tries_the_failed_digest_once_more(
    moved_tag, swarm, repository, monkeypatch
):
    failing = fail_pulls(monkeypatch, pinned(2), outage=False)
    edit_readme(swarm, repository, "One")
    set_mode(swarm, repository, "wrong")
    edit_readme(swarm, repository, "Two")
    assert [revision.message for revision in history(swarm) if revision.state == "failed"] == ["One", "wrong"]
    failing.clear()
    set_mode(swarm, repository, "right")
    assert image(swarm) == pinned(2)


@pytest.mark.extended
def test_a_commit_that_adds_a_variable_tries_a_failed_image_update(swarm, repository, monkeypatch):
    follows_tag = {"image": "app", "x-pyswarm": {"auto_update": {"every": "1h"}}}
    repository.push("First", compose(1, **follows_tag))
    connect(swarm, repository, "--poll", "0s")
    swarm.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 1.0}
    failing = fail_pulls(monkeypatch, pinned(2), outage=False)
    parts = swarm.parts
    call(swarm, ImageUpdater(parts.controller, parts.factory, parts.clock, parts.images)._round())
    eventually(
        lambda: [revision.state for revision in history(swarm)] == ["succeeded", "failed", "succeeded"]
    )
    failing.clear()
    edit_readme(swarm, repository, "Unrelated")
    assert image(swarm) == pinned(1)
    deploy_commit(swarm, repository, "Fix", compose(1, environment={"MODE": "right"}, **follows_tag))
    assert image(swarm) == pinned(2)


@pytest.mark.extended
def test_a_commit_that_edits_a_config_tries_the_failed_digest(moved_tag, swarm, repository, monkeypatch):
    def set_config(text: str) -> None:
        services = {"web": service(image="app", configs=["site"])}
        file = {"services": services, "configs": {"site": {"content": text}}}
        deploy_commit(swarm, repository, text, {"compose.yml": json.dumps(file)})

    failing = fail_pulls(monkeypatch, pinned(2), outage=False)
    set_config("wrong")
    failing.clear()
    edit_readme(swarm, repository, "Unrelated")
    assert image(swarm) == pinned(1)
    set_config("right")
    assert image(swarm) == pinned(2)


def test_a_digest_that_failed_does_not_fail_the_next_commit(moved_tag, swarm, repository, monkeypatch):
    fail_pulls(monkeypatch, pinned(2), outage=False)
    edit_readme(swarm, repository, "One")
    edit_readme(swarm, repository, "Two")
    assert [revision.message for revision in history(swarm) if revision.state == "failed"] == ["One"]


@pytest.mark.parametrize("rollback", parameters(ROLLBACKS, extended=ROLLBACKS[1:]))
def test_a_commit_or_a_variable_skips_a_rolled_back_digest(moved_tag, swarm, repository, rollback):
    edit_readme(swarm, repository, "One")
    swarm(*rollback.split())
    swarm("stack", "git", "resume", "shop")
    edit_readme(swarm, repository, "Two")
    swarm("stack", "env", "set", "--deploy", "shop", "A=b")
    assert image(swarm) == pinned(1)


def fail_next_lookup(swarm, monkeypatch) -> None:
    errors = [Unavailable("the registry answered 503")]

    async def resolve(*_, **__):
        return errors.pop() if errors else {"pinned": pinned(2)}

    monkeypatch.setattr(swarm.parts.images, "_resolve", resolve)


@pytest.mark.extended
def test_an_unchanged_tag_is_looked_up_again_after_an_outage(moved_tag, swarm, repository, monkeypatch):
    fail_next_lookup(swarm, monkeypatch)
    monkeypatch.setattr(retries, "MISSING_IMAGE_DELAYS", (0.01,))
    edit_readme(swarm, repository, "One")
    eventually(lambda: image(swarm) == pinned(2))


@pytest.mark.extended
def test_an_outage_fails_a_requested_deploy_but_not_new_variables(moved_tag, swarm):
    swarm.played.answers["image.resolve"] = Unavailable("the registry answered 429")
    swarm("stack", "env", "set", "--deploy", "shop", "A=b")
    assert "answered 429" in swarm("stack", "git", "deploy", "shop", code=1).stderr


def test_a_tag_that_the_registry_lacks_does_not_repeat_the_deploy(moved_tag, swarm, repository, monkeypatch):
    async def resolve(*_, **__):
        return NotFound("no such tag")

    monkeypatch.setattr(swarm.parts.images, "_resolve", resolve)
    edit_readme(swarm, repository, "One")
    assert source(swarm).missed_lookups == 0


def test_a_commit_outlasts_outages_of_its_lookup_and_its_pull(moved_tag, swarm, repository, monkeypatch):
    fail_next_lookup(swarm, monkeypatch)
    monkeypatch.setattr("manager.images.lookup.MAX_FALLBACK_NODES", 0)
    monkeypatch.setattr(retries, "DELAYS", (0.5,))
    unreachable = fail_pulls(monkeypatch, pinned(2))
    repository.push("New tag", compose(1, image="app:2"))
    announce(swarm)
    eventually(lambda: any(revision.state == "failed" for revision in history(swarm)))
    unreachable.clear()
    eventually(lambda: (history(swarm)[-1].message, history(swarm)[-1].state) == ("New tag", "succeeded"))
    assert image(swarm) == pinned(2) and not source(swarm).broken


def test_a_request_during_a_build_deploys_the_latest_commit(endless_builds, swarm, repository):
    repository.push("Slow", {**compose(1, image="app", build="."), "Dockerfile": "FROM scratch\n"})
    connect(swarm, repository, "-d", "--poll", "0s")
    eventually(lambda: endless_builds)
    latest = repository.push("Latest", compose(2))
    swarm("stack", "git", "deploy", "-d", "shop")
    eventually(lambda: not endless_builds)
    wait_for_commit(swarm, latest)
    assert image(swarm) == pinned(2) and not source(swarm).broken


def test_a_cancelled_build_stops_and_keeps_its_log(endless_builds, swarm, repository):
    commit = repository.push("Slow", {**compose(1, image="app", build="."), "Dockerfile": "FROM scratch\n"})
    connect(swarm, repository, "-d")
    eventually(lambda: endless_builds and "doing image.build" in swarm("stack", "deploy-log", "shop").stdout)
    swarm("stack", "cancel", "shop")
    eventually(lambda: not endless_builds)
    checked_again(swarm, repository)
    assert "doing image.build" in swarm("stack", "deploy-log", "--commit", commit[:7], "shop").stdout
    entry = swarm("stack", "history", "--format", "{{.Author}}: {{.Error}}", "shop").stdout
    assert entry.startswith("Ann") and "it was cancelled" in entry
    assert not call(swarm, swarm.control.git_sources(Empty(), ROOT)).sources[0].broken[0].log


def test_the_timeout_ends_a_commits_hung_migration(swarm, repository):
    commit = repository.push("Hang", compose(1, **{"x-pyswarm": {"pre_deploy": ["HANG"]}}))
    connect(swarm, repository, "-d", "--timeout", "100ms")
    wait_for_commit(swarm, commit)
    assert history(swarm)[0].reason.find("not_converged")


def test_a_rollback_pauses_following_and_resuming_does_not_repeat_the_commit(swarm, repository):
    repository.push("First", compose(1))
    connect(swarm, repository, "--poll", "0s")
    deploy_commit(swarm, repository, "Second", compose(2))

    assert "pyswarm stack git resume shop" in swarm("stack", "rollback", "shop").stderr
    assert swarm("stack", "git", "ls", "--format", "{{.State}}").stdout == "paused\n"
    swarm("stack", "git", "resume", "shop")
    checked_again(swarm, repository)
    assert image(swarm) == pinned(1)

    swarm("stack", "git", "deploy", "shop")
    assert image(swarm) == pinned(2)
    swarm("stack", "rm", "-d", "shop")
    assert source(swarm) is None


def test_a_new_leader_finishes_an_attempt_and_the_old_one_is_refused(git_manager, repository):
    commit = repository.push("First", compose(1))
    connect(git_manager, repository, "-d")
    with part(git_manager, git_manager.parts.follower.run):
        old = eventually(lambda: source(git_manager).attempt)
    control, parts = git_manager.control, git_manager.parts
    new = follower.GitFollower(parts.controller, parts.factory, SystemClock(), parts.follower._workspace)
    with part(git_manager, new.run):
        wait_for_commit(git_manager, commit)
    late = DeployRequest(
        stack="shop", services=(specs(git_manager)["shop_web"],), release=Release(git_attempt=old)
    )
    with pytest.raises(Conflict, match="cancelled"):
        call(git_manager, control.deploy(late, ROOT))
    assert [each.commit for each in history(git_manager)] == [commit]


def test_path_tag_variables_and_credentials(swarm, repository, project):
    repository.login = "ann:p@ss/w:rd"
    repository.push("First", {"deploy/prod.yml": compose(1, environment=["KEY=${KEY}"])["compose.yml"]})
    repository.git("tag", "-a", "-m", "Release", "v1")
    repository.push("Later", {"deploy/prod.yml": "broken: ["})
    (project / "prod.env").write_text("KEY=from-outside\n")
    options = ("--ref", "v1", "--path", "deploy", "-c", "prod.yml", "--env-file", "prod.env")

    assert "--git-secret" in connect(swarm, repository, *options, code=1).stderr
    assert source(swarm) is None
    swarm("secret", "create", "token", "-", input=f"\ufeff{repository.login}\r\n")
    assert (
        "no branch or tag v2"
        in connect(swarm, repository, "--git-secret", "token", "--ref", "v2", code=1).stderr
    )
    connect(swarm, repository, *options, "--git-secret", "token")
    assert specs(swarm)["shop_web"].task.container.env == ("KEY=from-outside",)
    listed = call(swarm, swarm.control.git_sources(Empty(), ROOT)).sources[0]
    assert (listed.inputs, listed.webhook_key) == (b"", b"")


def test_a_broken_commit_is_reported_once_and_deploys_resume_after_a_server_outage(swarm, repository):
    repository.push("First", compose(1))
    connect(swarm, repository, "--poll", "1s")
    swarm._call(lambda tx: tx.put(Channel(id="ops")))
    typo = wait_for_commit(swarm, repository.push("Typo", {"compose.yml": "services: ["})).commit
    repository.down = True
    commit = repository.push("Second", compose(2))
    assert "503" in eventually(lambda: source(swarm).trouble)
    repository.down = False
    assert not wait_for_commit(swarm, commit).trouble
    queued = swarm.objects(lambda view: view.get(Channel, "ops")).outbox
    assert [each.title for each in queued] == [f"shop: commit {typo[:7]} cannot be deployed"]


def test_access_to_nodes_needs_the_privileged_option(swarm, repository, tmp_path):
    repository.push("Bind", compose(1, volumes=[f"{tmp_path}/data:/data"]))
    assert "--privileged" in connect(swarm, repository, code=1).stderr
    assert not specs(swarm)
    connect(swarm, repository, "--privileged")
    assert image(swarm) == pinned(1)


def test_a_repository_has_only_its_users_permissions(swarm, repository):
    def person(name: str, role: str, stack: str) -> Peer:
        request = SaveUserRequest(name=name, grants=(Grant(role=role, stack=stack),), create=True)
        return Peer("user", call(swarm, swarm.control.save_user(request, ROOT)).id)

    def connect_as(peer: Peer, **more) -> None:
        settings = GitSettings(url=repository.url, follow=True, **more)
        call(swarm, swarm.control.connect_git(ConnectGitRequest(stack="shop", settings=settings), peer))

    ann, bob = person("ann", "operator", "shop"), person("bob", "operator", "blog")
    swarm("secret", "create", "foreign", "-", input="token")
    files = {"services": {"web": service(1, secrets=["foreign"])}, "secrets": {"foreign": {"external": True}}}
    commit = repository.push("Foreign", {"compose.yml": json.dumps(files)})
    with pytest.raises(PermissionDenied):
        connect_as(bob)
    with pytest.raises(PermissionDenied, match="admin role"):
        connect_as(ann, privileged=True)
    with pytest.raises(NotFound, match="no secret foreign"):
        connect_as(ann, secret="foreign")
    connect_as(ann)
    assert "may not use secret foreign" in wait_for_commit(swarm, commit).failure

    assert not call(swarm, swarm.control.git_sources(Empty(), bob)).sources
    with pytest.raises(PermissionDenied):
        call(swarm, swarm.control.git_webhook_key(GitWebhookKeyRequest(stack="shop"), bob))
    with pytest.raises(PermissionDenied):
        call(swarm, swarm.control.change_git(ChangeGitRequest(stack="shop"), bob))

    call(swarm, swarm.control.remove_user(RemoveUserRequest(name="ann"), ROOT))
    repository.push("Good", compose(1))
    announce(swarm)
    assert "may no longer deploy" in eventually(lambda: source(swarm).trouble)
    assert not specs(swarm)


def test_prune_keeps_the_secret_with_the_repositorys_credentials(swarm, repository):
    repository.push("First", compose(1))
    swarm("secret", "create", "-l", "com.docker.stack.namespace=shop", "shop_token", "-", input="token")
    connect(swarm, repository, "--prune", "--git-secret", "shop_token")
    assert swarm.objects(lambda view: view.by_name(Secret, "shop_token")) is not None


def test_a_build_names_its_stack(swarm, repository):
    swarm.played.answers["image.build"] = Invalid("no such file: lib/setup.py")
    repository.push("Build", {"compose.yml": "services: {web: {build: .}}", "Dockerfile": "FROM scratch\n"})
    connect(swarm, repository, code=1)
    assert [each["stack"] for verb, each in swarm.played.asked if verb == "image.build"] == ["shop"]


def test_a_commit_fails_once_it_mounts_an_lfs_pointer(swarm, repository):
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 5\n"
    files = {"site/.gitattributes": "*.png filter=lfs\n", "site/logo.png": pointer, "site/plain.png": "image"}
    repository.push("Logo", {**compose(1), **files})
    assert "LFS" not in connect(swarm, repository, "--poll", "0s").stderr
    repository.push("Mount", compose(1, volumes=["./site:/site:ro"]))
    refusal = swarm("stack", "git", "deploy", "shop", code=1).stderr
    assert "pointer in place of site/logo.png: a deploy from git does not fetch" in refusal


def test_a_commit_past_the_size_limit_is_refused(swarm, repository, monkeypatch):
    monkeypatch.setattr(remote, "MAX_FILES", 2)
    repository.push("Large", {**compose(1), "a": "", "b": ""})
    assert "more than 2 files" in connect(swarm, repository, code=1).stderr


async def test_only_a_signed_webhook_starts_a_check(git_manager, monkeypatch):
    checked: list[str] = []
    monkeypatch.setattr(git_manager.parts.follower, "check_soon", checked.append)
    git_manager._call(lambda tx: tx.put(GitSource(id="shop", webhook_key=b"key")))
    signature = "sha256=" + hmac.new(b"key", b"{}", "sha256").hexdigest()
    async with Client.local(git_manager.run_dir / "pyswarm.sock") as client:
        app = application(PasswordAuth(client, SystemClock()), SystemClock())
        git_webhook.add_route(app, client)
        async with TestClient(TestServer(app)) as http:

            async def status(headers, body=b"{}", stack="shop") -> int:
                return (await http.post(f"/hooks/git/{stack}", data=body, headers=headers)).status

            assert await status({}) == await status({"X-Gitlab-Token": "other"}) == 403
            assert await status({"X-Hub-Signature-256": signature}, b"{ }") == 403
            assert await status({"X-Hub-Signature-256": signature}, stack="blog") == 403
            assert not checked
            assert (
                await status({"X-Hub-Signature-256": signature})
                == await status({"X-Gitlab-Token": "key"})
                == 202
            )
            payload = '{"message": "a=b + 100% café_"}\n'
            gitea = {
                "X-Hub-Signature-256": "sha256=" + hmac.new(b"key", payload.encode(), "sha256").hexdigest()
            }
            assert await status(gitea, {"payload": "{}"}) == 403
            assert await status(gitea, {"payload": payload}) == 202
    assert checked == ["shop", "shop", "shop"]


@pytest.mark.parametrize(
    "settings",
    [
        *(
            {"url": url}
            for url in ("", "/srv/repo", "file:///srv/repo", "ext::true", "--version", "ssh://-v/x")
        ),
        *({"url": url} for url in ("https://ann:token@git.test/x", "https://token@git.test/x", "http://[/")),
        {"url": "git@git.test:shop.git"},
        *({"ref": ref} for ref in ("--all", "a:b", "a b", "*", "+main", "a\nb")),
        *({"path": "../x"}, {"path": "/x"}, {"files": ("a/../../b",)}, {"poll": 0.1}, {"poll": float("nan")}),
    ],
)
def test_bad_settings_are_refused(settings):
    check_settings(GitSettings(url="https://git.test/shop.git"))
    check_settings(GitSettings(url="git@git.test:shop.git", secret="key", ref="release/1.0", path="a/b"))
    with pytest.raises(Invalid):
        check_settings(GitSettings(**{"url": "https://git.test/shop.git", **settings}))


@pytest.mark.parametrize(
    ("web", "link", "problem"),
    [
        ({"env_file": "../outside/file"}, "", "outside the repository"),
        ({"env_file": "link"}, "link", "outside the repository"),
        ({"extends": {"file": "link", "service": "x"}}, "link", "outside the repository"),
        ({"label_file": "link"}, "link", "outside the repository"),
        ({"secrets": ["linked"]}, "link", "outside the repository"),
        ({"configs": ["linked"]}, "link", "outside the repository"),
        ({"build": {"secrets": ["linked"]}}, "link", "outside the repository"),
        ({"volumes": ["./link:/www"]}, "link", "out of the repository"),
        ({"build": "../outside"}, "", "outside the repository"),
        ({"build": "."}, "Dockerfile", "outside the repository"),
        ({"build": "."}, ".dockerignore", "outside the repository"),
        ({"build": {"dockerfile": "../outside/file"}}, "", "outside the repository"),
        ({"build": {"additional_contexts": {"x": "../outside"}}}, "", "outside the repository"),
        ({"build": {"additional_contexts": {"x": "oci-layout:///srv/x"}}}, "", "neither in the repository"),
        ({"build": {"dockerfile": "outside/file"}}, "", "does not exist"),
        ({"build": {"ssh": ["default"]}}, "", "own keys"),
        ({"build": {"network": "host"}}, "", "--privileged"),
        ({"volumes": ["../outside:/www"]}, "", "out of the repository"),
    ],
)
def test_a_project_is_confined_to_its_checkout(tmp_path, web, link, problem):
    root, outside = tmp_path / "files", tmp_path / "outside"
    root.mkdir()
    outside.mkdir()
    (outside / "file").write_text("KEY=private\n")
    if link:
        os.symlink(outside / "file", root / link)  # noqa: PTH211
    top = {kind: {"linked": {"file": "link"}} for kind in ("secrets", "configs") if f"'{kind}'" in str(web)}
    (root / "compose.yml").write_text(json.dumps({"services": {"web": {"image": "app", **web}}, **top}))
    with pytest.raises((Invalid, ComposeErrors), match=problem):
        loaded = load_project([root / "compose.yml"], environ={}, disk=Checkout(root))
        stack = deployment.specs_of(loaded, "shop")
        Checkout(root).check(stack, privileged=False)
        for bind in binds_of(loaded, stack, {}):
            DiskReader(root, Checkout(root)).read(bind, may_be_data=True, without=(), deployed=False)


@pytest.mark.parametrize(
    "include",
    [
        "../outside/compose.yml",
        "link/compose.yml",
        {"path": "own.yml", "env_file": "link/compose.yml"},
        {"path": "own.yml", "project_directory": "link"},
    ],
)
def test_an_include_is_confined_to_its_checkout(tmp_path, include):
    root, outside = tmp_path / "files", tmp_path / "outside"
    root.mkdir()
    outside.mkdir()
    (outside / "compose.yml").write_text("services: {}\n")
    (root / "link").symlink_to(outside)
    (root / "own.yml").write_text("services: {web: {image: app, env_file: compose.yml}}")
    (root / "compose.yml").write_text(json.dumps({"include": [include]}))
    with pytest.raises(ComposeErrors, match="outside the repository"):
        deployment.specs_of(load_project([root / "compose.yml"], environ={}, disk=Checkout(root)), "shop")


def test_a_rehearsal_deploys_only_on_request_until_it_takes_over(swarm, repository):
    swarm.note(swarm.objects(lambda view: view.cluster), backup_series="original/x")
    repository.push("First", compose(1))
    assert "automatic git deploys" in connect(swarm, repository).stderr
    second = repository.push("Second", compose(2))
    assert not swarm.objects(follower._wanted)[1]
    hook = GitWebhookRequest(stack="shop", token=source(swarm).webhook_key.decode())
    with pytest.raises(Conflict, match="backup --take-over"):
        call(swarm, swarm.control.git_webhook(hook, ROOT))
    announce(swarm)
    swarm("backup", "--take-over")
    wait_for_commit(swarm, second)


def test_removing_the_last_service_pauses_following(swarm, repository):
    """Docker's client removes a stack one service at a time, and the next commit must not bring it back."""
    repository.push("First", compose(1))
    connect(swarm, repository)
    swarm("service", "rm", "shop_web")
    assert source(swarm).paused


def named_project(name: str, **more) -> dict[str, str]:
    return {"compose.yml": json.dumps({"name": name, "services": {"web": service(1, **more)}})}


def test_the_files_name_is_used_unless_another_project_has_it(swarm, repository):
    files = named_project("store")
    commit = repository.push("First", {**files, "other/compose.yml": files["compose.yml"]})
    deployed = swarm("stack", "deploy", "--git", repository.url)
    assert "revision 1 of store" in deployed.stdout
    assert f"Using compose.yml of commit {commit[:7]}" in deployed.stderr
    swarm("stack", "plan", "--git", repository.url, "--detailed-exitcode")
    refused = swarm("stack", "deploy", "--git", repository.url, "--path", "other", code=1)
    assert "stack store may belong to another project" in refused.stderr


def test_a_checkout_still_owns_its_stack_after_a_commit_that_changed_nothing(swarm, repository, monkeypatch):
    project = repository.directory / "shop"
    project.mkdir()
    (project / "compose.yml").write_text(compose(1)["compose.yml"])
    monkeypatch.chdir(project)
    swarm("deploy")
    repository.push("First")
    connect(swarm, repository, "--path", "shop")
    assert [revision.commit for revision in history(swarm)] == [""]
    swarm("stack", "git", "disconnect", "shop")
    (project / "compose.yml").write_text(compose(2)["compose.yml"])
    swarm("deploy")
    assert len(history(swarm)) == 2


def test_a_plan_changes_nothing_and_has_the_limits_of_a_deploy(swarm, repository):
    repository.push("First", {**compose(1, privileged=True, volumes=["./site.conf:/c:ro"]), "site.conf": "x"})
    planned = swarm("stack", "plan", "--git", repository.url, "--privileged", "--detailed-exitcode", code=3)
    assert "shop_web" in planned.stdout
    assert "./site.conf: " in planned.stderr and "refused" not in planned.stderr
    assert "add --privileged" in connect(swarm, repository, "--dry-run", code=1).stderr
    assert source(swarm) is None and not specs(swarm) and not history(swarm)


def test_an_operator_of_one_stack_can_read_a_projects_name_but_not_plan_another_stack(swarm, repository):
    repository.push("First", named_project("store"))
    user = SaveUserRequest(name="ann", grants=(Grant(role="operator", stack="store"),), create=True)
    ann = Peer("user", call(swarm, swarm.control.save_user(user, ROOT)).id)
    connection = ConnectGitRequest(stack="shop", settings=GitSettings(url=repository.url))
    request = PlanGitRequest(connection=connection)
    assert call(swarm, swarm.control.plan_git(replace(request, name_only=True), ann)).stack == "store"
    with pytest.raises(PermissionDenied):
        call(swarm, swarm.control.plan_git(request, ann))


def test_env_files_stand_in_for_those_that_are_not_committed(swarm, repository, tmp_path, monkeypatch):
    text = compose(1, env_file=[".env", "api/.env", "db.env", "kept.env"])["compose.yml"]
    repository.push("First", {"deploy/compose.yml": text, "deploy/kept.env": "D=committed"})
    assert "`--env-file api/.env`" in connect(swarm, repository, "--path", "deploy", code=1).stderr

    (tmp_path / "clone/deploy/api").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "clone")
    monkeypatch.setenv("WORD", "shell")
    local = {
        ".env": "\ufeffA=$WORD\r\n",
        "deploy/api/.env": "B='$2'",
        "db.env=prod": "C=3",
        "kept.env": "D=4",
    }
    for argument, content in local.items():
        Path(argument.rpartition("=")[2]).write_text(content)
    connect(swarm, repository, "--path", "deploy", *(f"--env-file={argument}" for argument in local))
    assert sorted(specs(swarm)["shop_web"].task.container.env) == ["A=shell", "B=$2", "C=3", "D=committed"]


def test_a_supplied_env_file_can_be_bound(swarm, repository):
    repository.push("First", compose(1, volumes=["./.env:/app/.env:ro"]))
    Path(".env").write_text("A=1\n")
    assert "./.env: shipped read-only (1 file" in connect(swarm, repository, "--env-file", ".env").output


@pytest.mark.extended
def test_changing_one_setting_or_variable_keeps_the_other_inputs(swarm, repository):
    def environment() -> list[str]:
        return sorted(specs(swarm)["shop_web"].task.container.env)

    text = compose(1, env_file=".env", environment=["EARLY=${EARLY:?}", "COPY=$KEY"])["compose.yml"]
    repository.push("First", {"deploy/compose.yml": text})
    repository.login, repository.url = "ann:token", repository.url.replace("://", "://ann@")
    swarm("secret", "create", "token", "-", input="token")
    Path(".env").write_text("KEY=old\nEXTRA=1\n")
    swarm("stack", "env", "set", "shop", "EARLY=1")
    connect(swarm, repository, "--env-file", ".env", "--path", "deploy", "--git-secret", "token")
    connect(swarm, repository, "--poll", "30s")
    assert environment() == ["COPY=old", "EARLY=1", "EXTRA=1", "KEY=old"]

    value = 'a$b \\" #\n\\'
    swarm("stack", "env", "unset", "shop", "EXTRA")
    swarm("stack", "env", "set", "shop", f"KEY={value}", "--deploy")
    assert environment() == [f"COPY={value}", "EARLY=1", f"KEY={value}"]
    assert "would blank KEY" in swarm("stack", "env", "unset", "shop", "KEY", "--deploy", code=1).stderr
    swarm("stack", "rm", "-d", "shop")
    assert swarm("stack", "env", "ls", "-q", "shop").stdout == "EARLY\n"


@pytest.mark.parametrize("newer", parameters(NOT_LIVE, extended=NOT_LIVE[1:]))
def test_a_variable_or_a_setting_is_deployed_with_the_running_commit(swarm, repository, newer):
    first = repository.push("First", compose(1, environment=["A=${A:-}"]))
    connect(swarm, repository)
    if newer == "paused":
        swarm("stack", "git", "pause", "shop")
        repository.push("Held back", compose(2))
    else:
        files = compose(2, environment=["B=${A:?}" if newer == "broken" else "CRASH=1"])
        deploy_commit(swarm, repository, "Bad", files)
    before, count = source(swarm), len(history(swarm))

    assert f"Commit {first[:7]} is live" in swarm("stack", "env", "set", "--deploy", "shop", "A=b").stdout
    settings = replace(before.settings, poll=99)
    call(
        swarm,
        swarm.control.connect_git(
            ConnectGitRequest(stack="shop", settings=settings, keeps_commit=True), ROOT
        ),
    )
    eventually(lambda: not source(swarm).requested)
    if newer != "paused":
        checked_again(swarm, repository)

    after, container = source(swarm), specs(swarm)["shop_web"].task.container
    assert (container.image, container.env) == (pinned(1), ("A=b",))
    assert {revision.commit for revision in history(swarm)[count:]} == {first}
    assert (after.commit, after.failure, after.paused) == (before.commit, before.failure, before.paused)


@pytest.mark.extended
def test_stored_variables_stand_in_for_a_dotenv_that_is_not_committed(swarm, repository):
    repository.push("First", compose(1, env_file=".env"))
    swarm("stack", "env", "set", "shop", "EARLY=1")
    connect(swarm, repository)
    swarm("stack", "env", "set", "shop", "LATE=2", "--deploy")
    assert sorted(specs(swarm)["shop_web"].task.container.env) == ["EARLY=1", "LATE=2"]


def test_a_commit_is_decrypted_with_the_stacks_key_which_outlives_the_connection(swarm, repository):
    key = swarm("stack", "key", "shop").stdout.strip()
    repository.push("First", compose(1, env_file=".env") | {".env": sops_files.encrypted_to(key, "app.env")})
    connect(swarm, repository)
    assert "PASSWORD=opensesame" in specs(swarm)["shop_web"].task.container.env
    swarm("stack", "git", "disconnect", "shop")
    assert swarm("stack", "key", "shop").stdout.strip() == key


def test_a_generated_value_outlasts_commits_blank_env_files_and_the_connection(swarm, repository, tmp_path):
    text = "x-pyswarm: {generate: [KEY]}\nservices: {web: {image: 'app:1', environment: ['KEY=${KEY:?}']}}\n"
    (tmp_path / "blank.env").write_text("KEY=\n")
    deployed = set()
    for number in range(2):
        repository.push("Change", {"compose.yml": f"{text}# {number}"})
        connect(swarm, repository, "--env-file", str(tmp_path / "blank.env"))
        deployed |= set(specs(swarm)["shop_web"].task.container.env)
    swarm("stack", "rm", "-d", "shop")
    value = swarm("stack", "env", "ls", "shop", "--reveal", "--format", "{{.Value}}").stdout.strip()
    assert len(value) == 32 and deployed == {f"KEY={value}"}


@pytest.mark.extended
def test_a_volumes_device_in_the_repository_is_a_relative_bind(swarm, repository):
    volume = "{driver: local, driver_opts: {type: none, o: bind, device: ./data}}"
    text = f"services: {{web: {{image: 'app:1', volumes: ['data:/x']}}}}\nvolumes: {{data: {volume}}}\n"
    repository.push("First", {"compose.yml": text})
    connect(swarm, repository)
    assert [mount.source for mount in specs(swarm)["shop_web"].task.container.mounts] == ["shop_bind-data"]


def test_only_the_first_commit_and_plans_show_a_lasting_note(swarm, repository):
    def commit(version):
        repository.push(
            "Next", {"compose.yml": json.dumps({"version": "3", "services": {"web": service(version)}})}
        )

    commit(1)
    assert connect(swarm, repository).stderr.count("is obsolete") == 1
    commit(2)
    assert "warning" not in swarm("stack", "git", "deploy", "shop").stderr
    assert source(swarm).warnings == ()
    assert swarm("stack", "plan", "--git", repository.url, "shop").stderr.count("is obsolete") == 1


def test_a_commit_that_adds_an_override_file_is_refused_unless_the_files_are_named(swarm, repository):
    repository.push("First", named_project("store"))
    swarm("stack", "deploy", "--git", repository.url)
    repository.push("Second", {"compose.override.yml": "services: {web: {environment: [DEBUG=1]}}"})
    warning = "stack store was deployed with file compose.yml (revision 1)"
    assert warning not in swarm("stack", "plan", "--git", repository.url, "-c", "compose.yml").stderr
    assert warning in swarm("stack", "deploy", "--git", repository.url, code=4).stderr
    swarm("stack", "deploy", "--git", repository.url, "--accept", "other-files-read")
    assert history(swarm, "store")[-1].accepted_risks == ("other-files-read",)


def test_git_deploys_outlive_revoked_credentials_and_stop_with_their_user(swarm, repository):
    swarm("user", "create", "ann", "--role", "operator=shop", "--password-stdin", input="a long password\n")
    ann = Peer("user", swarm.objects(lambda view: view.cluster.users[0].id))
    first = repository.push("First", compose(1))
    request = ConnectGitRequest(stack="shop", settings=GitSettings(url=repository.url, follow=True))
    call(swarm, swarm.control.connect_git(request, ann))
    wait_for_commit(swarm, first)

    for version in 2, 3:
        said = swarm("user", "update", "--revoke", "ann").stderr
        assert "ann connected are still deployed, to shop" in said
        with pytest.raises(PermissionDenied, match="contexts were revoked"):
            call(swarm, swarm.control.connect_git(request, ann))
        assert not deploy_commit(swarm, repository, "Next", compose(version)).failure
        assert image(swarm) == pinned(version)
        # A manager of 0.8.0 compares a certificate only with this field.
        (user,) = swarm.objects(lambda view: view.cluster.users)
        assert user.id != ann.node_id
        ann = Peer("user", user.id)

    said = swarm("user", "rm", "ann").stderr
    assert "stack shop is no longer deployed from git" in said
    assert "the webhook secret of shop" in said


def test_a_new_connection_asks_for_a_removed_stacks_variables(swarm, repository, tmp_path):
    repository.push("First", compose(1, environment=["KEPT", "RENEWED"]))
    swarm("stack", "env", "set", "shop", "KEPT=old", "RENEWED=old")
    connect(swarm, repository)
    swarm("stack", "rm", "shop")
    repository.push(
        "Another app", compose(3, image=pinned(3).replace("app", "other"), environment=["KEPT", "RENEWED"])
    )
    (env_file := tmp_path / "new.env").write_text("RENEWED=new")
    refusal = connect(swarm, repository, "--env-file", str(env_file), code=4).stderr
    assert "variables-inherited: this deploy would get KEPT," in refusal and not specs(swarm)
    connect(swarm, repository, "--env-file", str(env_file), "--accept", "variables-inherited")
    assert sorted(specs(swarm)["shop_web"].task.container.env) == ["KEPT=old", "RENEWED=new"]
    assert not deploy_commit(swarm, repository, "Next", compose(2, environment=["KEPT", "RENEWED"])).failure
