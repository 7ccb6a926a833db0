"""A deploy names `stack import` for Traefik labels that nothing serves."""

from dataclasses import replace

import pytest

from pyswarm.api import DeployRequest
from pyswarm.objects import Service
from pyswarm.rules.domains.traefik_labels import traefik_warnings
from pyswarm.specs import ContainerSpec, Route, ServiceSpec, TaskSpec
from pyswarm.status.risks import RiskCode
from pyswarm.transport.rpc import Peer
from tests.unit.leader import leading
from tests.unit.staged_risks import risks_of


@pytest.mark.parametrize(
    ("image", "enable", "warns"),
    [("traefik/whoami", "true", True), ("traefik:v3", "true", False), ("db", "False", False)],
)
async def test_labels_without_traefik_get_a_warning(image, enable, warns):
    labels = {"traefik.enable": enable, "traefik.http.routers.web.Rule": "Host(`a.test`)"}
    containers = {"edge": ContainerSpec(image=image), "shop": ContainerSpec(image="web", labels=labels)}
    async with leading() as leader:
        for stack, container in containers.items():
            spec = ServiceSpec(name=f"{stack}_app", task=TaskSpec(container=container))
            response = await leader.control.deploy(
                DeployRequest(stack=stack, services=(spec,)), Peer("admin")
            )
    assert any("pyswarm stack import" in text for text in response.warnings) == warns


def test_middlewares_beside_domains_get_a_warning():
    task = TaskSpec(
        container=ContainerSpec(image="web", labels={"traefik.http.routers.a.middlewares": "auth"})
    )
    [warning] = traefik_warnings([ServiceSpec(name="web", task=task, domains=(Route(host="a.test"),))], [])
    assert "do not protect its domains" in warning.text


PUBLIC = Route(host="a.test")


def behind_traefik(middlewares, *domains):
    labels = {
        "traefik.http.routers.a.middlewares": middlewares,
        "traefik.http.middlewares.staff.basicAuth.users": "ann:hash",
    }
    return Service(id="s", spec=ServiceSpec(name="web", labels=labels, domains=domains))


def opens(before, after):
    risks = risks_of([before], lambda tx: tx.put(replace(tx.view.get(Service, "s"), spec=after.spec)))
    return RiskCode.TRAEFIK_GUARD_IGNORED in [risk.code for risk in risks]


@pytest.mark.parametrize(
    ("middlewares", "route", "is_risk"),
    [
        ("gzip, staff@docker", PUBLIC, True),
        ("authelia@file", PUBLIC, True),
        ("staff", replace(PUBLIC, allow=("192.0.2.1",)), False),
        ("staff", replace(PUBLIC, redirect="https://b.test"), False),
        ("gzip,chain-no-auth@file", PUBLIC, False),
    ],
)
def test_a_public_domain_for_an_app_that_traefik_guarded_is_a_risk(middlewares, route, is_risk):
    published = behind_traefik(middlewares, route)
    assert opens(behind_traefik(middlewares), published) == is_risk
    assert not opens(published, behind_traefik(middlewares, replace(route, port=81)))
