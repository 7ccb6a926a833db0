"""Plans, diffs and errors say that a value changed or is wrong, and show it only with `--reveal`."""

import json

import pytest

from compose.errors import ComposeErrors
from deployer.loading import load
from engine_api.containers.execs import _event_command
from tests.unit.stack_releases import service, write

OLD, NEW = "marked-old-value", "marked-new-value"
PLANS = ("stack plan", "stack plan --format json", "deploy --dry-run", "deploy --dry-run --format json")
DIFFS = ("stack diff", "stack diff shop 1", "stack rollback --dry-run")


def define(project, value: str, **more: str) -> None:
    """Write a stack that has the value under harmless names, both as written and from `.env`."""
    (project / ".env").write_text(f"COLOUR={value}\n")
    web = service(
        environment={"COLOUR": "${COLOUR}", "SIZE": value, **more},
        entrypoint=[value],
        command=[value],
        labels={"colour": value},
        deploy={"labels": {"size": value}},
        healthcheck={"test": value},
        post_start=[{"command": value, "environment": {"A": value}}],
        logging={"options": {"tag": value}},
        volumes=["data:/data"],
        configs=["settings"],
    )
    volumes = {"data": {"labels": {"colour": value}}}
    write(project, {"web": web}, name="shop", configs={"settings": {"content": value}}, volumes=volumes)


def test_plans_and_diffs_show_values_only_when_asked(swarm, project):
    def check(commands):
        for command in commands:
            assert "marked" not in swarm(*command.split()).output
            revealed = swarm(*command.split(), "--reveal").stdout
            assert OLD in revealed and NEW in revealed

    define(project, OLD, GONE=OLD)
    assert "marked" not in swarm("deploy").output
    define(project, NEW, ADDED=NEW)
    check(PLANS)
    plan = swarm("stack", "plan").stdout
    for sentence in ("set variable ADDED", "change variable SIZE", "remove variable GONE", "change command"):
        assert f"    {sentence}\n" in plan
    waves = json.loads(swarm("stack", "plan", "--format", "json").stdout)["waves"]
    assert {"path": "task.container.env.ADDED", "old": None, "new": "(hidden)"} in waves[-1][0]["fields"]

    assert "needs --dry-run" in swarm("deploy", "--reveal", code=None).stderr
    assert "marked" not in swarm("deploy").output
    check(DIFFS)
    assert "+++ .env (revision 2)\nHidden lines: 1 added, 1 removed\n" in swarm("stack", "diff").stdout
    for command in ("stack rollback -d", "stack history --format json"):
        assert "marked" not in swarm(*command.split()).output


def test_reveal_shows_generated_values_too(swarm, project):
    for version in (1, 2):
        web = service(command=f"run{version} $KEY")
        write(project, {"web": web}, name="shop", **{"x-pyswarm": {"generate": ["KEY"]}})
        swarm("deploy")
    value = swarm("stack", "env", "ls", "shop", "--reveal", "--format", "{{.Value}}").stdout.strip()
    for command in DIFFS:
        assert value not in swarm(*command.split()).output
        assert f"run1 {value}" in swarm(*command.split(), "--reveal").stdout


@pytest.mark.parametrize(
    ("setting", "dotenv"),
    [
        ("", 'A="marked'),
        ("", "A marked"),
        ("", "marked+key/line"),
        ("", "A=marked${"),
        ("env_file: [{path: .env, format: raw}]", "A='\nmarked line\n'"),
        ("mem_limit: $A", "A=marked"),
        ("ports: [$A]", "A=marked:marked"),
        ("restart: $A", "A=marked"),
        ('command: "run \'$A"', "A=marked"),
        ("healthcheck: {test: [$A]}", "A=marked"),
        ("environment: ['=$A']", "A=marked"),
        ("environment: ['B=${C:?$A}']", "A=marked"),
        ("logging: {driver: syslog, options: {syslog-address: $A}}", "A=marked"),
        ("networks: [$A]", "A=marked-value"),
        ("env_file: $A", "A=marked-value"),
        ("stop_signal: $A", r"A='marked\value'"),
        ("deploy: {placement: {constraints: [$A]}}", "A=marked-value"),
        ("x-pyswarm: {domains: [{host: a.test, rate_limit: $A}]}", "A=" + "marked" * 20),
    ],
)
def test_an_error_quotes_no_variable(tmp_path, setting, dotenv):
    (tmp_path / "compose.yml").write_text(f"services:\n  web:\n    image: app\n    {setting}")
    (tmp_path / ".env").write_text(dotenv)
    with pytest.raises(ComposeErrors) as caught:
        load(tmp_path, project_name="shop", environ={})
    assert "marked" not in caught.value.pretty()


def test_an_error_keeps_a_name_that_equals_another_attributes_variable(tmp_path):
    write(tmp_path, {"web": service(environment=["USER=$USER"], depends_on=["postgres"])})
    with pytest.raises(ComposeErrors, match='service "postgres" is not defined'):
        load(tmp_path, project_name="shop", environ={"USER": "postgres"})


def test_an_exec_event_has_no_arguments():
    assert [_event_command(argv) for argv in (["psql", "-c", "marked"], ["sh"])] == ["psql (hidden)", "sh "]
