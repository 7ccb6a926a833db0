"""With `--rehearse`, each commit first runs on a temporary copy of its stack."""

import pytest

from tests.unit.leader_parts import part
from tests.unit.manager.releases.git.git_stacks import compose, connect, push_and_wait, source
from tests.unit.stack_releases import history


@pytest.fixture(autouse=True)
def following(git_manager):
    with part(git_manager, git_manager.parts.follower.run):
        yield


def test_a_commit_that_fails_its_rehearsal_is_broken_and_the_setting_stays(git_manager, repository):
    repository.push("First", compose(1))
    connect(git_manager, repository, "--rehearse")
    push_and_wait(git_manager, repository, compose(2, environment=["CRASH=1"]))
    assert "the rehearsal failed" in source(git_manager).broken[-1].error and len(history(git_manager)) == 1
    assert "Rehearsing on" in git_manager("stack", "deploy-log", "shop").output
    repository.push("Mend", compose(3))
    assert "The rehearsal passed" in connect(git_manager, repository).stderr
    assert len(history(git_manager)) == 2
    connect(git_manager, repository, "--no-rehearse")
    assert not source(git_manager).settings.rehearse
