"""The advice about a renamed volume works when it is followed as printed."""

import json
import re
from pathlib import Path

import pytest

from pyswarm.objects import DatabaseFiles
from tests.sim.stacks.node import Container
from tests.sim.stacks.project import DATA, STACK, Project
from tests.sim.stacks.terminal import Terminal

PROJECT = Project(frozenset({"named volume", "depends_on", "pre_deploy", "generated value", "copies"}))


def rename(**settings: str) -> None:
    compose = PROJECT.compose() | {"name": STACK}
    compose["services"]["db"]["volumes"] = [f"new:{DATA}"]
    compose["volumes"] = {"new": compose["volumes"]["rows"] | settings}
    Path("compose.yml").write_text(json.dumps(compose))


def run(terminal: Terminal, command: str, code: int = 0) -> str:
    result = terminal.run(command)
    assert result.code == code, result.text
    return " ".join(result.text.split())


def served(terminal: Terminal) -> set:
    outside = terminal.cluster.outside
    database = outside.database()
    return set(outside.storage.disks[database.node.node_id][database.volumes[DATA]])


@pytest.fixture
def rows(terminal: Terminal) -> set:
    """The rows of a deployed database, whose volume has a new key in the file."""
    terminal.cluster.outside.database_files = DatabaseFiles(engine="postgresql", version="17")
    Path("compose.yml").write_text(json.dumps(PROJECT.compose() | {"name": STACK}))
    run(terminal, "stack deploy")
    terminal.wait(90.0)
    rename()
    assert served(terminal)
    return served(terminal)


def test_the_old_name_keeps_the_data(terminal: Terminal, rows: set) -> None:
    first_advice = re.search(r"`(.*?)`", run(terminal, "deploy", 4))[1]
    assert first_advice == "name: app_rows"
    rename(name="app_rows")
    assert "warning" not in run(terminal, "deploy")
    assert rows <= served(terminal)


def test_the_commands_of_the_refusal_copy_the_data_before_the_deploy(terminal: Terminal, rows: set) -> None:
    advice = run(terminal, "deploy", 4).partition("To go ahead anyway")[0]
    outside, seen_by_migrations = terminal.cluster.outside, []

    def note_start(container: Container) -> None:
        if container.is_migration:
            seen_by_migrations.append(outside.database() and outside.database().volumes[DATA])

    outside.on_start.append(note_start)
    for command in re.findall(r"`pyswarm (.*?)`", advice):
        run(terminal, command)
    assert "does not belong to the stack" not in run(terminal, "deploy")
    assert seen_by_migrations == ["app_new"]
    assert rows <= served(terminal)
    terminal.wait(90.0)
    assert "app: healthy" in run(terminal, "status app")
    assert "stays in volume" not in run(terminal, "why app")


@pytest.mark.parametrize("flags", ["", "--detach"])
def test_the_notice_brings_the_data_back_over_a_new_database(
    terminal: Terminal, rows: set, flags: str
) -> None:
    run(terminal, f"deploy --accept database-left-behind {flags}")
    terminal.wait(90.0)
    assert not rows & served(terminal)
    notice = run(terminal, "status app")
    assert "has another database there now" in notice
    run(terminal, re.search(r"`pyswarm (.*?)`", notice)[1])
    assert rows <= served(terminal)
    assert "`pyswarm volume backups app_new`" in run(terminal, "why app_new")
    assert "replaced" in run(terminal, "volume backups app_new")
