"""A dry run shows the plan that the command would apply, and changes nothing."""

import pytest

from deployer.projects import apply, steps
from tests.unit.cli.compose.shop_project import write_services

COMMANDS = [
    ("stop",),
    ("restart", "db"),
    ("scale", "web=2"),
    ("pause",),
    ("kill",),
    ("rm", "-sf", "web"),
    ("down", "-v", "--rmi", "all"),
    ("up", "-d", "--force-recreate"),
]


def records(shop):
    return shop.objects(lambda view: [*view.services(), *view.networks(), *view.volumes()])


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command[0])
def test_a_dry_run_prints_the_steps_that_the_command_runs(shop, monkeypatch, command):
    write_services(
        "db: {image: a, volumes: [data:/d]}", "web: {image: a, depends_on: [db]}\nvolumes: {data: {}}"
    )
    shop("compose", "up", "-d", "--remove-orphans")
    shop.played.answers |= {verb: {} for verb in ("task.kill", "task.pause", "task.restart")}
    before, ran, run = records(shop), [], apply._run

    async def record(scope, step, outcome):
        ran.append(step)
        if command[0] == "up":  # its starts are planned from the result of its deploy
            await run(scope, step, outcome)

    printed = shop("compose", "--dry-run", *command).stderr
    assert [each.spec for each in records(shop)] == [each.spec for each in before]
    monkeypatch.setattr(apply, "_run", record)
    shop("compose", *command)
    described = [f"{each.kind} {each.name} {each.text}" for step in ran for each in steps.describe(step)]
    lines = [line.removeprefix("DRY-RUN MODE -  ") for line in printed.splitlines()]
    assert ran
    assert [line for line in lines if not line.endswith((" Recreate", " Running", " Creating"))] == described


def test_a_dry_run_of_an_unchanged_project_recreates_nothing(shop):
    write_services("db: {image: a}")
    shop("compose", "up", "-d", "--remove-orphans")
    assert shop("compose", "--dry-run", "up", "-d").stderr == "DRY-RUN MODE -  Container shop-db-1 Running\n"
