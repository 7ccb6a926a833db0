"""`stack plan` and `stack deploy` look at the same inputs."""

import pytest

from pyswarm.objects import TaskState, TaskStatus
from tests.unit.cli_manager import live_manager

OLD, NEW = (f"app:latest@sha256:{digit * 64}" for digit in "01")


@pytest.fixture
def swarm(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    with live_manager(tmp_path / "run") as manager:
        manager.played.answers["image.resolve"] = {"pinned": OLD, "created": 1.0}
        yield manager


def images(swarm):
    return swarm.objects(lambda view: [each.spec.task.container.image for each in view.services()])


def test_a_moved_tag_shows_in_the_plan(swarm, tmp_path):
    (tmp_path / "compose.yml").write_text("services: {web: {image: app}}")
    swarm("stack", "deploy", "-d", "shop")
    swarm("stack", "plan", "--detailed-exitcode", "shop")
    swarm.played.answers["image.resolve"] = {"pinned": NEW, "created": 2.0}
    assert (
        "to app:latest@111111111111" in swarm("stack", "plan", "--detailed-exitcode", "shop", code=3).stdout
    )
    assert NEW in swarm("stack", "plan", "--format", "json", "shop").stdout
    swarm("stack", "plan", "--detailed-exitcode", "--resolve-image", "changed", "shop")
    assert "shop: 1 to update, 1 unchanged" in swarm("stack", "deploy", "-d", "shop").stderr


@pytest.mark.parametrize("resolve", ["never", "changed"])
def test_a_built_image_is_always_pinned(swarm, tmp_path, resolve):
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text("FROM scratch\n")
    (tmp_path / "compose.yml").write_text("services: {web: {image: app, build: app}}")
    swarm.played.answers["image.build"] = {"id": "sha256:1", "digests": {}}
    for image in (OLD, NEW):
        swarm.played.answers["image.resolve"] = {"pinned": image, "created": 1.0}
        swarm("stack", "deploy", "-d", "--resolve-image", resolve, "shop")
        assert images(swarm) == [image]
    assert "stack plan --build" in swarm("stack", "plan", "shop").stderr
    swarm.played.asked.clear()
    assert "stack plan --build" not in swarm("stack", "plan", "--build", "shop").stderr
    assert swarm.played.asked[0][0] == "image.build"


@pytest.mark.parametrize("resolve", ["always", "never", "changed"])
def test_a_deploy_runs_its_own_build_after_another_build_took_the_name(swarm, tmp_path, resolve):
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text("FROM scratch\n")
    (tmp_path / "compose.yml").write_text("services: {web: {image: app, build: app}, worker: {image: app}}")
    name, _, digest = OLD.partition("@")
    swarm.played.answers["image.build"] = {"id": "sha256:1", "digests": {name: digest}}
    swarm.played.answers["image.resolve"] = {"pinned": NEW, "created": 2.0}
    swarm("stack", "deploy", "-d", "--resolve-image", resolve, "shop")
    assert images(swarm) == [OLD, OLD]
    assert swarm.objects(lambda view: view.service_named("shop_web").spec.task.pull_policy) == "build"


def test_a_retry_shows_in_the_plan_and_the_deploy(swarm, tmp_path):
    (tmp_path / "compose.yml").write_text("services: {migrate: {image: app, restart: 'no'}}")
    swarm("stack", "deploy", "-d", "shop")
    task = swarm.wait_for(lambda view: next((each for each in view.tasks() if each.node_id), None))
    swarm.report(task, TaskStatus(state=TaskState.FAILED, err="task: non-zero exit (1)"))
    assert (
        "its failed tasks are retried" in swarm("stack", "plan", "--detailed-exitcode", "shop", code=3).stdout
    )
    assert swarm.objects(lambda view: len(list(view.tasks()))) == 1
    assert (
        "Retrying the failed tasks of service shop_migrate" in swarm("stack", "deploy", "-d", "shop").stdout
    )
    assert swarm.objects(lambda view: len(list(view.tasks()))) == 2


def test_another_projects_file_in_a_parent_directory_is_refused(swarm, tmp_path, monkeypatch):
    (tmp_path / "shop.yml").write_text("services: {web: {image: app}}")
    (tmp_path / "compose.yml").write_text("services: {blog: {image: app}}")
    swarm("stack", "deploy", "-d", "-c", "shop.yml", "shop")
    monkeypatch.chdir(tmp_path / "run")
    refused = swarm("stack", "deploy", "-d", "shop", code=1).stderr
    assert (
        f"{tmp_path / 'compose.yml'}, seems to belong to another project: it does not define shop_web"
        in refused
    )
    assert len(images(swarm)) == 1
    assert f"Using {tmp_path / 'compose.yml'}" in swarm("stack", "deploy", "-d", "blog").stderr


def test_the_plan_names_the_order_that_avoids_a_pause_until_the_user_has_written_it(swarm, tmp_path):
    def write(*settings):
        web = ", ".join(("image: app", "x-pyswarm: {domains: [a.localhost]}", *settings))
        (tmp_path / "compose.yml").write_text(f"services: {{web: {{{web}}}}}\nvolumes: {{uploads: }}")

    def update():
        return swarm.objects(lambda view: view.service_named("shop_web").spec.update)

    write()
    swarm("stack", "deploy", "-d", "shop")
    swarm.wait_for(lambda view: next(iter(view.tasks()), None))
    write("volumes: [uploads:/uploads]")
    plan = swarm("stack", "plan", "shop")
    assert "    pauses: it has a volume; `update_config: {order: start-first}` avoids that" in plan.stdout
    assert "start-first" not in plan.stderr
    assert '"pause": "it has a volume' in swarm("stack", "plan", "--format", "json", "shop").stdout
    write("volumes: [uploads:/uploads]", "deploy: {update_config: {order: start-first}}")
    assert "pauses" not in swarm("stack", "plan", "shop").stdout

    swarm("service", "update", "-d", "--mount-add", "source=later,target=/later", "shop_web")
    assert (update().order, update().explicit_order) == ("start-first", False)
    swarm("service", "update", "-d", "--update-order", "start-first", "shop_web")
    assert update().explicit_order
