"""A stack with another's data is closed until an operator of both opens it."""

from dataclasses import replace

import pytest

from manager.auth import command_permissions
from manager.auth.rbac import access_of
from manager.core import closing
from manager.data.requests.handlers import stage_update
from manager.domains.certificates.status import domains
from manager.domains.routing.previews import served_route
from manager.logs.selection import selected_tasks
from manager.notifications import problems
from pyswarm.api import LogsRequest, NodeCommand, UpdateRequest
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Closure, Grant, User, Volume
from pyswarm.rules.tasks.states import live, running
from pyswarm.transport.rpc import Peer
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, write

CLOSED = Closure(original="shop")
ROLES = {"both": ("shop", "staging"), "dev": ("staging", "mine"), "boss": ("shop",)}


def deploy(swarm, project, stack, **web):
    site = service(volumes=["data:/data"], **{"x-pyswarm": {"domains": [f"{stack}.test"]}}, **web)
    nightly = {"image": site["image"], "x-pyswarm": {"schedule": "0 3 * * *"}}
    write(project, {"web": site, "nightly": nightly}, volumes={"data": {}})
    result = swarm("stack", "deploy", "-d", stack)
    swarm.wait_for(lambda view: any(running(task) for task in tasks(view, f"{stack}_web")) or None)
    return result


@pytest.fixture
def manager(tmp_path):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


@pytest.fixture
def swarm(manager, project):
    swarm = manager
    for stack in ("shop", "staging"):
        deploy(swarm, project, stack)
    users = tuple(
        User(id=name, name=name, grants=tuple(Grant(role="operator", stack=stack) for stack in stacks))
        for name, stacks in ROLES.items()
    )
    swarm._call(lambda tx: tx.put(replace(tx.view.cluster, users=users)))
    swarm("stack", "close", "staging", "--from", "shop")
    return swarm


def closure(swarm, stack="staging"):
    return swarm.objects(lambda view: view.stack(stack).closure)


def tasks(view, name="staging_web"):
    return list(filter(live, view.tasks_of_service(view.service_named(name).id)))


def access(view, name):
    return access_of(view, Peer(node_id=name, role="user"), 0.0)


def flat(result):
    return " ".join((result.stdout + result.stderr).split())


def test_it_lasts_through_deploys_and_status_says_how_to_open_it(swarm, project):
    assert "`pyswarm stack open staging`" in flat(deploy(swarm, project, "staging", environment={"A": "1"}))
    assert swarm.objects(lambda view: {task.closure for task in tasks(view)}) == {CLOSED}
    for command in (("status",), ("status", "staging"), ("why", "staging"), ("why", "staging_web")):
        assert "To open it, run `pyswarm stack open staging`" in flat(swarm(*command, code=None))
    assert "stack open staging" in swarm("service", "resume", "staging_nightly", code=1).stderr
    assert "--from" in swarm("stack", "close", "shop", code=1).stderr

    swarm("stack", "open", "staging")
    assert swarm.objects(lambda view: {task.closure for task in tasks(view)}) == {None}
    assert not swarm.objects(lambda view: view.service_named("staging_nightly").schedule_paused)
    swarm._call(lambda tx: closing.close_as_copy(tx, "staging", "shop"))
    assert closure(swarm) is None, "a later refresh leaves it open"


@pytest.mark.parametrize(("scrub", "expected"), [({}, None), ({"scrub": "clean"}, CLOSED)])
def test_a_volume_that_bypasses_the_scrub_closes_an_opened_stack(swarm, project, scrub, expected):
    write(project, {"web": service(volumes=["data:/data"], **{"x-pyswarm": scrub})}, volumes={"data": {}})
    swarm("stack", "deploy", "-d", "--prune", "--yes", "staging")
    swarm("stack", "open", "staging")

    def pass_data(tx):
        closing.close_if_foreign(
            tx, *(tx.view.by_name(Volume, name) for name in ("shop_data", "staging_data"))
        )

    swarm._call(pass_data)
    assert closure(swarm) == expected


def test_its_domains_admit_only_those_with_a_role_for_the_original(swarm):
    def read(view):
        web = view.service_named("staging_web")
        (domain,) = domains(view, {}, 0.0, lambda service: service == web)
        return served_route(view, web, web.spec.domains[0]).sign_in, domain

    admitted, domain = swarm.objects(read)
    assert admitted == ("role:shop", "both", "boss")
    assert domain.sign_in == ("role:shop",) and domain.state != "failed"


@pytest.mark.parametrize(
    ("verb", "arguments"),
    [
        ("task.read", '{"task": "%s"}'),
        ("database.dump", '{"task": "%s"}'),
        ("volume.extract", '{"name": "staging_data"}'),
    ],
)
def test_its_data_needs_a_role_for_the_original(swarm, verb, arguments):
    def check(view):
        (task,) = tasks(view)
        command = NodeCommand(verb=verb, args=arguments.replace("%s", task.id))
        command_permissions.authorize(access(view, "both"), view, command)
        with pytest.raises(PermissionDenied, match="closed copy"):
            command_permissions.authorize(access(view, "dev"), view, command)
        assert not command_permissions.may_enter(access(view, "dev"), view, task)
        assert not selected_tasks(view, LogsRequest(), access(view, "dev").sees_output)

    swarm.objects(check)


