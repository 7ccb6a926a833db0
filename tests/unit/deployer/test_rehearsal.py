"""`deploy --rehearse`: a release reaches its stack only after it has worked on a temporary copy."""

import json
from dataclasses import replace

import pytest

from deployer import rehearsal
from pyswarm.api import CopyStackRequest
from pyswarm.objects import Service, StackRevision
from pyswarm.rules.tasks.route_checks import check_host
from tests.unit.previews import cleaning, deploy_preview, running_with_domains
from tests.unit.restore_points import ask, run
from tests.unit.stack_releases import history, pinned, service, specs, write


@pytest.fixture
def swarm(tmp_path, project):
    with running_with_domains(tmp_path / "run") as swarm:
        yield swarm


def write_shop(project, version=1, top=None, pre_deploy=("migrate",), **more):
    web = service(version, **{"x-pyswarm": {"pre_deploy": list(pre_deploy)}} | more)
    write(project, {"web": web}, name="shop", **{"x-pyswarm": top or {}})


def list_copies(swarm):
    return swarm.objects(lambda view: [copy for copy in view.stack("shop").previews if copy.is_copy])


@pytest.fixture
def shop(swarm, project):
    write_shop(project)
    assert "nothing to rehearse: this is the first deploy" in run(swarm, "deploy --rehearse")
    return swarm


def test_an_unchanged_release_has_nothing_to_rehearse(shop):
    result = shop("deploy", "--rehearse", "--format", "json")
    assert "already runs this release" in result.stderr and not list_copies(shop)
    assert json.loads(result.stdout)["rehearsal"] is None


def test_a_passed_release_is_deployed_with_the_digest_that_ran(shop, project, monkeypatch):
    fill = rehearsal.fill_copy

    async def move_tag_and_fill(*arguments):
        shop.played.answers["image.resolve"] = {"pinned": pinned(3), "created": 1.0}
        await fill(*arguments)

    monkeypatch.setattr(rehearsal, "fill_copy", move_tag_and_fill)
    shop.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 1.0}
    write_shop(project, image="app", **{"x-pyswarm": {"pre_deploy": ["migrate"], "auto_update": {}}})
    outcome = json.loads(shop("deploy", "--rehearse", "--format", "json").stdout)
    web = specs(shop)["shop_web"]
    assert web.task.container.image == pinned(2) and web.auto_update
    assert outcome["revision"] == 2 and outcome["rehearsal"]["migration_seconds"] > 0
    assert [copy.state for copy in list_copies(shop)] == ["removing"]


@pytest.mark.parametrize("flags", ["", "--detach"])
def test_a_failure_names_its_cause_and_changes_nothing(shop, project, flags):
    run(shop, "stack env set shop KEY=live-key")
    before = specs(shop)["shop_web"]
    write_shop(project, 2, {"generate": ["NEW"]}, environment=["CRASH=1", "KEY=$KEY", "NEW=$NEW"])
    output = run(shop, f"deploy --rehearse {flags}", 1)
    assert "the rehearsal failed" in output and "shop_web" in output and "was closed" in output
    assert "empty values for KEY" in output
    assert specs(shop)["shop_web"] == before and len(history(shop)) == 1
    assert ask(shop, lambda client: client.variables("shop")).keys() == {"KEY"}
    assert [copy.state for copy in list_copies(shop)] == ["removing"]


def test_the_copy_answers_for_its_domains_under_their_real_hosts(shop, project):
    previews = {"previews": {"domain": "try.test", "limit": 1}}
    write_shop(project, 1, previews, **{"x-pyswarm": {"domains": [{"host": "shop.test", "port": 80}]}})
    run(shop, "deploy")
    deploy_preview(shop, "login", "-d")
    for name in ("first", "second"):  # the limit is reached
        for action in ("create", "start"):
            request = CopyStackRequest(stack=name, original="shop", action=action, is_rehearsal=True)
            plan = ask(shop, lambda client, request=request: client.copy_stack(request))
            shop.wait_for(lambda view, name=name: view.revisions(name)[0].finished_at or None)
    [route] = specs(shop)["second_web"].domains
    assert route.host.endswith(".invalid") and check_host(route) == "shop.test"
    revision = shop.objects(lambda view: view.get(StackRevision, plan.revision.id))
    assert revision.working_routes == (route.address,)


def test_a_copy_expires_once_its_client_no_longer_renews_it(shop, monkeypatch):
    request = CopyStackRequest(stack="copy", original="shop", action="create", is_rehearsal=True)
    ask(shop, lambda client: client.copy_stack(request))
    monkeypatch.setattr("manager.releases.copies.handlers.LEASE", 0.01)
    assert "ends with its rehearsal" in run(shop, "stack keep copy", 1)
    ask(shop, lambda client: client.copy_stack(replace(request, action="keep")))
    with cleaning(shop):
        shop.wait_for(lambda view: not view.stack("copy").members(Service) or None)
