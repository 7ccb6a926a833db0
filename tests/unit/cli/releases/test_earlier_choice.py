"""A stack remembers its files, profiles and env files."""

import json
import shlex
import shutil

import pytest

from tests.unit.cli_manager import at_terminal
from tests.unit.stack_releases import service, specs, write

WARNING = "This deploy names none"
ACCEPT = ("--accept", "other-files-read")


@pytest.fixture(autouse=True)
def files(project, monkeypatch):
    for name in ("COMPOSE_FILE", "COMPOSE_PROFILES", "COMPOSE_ENV_FILES", "MODE"):
        monkeypatch.delenv(name, raising=False)
    web = service(environment=["MODE=${MODE:-default}"])
    write(project, {"web": web, "worker": service(profiles=["jobs"])}, name="shop")
    (project / "prod.env").write_text("MODE=production\n")


def add_override(directory):
    override = {"services": {"web": {"environment": ["DEBUG=1"]}}}
    (directory / "compose.override.yml").write_text(json.dumps(override))


def env(swarm):
    return set(specs(swarm)["shop_web"].task.container.env)


CHOICES = {
    "file": ("compose.yml", {}, "file compose.yml"),
    "-c": ("-c compose.yml", {}, "file compose.yml"),
    "COMPOSE_FILE": ("", {"COMPOSE_FILE": "compose.yml"}, "file compose.yml"),
    "--profile": ("--profile jobs", {}, "profile jobs"),
    "COMPOSE_PROFILES": ("", {"COMPOSE_PROFILES": "jobs"}, "profile jobs"),
    "--env-file": ("--env-file prod.env", {}, "env file prod.env"),
    "COMPOSE_ENV_FILES": ("", {"COMPOSE_ENV_FILES": "prod.env"}, "env file prod.env"),
}


@pytest.mark.parametrize(("arguments", "variables", "earlier"), CHOICES.values(), ids=list(CHOICES))
def test_each_way_to_choose_is_remembered(swarm, project, monkeypatch, arguments, variables, earlier):
    add_override(project)
    with monkeypatch.context() as shell:
        for name, value in variables.items():
            shell.setenv(name, value)
        swarm("deploy", *arguments.split())
        assert WARNING not in swarm("deploy", *arguments.split()).stderr
    before = specs(swarm)

    assert "--accept other-files-read" in swarm("deploy", "--prune", "--dry-run", code=4).stderr
    for plan in (["stack", "plan"], ["deploy", "--dry-run", *ACCEPT], ["stack", "plan", "."]):
        shown = swarm(*plan, "--prune").stderr
        assert shown.count(f"stack shop was deployed with {earlier} (revision 1)") == 1
    options = shlex.split(shown.partition("name it: `")[2].partition("`")[0])
    assert WARNING not in swarm("stack", "plan", "--prune", "--detailed-exitcode", *options).stderr

    at_terminal(monkeypatch)
    swarm("deploy", "--prune", input="n\n", code=130)
    asked = swarm("deploy", "--prune", input="\n").stderr
    assert f"1) As in revision 1: {earlier}" in asked
    assert WARNING not in asked
    assert specs(swarm) == before


def test_a_script_accepts_once_and_then_has_the_new_choice(swarm, project):
    swarm("deploy")
    add_override(project)
    assert swarm("deploy", code=4).stderr.count(WARNING) == 1
    assert "DEBUG=1" not in env(swarm)
    assert swarm("deploy", *ACCEPT).stderr.count(WARNING) == 1
    assert "DEBUG=1" in env(swarm)
    assert WARNING not in swarm("deploy").stderr


@pytest.mark.parametrize(
    ("arguments", "answer"), [([], "2\n"), (["--yes"], ""), (["--env-file", "/dev/null"], "")]
)
def test_the_user_can_have_the_defaults(swarm, monkeypatch, arguments, answer):
    swarm("deploy", "--env-file", "prod.env")
    at_terminal(monkeypatch)
    assert "Are you sure" not in swarm("deploy", *arguments, input=answer).stderr
    assert env(swarm) == {"MODE=default"}


