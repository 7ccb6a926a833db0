"""A second stack of a project gets none of the first one's values unless they are named."""

import json
import re
import shlex
import shutil

import pytest

from tests.unit.stack_releases import service, specs, write

REAL = "made-up-for-production"
USES = [{"env_file": ".env"}, {"environment": ["URL=db://shop:${KEY}@db"]}]


def deploy(swarm, stack: str, *more: str, code: int = 0) -> str:
    return swarm("stack", "deploy", "-d", "-p", stack, *more, code=code).stderr


def deploy_shop(swarm, project, use: dict = USES[0]) -> None:
    (project / ".env").write_text(f"KEY={REAL}\n")
    write(project, {"web": service(**use)})
    deploy(swarm, "shop")


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("is_shared", [False, True])
def test_both_advised_commands_work(swarm, project, use, is_shared):
    deploy_shop(swarm, project, use)
    text = deploy(swarm, "staging", code=4)
    assert "copy-gets-values: stack staging would get KEY from .env" in text and REAL not in text
    assert "staging_web" not in specs(swarm)
    own, shared = re.findall("`pyswarm (stack env set.*?)`", text)
    swarm(*shlex.split(shared if is_shared else own))
    for version in (1, 2):
        write(project, {"web": service(version, **use)})
        swarm("stack", "deploy", "-p", "staging")
    swarm("stack", "export", "staging", "--secrets", "-o", "out")
    readable = [specs(swarm)["staging_web"], *(file.read_text() for file in (project / "out").iterdir())]
    assert (REAL in repr(readable)) == is_shared


def test_it_is_checked_once_and_in_a_copied_directory_too(swarm, project, monkeypatch):
    deploy_shop(swarm, project)
    monkeypatch.chdir(shutil.copytree(project, project.with_name("clone")))
    deploy(swarm, "staging", code=4)
    deploy(swarm, "staging", "--accept", "copy-gets-values")
    deploy(swarm, "staging")


def test_an_env_file_of_its_own_passes(swarm, project):
    deploy_shop(swarm, project, USES[1])
    (project / "staging.env").write_text(f"KEY={REAL}\n")
    deploy(swarm, "staging", "--env-file", ".env", code=4)
    deploy(swarm, "staging", "--env-file", "staging.env")


def test_a_removed_stack_gets_only_the_values_that_it_had(swarm, project):
    deploy_shop(swarm, project)
    swarm("stack", "env", "set", "staging", "KEY=for-tests")
    deploy(swarm, "staging")
    swarm("stack", "rm", "--detach=false", "shop")
    deploy(swarm, "shop")
    swarm("stack", "rm", "--detach=false", "staging")
    swarm("stack", "env", "unset", "staging", "KEY")
    assert "copy-gets-values" in deploy(swarm, "staging", code=4)


def test_a_renamed_project_and_an_unrelated_file_pass(swarm, project):
    deploy_shop(swarm, project)
    swarm("stack", "rm", "--detach=false", "shop")
    deploy(swarm, "store")
    (project / "tools.yml").write_text(json.dumps({"services": {"monitor": service(env_file=".env")}}))
    deploy(swarm, "tools", "tools.yml")
