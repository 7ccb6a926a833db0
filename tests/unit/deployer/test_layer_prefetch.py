"""Which nodes fetch the layers of a running build."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from compose.builds import Build
from deployer.builds.images import build_images
from deployer.builds.prefetch import likely_nodes
from node_agent.command_exchange import on
from pyswarm.api.node_commands import BuildImage, PrefetchLayers
from pyswarm.specs import Placement, ServiceMode
from tests.unit.node_link import NodeLink
from tests.unit.rounds import node, service
from tests.unit.timing import DEADLINE


@pytest.mark.parametrize(
    ("mode", "constraints", "current", "expected"),
    [
        (ServiceMode(kind="global"), (), "", "abc"),
        (ServiceMode(replicas=3), (), "", "abc"),
        (ServiceMode(replicas=2), (), "", ""),
        (ServiceMode(replicas=2), (), "bd", "b"),
        (ServiceMode(replicas=1), ("node.id==c",), "a", "c"),
        (ServiceMode(replicas=0), ("node.id==c",), "", ""),
    ],
)
def test_only_nodes_that_will_run_the_service(mode, constraints, current, expected):
    *active, drained = map(node, "abcd")
    nodes = [*active, replace(drained, spec=replace(drained.spec, availability="drain"))]
    spec = service("web").spec
    spec = replace(spec, mode=mode, task=replace(spec.task, placement=Placement(constraints=constraints)))
    assert likely_nodes(spec, nodes, set(current)) == list(expected)


async def test_the_nodes_are_chosen_before_the_build_has_layers():
    chosen, fetched = asyncio.Event(), asyncio.Queue()

    class Link(NodeLink):
        async def nodes(self):
            assert not chosen.is_set()
            chosen.set()
            return [node("a"), node("b")]

        async def services(self, filters):
            return []

    async def run_build(request, exchange):
        await chosen.wait()
        exchange.layers("base")
        assert await fetched.get() == PrefetchLayers(image="base", source="a")
        return {"id": "built", "digests": {}}

    async def fetch(request, exchange):
        fetched.put_nowait(request)
        return {}

    spec = replace(service("web").spec, mode=ServiceMode(kind="global"))
    empty = {"args": {}, "labels": {}, "additional_contexts": {}, "secrets": {}}
    build = Build(
        service="web", image=spec.task.container.image, context="https://example.invalid/web.git", **empty
    )
    link = Link(on(BuildImage, run_build) | on(PrefetchLayers, fetch))
    async with asyncio.timeout(DEADLINE):
        await build_images(link.client, [build], print, node="a", logins={}, services=[spec])
    assert fetched.empty()
