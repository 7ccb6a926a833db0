"""`compose run`, and what `exec`, `cp`, `ps` and `down` find in a project."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from engine_api.containers.view import Container
from manager.tasks.reaper import TaskReaper
from pyswarm.objects import TaskState, TaskStatus
from tests.unit.cli.compose.shop_project import container_spec, tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def test_a_detached_run_fails_if_its_container_does_not_start(shop, monkeypatch):
    report, rejected = shop.report, TaskStatus(state=TaskState.REJECTED, err="no such program")
    monkeypatch.setattr(shop, "report", lambda task, _: report(task, rejected))
    assert "no such program" in shop("compose", "run", "-d", "db", code=1).stderr


def test_a_bare_variable_comes_from_the_env_file(shop):
    Path("staging.env").write_text("A=staging")
    shop("compose", "--env-file", "staging.env", "run", "-d", "-e", "A", "db")
    assert container_spec(shop, "-run-").env == ("A=staging",)


def test_a_long_name_is_shortened(shop):
    write_services(f"{'a' * 55}: {{image: a}}")
    assert len(shop("compose", "run", "-d", "a" * 55).stdout.strip()) == 63


def test_a_detached_run_with_rm_is_left_to_the_reaper(shop):
    shop("compose", "run", "-d", "--rm", "db")
    (task,) = tasks(shop, "-run-").values()
    assert Container(task=task).auto_remove
    assert ("service", task.service_id) in shop.objects(TaskReaper().everything)
    shop.report(task, replace(task.status, state=TaskState.COMPLETE, exit_code=0))
    assert "-run-" not in shop("compose", "ps", "-a").stdout


def test_exec_enters_a_one_off_only_without_a_replica(shop):
    write_services("job: {image: a}")
    shop("compose", "run", "-d", "--name", "first", "job")
    assert "first Executing" in shop("compose", "exec", "--dry-run", "job", "id").stderr
    assert "container #1" in shop("compose", "exec", "--index=1", "job", "id", code=1).stderr
    shop("compose", "up", "-d")
    assert "shop-job-1 Executing" in shop("compose", "exec", "--dry-run", "job", "id").stderr


def test_cp_writes_to_every_replica_and_reads_from_one(shop):
    def copied(*arguments):
        return [
            line.split()[4] for line in shop("compose", "cp", "--dry-run", *arguments).stderr.splitlines()
        ]

    assert copied("key", "web:/") == ["shop-web-1", "shop-web-2"]
    assert copied("--index=2", "key", "web:/") == ["shop-web-2"]
    assert copied("web:/key", ".") == ["shop-web-1"]


def test_ps_shows_the_command_and_exposed_ports_in_the_configured_format(shop):
    write_services("db: {image: db, expose: [7000-7001, 53/udp]}")
    shop.played.answers["image.inspect"]["Config"] = {"Cmd": ["serve"], "ExposedPorts": {"5432/tcp": {}}}
    Path("config.json").write_text(json.dumps({"psFormat": "{{.Command}} {{.Ports}}"}))
    assert shop("compose", "ps", "db").stdout == '"serve" 53/udp, 5432/tcp, 7000/tcp, 7001/tcp\n'
    assert "serve" not in shop("compose", "ps", "-q", "db").stdout


@pytest.mark.parametrize(
    ("rmi", "images"), [("all", ["a:1", "shop-own:latest"]), ("local", ["shop-own:latest"])]
)
def test_down_removes_images_that_no_container_uses(shop, rmi, images):
    write_services("pulled: {image: 'a:1'}", "own: {build: .}")
    steps = shop("compose", "down", "--dry-run", "--rmi", rmi).stderr.splitlines()
    assert [step.split()[4] for step in steps if " Image " in step] == images
