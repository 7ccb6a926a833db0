"""`stack run` and `cp` say what to do while a service has no container."""

import pytest

from tests.unit.stack_releases import service, write


@pytest.fixture(autouse=True)
def files(project):
    write(project, {"app": service(volumes=["data:/data"])}, name="shop", volumes={"data": {}})


def advised(result):
    return [line.strip() for line in result.stderr.splitlines() if line.startswith("  ")]


@pytest.mark.parametrize(
    "words", ["app generate", "app -- generate", "shop app generate", "-p shop app -- generate"]
)
def test_before_the_first_deploy_the_error_gives_two_commands(swarm, words):
    assert advised(swarm("stack", "run", "-e", "NAME=a b", *words.split(), code=6)) == [
        "pyswarm compose -p shop run --rm -e 'NAME=a b' app generate",
        "pyswarm deploy -p shop",
    ]


def test_a_project_with_stored_variables_is_deployed_first(swarm, project):
    write(project, {"app": service(environment=["KEY=${KEY:?}"])}, name="shop")
    swarm("stack", "env", "set", "shop", "KEY=value")
    assert advised(swarm("stack", "run", "app", "generate", code=6)) == [
        "pyswarm deploy -p shop --detach",
        "pyswarm stack run -p shop app -- generate",
    ]


def test_another_stack_or_service_gets_no_such_advice(swarm):
    for words in ("blog app ls", "shop typo ls"):
        assert "no such stack" in swarm("stack", "run", *words.split(), code=6).stderr.lower()


def test_cp_names_a_one_off_command(swarm):
    copy, deploy = advised(swarm("cp", "compose.yml", "app:/data", code=1))
    assert copy.startswith("pyswarm compose -p shop run --rm -T") and copy.endswith(" < compose.yml")
    swarm(*deploy.split()[1:])
    swarm("service", "scale", "app=0")
    assert advised(swarm("cp", "app:/data/key", ".", code=1)) == [
        "pyswarm stack run -T --entrypoint tar -p shop app -- -cf - -C /data key | tar -xkf - -C ."
    ]
