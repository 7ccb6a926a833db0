"""Has the nodes that will run an image fetch its finished layers, while its later steps are still being built."""

import asyncio
from collections.abc import Collection, Sequence

from pyswarm.api.node_commands import PrefetchLayers
from pyswarm.images.references import tagged
from pyswarm.objects import Node, TaskState
from pyswarm.plumbing.concurrency import both
from pyswarm.remote import node_client
from pyswarm.rules.tasks.constraints import is_eligible
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client

MAX_NODES = 8
"""The build node alone sends these layers. A finished image spreads faster, because each node passes it on."""


class Prefetch:
    """Belongs to one build. A node that fails gets the layers with the image."""

    def __init__(
        self, client: Client, specs: Sequence[ServiceSpec], images: Sequence[str], build_node: str
    ) -> None:
        self._client = client
        self._users = [spec for spec in specs if tagged(spec.task.container.image) in map(tagged, images)]
        self._build_node = build_node
        self._choosing = asyncio.Lock()
        self._nodes: Sequence[str] | None = None

    async def send(self, image_id: str) -> None:
        """Have the nodes that will run the build's result fetch the layers of another image."""
        async with self._choosing:
            if self._nodes is None:
                self._nodes = await self._choose_nodes()
        request = PrefetchLayers(image=image_id, source=self._build_node)
        asked = (node_client.ask(self._client, request, node=id) for id in self._nodes)
        await asyncio.gather(*asked, return_exceptions=True)

    async def _choose_nodes(self) -> Sequence[str]:
        names = [("name", spec.name) for spec in self._users]
        nodes, services = await both(self._client.nodes(), self._client.services(names))
        existing = {service.spec.name: service.id for service in services}
        chosen: set[str] = set()
        for spec in self._users:
            tasks = (
                await self._client.tasks([("service", existing[spec.name])]) if spec.name in existing else ()
            )
            current = {task.node_id for task in tasks if task.desired_state == TaskState.RUNNING}
            chosen.update(likely_nodes(spec, nodes, current))
        chosen &= {node.id for node in nodes} - {self._build_node}
        return sorted(chosen)[:MAX_NODES]


def likely_nodes(spec: ServiceSpec, nodes: Sequence[Node], current: Collection[str]) -> list[str]:
    """Return the eligible nodes if the service has a task for each, and otherwise those that run it now."""
    eligible = [node.id for node in nodes if is_eligible(node, spec.task)]
    everywhere = spec.mode.kind.startswith("global") or spec.mode.replicas >= len(eligible)
    return [id for id in eligible if everywhere or id in current]
