"""`pyswarm compose init`, and the deploy that offers it."""

import json
from pathlib import Path

import pytest

from tests.starter_projects import PROJECTS, create
from tests.unit.cli_manager import at_terminal

FILES = {"Dockerfile", "compose.yml", ".dockerignore"}


@pytest.fixture
def app(project, monkeypatch):
    monkeypatch.chdir(create(project / "shop", PROJECTS["flask"]))
    return Path.cwd()


def written(directory):
    return FILES & {file.name for file in directory.iterdir()}


def test_it_says_what_it_chose_and_which_line_to_edit(swarm, app):
    answer = swarm("compose", "init", "--domain", "Shop.Example.com")
    assert "3.12 (from runtime.txt:1)" in answer.stdout and "blog/__init__.py:3: " in answer.stdout
    assert "`pyswarm deploy`" in answer.stderr
    assert "host: shop.example.com" in (app / "compose.yml").read_text()


@pytest.mark.parametrize("format", ["text", "json"])
def test_no_value_of_the_project_is_printed_or_written(swarm, app, format):
    files = {".env": "MAPS_KEY=marked\nURL=http://marked@localhost\n", "keys.py": "SECRET_KEY = 'marked'\n"}
    create(app, files)
    output = swarm("compose", "init", "--format", format).output
    assert "MAPS_KEY" in output and "keys.py" in output
    assert "marked" not in "".join((output, *((app / name).read_text() for name in FILES)))


@pytest.mark.parametrize("own", ["Dockerfile", "docker-compose.yml", ".dockerignore"])
def test_it_writes_only_what_is_missing(swarm, app, own):
    (app / own).write_text("# mine\n")
    answer = json.loads(swarm("compose", "init", "--format", "json").stdout)
    files = answer["files"]
    assert ("add what it lacks" in answer["message"]) == (own == "docker-compose.yml")
    assert set(files) == FILES - {own.removeprefix("docker-")} == written(app) - {own}
    assert (app / own).read_text() == "# mine\n"
    assert json.loads(swarm("compose", "init", "--format", "json").stdout)["files"] == []
    assert "stays as it is" in swarm("compose", "init", "--domain", "a.example.com", code=1).stderr


@pytest.mark.parametrize(
    ("arguments", "code"), [("--dry-run", 0), ("--domain https://shop.example.com", 2), ("blog", 1)]
)
def test_a_dry_run_or_a_mistake_writes_nothing(swarm, app, arguments, code):
    swarm("compose", "init", *arguments.split(), code=code)
    assert not written(app) and not written(app / "blog")


@pytest.mark.parametrize("arguments", [(), (".",)])
def test_a_script_gets_the_command_that_writes_the_files(swarm, app, arguments):
    (step,) = json.loads(swarm("deploy", *arguments, "--format", "json", code=1).stdout)["next"]
    assert not written(app)
    swarm(*step["command"][1:])
    assert written(app) == FILES


@pytest.mark.parametrize("arguments", [(), (".",), ("compose.yml",)])
def test_a_deploy_at_a_terminal_offers_it_and_goes_on(swarm, app, monkeypatch, arguments):
    at_terminal(monkeypatch)
    deploy = ("stack", "deploy", "--detach", "--no-build", *arguments)
    assert "Flask" in swarm(*deploy, input="n\n", code=None).stderr
    assert not written(app)

    answer = swarm(*deploy, input="\nshop.example.com\n\n")
    assert answer.stderr.index("blog/__init__.py:3") < answer.stderr.index("Using compose.yml")
    (service,) = swarm.objects(lambda view: list(view.services()))
    assert [route.host for route in service.spec.domains] == ["shop.example.com"]
