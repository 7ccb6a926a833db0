"""What a program learns from the JSON and the exit code of a release, and that the next steps work as given."""

import json
from unittest.mock import AsyncMock

import click
import pytest

from cli.app import SOCKET_NAME
from cli.main import cli
from cli.output.next_commands import list_steps
from pyswarm.contexts import context_store
from pyswarm.errors import PermissionDenied
from tests.unit.answers import ask, read_answer, take_step
from tests.unit.cli_manager import at_terminal
from tests.unit.stack_releases import history, running, service, write


@pytest.fixture
def swarm(tmp_path):
    with running(tmp_path / "run") as swarm:
        yield swarm


@pytest.fixture
def shop(swarm, project):
    write(project, {"web": service()}, name="shop")
    answer = ask(swarm, "deploy")
    assert (answer["outcome"], answer["revision"], answer["state"]) == ("succeeded", 1, "healthy")
    assert answer["next"] == []
    return swarm


def test_a_failed_release_gives_its_cause_and_a_way_back(shop, project):
    write(project, {"web": service(2, environment=["CRASH=1"])}, name="shop")
    answer = ask(shop, "deploy")
    assert (answer["outcome"], answer["code"]) == ("failed", "not-converged")
    assert (answer["revision"], answer["state"], answer["rolled_back_by"]) == (2, "failed", None)
    assert "exited with code 3" in answer["cause"]

    diagnosis = ask(shop, "why shop")
    assert diagnosis["code"] == "unhealthy" and diagnosis["diagnoses"][0]["about"] == "shop_web"
    assert ["pyswarm", "logs", "shop_web"] in [step["command"] for step in ask(shop, "status shop")["next"]]

    assert take_step(shop, answer, "stack rollback")["revision"] == 3
    assert history(shop)[-1].restores == 1
    assert ask(shop, "why shop")["outcome"] == "succeeded"


def test_an_atomic_release_names_its_rollback(shop, project):
    write(project, {"web": service(2, environment=["CRASH=1"])}, name="shop")
    assert ask(shop, "deploy --atomic")["rolled_back_by"] == 3


@pytest.mark.parametrize("line", ["deploy", "deploy --dry-run"])
def test_a_refusal_names_its_risk_and_the_command_for_a_person(swarm, project, line):
    write(project, {"web": service()}, name="shop")
    ask(swarm, "deploy")
    (project / "compose.override.yml").write_text("services: {web: {environment: [DEBUG=1]}}")
    answer = ask(swarm, line)
    ((name, refuses),) = [(risk["name"], risk["refuses"]) for risk in answer["risks"]]
    assert (answer["outcome"], refuses, len(history(swarm))) == ("needs-person", True, 1)
    assert answer["next"][-1] == {
        "command": ["pyswarm", "deploy", "--accept", name, *line.split()[1:]],
        "needs_person": True,
    }
    swarm(*answer["next"][-1]["command"][1:], "-d")
    assert len(history(swarm)) == (1 if "--dry-run" in line else 2)


def test_a_plan_has_the_risks_and_warnings_of_its_deploy(shop, project):
    (project / "compose.override.yml").write_text("services: {web: {environment: [DEBUG=1]}}")
    plan, refusal = ask(shop, "stack plan"), ask(shop, "deploy")
    assert [(risk["name"], risk["refuses"]) for risk in plan["risks"]] == [
        (refusal["risks"][0]["name"], True)
    ]
    assert plan["warnings"]


def test_the_command_for_a_person_stays_on_the_same_cluster(shop, project):
    (project / "compose.override.yml").write_text("services: {web: {environment: [DEBUG=1]}}")
    target = f"--host=unix://{shop.run_dir / SOCKET_NAME}"
    answer = read_answer("deploy", shop(target, "deploy", "--format=json", code=4))
    assert answer["next"][-1]["command"][:4] == ["pyswarm", target, "deploy", "--accept"]


@pytest.mark.parametrize(("name", "is_kept"), [("staging", True), ("default", True), ("ci", False)])
def test_a_person_gets_the_context_unless_it_is_a_credential(tmp_path, monkeypatch, name, is_kept):
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path))
    for stored, pem in ("staging", b""), ("ci", b"pem"):
        context_store.create(
            context_store.Stored(context_store.Context(stored, "ssh://server"), pem, pem, pem)
        )
    root = cli.make_context("pyswarm", ["--context", name, "deploy"])
    own, other = (
        step["command"] for step in list_steps(root, ["pyswarm why shop", "pyswarm volume rm data"])
    )
    assert (f"--context={name}" in own, f"--context={name}" in other) == (True, is_kept)


def test_an_error_of_the_leader_keeps_its_next_step(shop):
    answer = ask(shop, "stack env unset shop TYPO")
    assert answer["outcome"] == "not-found"
    assert take_step(shop, answer, "stack env ls")["items"] == []


def test_only_reading_and_releasing_are_left_to_a_program():
    free = [
        "why shop",
        "stack env ls shop",
        "service ps web",
        "stack rollback shop 2",
        "stack deploy-log shop 2",
    ]
    others = [
        "volume rm data",
        "stack open shop",
        "stack rollback --with-data shop",
        "deploy --accept port-closed",
    ]
    with click.Context(cli) as context:
        context.params = {"context": "", "host": ""}
        steps = list_steps(context, (f"pyswarm {line}" for line in (*free, *others)))
        assert [step["needs_person"] for step in steps] == [False] * len(free) + [True] * len(others)


def test_a_refused_command_is_repeated_without_its_values(shop, monkeypatch):
    monkeypatch.setattr(
        "pyswarm.client.Client.change_variables", AsyncMock(side_effect=PermissionDenied("no"))
    )
    (step,) = ask(shop, "stack env set shop TOKEN=hunter2")["next"]
    assert step == {"command": ["pyswarm", "stack", "env", "set", "shop", "TOKEN"], "needs_person": True}


def test_a_command_without_json_says_so_in_json(swarm):
    answer = json.loads(swarm("exec", "--format", "json", "web", "true", code=2).stdout)
    assert (answer["outcome"], answer["code"]) == ("usage", "usage")


def test_a_plan_tells_whether_there_are_changes(shop, project):
    assert not ask(shop, "stack plan --detailed-exitcode")["has_changes"]
    write(project, {"web": service(2)}, name="shop")
    result = shop("stack", "plan", "--detailed-exitcode", "--format=json", code=3)
    assert read_answer("stack plan", result)["counts"]["update"] == 1


def test_dockers_commands_keep_dockers_exit_code(swarm):
    for line in "service logs web", "service inspect web", "service rm web":
        result = swarm(*line.split(), code=None)
        assert result.exit_code == 1 and "outcome" not in result.stdout
    swarm("logs", "web", code=6)
    assert ask(swarm, "service logs web")["outcome"] == "not-found"


def test_json_asks_no_question_even_at_a_terminal(shop, project, monkeypatch):
    at_terminal(monkeypatch)
    (project / "compose.override.yml").write_text("services: {web: {environment: [DEBUG=1]}}")
    assert "Cancel" in shop("deploy", input="n\n", code=130).stderr
    assert ask(shop, "deploy")["outcome"] == "needs-person"