def test_stored_variables_replace_a_missing_env_file_once_they_cover_it(swarm, project):
    swarm("deploy", "--env-file", "prod.env")
    (project / "prod.env").unlink()
    assert WARNING in swarm("deploy", code=4).stderr
    swarm("stack", "env", "set", "shop", "MODE=production")
    assert WARNING not in swarm("deploy").stderr


def test_the_offer_comes_before_the_error_of_a_missing_variable(swarm, project, monkeypatch):
    write(project, {"web": service(environment=["MODE=${MODE:?}"])}, name="shop")
    swarm("deploy", "--env-file", "prod.env")
    at_terminal(monkeypatch)
    assert "up to date" in swarm("deploy", input="1\n").stdout


def test_exported_variables_replace_a_missing_env_file(swarm, project, monkeypatch):
    (project / ".env").write_text("MODE=production\n")
    swarm("deploy")
    (project / ".env").unlink()
    monkeypatch.setenv("MODE", "production")
    assert WARNING not in swarm("deploy").stderr


def test_a_refusal_names_a_new_dotenv(swarm, project):
    swarm("deploy")
    (project / ".env").write_text("MODE=new\n")
    assert "name that: `--env-file .env`" in swarm("deploy", code=4).stderr
    swarm("deploy", "--env-file", ".env")
    assert WARNING not in swarm("deploy").stderr
    assert env(swarm) == {"MODE=new"}


def test_a_compose_file_may_get_another_default_name(swarm, project):
    swarm("deploy")
    (project / "compose.yml").rename(project / "docker-compose.yaml")
    assert WARNING not in swarm("deploy").stderr


def test_a_developers_dotenv_is_not_read_unasked(swarm, project, monkeypatch):
    swarm("deploy")
    (project / ".env").write_text("MODE=development\n")
    at_terminal(monkeypatch)
    assert "1) As in revision 1: no env file" in swarm("deploy", input="\n").stderr
    assert env(swarm) == {"MODE=default"}


@pytest.mark.parametrize("main", ["compose.yml", "deploy/compose.yml"])
def test_another_checkout_is_offered_its_own_files(swarm, project, tmp_path_factory, monkeypatch, main):
    (project / "deploy").mkdir()
    shutil.copy(project / "compose.yml", project / "deploy")
    swarm("deploy", main, "--env-file", "prod.env")
    clone = shutil.copytree(project, tmp_path_factory.mktemp("ci") / "build")
    (clone / "prod.env").write_text("MODE=newer\n")
    add_override(clone)
    monkeypatch.chdir(clone)
    at_terminal(monkeypatch)
    assert f"file {main}, and env file prod.env" in swarm("deploy", input="\n").stderr
    assert env(swarm) == {"MODE=newer"}


def test_the_same_choice_in_another_checkout_is_no_risk(swarm, project, tmp_path_factory, monkeypatch):
    add_override(project)
    (project / ".env").write_text("COMPOSE_PROFILES=jobs\n")
    swarm("deploy")
    monkeypatch.chdir(shutil.copytree(project, tmp_path_factory.mktemp("ci") / "build"))
    assert WARNING not in swarm("deploy").stderr


def test_a_choice_that_cannot_be_repeated_is_an_ordinary_question(swarm, project, monkeypatch):
    swarm("deploy", "-", input=(project / "compose.yml").read_text())
    at_terminal(monkeypatch)
    asked = swarm("deploy", input="n\n", code=130).stderr
    assert "was deployed with file standard input" in asked and "Are you sure" in asked


def test_a_rollback_brings_its_choice_back_and_an_edit_keeps_it(swarm, project):
    add_override(project)
    swarm("deploy", "compose.yml")
    swarm("deploy", *ACCEPT)
    swarm("stack", "rollback", "shop", "1")
    swarm("service", "update", "--label-add", "a=b", "shop_web")
    assert "was deployed with file compose.yml (revision 3)" in swarm("stack", "plan").stderr


def test_a_stack_without_recorded_files_has_no_earlier_choice(swarm, project):
    label = "com.docker.stack.namespace=shop"
    swarm("service", "create", "--no-resolve-image", "--name", "shop_web", "--label", label, "app")
    add_override(project)
    assert WARNING not in swarm("deploy").stderr
