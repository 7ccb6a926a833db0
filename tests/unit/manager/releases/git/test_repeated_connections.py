"""Repeating `stack deploy --git` keeps the stored settings, and joins a release that is in progress."""

from dataclasses import replace

import pytest

from pyswarm.api import ConnectGitRequest, SaveUserRequest
from pyswarm.objects import GitSettings, Grant
from pyswarm.transport.rpc import Peer
from tests.unit.leader_parts import call, part
from tests.unit.manager.releases.git.git_stacks import compose, connect, source
from tests.unit.stack_releases import history
from tests.unit.timing import eventually

pytestmark = pytest.mark.needs("git")

ALL = (
    "--follow --previews=feature/* --prune --privileged --rehearse --timeout=5m --poll=2m --path=app -c a.yml"
)
NONE = "--no-follow --no-prune --no-privileged --no-rehearse --timeout=0 --poll=1m --path= --compose-file="


def repeat(git_manager, url: str, flags: str = "") -> GitSettings:
    git_manager("stack", "deploy", "-d", "--git", url, *flags.split(), "shop")
    return source(git_manager).settings


def test_an_option_stays_until_it_is_turned_off(git_manager, repository):
    repository.push("First", compose(1))
    first = repeat(git_manager, repository.url, ALL)
    assert repeat(git_manager, repository.url) == first
    assert repeat(git_manager, repository.url, "--previews=") == replace(first, previews=())
    assert repeat(git_manager, repository.url, "--previews=feature/*") == first
    assert repeat(git_manager, repository.url, NONE) == GitSettings(url=repository.url)


def test_another_repository_gets_none_of_the_trust(git_manager, repository):
    repository.push("First", compose(1))
    repeat(git_manager, repository.url, ALL)
    url = f"{repository.url}/"
    assert repeat(git_manager, url) == GitSettings(url=url, follow=True, poll=120, timeout=300, rehearse=True)


def test_another_user_does_not_lend_commits_her_rights(git_manager, repository):
    repository.push("First", compose(1))
    request = SaveUserRequest(name="ann", grants=(Grant(role="admin"),), create=True)
    ann = Peer("user", call(git_manager, git_manager.control.save_user(request, Peer("admin"))).id)
    settings = GitSettings(url=repository.url, follow=True, privileged=True)
    call(
        git_manager, git_manager.control.connect_git(ConnectGitRequest(stack="shop", settings=settings), ann)
    )
    assert repeat(git_manager, repository.url) == replace(settings, privileged=False)


def test_a_repetition_leaves_the_build_running_unless_there_is_a_new_commit(
    endless_builds, git_manager, repository
):
    repository.push("Slow", {**compose(1, image="app", build="."), "Dockerfile": "FROM scratch\n"})
    with part(git_manager, git_manager.parts.follower.run):
        connect(git_manager, repository, "-d", "--poll", "0s")
        eventually(lambda: endless_builds)
        attempt = source(git_manager).attempt
        connect(git_manager, repository, "-d")
        assert source(git_manager).attempt == attempt
        latest = repository.push("Latest", compose(2))
        assert f"{latest[:7]} is live" in connect(git_manager, repository).output


def test_a_repetition_does_not_request_a_migrating_commit_again(git_manager, repository):
    repository.push("Hang", compose(1, **{"x-pyswarm": {"pre_deploy": ["HANG"]}}))
    with part(git_manager, git_manager.parts.follower.run):
        connect(git_manager, repository, "-d")
        eventually(lambda: history(git_manager))
        connect(git_manager, repository, "-d")
        assert (source(git_manager).requested, source(git_manager).revision) == (False, 1)
