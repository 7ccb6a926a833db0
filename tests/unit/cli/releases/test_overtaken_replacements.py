"""A slow command never replaces a change that its plan did not see."""

import pytest

from manager.data.backups.catalog import RestorePointCatalog
from manager.mounts.volume_generations import with_loaded_data
from pyswarm.api import PlanRefreshRequest, PlanRestoreRequest, ReplacementRequest
from pyswarm.errors import Conflict
from pyswarm.objects import Volume
from pyswarm.operations.backups.stack_restore import restore_stack
from tests.unit.restore_points import VERB, ask, mark_stored, run
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import hooked, service, write


def deploy(swarm, project, web):
    write(project, {"db": postgres(16), "web": web}, name="shop", volumes={"data": {}})
    return run(swarm, "deploy")


@pytest.fixture
def shop(swarm, project):
    deploy(swarm, project, service(1))
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    mark_stored(swarm)
    swarm.played.answers[VERB] = {}
    return swarm


def send(swarm, action, stack="shop", **fields):
    request = ReplacementRequest(action=action, id="first000", stack=stack, **fields)
    return ask(swarm, lambda client: client.replacement(request))


def test_a_deploy_gets_its_checkpoint_and_ends_a_restore_that_still_prepares(shop, project):
    send(shop, "begin", volumes=("shop_data",), fills_first=True)
    run(shop, "service scale -d shop_web=2")
    send(shop, "renew")

    assert "no checkpoint" not in deploy(shop, project, hooked(2))

    assert [point.kind for point in shop.objects(lambda view: view.stack("shop").restore_points)] == [
        "checkpoint"
    ]
    for action in ("renew", "stop", "commit"):
        with pytest.raises(Conflict, match=r"stack shop was deployed or changed.*run the command again"):
            send(shop, action)
    send(shop, "abandon")


def test_a_change_between_the_plan_and_the_beginning_counts_too(shop, project):
    deploy(shop, project, service(2))
    plan = ask(shop, lambda client: client.plan_restore(PlanRestoreRequest(stack="shop", goal="checkpoint")))
    run(shop, "stack env set shop KEY=new")
    with pytest.raises(Conflict, match="the variables of stack shop were changed"):
        ask(shop, lambda client: restore_stack(client, plan))


def test_a_refresh_fails_if_its_source_gets_other_data(swarm, project):
    write(project, {"web": service(1, volumes=["files:/files"])}, volumes={"files": {}})
    for stack in ("shop", "staging"):
        run(swarm, f"stack deploy {stack}")
    mark_stored(swarm)
    plan = ask(swarm, lambda client: client.plan_refresh(PlanRefreshRequest(stack="staging", source="shop")))
    begin = {"volumes": ("staging_files",), "fills_first": True, "source_stack": "shop", "basis": plan.basis}
    send(swarm, "begin", "staging", **begin)

    def restore_source(tx):
        files = tx.view.by_name(Volume, "shop_files")
        tx.put(with_loaded_data(files, files.node_id, tx.now))

    swarm._call(restore_source)
    with pytest.raises(Conflict, match="volume shop_files got other data"):
        send(swarm, "commit", "staging")


def test_a_rollback_with_data_does_not_wait_for_the_destination(shop, project, monkeypatch):
    deploy(shop, project, service(2))
    list_points, asked = RestorePointCatalog.list, []

    async def note(catalog, stack, *, only_recorded):
        asked.append(only_recorded)
        return await list_points(catalog, stack, only_recorded=only_recorded)

    monkeypatch.setattr(RestorePointCatalog, "list", note)
    ask(shop, lambda client: client.plan_restore(PlanRestoreRequest(stack="shop", goal="checkpoint")))
    assert asked == [True]
