"""Previews of a followed repository's branches, with real git and the real child process."""

import json
from uuid import uuid4

import pytest

from pyswarm.objects import GitSource, StackPreviews
from tests import git_server
from tests.git_server import Repository, serving
from tests.unit.manager.releases.git.git_stacks import connect
from tests.unit.previews import cleaning, working
from tests.unit.stack_releases import pinned, service, specs
from tests.unit.timing import eventually

pytestmark = pytest.mark.needs("git")


def files(version: int, **settings) -> dict[str, str]:
    top = {"x-pyswarm": {"previews": {"domain": "try.test", **settings}}}
    return {"compose.yml": json.dumps({"services": {"web": service(version)}, **top})}


@pytest.fixture
def repository(tmp_path):
    with serving(tmp_path / "repository") as repository:
        yield repository


@pytest.fixture
def manager(git_manager):
    with working(git_manager, "git"), cleaning(git_manager):
        yield git_manager


def push(repository, branch: str, content: dict[str, str]) -> str:
    """Replace the branch with one commit. The served repository's HEAD must stay on main."""
    clone = Repository(repository.directory.with_name(uuid4().hex))
    commit = clone.push(f"change {branch}", content)
    clone.git("push", "-q", "--force", str(repository.directory), f"main:refs/heads/{branch}")
    return commit


def follow(manager, repository, **settings) -> None:
    repository.push("first", files(1, **settings))
    connect(manager, repository, "--poll", "1s", "--previews", "*")


def wait_for_previews(manager, *names: str) -> StackPreviews:
    def record(view):
        found = view.get(StackPreviews, "shop")
        sources = [view.get(GitSource, preview.stack) for preview in found.active]
        settled = all(source and not source.requested for source in sources)
        return found if settled and [preview.name for preview in found.active] == [*names] else None

    return manager.wait_for(record)


def wait_for_failure(manager, name: str) -> str:
    """Return the error of a preview's deploy, once its checkout is gone too."""
    wait_for_previews(manager, name)
    while "still being deployed" in (error := manager("stack", "deploy-log", f"shop--{name}").stderr):
        pass
    return error


def wait_for_polls(manager, repository) -> None:
    requests = repository.requests
    manager.wait_for(lambda view: repository.requests >= requests + 6 or None)


def test_a_branch_is_deployed_from_its_own_files_until_it_is_deleted(manager, repository):
    follow(manager, repository)
    push(repository, "feature/a", files(2, domain="evil.test"))
    (preview,) = wait_for_previews(manager, "feature/a").active
    assert preview.host == "feature-a-shop.try.test"
    assert specs(manager)["shop--feature-a_web"].task.container.image == pinned(2)
    assert specs(manager)["shop_web"].task.container.image == pinned(1)

    commit = push(repository, "feature/a", files(3))  # a force-push
    manager.wait_for(lambda view: view.get(GitSource, preview.stack).commit == commit or None)
    assert specs(manager)["shop--feature-a_web"].task.container.image == pinned(3)

    connect(manager, repository, "--poll", "1s", "--previews", "release/*")
    wait_for_polls(manager, repository)
    assert "shop--feature-a_web" in specs(manager)
    assert "follows its branch" in manager("stack", "git", "pause", preview.stack, code=1).stderr
    assert "--previews shop" in manager("stack", "key", preview.stack, code=1).stderr

    repository.down = True
    repository.git("branch", "-D", "feature/a")
    wait_for_polls(manager, repository)
    assert "shop--feature-a_web" in specs(manager)
    repository.down = False
    wait_for_previews(manager)
    assert list(specs(manager)) == ["shop_web"]
    assert "next push" in manager("stack", "git", "deploy", preview.stack, code=6).stderr


def test_branches_wait_at_the_limit_and_a_removed_preview_returns_only_with_a_push(manager, repository):
    follow(manager, repository, limit=1)
    manager("stack", "git", "pause", "shop")  # which pauses only production
    push(repository, "a", files(2))
    wait_for_previews(manager, "a")
    push(repository, "b", files(2))
    manager.wait_for(lambda view: view.get(StackPreviews, "shop").obstacle or None)
    assert "No preview of b: stack shop has reached its limit" in manager("status").stdout

    manager("preview", "rm", "-d", "shop", "a")
    wait_for_previews(manager, "b")
    repository.git("branch", "-D", "b")
    wait_for_previews(manager)
    wait_for_polls(manager, repository)
    assert not wait_for_previews(manager).obstacle
    push(repository, "a", files(3))
    wait_for_previews(manager, "a")

    push(repository, "b", files(3))
    manager.wait_for(lambda view: view.get(StackPreviews, "shop").obstacle or None)
    manager("stack", "git", "disconnect", "shop")
    assert "No preview of b" not in manager("status").stdout


