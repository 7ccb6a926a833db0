"""Compose commands change only what they select, in order, and with the current inputs."""

from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.objects import TaskState
from pyswarm.specs import Placement
from tests.unit import docker_engine
from tests.unit.cli.compose.shop_project import COMPOSE, container_spec, tasks, write_services
from tests.unit.cli_manager import at_terminal
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def test_renewing_volumes_spares_dependencies(shop):
    before = tasks(shop, "db").keys()
    shop("compose", "up", "-d", "-V", "--force-recreate", "web")
    assert tasks(shop, "db").keys() == before


@pytest.mark.parametrize("command", ["stop", "down"])
def test_stopping_follows_profiles_order_and_timeout(shop, command):
    shop("compose", "up", "-d", "--no-deps", "web")
    shop("compose", command, "-t", "40")
    assert tasks(shop, "tool")
    assert list(dict.fromkeys(tuple(names) for names in shop.stopping if names)) == [
        ("shop_web",),
        ("shop_db",),
    ]
    assert [args["timeout"] for verb, args in shop.played.asked if verb == "task.stopping"] == [40] * 3


@pytest.mark.parametrize("command", ["start", "restart", "up -d"])
def test_only_the_exited_replica_is_replaced(shop, command):
    exited, healthy = tasks(shop, "web").values()
    shop.report(exited, replace(exited.status, state=TaskState.COMPLETE, exit_code=0))
    shop("compose", *command.split())
    assert healthy.id in tasks(shop, "web") and len(tasks(shop, "web")) == 2


def test_a_completed_dependency_does_not_abort(shop):
    Path("compose.yml").write_text("""
name: shop
services:
  migrate: {image: a, command: exit 0}
  test: {image: a, command: exit 3, depends_on: {migrate: {condition: service_completed_successfully}}}
""")
    shop("compose", "up", "--exit-code-from", "test", "test", code=3)


def test_an_anonymous_volume_belongs_to_its_project_and_node(shop):
    db = shop.objects(lambda view: view.service_named("shop_db"))
    assert db.spec.task.container.mounts[0].source.startswith("shop_")
    moved = replace(db.spec.task, placement=Placement(constraints=(f"node.id=={docker_engine.NODE2}",)))
    shop.note(db, spec=replace(db.spec, task=moved))
    assert "has the data of /data on node" in shop("compose", "up", "-d", code=1).stderr


def test_run_updates_dependencies(shop):
    Path("compose.yml").write_text(COMPOSE.replace("A=old", "A=new"))
    shop("compose", "run", "-d", "web")
    assert "A=new" in shop.objects(lambda view: view.service_named("shop_db")).spec.task.container.env


def test_pull_always_includes_an_image_that_can_be_built(shop):
    shop("compose", "--profile", "built", "create", "--pull", "always", "built")
    assert "image.pull" in dict(shop.played.asked)


@pytest.mark.parametrize(("image", "flag"), [("new", "-d"), ("old", "-d"), ("old", "--wait")])
def test_up_waits_for_a_repeated_migration(shop, image, flag):
    migrate = "migrate: {image: a, command: exit 0}"
    app = "app: {image: old, depends_on: {migrate: {condition: service_completed_successfully}}}"
    write_services(migrate, app)
    shop("compose", "up", "-d")
    shop.exit_code = 1
    write_services(migrate, app.replace("old", image))
    assert "migrate-1" in shop("compose", "up", flag, code=1).stderr.splitlines()[-1]
    started = shop.objects(lambda view: [task for task in view.tasks() if task.status.started_at])
    assert "new:latest" not in {task.spec.container.image for task in started}


def test_orphans_are_gone_before_their_successor_starts(shop):
    write_services("renamed: {image: db}")
    steps = shop("compose", "up", "-d", "--remove-orphans").stderr
    assert steps.index("shop-db-1 Removed") < steps.index("shop-renamed-1")


def test_orphans_stay_if_a_risk_is_declined(shop, monkeypatch):
    at_terminal(monkeypatch)
    writer = (
        "{image: postgres, scale: COUNT, volumes: ['data:/var/lib/postgresql/data']}\nvolumes: {data: {}}"
    )
    write_services(f"db: {writer.replace('COUNT', '1')}")
    shop("compose", "up", "-d")
    write_services(f"renamed: {writer.replace('COUNT', '2')}")
    assert "Are you sure" in shop("compose", "up", "-d", "--remove-orphans", code=130).stderr
    assert tasks(shop, "db") and not tasks(shop, "renamed")

    write_services(f"renamed: {writer.replace('COUNT', '1')}")
    assert "warning" not in shop("compose", "up", "-d", "--remove-orphans").stderr
    assert tasks(shop, "renamed") and not tasks(shop, "db")


def test_run_needs_neither_health_nor_an_optional_dependency(shop):
    write_services(
        "tool: {image: a, profiles: [tools]}",
        "app: {image: a, depends_on: {tool: {condition: service_started, required: false}}}",
    )
    shop("compose", "run", "-d", "--remove-orphans", "app")
    assert container_spec(shop, "-run-").healthcheck.test == ("NONE",)
    assert not tasks(shop, "db")


@pytest.mark.parametrize("command", ["up -d", "up -d --no-deps", "run -d"])
def test_volumes_from_shares_anonymous_volumes(shop, command):
    write_services("db: {image: db, volumes: [/data]}", "backup: {image: a, volumes_from: ['db:ro']}")
    shop("compose", *command.split(), "backup")
    (owned,), (shared,) = container_spec(shop, "shop_db").mounts, container_spec(shop, "backup").mounts
    assert shared.read_only and shared.source == owned.source.replace("{{.Task.Slot}}", "1")


def test_an_exit_aborts_despite_a_restart_policy(shop):
    write_services("test: {image: a, command: exit 3, restart: always}")
    shop("compose", "up", "--exit-code-from", "test", code=3)


def test_a_kept_container_does_not_keep_the_timeout_of_up(shop):
    kept = tasks(shop, "web")
    shop("compose", "up", "-d", "-t", "0", "--scale", "web=3")
    timeouts = {
        args["task"]: args.get("timeout") for verb, args in shop.played.asked if verb == "task.stopping"
    }
    assert [timeouts.get(id) for id in kept] == [None, None]
