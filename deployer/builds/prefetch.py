"""Has the nodes that will run an image fetch its finished layers, while its later steps are still being built."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from pyswarm.api.node_commands import PrefetchLayers
from pyswarm.compatibility import Feature, supports
from pyswarm.images.references import tagged
from pyswarm.objects import Node, TaskState
from pyswarm.remote import node_client
from pyswarm.specs import ServiceSpec
from pyswarm.validation.constraints import is_eligible

if TYPE_CHECKING:
    from pyswarm.client import Client

MAX_NODES = 8
"""The build node alone sends these layers. A finished image spreads faster, because each node passes it on."""


async def prefetch(client: Client, specs: Sequence[ServiceSpec], image: str, request: PrefetchLayers) -> None:
    """Send the request to the nodes that will run `image`. A node that fails gets the layers with the image."""
    users = [spec for spec in specs if tagged(spec.task.container.image) == tagged(image)]
    nodes = await client.nodes()
    existing = {
        service.spec.name: service.id
        for service in await client.services([("name", spec.name) for spec in users])
    }
    chosen: set[str] = set()
    for spec in users:
        tasks = await client.tasks([("service", existing[spec.name])]) if spec.name in existing else ()
        current = {task.node_id for task in tasks if task.desired_state == TaskState.RUNNING}
        chosen.update(likely_nodes(spec, nodes, current))
    chosen &= {node.id for node in nodes if supports(node, Feature.LAYER_PREFETCH)} - {request.source}
    asked = (node_client.ask(client, request, node=id) for id in sorted(chosen)[:MAX_NODES])
    await asyncio.gather(*asked, return_exceptions=True)


def likely_nodes(spec: ServiceSpec, nodes: Sequence[Node], current: Collection[str]) -> list[str]:
    """Return the eligible nodes if the service has a task for each, and otherwise those that run it now."""
    eligible = [node.id for node in nodes if is_eligible(node, spec.task)]
    everywhere = spec.mode.kind.startswith("global") or spec.mode.replicas >= len(eligible)
    return [id for id in eligible if everywhere or id in current]
