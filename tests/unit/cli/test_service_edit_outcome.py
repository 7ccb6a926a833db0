"""`service update` and `service rollback` report a domain that they break, and no trouble that they did not cause."""

from dataclasses import replace

import pytest

from pyswarm.objects import RouteAnswer, Service, TaskState
from pyswarm.remote import releases
from pyswarm.rules.tasks import route_checks
from pyswarm.specs import with_container
from tests.unit import stack_releases
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import QUICK, history, service, specs, write

DOMAIN = {"x-pyswarm": {"domains": [{"host": "shop.test", "port": 80, "tls": "off"}]}}
UPDATE = ("service", "update", "--timeout", "20s", "--env-add")


@pytest.fixture
def swarm(tmp_path, project):
    with running_with_domains(tmp_path / "run") as swarm:
        yield swarm


@pytest.fixture
def site(swarm, project, monkeypatch):
    """Deploy a stack whose domain answers 500 while the newest task of `api` has one of the returned variables."""
    harmful, api_env, play = {"BUG=1"}, set(), stack_releases._next_status

    def next_status(task, now):
        if status := play(task, now):
            if task.service_name == "shop_api" and status.state == TaskState.RUNNING:
                api_env.clear()
                api_env.update(task.spec.container.env)
            return status
        if task.status.state != TaskState.RUNNING or not task.routes:
            return None
        code = 500 if harmful & api_env else 200
        answers = tuple(
            RouteAnswer(address=r.address, status=code) for r in route_checks.checked_routes(task)
        )
        answered = replace(task.status, answers=answers, answers_for=task.asked_at)
        return answered if answered != task.status else None

    monkeypatch.setattr(stack_releases, "_next_status", next_status)
    monkeypatch.setattr("manager.releases.domains.ERROR_PATIENCE", 0.0)
    api = service(environment=["V=1"], deploy={**QUICK, "rollback_config": {"monitor": "1ms"}})
    write(project, {"front": service(**DOMAIN), "api": api, "worker": service()})
    swarm("stack", "deploy", "shop")
    return harmful


def test_an_update_that_breaks_a_domain_fails_and_its_rollback_passes(swarm, site):
    stderr = swarm(*UPDATE, "BUG=1", "shop_api", code=1).stderr
    assert "revision 2 of stack shop failed" in stderr and "shop.test" in stderr
    swarm("service", "rollback", "shop_api")


def test_a_rollback_that_breaks_a_domain_fails(swarm, site):
    swarm(*UPDATE, "V=2", "shop_api")
    site.add("V=1")
    assert "revision 3 of stack shop failed" in swarm("service", "rollback", "shop_api", code=1).stderr


def test_an_update_that_shares_an_earlier_revision_is_judged_too(swarm, site):
    swarm(*UPDATE, "V=2", "shop_worker")
    assert "revision 2 of stack shop failed" in swarm(*UPDATE, "BUG=1", "shop_api", code=1).stderr


@pytest.mark.parametrize("name", ["shop_api", "shop_worker"])
@pytest.mark.parametrize("trouble", [("BUG=1", "shop_api"), ("HANG=1", "shop_front")])
def test_earlier_trouble_does_not_hold_up_an_update(swarm, site, trouble, name):
    swarm(*UPDATE, *trouble, "--detach")
    if "BUG=1" in trouble:
        stack_releases.settled(swarm, (1, "succeeded"), (2, "failed"))
    swarm(*UPDATE, "V=2", name)


@pytest.mark.parametrize("name", ["shop_api", "shop_worker"], ids=["superseded", "merged"])
def test_a_later_change_ends_the_wait(swarm, site, monkeypatch, name):
    monkeypatch.setattr("manager.releases.domains.ERROR_PATIENCE", 600.0)
    until = releases.until

    async def until_after_change(client, *arguments):
        other = await client.get(Service, name)
        await client.update(other, with_container(other.spec, env=("HANG=1",)), resolve_image="never")
        return await until(client, *arguments)

    monkeypatch.setattr(releases, "until", until_after_change)
    swarm(*UPDATE, "BUG=1", "shop_api")
    assert name in history(swarm)[-1].changed and "HANG=1" in specs(swarm)[name].task.container.env


def test_the_next_edit_does_not_erase_a_failed_one(swarm, site):
    swarm(*UPDATE, "BUG=1", "shop_api", code=1)
    swarm(*UPDATE, "V=2", "--detach", "shop_worker")
    assert [(r.number, r.state) for r in history(swarm)][1] == (2, "failed")