def test_an_operator_of_the_copy_alone_can_neither_open_it_nor_give_it_another_original(swarm, project):
    deploy(swarm, project, "mine")

    def attempt(tx):
        tx.operates = ROLES["dev"].__contains__
        for request in ({"is_open": True}, {"is_open": False, "original": "mine"}):
            with pytest.raises(PermissionDenied, match="operator role for shop"):
                closing.switch(tx, "staging", **request)

    swarm._call(attempt)


@pytest.mark.parametrize("fields", [{"copy_to": "mine_data"}, {"snapshot": "staging_data:latest"}])
def test_an_operator_of_the_copy_alone_cannot_take_its_data_to_another_stack(swarm, project, fields):
    deploy(swarm, project, "mine")
    swarm("service", "rm", "staging_web")
    swarm.wait_for(lambda view: view.service_named("staging_web") is None or None)

    def attempt(tx):
        volume = tx.view.by_name(Volume, "staging_data" if "copy_to" in fields else "mine_data")
        with pytest.raises(PermissionDenied, match="closed copy"):
            stage_update(
                tx, volume, UpdateRequest(kind="volume", id=volume.id, **fields), access(tx.view, "dev")
            )

    swarm._call(attempt)


def test_its_ports_are_not_shown_as_addresses_to_visit(swarm, project):
    deploy(swarm, project, "staging", ports=["8000:80"])
    assert ":8000 (closed)" in flat(swarm("status", "staging", code=None))


def test_a_copied_volume_closes_its_new_stack_but_never_the_original(swarm, project):
    deploy(swarm, project, "mine")
    swarm("service", "rm", "staging_web")
    swarm.wait_for(lambda view: view.service_named("staging_web") is None or None)
    assert "pyswarm stack open mine" in flat(swarm("volume", "copy", "-d", "staging_data", "mine_data"))
    assert closure(swarm, "mine") == CLOSED
    swarm._call(
        lambda tx: closing.close_if_foreign(
            tx, *(tx.view.by_name(Volume, f"{s}_data") for s in ("staging", "shop"))
        )
    )
    assert closure(swarm, "shop") is None


@pytest.mark.parametrize(("flags", "expected"), [((), CLOSED), (("--volumes",), None)])
def test_a_new_stack_of_its_name_is_closed_only_if_it_has_the_data(swarm, project, flags, expected):
    swarm("stack", "rm", "--detach=false", *flags, "staging")
    assert closure(swarm) == CLOSED, "its restore points stay guarded"
    swarm("stack", "deploy", "-d", "staging")
    assert closure(swarm) == expected
    swarm._call(lambda tx: closing.return_former_setting(tx, "staging"))
    assert closure(swarm) == CLOSED


@pytest.mark.parametrize("is_old", [True, False])
def test_a_new_stack_of_its_name_closes_when_a_volume_gets_the_old_data_back(swarm, project, is_old):
    swarm("stack", "rm", "--detach=false", "--volumes", "staging")
    swarm("stack", "deploy", "-d", "staging")

    def restore(tx):
        volume = tx.view.by_name(Volume, "staging_data")
        closing.close_if_former(tx, "staging", volume.meta.created_at + (-1 if is_old else 1))

    swarm._call(restore)
    assert closure(swarm) == (CLOSED if is_old else None)


@pytest.mark.parametrize("setting", [{"privileged": True}, {"cap_add": ["NET_ADMIN"]}])
def test_a_task_that_would_escape_waits_for_the_opening_without_an_alarm(swarm, project, setting):
    swarm("stack", "open", "staging")
    deploy(swarm, project, "staging", **setting)
    swarm("stack", "close", "staging")
    swarm.wait_for(
        lambda view: any("`pyswarm stack open staging`" in task.status.err for task in tasks(view)) or None
    )
    alarms = swarm.objects(lambda view: problems.find(view, {}, tasks(view)[0].meta.created_at + 3600))
    assert not [
        a for a in alarms.values() if a.notice and (a.notice.topic, a.notice.stack) == ("service", "staging")
    ]
    swarm("stack", "open", "staging")
    swarm.wait_for(lambda view: any(task.node_id for task in tasks(view)) or None)


def test_it_does_not_run_on_a_node_that_would_ignore_the_setting(swarm):
    def downgrade(tx):
        for node in list(tx.view.nodes()):
            tx.put(replace(node, description=replace(node.description, engine_version="0.10.0")))

    swarm("stack", "open", "staging")
    swarm._call(downgrade)
    swarm("stack", "close", "staging")
    swarm.wait_for(
        lambda view: any("`pyswarm stack open staging`" in task.status.err for task in tasks(view)) or None
    )


def test_a_restored_cluster_opens_one_stack_alone_and_at_the_takeover_those_that_were_open(swarm, project):
    def set_series(series):
        swarm._call(lambda tx: tx.put(replace(tx.view.cluster, backup_series=series)))
        return swarm.objects(lambda view: {s.spec.name for s in view.services() if s.closure and s.routes})

    deploy(swarm, project, "blog")
    assert set_series("c/copy") == {"shop_web", "staging_web", "blog_web"}
    swarm("stack", "open", "blog")
    assert set_series("c/copy") == {"shop_web", "staging_web"}
    assert set_series("c+copy") == {"staging_web"}
