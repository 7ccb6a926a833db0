"""What `pyswarm compose` asks a node to build, pull, push, commit and export, and what it prints meanwhile."""

import json
from pathlib import Path

import pytest

from pyswarm.errors import NotFound
from tests.unit.cli.compose.shop_project import tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


@pytest.fixture(autouse=True)
def _images(shop):
    Path("app").mkdir()
    Path("app/Dockerfile").write_text("FROM scratch\n")
    shop.played.answers |= {"image.build": {"id": "b", "digests": {}}, "image.pull": {}, "image.push": {}}


def asked(shop, verb, field):
    return [arguments.get(field, "") for name, arguments in shop.played.asked if name == verb]


@pytest.mark.parametrize("command", ["push", "build --push"])
def test_every_tag_is_pushed_but_no_generated_name(shop, command):
    write_services(
        "api: {image: a.invalid/api:2, build: {context: app, tags: [a.invalid/api]}}", "job: {build: app}"
    )
    shop("compose", *command.split())
    assert asked(shop, "image.push", "reference") == ["a.invalid/api:2", "a.invalid/api:latest"]


@pytest.mark.parametrize(
    "command", ["build", "build --progress plain --force-rm --parallel", "up -d --build"]
)
def test_the_build_log_is_on_standard_output(shop, command):
    write_services("job: {build: app}")
    result = shop("compose", *command.split())
    assert (
        result.stdout == "[job] doing image.build\n[job] naming to docker.io/library/shop-job:latest done\n"
    )
    assert "Image shop-job Built" in result.stderr


def test_run_keeps_the_build_log_out_of_its_output(shop):
    write_services("db: {build: app}", "job: {build: app, depends_on: [db]}")
    result = shop("compose", "run", "-d", "--build", "job")
    assert len(result.stdout.splitlines()) == 1
    assert "[db] doing" in result.stderr and "[job] doing" in result.stderr


def test_json_progress_has_no_log(shop):
    write_services("job: {build: app}")
    lines = shop("compose", "build", "--progress", "json").output.splitlines()
    assert [json.loads(line)["id"] for line in lines] == ["Image shop-job"] * 2


@pytest.mark.parametrize("command", ["build", "pull", "push"])
def test_quiet_prints_nothing(shop, command):
    write_services("api: {image: a.invalid/api, build: app}")
    assert shop("compose", command, "-q").output == ""
    assert f"image.{command}" in dict(shop.played.asked)


def test_variables_come_from_the_project(shop):
    write_services("db: {image: db}", "job: {build: app}", "old: {image: old, platform: linux/386}")
    Path(".env").write_text("DOCKER_DEFAULT_PLATFORM=linux/arm64\nFLAVOUR=mint\n")
    shop("compose", "build", "--build-arg", "FLAVOUR")
    shop("compose", "pull")
    assert asked(shop, "image.build", "args") == [{"FLAVOUR": "mint"}]
    assert asked(shop, "image.build", "platforms") == [["linux/arm64"]]
    assert asked(shop, "image.pull", "platform") == ["linux/arm64", "linux/386"]


@pytest.mark.parametrize(
    ("service", "flags", "line"),
    [
        ("image: db", "--no-parallel", "db Pulled"),
        ("image: db, pull_policy: missing", "", "db Pulled"),
        ("image: 'db:1', pull_policy: missing", "", "db:1 Skipped"),
        ("image: 'db:1', pull_policy: never", "", "db:1 Skipped"),
        ("image: db, pull_policy: never", "--policy always", "db Pulled"),
        ("image: db, build: app", "--ignore-buildable", "db Skipped"),
        ("image: shop-own, build: app", "", "shop-own Pulled"),
        ("build: app", "", "shop-db Skipped"),
    ],
)
def test_pull_of_an_image_that_is_present(shop, service, flags, line):
    write_services(f"db: {{{service}}}")
    assert f"Image {line}" in shop("compose", "pull", *flags.split()).stderr
    assert ("image.pull" in dict(shop.played.asked)) == line.endswith("Pulled")


def test_a_failed_pull_names_the_services_to_build(shop):
    write_services("api: {image: api, build: app}", "db: {image: db}")
    shop.played.answers["image.pull"] = NotFound("unknown")
    shop("compose", "pull", code=1)
    assert shop("compose", "pull", "--ignore-pull-failures").stderr.endswith("pyswarm compose build api\n")


def test_an_image_id_gets_no_tag(shop):
    write_services(f"db: {{image: {'ab' * 32}}}")
    shop("compose", "up", "-d")
    assert [task.spec.container.image for task in tasks(shop, "db").values()] == ["ab" * 32]


def test_commit_keeps_the_configuration_of_the_chosen_replica(shop):
    write_services("db: {image: db, scale: 2, environment: [A=1]}")
    shop.played.answers["task.commit"] = {"id": "c"}
    shop("compose", "up", "-d")
    shop("compose", "commit", "--index", "2", "--pause=false", "-c", "USER 7", "db", "saved")
    request = dict(shop.played.asked)["task.commit"]
    (second,) = (task for task in tasks(shop, "db").values() if task.slot == 2)
    assert (request["task"], request["name"], request["pause"]) == (second.id, "saved:latest", False)
    assert 'ENV A="1"' in request["instructions"] and request["instructions"][-1] == "USER 7"


def test_a_failed_export_keeps_the_earlier_file(shop):
    shop("compose", "up", "-d", "db")
    Path("db.tar").write_text("earlier")
    shop("compose", "export", "-o", "db.tar", "db", code=1)
    assert shop.played.asked[-1][1]["bare"]
    assert Path("db.tar").read_text() == "earlier"


def test_pull_includes_the_images_of_pre_start(shop):
    write_services("db: {image: db, pre_start: [{image: seed}, {image: db, command: a}, {command: b}]}")
    shop("compose", "pull")
    assert asked(shop, "image.pull", "reference") == ["db:latest", "seed:latest"]


def test_a_container_is_listed_after_its_image_was_removed(shop):
    shop.played.answers["image.inspect"] = NotFound("unknown")
    assert "shop-db-1" in shop("compose", "images").stdout
    assert shop("compose", "images", "-q").stdout == "a\n"


def test_the_spec_holds_the_id_of_a_mounted_image_so_that_a_new_one_recreates(shop):
    write_services("db: {image: db, volumes: [{type: image, source: seed, target: /seed}]}")
    shop("compose", "up", "-d")
    (db,) = tasks(shop, "db").values()
    assert db.spec.container.labels["pyswarm.mounted-images"] == "sha256:a"
    assert "Recreate" not in shop("compose", "up", "-d").stderr
