"""A restore names what a volume's data depends on."""

import re
import shlex
from dataclasses import replace

import pytest

from pyswarm.api import CheckRestoreRequest, SaveUserRequest
from pyswarm.errors import NotFound
from pyswarm.objects import Grant, Volume
from pyswarm.transport.rpc import Peer
from tests.unit.leader_parts import call
from tests.unit.service_data import postgres
from tests.unit.stack_releases import history, hooked, service, write

ADMIN = Peer("admin")
USES = [{"environment": ["URL=db://a:${KEY}@db", "MODE=${MODE:-a}"]}, {"secrets": ["key"]}]


def deploy(swarm, project, stack="shop", version=1, use=USES[0], code=0):
    swarm.played.answers["volume.checkpoint"] = {}
    write(
        project,
        {"db": service(volumes=["data:/db"], **use), "web": hooked(version, volumes=["files:/files"])},
        volumes={"data": {}, "files": {}},
        secrets={name: {"environment": "KEY"} for name in use.get("secrets", ())},
        **{"x-pyswarm": {"generate": ["KEY"]}},
    )
    return swarm("stack", "deploy", "-p", stack, code=code)


def read_key(swarm):
    return swarm("stack", "env", "ls", "shop", "--reveal", "--format", "{{.Value}}").stdout.split()[0]


def check(swarm, volume, source="shop_data", at=None, peer=ADMIN):
    request = CheckRestoreRequest(volumes=(volume,), source=source, written_at=at)
    return call(swarm, swarm.control.check_restore(request, peer)).warnings


def run_last_command(swarm, warning):
    return swarm(*shlex.split(re.findall("`pyswarm (.*?)`", warning)[-1]))


@pytest.mark.parametrize("use", USES)
def test_an_older_backup_has_an_older_password(swarm, project, use):
    deploy(swarm, project, use=use)
    old, at = read_key(swarm), history(swarm)[0].applied_at
    assert not check(swarm, "shop_data", at=at)
    swarm("stack", "env", "set", "shop", "KEY=new")
    deploy(swarm, project, version=2, use=use)
    (password,) = check(swarm, "shop_data", at=at)
    assert old not in password
    run_last_command(swarm, password)
    assert old in (project / "DIR/variables.sh").read_text()
    assert "KEY" not in str(check(swarm, "shop_files", "shop_files", at))


def test_a_databases_password_does_not_belong_to_the_apps_uploads(swarm, project):
    services = {
        "db": postgres(16, environment=["POSTGRES_PASSWORD=${KEY}"]),
        "web": service(volumes=["files:/files"], environment=["URL=postgres://a:${KEY}@db"]),
    }
    write(project, services, volumes={"data": {}, "files": {}}, **{"x-pyswarm": {"generate": ["KEY"]}})
    for stack in ("shop", "trial"):
        swarm("stack", "deploy", "-p", stack)
    assert not check(swarm, "trial_files", "shop_files")
    assert "another value of KEY" in str(check(swarm, "trial_data"))


def test_only_its_operators_learn_about_the_source_stack(swarm, project):
    deploy(swarm, project)
    deploy(swarm, project, "trial")
    (password,) = check(swarm, "trial_data")
    run_last_command(swarm, password)
    assert read_key(swarm) in swarm("stack", "env", "ls", "trial", "--reveal").stdout
    user = SaveUserRequest(name="ann", grants=(Grant(role="operator", stack="trial"),), create=True)
    ann = Peer("user", call(swarm, swarm.control.save_user(user, ADMIN)).id)
    assert check(swarm, "trial_data", peer=ann) == check(swarm, "trial_data", "missing", peer=ann) != ()
    with pytest.raises(NotFound):
        check(swarm, "shop_data", "trial_data", peer=ann)


def test_data_that_arrived_after_a_release_may_have_another_password(swarm, project):
    deploy(swarm, project)
    at = history(swarm)[0].applied_at

    def fail_over(tx):
        tx.put(replace(tx.view.by_name(Volume, "shop_data"), started_from=at - 1, replaced_at=(at + 1,)))

    swarm._call(fail_over)
    assert not check(swarm, "shop_data", at=at)
    assert "another value of KEY" in check(swarm, "shop_data", at=at + 2)[-1]
    assert "older than revision 1" in " ".join(swarm("why", "shop_data").stdout.split())
