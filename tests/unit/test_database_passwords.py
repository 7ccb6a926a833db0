"""A deploy is refused if an initialised database's server would get another password, wherever that comes from."""

import pytest

from manager.stacks import replaced_variables
from pyswarm import api
from pyswarm.errors import PermissionDenied
from pyswarm.objects import DatabaseFiles, Grant
from pyswarm.specs import with_container
from pyswarm.transport.rpc import Peer
from tests.unit.leader_parts import call
from tests.unit.service_data import POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import service, specs, write

OLD, NEW = "Zq81hTw0pLx4", "4eC39HqLyjWD"
REFUSED, ACCEPT = "old-password-needed: ", ("--accept", "old-password-needed")
FROM_VARIABLE = {"environment": {"POSTGRES_PASSWORD": "${KEY}"}}
FROM_SECRET = {"environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/key"}, "secrets": ["key"]}


def write_db(project, settings, name="db"):
    secrets = {name: {"file": "key.txt"} for name in settings.get("secrets", ())}
    services = {name: service(volumes=["data:/db"], **settings)}
    write(project, services, name="shop", volumes={"data": {}}, secrets=secrets)


def deploy_db(swarm, project, settings, database=POSTGRES_16):
    write_db(project, settings)
    swarm("deploy")
    report_content(swarm, "shop_db", "/db", database)


def literal(password, variable="POSTGRES_PASSWORD"):
    return {"environment": {variable: password}}


@pytest.mark.parametrize("origin", [".env", "shell", "stored", "env_file", "secret"])
def test_another_password_needs_one_acceptance(swarm, project, monkeypatch, origin):
    settings, choose = {
        ".env": (FROM_VARIABLE, lambda value: (project / ".env").write_text(f"KEY={value}")),
        "shell": (FROM_VARIABLE, lambda value: monkeypatch.setenv("KEY", value)),
        "stored": (FROM_VARIABLE, lambda value: swarm("stack", "env", "set", "shop", f"KEY={value}")),
        "env_file": (
            {"env_file": "db"},
            lambda value: (project / "db").write_text(f"POSTGRES_PASSWORD={value}"),
        ),
        "secret": (FROM_SECRET, lambda value: (project / "key.txt").write_text(value)),
    }[origin]
    choose(OLD)
    deploy_db(swarm, project, settings)
    choose(NEW)
    refusal = swarm("deploy", code=4).stderr
    assert REFUSED in refusal and OLD not in refusal and NEW not in refusal
    swarm("deploy", *ACCEPT)
    swarm("deploy")
    assert REFUSED in swarm("stack", "rollback", "shop", code=4).stderr


@pytest.mark.parametrize(
    ("engine", "variable", "code"),
    [
        ("mysql", "MYSQL_ROOT_PASSWORD", 1),
        ("mariadb", "MARIADB_PASSWORD", 1),
        ("mongodb", "MONGO_INITDB_ROOT_PASSWORD", 1),
        ("mysql", "POSTGRES_PASSWORD", 0),
        (None, "POSTGRES_PASSWORD", 0),
    ],
)
def test_only_the_variables_of_an_initialised_server_count(swarm, project, engine, variable, code):
    deploy_db(swarm, project, literal(OLD, variable), engine and DatabaseFiles(engine=engine))
    swarm("service", "update", "-d", "--env-add", f"{variable}={NEW}", "shop_db", code=code)


def test_the_same_password_may_move_into_a_secret_but_not_be_empty(swarm, project):
    deploy_db(swarm, project, literal(OLD))
    write_db(project, literal(""))
    assert REFUSED in swarm("deploy", code=4).stderr
    write_db(project, FROM_SECRET)
    (project / "key.txt").write_text(f"{OLD}\n")
    swarm("deploy")


def test_postgresql_may_do_without_its_password_unless_its_clients_lose_it(swarm, project):
    steps = [
        (literal(OLD), literal(OLD), 0),
        ({}, {}, 4),
        ({}, literal(OLD), 0),
        (literal(NEW), literal(NEW), 4),
    ]
    for db, web, code in steps:
        write(project, {"db": postgres(16, **db), "web": service(**web)}, name="shop", volumes={"data": {}})
        swarm("deploy", code=code)


def test_a_running_server_is_known_by_its_image(swarm, project):
    for password, code in ((OLD, 0), (NEW, 4)):
        write(project, {"db": postgres(16, **literal(password))}, name="shop", volumes={"data": {}})
        swarm("deploy", code=code)


def test_a_renamed_or_recreated_server_is_compared_with_the_last(swarm, project):
    deploy_db(swarm, project, literal(OLD))
    write_db(project, literal(NEW), "sql")
    assert REFUSED in swarm("deploy", "--prune", code=4).stderr
    swarm("service", "rm", "shop_db")
    assert REFUSED in swarm("deploy", code=4).stderr
    write_db(project, literal(OLD), "sql")
    swarm("deploy")


def test_compose_up_is_checked_too(swarm, project):
    swarm.played.answers["image.pull"] = {"id": "1" * 64, "digest": "", "newer": False}
    write_db(project, literal(OLD))
    swarm("compose", "up", "-d")
    report_content(swarm, "shop_db", "/db", POSTGRES_16)
    write_db(project, literal(NEW))
    assert REFUSED in swarm("compose", "up", "-d", code=1).stderr


def test_a_viewers_plan_does_not_tell_a_wrong_guess(swarm, project):
    deploy_db(swarm, project, literal(OLD))
    user = api.SaveUserRequest(name="vic", grants=(Grant(role="viewer"),), create=True)
    vic = Peer("user", call(swarm, swarm.control.save_user(user, Peer("admin"))).id)
    guess = with_container(specs(swarm)["shop_db"], env=(f"POSTGRES_PASSWORD={NEW}",))
    plan = api.DeployRequest(stack="shop", services=(guess,), dry_run=True)
    assert "old-password-needed" in str(call(swarm, swarm.control.deploy(plan, Peer("admin"))))
    with pytest.raises(PermissionDenied):
        call(swarm, swarm.control.deploy(plan, vic))


def test_a_replaced_value_is_kept_for_a_time(swarm, monkeypatch):
    def list_replaced(*flags):
        return swarm("stack", "env", "ls", "shop", "--replaced", *flags).stdout

    for value in (OLD, OLD, NEW):
        swarm("stack", "env", "set", "shop", f"KEY={value}")
    swarm("stack", "env", "unset", "shop", "KEY")
    assert list_replaced("--reveal", "--format", "{{.Value}}").split() == [NEW, OLD]
    assert "KEY" in list_replaced() and OLD not in list_replaced()
    monkeypatch.setattr(replaced_variables, "KEPT_FOR", 0.0)
    assert not list_replaced("-q")
