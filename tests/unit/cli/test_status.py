"""The screens of `pyswarm status` and the stack lists, at 80 columns."""

import json
from dataclasses import replace

import pytest

from cli.app import App
from pyswarm.objects import (
    Cluster,
    Grant,
    Meta,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Service,
    StackRevision,
    Task,
    TaskState,
    TaskStatus,
    User,
    Volume,
    VolumeBackups,
)
from pyswarm.specs import (
    STACK_LABEL,
    BackupSpec,
    ContainerSpec,
    EndpointSpec,
    PortConfig,
    Route,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_backup_failure, with_error
from pyswarm.transport.rpc import Peer
from tests.unit import cli_manager
from tests.unit.cli_manager import NODE, CliManager

NOW = 1_800_000_000.0
USERS = (
    User(id="viewer", name="viewer", grants=(Grant(role="viewer"),)),
    User(id="shop", name="shop", grants=(Grant(role="operator", stack="shop"),)),
)
UP = TaskStatus(state=TaskState.RUNNING, timestamp=NOW - 900, running_since=NOW - 900)
FAILED = TaskStatus(state=TaskState.FAILED, timestamp=NOW - 5, exit_code=3)


def node(id, name, state):
    status = NodeStatus(state=state, addr="10.0.0.1", since=NOW - 300)
    return Node(id=id, description=NodeDescription(hostname=name), status=status)


def deployed(name, image, status=UP, port=None, **more):
    """Return a service and its only task."""
    labels = {STACK_LABEL: name.partition("_")[0]} if "_" in name else {}
    ports = (PortConfig(published_port=port[0], target_port=port[1]),) if port else ()
    spec = ServiceSpec(
        name=name,
        labels=labels,
        mode=ServiceMode(replicas=1),
        task=TaskSpec(container=ContainerSpec(image=image)),
        endpoint=EndpointSpec(ports=ports),
        **more,
    )
    task = Task(
        id=f"t-{name}",
        meta=Meta(created_at=NOW - 900),
        service_id=f"s-{name}",
        service_name=name,
        service_labels=labels,
        slot=1,
        node_id=NODE,
        spec=spec.task,
        spec_version=1,
        desired_state=TaskState.RUNNING,
        status=status,
    )
    return Service(id=task.service_id, spec=spec, spec_version=1), task


def revision(stack, number, state, age):
    at = NOW - age
    return StackRevision(
        id=stack, stack=stack, number=number, state=state, author="ann", started_at=at, applied_at=at
    )


OBJECTS = (
    Cluster(id="c" * 25, users=USERS),
    node(NODE, "m1", NodeState.READY),
    node("w" * 25, "w1", NodeState.DOWN),
    *deployed(
        "shop_web", "nginx:1", port=(8080, 80), domains=(Route(host="shop.localhost", port=80, tls="off"),)
    ),
    *deployed("shop_db", "postgres:17", replace(UP, health="healthy"), port=(5432, 5432)),
    *deployed("crash_app", "app:2", with_error(FAILED, reason(Code.EXITED, exit_code=3), NOW - 5)),
    *deployed("cache", "redis:7"),
    Volume(
        id="v",
        spec=VolumeSpec(name="shop_db", labels={STACK_LABEL: "shop"}, backup=BackupSpec(to="/b", secret="s")),
        node_id=NODE,
        backups=with_backup_failure(
            VolumeBackups(at=NOW - 7200), reason(Code.BACKUP_FAILED, detail=phrase("the disk is full"))
        ),
    ),
    revision("shop", 2, "succeeded", 1020),
    revision("crash", 1, "failed", 120),
)


@pytest.fixture
def swarm(tmp_path, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(App, "now", lambda self: NOW)
    manager = CliManager(tmp_path, objects=OBJECTS)
    manager.peer = Peer("admin")
    monkeypatch.setattr(cli_manager, "identify_local", lambda context: manager.peer)
    with manager:
        yield manager


CLUSTER = """\
STACK   STATE                  DEPLOYED            URL
crash   down, 0/1              #1 failed, 2m ago
shop    needs attention, 2/2   #2, 17m ago         http://shop.localhost
                                                   http://10.0.0.1:8080
                                                   10.0.0.1:5432

SERVICE   STATE
cache     healthy, 1/1

node w1: Down for 5 minutes.
  > Run `pyswarm start` and `pyswarm doctor` on w1. If it is gone permanently,
    run `pyswarm node rm --force w1`.

crash_app: exited with code 3
  > Check its logs with `pyswarm logs crash_app`.

volume shop_db: Its last backup failed: the disk is full.
  > To try again, run `pyswarm volume backup shop_db`.
"""
SHOP = """\
shop: needs attention, 2/2
Revision 2, 17m ago by ann: Deploy

URL                     SERVICE
http://shop.localhost   web
http://10.0.0.1:8080    web
10.0.0.1:5432           db

SERVICE   STATE          NODES   IMAGE
db        healthy, 1/1   m1      postgres:17
web       healthy, 1/1   m1      nginx:1

VOLUME    NODE   BACKED UP
shop_db   m1     2h ago

volume shop_db: Its last backup failed: the disk is full.
  > To try again, run `pyswarm volume backup shop_db`.
"""


def test_the_cluster_fits_one_screen(swarm):
    assert swarm("status").stdout == CLUSTER


def test_one_stack(swarm):
    for command in (("status", "shop"), ("status", "-p", "shop"), ("stack", "status", "shop")):
        assert swarm(*command).stdout == SHOP
    assert "No such stack: shpo (did you mean shop?)" in swarm("status", "shpo", code=6).stderr


def test_urls_move_below_their_row_instead_of_being_cut(swarm, monkeypatch):
    monkeypatch.setenv("COLUMNS", "50")
    lines = swarm("status").stdout.splitlines()
    assert "  http://shop.localhost" in lines
    assert max(map(len, lines)) <= 50


def test_json_has_the_same_facts(swarm):
    overview = json.loads(swarm("status", "--format", "json").stdout)
    crash, shop = overview["stacks"]
    assert (overview["level"], crash["state"], shop["level"]) == ("unhealthy", "down", "warning")
    assert [(problem["kind"], problem["about"]) for problem in overview["problems"]] == [("node", "w1")]
    assert shop["addresses"][0]["url"] == "http://shop.localhost"
    assert shop.items() <= json.loads(swarm("status", "shop", "--format", "json").stdout).items()


def test_users_see_the_stacks_of_their_role(swarm):
    swarm.peer = Peer("user", "viewer")
    assert swarm("status").stdout == CLUSTER
    swarm.peer = Peer("user", "shop")
    assert swarm("status", "shop").stdout == SHOP
    for command in (("status",), ("stack", "ls"), ("stack", "services", "shop")):
        shown = swarm(*command).stdout
        assert "shop.localhost" in shown and "crash" not in shown and "cache" not in shown
    assert "No such stack: crash" in swarm("status", "crash", code=6).stderr


def test_lists_end_with_new_columns_that_formats_do_not_have(swarm):
    def rows(*command):
        return [" ".join(line.split()) for line in swarm("stack", *command).stdout.splitlines()]

    assert rows("ls") == [
        "NAME SERVICES STATE URL",
        "crash 1 down, 0/1",
        "shop 2 needs attention, 2/2 http://shop.localhost",
    ]
    header, _, web = rows("services", "shop")
    assert header.endswith("PORTS STATE NODES DOMAINS") and web.endswith("healthy m1 shop.localhost")
    header, db, _ = rows("ps", "shop")
    assert header.endswith("PORTS HEALTH") and db.endswith("healthy")
    for command in (("ls",), ("services", "shop"), ("ps", "shop")):
        assert not {"State", "Health"} & json.loads(rows(*command, "--format", "json")[0]).keys()


def test_a_narrow_list_of_services_keeps_their_domains_on_one_line(swarm, monkeypatch):
    piped = swarm("stack", "services", "shop").stdout
    assert "IMAGE" in piped
    monkeypatch.setattr("cli.output.screen.width", lambda: 52)
    header, _, web = swarm("stack", "services", "shop").stdout.splitlines()
    assert len(header) <= 52 and web.startswith("shop_web") and web.endswith("shop.localhost")
