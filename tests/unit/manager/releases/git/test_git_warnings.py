"""What a deploy from git tells people who are not attached to it."""

import json

import pytest

from manager.notifications import deploys
from pyswarm.api import ConnectGitRequest, PlanGitRequest, SaveUserRequest
from pyswarm.objects import Channel, GitSettings, GitSource, Grant
from pyswarm.transport.rpc import Peer
from tests.unit.leader_parts import call, part
from tests.unit.manager.releases.git.git_stacks import compose, connect, push_and_wait, source
from tests.unit.stack_releases import service, write

pytestmark = pytest.mark.needs("git")


@pytest.fixture
def swarm(git_manager):
    git_manager._call(lambda tx: tx.put(Channel(id="ops")))
    with part(git_manager, git_manager.parts.follower.run):
        yield git_manager


def last_outcome(swarm) -> str:
    return swarm.objects(
        lambda view: [deploys.write_notice(view, *due).body for due in deploys.unreported(view, 0)]
    )[-1]


def queued(swarm):
    return swarm.objects(lambda view: view.get(Channel, "ops")).outbox


def shown(swarm, *command: str) -> str:
    result = swarm(*command)
    return " ".join((result.stdout + result.stderr).split())


def test_new_warnings_and_images_are_sent_and_shown(swarm, repository):
    services = {"web": service(1), "billing": service(1)}
    repository.push("First", {"compose.yml": json.dumps({"services": services})})
    connect(swarm, repository)
    swarm("service", "scale", "shop_web=2")
    push_and_wait(swarm, repository, compose(2, environment=["KEY=${API_KEY}"]))
    for text in ("shop_billing", "API_KEY", "undoes that", "Image of shop_web: "):
        assert text in last_outcome(swarm)
        assert text in shown(swarm, "status", "shop")
        assert text in shown(swarm, "stack", "git", "ls")
    assert "shop_billing" in shown(swarm, "why", "shop")
    assert "shop_billing" in shown(swarm, "status")

    swarm("service", "scale", "shop_web=2")
    push_and_wait(swarm, repository, compose(3, environment=["KEY=${API_KEY}", "CRASH=1"]))
    failure = last_outcome(swarm)
    assert "rolled back" in failure and "undoes that" in failure and "Image of shop_web: " in failure
    assert "shop_billing" not in failure and "API_KEY" not in failure
    assert not queued(swarm)


def test_a_commits_failure_names_another_stacks_service_only_to_those_who_see_it(swarm, repository):
    swarm._call(lambda tx: tx.put(Channel(id="team", stacks=("shop",))))
    swarm("service", "create", "-d", "--name", "backup", "-p", "8080:80", service(1)["image"])
    repository.push("First", compose(1))
    connect(swarm, repository)
    push_and_wait(swarm, repository, compose(2, ports=["8080:80"]))
    (for_team,) = swarm.objects(lambda view: view.get(Channel, "team")).outbox
    assert "already published by service (hidden): publish another port" in for_team.body
    assert "already published by service backup: publish another port" in queued(swarm)[-1].body
    assert "published by service backup" in source(swarm).failure


def test_a_commit_that_changes_nothing_sends_its_warning_once(swarm, repository):
    repository.push("First", compose(1, environment=["KEY="]))
    connect(swarm, repository)
    text = compose(1, environment=["KEY=${API_KEY}"])["compose.yml"]
    warned = push_and_wait(swarm, repository, {"compose.yml": text})
    broken = push_and_wait(swarm, repository, {"compose.yml": "["})
    fixed = push_and_wait(swarm, repository, {"compose.yml": f"# moves each line\n{text}"})
    assert [notice.title for notice in queued(swarm)] == [
        f"shop: commit {warned[:7]} has new warnings",
        f"shop: commit {broken[:7]} cannot be deployed",
        f"shop: commit {fixed[:7]} is deployed",
    ]
    assert "API_KEY" in queued(swarm)[0].body


def test_no_message_has_a_stored_value(swarm, repository):
    swarm("stack", "env", "set", "shop", "TOKEN=correct-horse")
    repository.push("First", compose(1, volumes=["./:/cache:${TOKEN}"]))
    connect(swarm, repository)
    push_and_wait(swarm, repository, compose(1, init="${TOKEN}"))
    for body in (last_outcome(swarm), queued(swarm)[-1].body):
        assert "${TOKEN}" in body and "correct-horse" not in body


def test_a_pause_after_a_rollback_is_shown(git_manager, project):
    swarm = git_manager
    for version in (1, 2):
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "shop")
    swarm._call(lambda tx: tx.put(GitSource(id="shop", settings=GitSettings(follow=True))))
    swarm("stack", "rollback", "shop")
    for command in (["status"], ["status", "shop"], ["why", "shop"], ["stack", "git", "ls"]):
        assert "`pyswarm stack git resume shop`" in shown(swarm, *command)
    swarm("stack", "git", "resume", "shop")
    assert "paused" not in shown(swarm, "status")


def test_a_new_url_keeps_the_webhooks_secret(swarm, repository):
    repository.push("First", compose(1))
    connect(swarm, repository, "--detach")
    key = source(swarm).webhook_key
    swarm("stack", "deploy", "--git", f"{repository.url}/", "--follow", "--detach", "shop")
    assert source(swarm).webhook_key == key


def test_connecting_keeps_the_password_that_it_replaces(git_manager, repository, tmp_path):
    git_manager("stack", "env", "set", "shop", "DB_PASSWORD=old")
    (tmp_path / "new.env").write_text("DB_PASSWORD=new\n")
    repository.push("First", compose(1))
    flags = ("--detach", "--env-file", str(tmp_path / "new.env"))
    connect(git_manager, repository, *flags)
    git_manager("stack", "env", "unset", "shop", "DB_PASSWORD")
    listed = git_manager("stack", "env", "ls", "shop", "--replaced", "--reveal", "--format", "{{.Value}}")
    assert listed.stdout.split() == ["new", "old"]


def test_a_plan_has_values_only_when_asked(swarm, repository):
    repository.push("First", compose(1, environment=["KEY=old"]))
    connect(swarm, repository)
    plan = ("stack", "plan", "--git", repository.url, "--ref", "next", "shop")
    repository.git("checkout", "-b", "next")
    repository.push("Second", compose(1, environment=["KEY=new"]))
    assert "change variable KEY\n" in swarm(*plan).stdout
    assert 'change variable KEY from "old" to "new"' in swarm(*plan, "--reveal").stdout


def test_a_plan_names_what_its_caller_may_see(swarm, repository):
    swarm("service", "create", "-d", "--name", "backup", "-p", "8080:80", service(1)["image"])
    repository.push("First", compose(1, ports=["8080:80"]))
    assert "by service backup" in swarm("stack", "plan", "--git", repository.url, "shop").stderr
    user = SaveUserRequest(name="ann", grants=(Grant(role="operator", stack="shop"),), create=True)
    ann = Peer("user", call(swarm, swarm.control.save_user(user, Peer("admin"))).id)
    connection = ConnectGitRequest(stack="shop", settings=GitSettings(url=repository.url))
    plan = repr(call(swarm, swarm.control.plan_git(PlanGitRequest(connection=connection), ann)))
    assert "by service (hidden)" in plan and "service backup" not in plan
