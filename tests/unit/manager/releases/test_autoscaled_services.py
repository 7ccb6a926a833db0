"""Scaling by hand, deploys and rollbacks of an autoscaled service."""

import asyncio
import json
from dataclasses import replace

import pytest

from pyswarm.client import Client
from pyswarm.objects import AutoscaleStatus, Service
from tests.unit.stack_releases import QUICK, pinned, service, write

AUTOSCALE = {"min": 1, "max": 6, "metric": "pids", "target": 2}
ONE_PER_NODE = {"max_replicas_per_node": 1}


@pytest.fixture
def deploy(swarm, project):
    def run(version=1, *flags, autoscale=AUTOSCALE, code=0, **settings):
        extension = {"x-pyswarm": {"autoscale": autoscale}} if autoscale else {}
        write(project, {"web": service(version, deploy=QUICK | settings, **extension)})
        limit = () if code else ("--timeout", "60s")
        return swarm("stack", "deploy", "-c", "compose.yml", *limit, *flags, "shop", code=code)

    return run


def give_up_when_blocked(monkeypatch) -> None:
    """End a wait soon after its tasks fit nowhere. A `--timeout` could end it before the cause is known."""
    monkeypatch.setattr("pyswarm.rules.services.convergence.deadline.BLOCKED_TIMEOUT", 0.1)


def web(swarm) -> Service:
    return swarm.objects(lambda view: view.service_named("shop_web"))


def autoscale_to(swarm, count: int) -> None:
    swarm.note(web(swarm), autoscale_status=AutoscaleStatus(desired=count))


def replicas(swarm) -> str:
    return swarm("service", "ls", "--format", "{{.Replicas}}").stdout.split()[0]


@pytest.mark.parametrize("count", [0, 1, 5])
@pytest.mark.parametrize("flag", ["", "-d", "-q"])
@pytest.mark.parametrize("command", ["scale shop_web={}", "update --replicas {} shop_web"])
def test_a_count_set_by_hand_takes_effect(swarm, deploy, command, flag, count):
    deploy()
    autoscale_to(swarm, 3)
    output = swarm("service", *f"{command.format(count)} {flag}".split()).output
    assert output.count("autoscaling may change the count" if count else "autoscaling resumes") == 1
    assert web(swarm).replicas == count and (flag == "-d" or replicas(swarm) == f"{count}/{count}")


@pytest.mark.parametrize("count", [1, 7])
def test_a_count_outside_the_range_is_refused(swarm, deploy, count):
    deploy(autoscale=AUTOSCALE | {"min": 2})
    assert "between 2 and 6" in swarm("service", "scale", f"shop_web={count}", code=1).stderr
    assert replicas(swarm) == "2/2"


def test_zero_lasts_until_the_service_is_scaled_up(swarm, deploy):
    deploy()
    swarm("service", "scale", "shop_web=0")
    assert "scaled to 0" in deploy().output
    assert "scaled to 0" in deploy(2).output
    swarm("stack", "rollback", "shop")
    assert replicas(swarm) == "0/0"
    swarm("service", "scale", "shop_web=2")
    assert replicas(swarm) == "2/2"


def test_clients_read_the_current_count_and_other_changes_keep_it(swarm, deploy):
    deploy()
    autoscale_to(swarm, 3)
    swarm("service", "update", "--env-add", "A=1", "shop_web")
    swarm("service", "rollback", "shop_web")
    deploy(2)
    (inspected,) = json.loads(swarm("service", "inspect", "shop_web").stdout)
    assert (inspected["Spec"]["Mode"]["Replicated"]["Replicas"], replicas(swarm)) == (3, "3/3")


def test_an_update_neither_conflicts_with_the_autoscaler_nor_undoes_it(swarm, deploy):
    async def update() -> Service:
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            read = await client.get(Service, "shop_web")
            autoscale_to(swarm, 3)
            return await client.update(read, replace(read.spec, labels={**read.spec.labels, "a": "1"}))

    deploy()
    assert asyncio.run(update()).replicas == 3


def test_autoscaling_starts_from_the_running_count_each_time(swarm, deploy):
    for count in (4, 2):
        deploy(autoscale=None, replicas=count)
        assert replicas(swarm) == f"{count}/{count}"
        deploy()
        assert replicas(swarm) == f"{count}/{count}"
        autoscale_to(swarm, 6)
    swarm("stack", "rollback", "shop")
    assert replicas(swarm) == "2/2"


def test_added_replicas_that_fit_nowhere_fail_no_release(swarm, deploy):
    deploy(placement=ONE_PER_NODE)
    autoscale_to(swarm, 6)
    assert "no node has room" in deploy(2, "--atomic", placement=ONE_PER_NODE).output
    assert web(swarm).spec.task.container.image == pinned(2)
    swarm("stack", "rollback", "shop")
    swarm("service", "update", "--force", "shop_web")
    assert replicas(swarm) == "1/6"
    assert "no suitable node" in swarm("why", "shop_web", code=None).stdout


@pytest.mark.parametrize(
    "change",
    [
        {"placement": {"constraints": ["node.hostname==none"]}},
        {"placement": ONE_PER_NODE, "autoscale": AUTOSCALE | {"min": 5}},
    ],
)
def test_a_release_that_causes_the_shortage_fails(swarm, deploy, change, monkeypatch):
    deploy(placement=ONE_PER_NODE)
    autoscale_to(swarm, 6)
    give_up_when_blocked(monkeypatch)
    assert "no suitable node" in deploy(code=1, **change).output


def test_replicas_added_by_hand_must_fit(swarm, deploy, monkeypatch):
    deploy(placement=ONE_PER_NODE)
    give_up_when_blocked(monkeypatch)
    assert "no suitable node" in swarm("service", "scale", "shop_web=6", code=1).output


def test_the_plan_of_a_rollback_shows_no_change_of_the_count(swarm, deploy):
    deploy()
    deploy(2)
    autoscale_to(swarm, 3)
    assert "replicas" not in swarm("stack", "rollback", "--dry-run", "shop").output


def test_compose_up_applies_its_scale_and_starts_a_service_that_is_at_zero(swarm, project):
    swarm.played.answers["image.inspect"] = {"Id": "sha256:1", "Config": {}}
    write(project, {"web": service(**{"x-pyswarm": {"autoscale": AUTOSCALE}})})
    for flags, count in (("", 1), ("--scale web=3", 3), ("", 3), ("--scale web=0", 0), ("", 1)):
        swarm("compose", "-p", "shop", "up", "-d", *flags.split())
        assert web(swarm).replicas == count