def test_a_broken_branch_shows_its_error_and_leaves_its_stack_healthy(manager, repository):
    follow(manager, repository)
    push(repository, "a", {"compose.yml": "services: {web: {image: app, privileged: true}}"})
    wait_for_previews(manager, "a")
    status = json.loads(manager("status", "shop", "--format", "json").stdout)
    assert (status["level"], status["previews"][0]["state"]) == ("healthy", "deploy failed")
    assert "--privileged" not in status["previews"][0]["problems"][0]["cause"]
    assert "no access to its node (privileged)" in status["previews"][0]["problems"][0]["cause"]


def test_the_remedy_at_the_end_of_a_long_error_is_shown(manager, repository):
    follow(manager, repository)
    manager("stack", "env", "set", "shop", "KEY=live")
    web = service(environment=[f"V{number}=${{KEY:?{'very ' * 40}needed}}" for number in range(18)])
    push(repository, "a", {"compose.yml": json.dumps({"services": {"web": web}})})
    wait_for_failure(manager, "a")
    for command, code in (("status shop", 0), ("why shop--a", 1), ("stack deploy-log shop--a", 0)):
        assert "set --previews shop KEY=VALUE" in " ".join(
            manager(*command.split(), code=code).output.split()
        )


def test_the_advice_for_a_missing_env_file_works(manager, repository):
    follow(manager, repository)
    content = {"compose.yml": json.dumps({"services": {"web": service(env_file="mail.env")}})}
    push(repository, "a", content)
    advice, line = wait_for_failure(manager, "a"), "env_file: !override [preview.env]"
    assert line in advice and "--env-file" not in advice
    own = {"compose.preview.yml": f"services: {{web: {{{line}}}}}", "preview.env": "KEY=test"}
    commit = push(repository, "a", content | own)
    manager.wait_for(lambda view: view.get(GitSource, "shop--a").commit == commit or None)
    assert "KEY=test" in specs(manager)["shop--a_web"].task.container.env


def test_a_push_replaces_a_preview_that_had_local_values(manager, repository, project):
    follow(manager, repository)
    text = json.dumps({"services": {"web": service(environment=["NOTE=${NOTE}"])}})
    (project / "compose.yml").write_text(text)
    (project / ".env").write_text("NOTE=local")
    manager("stack", "deploy", "-c", "compose.yml", "--preview", "a", "shop")
    push(repository, "a", {"compose.yml": text})
    wait_for_previews(manager, "a")
    assert "NOTE=" in specs(manager)["shop--a_web"].task.container.env


def test_the_newest_branch_with_a_readable_name_is_first(manager, repository, monkeypatch):
    for name, year in (("a\udcff", 2023), ("b", 2019), ("c", 2022), ("d", 2020)):
        monkeypatch.setitem(git_server._ENVIRONMENT, "GIT_COMMITTER_DATE", f"{year}-01-01T00:00:00Z")
        push(repository, name, files(2))
    follow(manager, repository, limit=1)
    assert [branch.name for branch in wait_for_previews(manager, "c").branches] == ["d", "b", "a\ufffd"]


@pytest.mark.extended
def test_a_branch_says_that_it_waits_for_hanging_builds_and_a_push_ends_one(
    endless_builds, manager, repository
):
    follow(manager, repository)
    for branch in ("a", "b"):
        push(repository, branch, {"compose.yml": "services: {web: {build: .}}", "Dockerfile": "FROM scratch"})
    eventually(lambda: len(endless_builds) == 2)
    push(repository, "c", files(2))
    eventually(
        lambda: (
            "shop--c waiting" in manager("stack", "git", "ls", "--format", "{{.Stack}} {{.Outcome}}").stdout
        )
    )
    wait_for_polls(manager, repository)
    assert "Waiting for one of 2 other deploys" in manager("stack", "deploy-log", "shop--c").stdout

    push(repository, "a", files(3))
    eventually(lambda: {"shop--a_web", "shop--c_web"} <= specs(manager).keys())
    assert len(endless_builds) == 1
