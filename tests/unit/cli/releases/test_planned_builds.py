"""A plan compares a build's sources with those of the running image, without building."""

import json
import shutil

import pytest

from tests.unit.stack_releases import pinned, service, write


@pytest.fixture
def deploy_build(swarm, project):
    (project / "Dockerfile").write_text("FROM scratch\nCOPY app.py /\n")
    write(project, {"web": service(image="app", build=".")}, name="shop")

    def deploy(code: str, version: int) -> None:
        (project / "app.py").write_text(code)
        name, _, digest = pinned(version).partition("@")
        swarm.played.answers["image.build"] = {"id": "sha256:1", "digests": {name: digest}}
        swarm.played.answers["image.resolve"] = {"pinned": pinned(version), "created": float(version)}
        swarm("deploy")

    return deploy


def has_changes(swarm, *arguments: str) -> bool:
    swarm.played.asked.clear()
    result = swarm("stack", "plan", "--detailed-exitcode", "--format", "json", *arguments, code=None)
    assert "image.build" not in [asked[0] for asked in swarm.played.asked]
    answer = json.loads(result.stdout)["has_changes"]
    assert result.exit_code == (3 if answer else 0)
    return answer


def test_only_what_the_build_reads_is_a_change(swarm, project, deploy_build):
    deploy_build("one", 1)
    (project / "README").write_text("It is not copied")
    clone = project / "clone"
    clone.mkdir()
    for name in ("Dockerfile", "app.py", "compose.yml"):
        shutil.copy(project / name, clone)
    assert not has_changes(swarm) and not has_changes(swarm, "-p", "shop", str(clone))
    for name in ("app.py", "Dockerfile"):
        before = (project / name).read_text()
        (project / name).write_text(f"{before}# edited\n")
        assert has_changes(swarm)
        (project / name).write_text(before)
    write(project, {"web": service(image="app", build={"context": ".", "args": ["A=1"]})}, name="shop")
    assert has_changes(swarm)


def test_sources_that_gave_the_same_image_are_no_change(swarm, deploy_build):
    deploy_build("one", 1)
    deploy_build("one, with a comment", 1)
    assert not has_changes(swarm)


def test_after_a_rollback_the_restored_image_is_current(swarm, project, deploy_build):
    swarm("swarm", "update", "--stack-history-limit", "2")
    deploy_build("one", 1)
    deploy_build("two", 2)
    swarm("stack", "rollback", "-y", "shop")
    assert has_changes(swarm) and "2222" not in swarm("stack", "plan").stdout
    (project / "app.py").write_text("one")
    assert not has_changes(swarm)
