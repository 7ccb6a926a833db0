"""A commit has only its stack's rights, also if an administrator has connected the repository."""

import json
import re
import shlex
from dataclasses import replace

import pytest

from pyswarm.specs import marked_as_built
from tests.unit.leader_parts import part
from tests.unit.manager.releases.git.git_stacks import compose, connect, push_and_wait, source
from tests.unit.stack_releases import pinned, service, specs, write

pytestmark = pytest.mark.needs("git")

KINDS = ("network", "secret", "config", "volume")
DOMAIN = {"x-pyswarm": {"domains": [{"host": "blog.test", "path": "/shop", "port": 80}]}}


@pytest.fixture
def swarm(git_manager):
    with part(git_manager, git_manager.parts.follower.run):
        yield git_manager


def using(**declarations: dict) -> dict:
    """Return a project whose service uses one object of each given kind."""
    uses = {f"{kind}s": ["own:/own" if kind == "volume" else "own"] for kind in declarations}
    top = {f"{kind}s": {"own": declaration} for kind, declaration in declarations.items()}
    return {"services": {"web": service(2, **uses)}, **top}


def push(swarm, repository, project: dict) -> str:
    """Deploy a commit, and return its failure."""
    push_and_wait(swarm, repository, {"compose.yml": json.dumps(project), "data": "text"})
    return source(swarm).failure


def follow_advice(swarm, failure: str, pattern: str, code: int = 0) -> None:
    swarm(*shlex.split(re.search(f"`pyswarm ([^`]*{pattern}[^`]*)`", failure)[1]), code=code)


def image(swarm) -> str:
    return specs(swarm)["shop_web"].task.container.image


@pytest.fixture
def connected(swarm, repository):
    repository.push("First", compose(1))
    connect(swarm, repository)


def test_objects_outside_stacks_must_be_lent(swarm, repository, connected):
    for kind in KINDS:
        swarm(kind, "create", "common", input="text")
    push(swarm, repository, using(**{kind: {"external": True, "name": "common"} for kind in KINDS}))
    for kind in KINDS:
        failure = source(swarm).failure
        assert f"may not use {kind} common" in failure and image(swarm) == pinned(1)
        follow_advice(swarm, failure, "lent-to")
        follow_advice(swarm, failure, "git deploy", code=int(kind != KINDS[-1]))
    assert image(swarm) == pinned(2)


def test_another_stacks_secret_is_lent_by_its_files(swarm, repository, connected, project):
    (project / "key").write_text("text")
    write(project, **using(secret={"file": "key"}), name="blog")
    swarm("deploy")
    borrower = using(secret={"external": True, "name": "blog_own"})
    assert "in its own stack's Compose file" in push(swarm, repository, borrower)
    assert "may not deploy blog_own" in push(
        swarm, repository, using(secret={"file": "data", "name": "blog_own"})
    )
    write(project, **using(secret={"file": "key", "labels": {"pyswarm.lent-to": "shop"}}), name="blog")
    swarm("deploy")
    assert not push(swarm, repository, borrower)


def test_privileged_is_the_way_to_another_stacks_domain(swarm, repository, connected, project):
    swarm("network", "create", "--driver", "overlay", "--ingress", "ingress")
    write(project, {"web": service(**{"x-pyswarm": {"domains": ["blog.test"]}})}, name="blog")
    swarm("deploy", "-d")
    failure = push(swarm, repository, {"services": {"web": service(2, **DOMAIN)}})
    assert "may not use the domain blog.test" in failure
    follow_advice(swarm, failure.replace("--privileged", "--privileged -d"), "--privileged")
    assert source(swarm).settings.privileged and source(swarm).settings.follow


def test_another_stacks_build_is_out_of_reach(swarm, repository, connected, project):
    write(project, {"web": service(2)}, name="blog")
    swarm("deploy")

    def mark(tx) -> None:
        blog = tx.view.service_named("blog_web")
        tx.put(replace(blog, spec=marked_as_built(blog.spec, ["app:latest"])))

    swarm._call(mark)
    assert "which another stack has built" in push(swarm, repository, using())


def test_free_names_need_no_privilege(swarm, repository, connected):
    for data in ("data", "compose.yml"):  # the second makes new versions
        fixed = {
            kind: {"name": "fixed"} | ({"file": data} if kind in ("secret", "config") else {})
            for kind in KINDS
        }
        assert not push(swarm, repository, using(**fixed))


def test_a_name_does_not_adopt_an_object_outside_the_stack(swarm, repository, connected):
    for kind in ("volume", "config"):
        swarm(kind, "create", "common", input="text")
    assert "may not use volume common" in push(swarm, repository, using(volume={"name": "common"}))
    failure = push(swarm, repository, using(config={"name": "common", "file": "data"}))
    assert failure.startswith("a commit may not change config common")
