"""A revision keeps no value that only a build secret needs."""

import pytest

from deployer.loading import load
from pyswarm.transport.wire import to_bytes
from tests.unit.stack_releases import service, write

DEPLOY = ("stack", "deploy", "-d", "--no-build", "shop")
FROM_TOKEN = {"environment": "TOKEN"}


def write_project(project, dotenv, secret=FROM_TOKEN, version=1, **settings):
    web = service(version, build={"context": ".", "secrets": ["npm"]}, **settings)
    write(project, {"web": web}, secrets={"npm": secret})
    (project / ".env").write_bytes(dotenv.encode())


@pytest.mark.parametrize(
    ("dotenv", "environ", "secret"),
    [
        ("TOKEN=sesame\n", {}, FROM_TOKEN),
        ("export TOKEN = 'sesame\nsesame' # two lines\r\n", {}, FROM_TOKEN),
        ("TOKEN=sesame-1\nTOKEN: sesame-2\n", {"TOKEN": "sesame-3"}, FROM_TOKEN),
        (
            'PART=sesame\nTOKEN="${PART}:$SHELL_PART"\nUNUSED=$SHELL_PART\n',
            {"SHELL_PART": "sesame"},
            FROM_TOKEN,
        ),
        ("ONE=sesame\nTWO=sesame\n", {}, {"file": ".env"}),
    ],
)
def test_only_the_variables_that_services_need_stay(project, dotenv, environ, secret):
    write_project(project, f"{dotenv}SITE=kept\n", secret, hostname="${SITE}")
    sources = to_bytes(load(project, environ=environ).sources)
    assert b"sesame" not in sources and b"\nSITE=kept\n" in sources


@pytest.mark.parametrize(
    "settings",
    [{"env_file": ".env"}, {"environment": ["TOKEN"]}, {"hostname": "${HOST}"}, {"secrets": ["npm"]}],
)
def test_a_variable_that_a_service_also_gets_stays(project, settings):
    dotenv = "TOKEN=sesame\nHOST=${TOKEN}\n"
    write_project(project, dotenv, **settings)
    assert dotenv.encode() in [file.data for file in load(project, environ={}).sources.files]


def test_redeploys_and_rollbacks_work_and_an_export_asks_for_the_value(swarm, project, tmp_path, monkeypatch):
    for version, token in ((1, "sesame-1"), (1, "sesame-2"), (2, "sesame-2")):
        write_project(project, f"TOKEN={token}\n", version=version)
        swarm(*DEPLOY)
    assert len(swarm("stack", "history", "shop", "--quiet").stdout.splitlines()) == 2
    swarm("stack", "rollback", "-d", "shop", "1")

    export = tmp_path / "export"
    assert "set TOKEN again" in swarm("stack", "export", "shop", "-o", str(export), "--secrets").stderr
    assert not any("sesame" in path.read_text() for path in export.iterdir())
    monkeypatch.chdir(export)
    assert "TOKEN" in swarm("stack", "deploy", "-d", "shop", code=1).stderr
    monkeypatch.setenv("TOKEN", "sesame-3")
    swarm(*DEPLOY)
