"""A project's container keeps its name and id from its creation until it is recreated."""

from pathlib import Path

import pytest
from google.protobuf import json_format

from engine_api.events.object_cache import ObjectCache
from pyswarm.api import EventMessage, ListResponse, ObjectBox
from pyswarm.api.node_commands import StatFile, WriteFiles
from pyswarm.objects import Cluster, Task, TaskState, TaskStatus
from pyswarm.transport import wire
from pyswarm.v1 import api_pb2
from tests.unit import docker_engine
from tests.unit.cli.compose.shop_project import tasks, write_services
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)

PROJECT_0_7 = Path(__file__).parents[3] / "fixtures/project-0.7.0.json"
"""The records that 0.7.0's `compose up` made of the project in the test that reads them."""


def listed(shop, name):
    rows = shop("ps", "-a", "-f", f"name={name}", "--format", "{{.Names}} {{.ID}}")
    return sorted(rows.stdout.splitlines())


def test_every_printed_name_and_id_leads_to_the_container(shop):
    write_services("db: {image: db, container_name: postgres}", "web: {image: web, scale: 2}")
    shop("compose", "up", "-d")
    (db,) = tasks(shop, "db")
    (second,) = (id for id, task in tasks(shop, "web").items() if task.slot == 2)
    assert shop("compose", "ps", "--format", "{{.Name}}", "db").stdout == "postgres\n"
    full_id = shop("compose", "ps", "-q", "db").stdout.strip()
    for name, task in {"postgres": db, full_id: db, "shop_db": db, "shop-web-2": second}.items():
        shop("exec", name, "true")
        assert shop.played.execs[-1].task == task


def test_a_container_is_the_same_until_it_is_recreated(shop):
    write_services("app: {image: app}")
    shop("compose", "create")
    created = listed(shop, "shop-app-1")
    assert len(created) == 1 and not tasks(shop, "app")
    for command in ("start", "up -d", "restart"):
        assert "Recreate" not in shop("compose", *command.split()).stderr
        assert tasks(shop, "app") and listed(shop, "shop_app") == created
        shop("compose", "stop", "app")
    shop("compose", "up", "-d", "--force-recreate")
    (recreated,) = listed(shop, "shop-app-1")
    assert recreated not in created


def test_up_runs_an_exited_container_once_more_and_create_does_not(shop):
    write_services("step: {image: app, command: exit 0}")
    for command in ("up -d", "up -d", "create"):
        shop("compose", *command.split())
    own = shop.objects(lambda view: [task for task in view.tasks() if task.service_name == "shop_step"])
    runs = [task for task in own if task.status.started_at]
    assert len(runs) == 2 and len(listed(shop, "shop-step-1")) == 1


def test_inspect_shows_the_real_name_of_an_anonymous_volume(shop):
    assert shop("container", "inspect", "-f", "{{(index .Mounts 0).Name}}", "shop-db-1").stdout.endswith(
        "-1\n"
    )


def test_scale_gives_dependencies_their_declared_count(shop):
    shop("compose", "scale", "db=2")
    shop("compose", "scale", "web=1")
    assert [task.slot for task in tasks(shop, "db").values()] == [1]


def test_several_runs_are_created_and_destroyed_once():
    cache, status = ObjectCache(), TaskStatus(state=TaskState.READY, container_id="c")

    def actions(action, id):
        box = ObjectBox(task=Task(id=id, replica_container="kept", status=status))
        return [
            each["Action"]
            for each in cache.messages(EventMessage(kind="task", action=action, id=id, object=box))
        ]

    assert [actions("create", "first"), actions("create", "second")] == [["create"], []]
    assert [actions("remove", "first"), actions("remove", "second")] == [[], ["destroy"]]


def test_a_project_of_0_7_is_restarted_neither_by_the_upgrade_nor_by_the_next_up(shop, tmp_path):
    write_services(
        "db: {image: db, container_name: postgres, volumes: [/data], restart: always}",
        "web: {image: web, scale: 2, ports: [80], depends_on: {db: {condition: service_started, restart: true}}}",
    )
    text = PROJECT_0_7.read_text().replace("$PROJECT", str(tmp_path))
    old = wire.from_bytes(ListResponse, json_format.Parse(text, api_pb2.ListResponse()).SerializeToString())
    nodes = shop.objects(lambda view: [*view.nodes()])
    objects = [Cluster(id="c" * 25), *nodes, *old.networks, *old.services, *old.volumes, *old.tasks]

    (run_dir := tmp_path / "new").mkdir()
    with CliManager(run_dir, live=True, node_id=docker_engine.NODE1, objects=objects) as upgraded:
        upgraded.played.answers = shop.played.answers
        progress = upgraded("compose", "up", "-d").stderr
        assert progress.count("Running") == 3 and "Recreate" not in progress
        assert tasks(upgraded, "shop").keys() == {task.id for task in old.tasks}
        upgraded("exec", "postgres", "true")


def test_no_deps_names_a_missing_container_that_is_shared(shop):
    write_services(
        "a: {image: a}", "net: {image: a, network_mode: 'service:a'}", "data: {image: a, volumes_from: [a]}"
    )
    assert "container missing" in shop("compose", "up", "-d", "--no-deps", "net", code=1).stderr
    assert "anonymous volumes of a" in shop("compose", "up", "-d", "--no-deps", "data").stderr


def test_inspect_shows_the_labels_of_compose(shop):
    def label(kind, name, key):
        field = ".Config.Labels" if kind == "container" else ".Labels"
        template = f'{{{{index {field} "com.docker.compose.{key}"}}}}'
        return shop(kind, "inspect", "-f", template, name).stdout.strip()

    _, config_hash = shop("compose", "config", "--hash", "db").stdout.split()
    assert label("container", "shop-db-1", "config-hash") == config_hash
    assert label("container", "shop-db-1", "project.working_dir") == str(Path.cwd())
    assert label("network", "shop_default", "network") == "default"
    assert not shop("ps", "-q", "-f", "label=com.docker.compose.config-hash").stdout


def test_cp_reaches_a_stopped_container_and_explains_a_created_one(shop):
    shop.played.answers |= {StatFile.verb: {"linkTarget": "", "mode": 0o644}, WriteFiles.verb: {}}
    shop("compose", "stop", "web")
    assert shop("compose", "cp", "key", "web:/key").stderr.count("Copied") == 2
    write_services("app: {image: app}")
    shop("compose", "create")
    assert "start it first" in shop("compose", "cp", "key", "app:/key", code=1).stderr
