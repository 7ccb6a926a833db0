"""`deploy --no-build` runs no build that a plan, a failed deploy or a rollback has left behind."""

import pytest

from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, specs, write

RUNNING, LATER = (f"app:latest@sha256:{digit * 64}" for digit in "01")
WEB = service(image="app", build={"dockerfile_inline": "FROM scratch"})


def set_last_build(manager, image, *, from_deploy=True):
    name, _, digest = image.partition("@")
    manager.played.answers["image.build"] = {"id": "sha256:1", "digests": {name: digest}}
    manager.played.answers["image.resolve"] = {"pinned": image, "created": 1.0, "from_deploy": from_deploy}


def images(manager):
    return {image for spec in specs(manager).values() for image in spec.task.container.images}


@pytest.fixture
def manager(tmp_path, project):
    with running_with_domains(tmp_path / "run") as manager:
        write(project, {"web": WEB}, name="shop")
        set_last_build(manager, RUNNING)
        manager("deploy")
        set_last_build(manager, LATER)
        yield manager


@pytest.mark.parametrize("resolve", ["always", "changed", "never"])
def test_every_use_of_the_name_gets_the_running_build(manager, project, resolve):
    mount, hook = {"type": "image", "source": "app", "target": "/app"}, {"image": "app", "command": ["true"]}
    write(project, {"web": WEB, "new": service(image="app", volumes=[mount], pre_start=[hook])}, name="shop")
    result = manager("deploy", "-d", "--no-build", "--resolve-image", resolve)
    assert images(manager) == {RUNNING}
    assert "keeps its running build of app:latest" in result.stderr


def test_a_rolled_back_build_returns_only_if_a_user_builds_it(manager):
    manager("deploy")
    manager("stack", "rollback", "shop")
    manager("deploy", "--no-build")
    assert images(manager) == {RUNNING}
    set_last_build(manager, LATER, from_deploy=False)
    manager("deploy", "--no-build")
    assert images(manager) == {LATER}


def test_the_build_that_another_stack_runs_is_deployed(manager):
    manager("stack", "deploy", "staging")
    manager("deploy", "--no-build")
    assert images(manager) == {LATER}
