"""A deploy names `stack import` for Traefik labels that nothing serves."""

from __future__ import annotations

import pytest

from pyswarm.api import DeployRequest
from pyswarm.risks.traefik_labels import traefik_warnings
from pyswarm.specs import ContainerSpec, Route, ServiceSpec, TaskSpec
from pyswarm.transport.rpc import Peer
from tests.unit.leader import leading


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
