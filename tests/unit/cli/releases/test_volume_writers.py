"""A volume's second writer is announced first, and a database's second server is a problem."""

import json

import pytest

from tests.unit.cli_manager import at_terminal
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import QUICK, service, specs, with_database, write
from tests.unit.web_client import web_client_over

DEPLOY = ("stack", "deploy")
WARNING = "several tasks can write to volume shop_data"
ACCEPT_LEFT_DATA = ("--accept", "data-left-in-volume")
"""For a change of `volumes_per_slot`, after which the service has other volumes."""
SIDECAR = service(command="backup", volumes=["data:/db"])


def db(replicas=1, mount="data:/db", **extension):
    return service(volumes=[mount], deploy={**QUICK, "replicas": replicas}, **{"x-pyswarm": extension})


def write_shop(project, **services):
    write(project, services, name="shop", volumes={"data": {}})


@pytest.mark.parametrize(
    ("before", "after", "warns"),
    [
        ({"db": db()}, {"db": db(2)}, True),
        ({"db": db(0)}, {"db": db(2)}, True),
        ({"db": db()}, {"db": db(), "backup": SIDECAR}, True),
        ({"db": db(), "backup": SIDECAR}, {"db": db(2), "backup": SIDECAR}, True),
        ({"db": db(2, volumes_per_slot=True)}, {"db": db(2)}, True),
        ({"db": db()}, {"db": db(autoscale={"max": 3, "metric": "network_rx", "target": 5})}, True),
        ({"db": db(2)}, {"db": db(3)}, False),
        ({"db": db()}, {"renamed": db()}, False),
        ({"db": db()}, {"db": db(2, volumes_per_slot=True)}, False),
        ({"db": db()}, {"db": db(), "reader": db(2, "data:/db:ro")}, False),
    ],
)
def test_a_dry_run_and_a_deploy_warn_once(swarm, project, before, after, warns):
    write_shop(project, **before)
    assert WARNING not in swarm(*DEPLOY).stderr
    write_shop(project, **after)
    accept = ACCEPT_LEFT_DATA if "volumes_per_slot" in str((before, after)) else ()
    for flag in ("--dry-run", "--detach"):
        assert swarm(*DEPLOY, "--prune", flag, *accept).stderr.count(WARNING) == warns


@pytest.mark.parametrize(
    "command",
    [
        "service scale -d shop_db=2",
        "service update -d --replicas 2 shop_db",
        "service update -d --rollback shop_db",
        "service rollback -d shop_db",
        "stack rollback -d shop",
        "stack deploy -d",
    ],
)
def test_a_terminal_asks_before_anything_changes(swarm, project, monkeypatch, command):
    at_terminal(monkeypatch)
    write_shop(project, db=db(2), old=SIDECAR)
    assert "share the volume shop_data" in swarm(*DEPLOY).stderr
    write_shop(project, db={**db(), "environment": ["NEW=1"]})
    swarm(*DEPLOY, "--prune", "--yes")
    write_shop(project, db=db(2))
    before, words = specs(swarm), command.split()
    assert WARNING in swarm(*words, code=130).stderr
    assert specs(swarm) == before
    assert swarm(*words[:2], "--yes", *words[2:]).stderr.count(WARNING) == 1
    assert specs(swarm) != before


def test_undoing_a_rename_adds_no_writer(swarm, project):
    for name in ("db", "renamed"):
        write_shop(project, **{name: db()})
        swarm(*DEPLOY, "--prune")
    assert WARNING not in swarm("stack", "rollback", "-d", "shop").stderr


async def test_the_web_ui_asks(tmp_path):
    def upload(replicas):
        text = json.dumps({"services": {"db": db(replicas)}, "volumes": {"data": {}}})
        return {"stack": "shop", "files": {"compose.yml": text}}

    async with web_client_over(tmp_path) as ui:
        await ui("POST", "/api/compose/deploy", upload(1))
        scale = f"/api/services/{ui.manager.objects(lambda view: view.service_named('shop_db').id)}/scale"
        for path, body in (("/api/compose/deploy", upload(2)), (scale, {"replicas": 2})):
            question = await ui("POST", path, body, status=409)
            assert WARNING in question["error"]
        await ui("POST", f"{scale}?accepted={question['risks'][0]['id']}", {"replicas": 2})
        assert specs(ui.manager)["shop_db"].mode.replicas == 2


@pytest.mark.parametrize(
    ("services", "is_problem"),
    [
        ({"db": db(2)}, True),
        ({"db": db(), "twin": {**db(), "command": "postgres -c fsync=on"}}, True),
        ({"db": db(), "backup": SIDECAR}, False),
        ({"db": db(2, volumes_per_slot=True)}, False),
    ],
)
def test_a_second_server_is_a_problem_while_it_lasts(swarm, project, services, is_problem):
    def report_database(tx):
        for task in list(tx.view.tasks()):
            tx.put(with_database(task))

    write_shop(project, **services)
    swarm(*DEPLOY)
    assert "corrupts" not in swarm("status", "shop").stdout
    swarm._call(report_database)
    for command in ("status", "why"):
        assert (
            "corrupts" in swarm(command, "shop", code=int(is_problem and command == "why")).stdout
        ) == is_problem
    write_shop(project, db=db())
    swarm(*DEPLOY, "--prune", *(ACCEPT_LEFT_DATA if "volumes_per_slot" in str(services) else ()))
    assert "corrupts" not in swarm("why", "shop_db").stdout


async def test_a_docker_client_gets_a_warning(tmp_path):
    mount = {"Type": "volume", "Source": "shop_data", "Target": "/db"}
    body = {"Name": "db", "TaskTemplate": {"ContainerSpec": {"Image": "db", "Mounts": [mount]}}}
    async with rest_over(tmp_path) as rest:
        assert (await rest("POST", "/services/create", body))["Warnings"] is None
        version = (await rest("GET", "/services/db"))["Version"]["Index"]
        body["Mode"] = {"Replicated": {"Replicas": 2}}
        assert WARNING in (await rest("POST", f"/services/db/update?version={version}", body))["Warnings"][0]
