"""Supports `docker build --network NAME` for user-defined networks.

An idle container is started on the network, and the build's steps share that container's network namespace.
"""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import cast

from engine_api.containers import host_config
from engine_api.containers.lifecycle import discard
from engine_api.containers.logs_stats import find, live, refreshed
from engine_api.containers.watch import started
from pyswarm.api.node_commands import BuildImage, RemoveImages
from pyswarm.client import Client
from pyswarm.docker.names import random_name
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.build_network import BuildNetwork, format_task_network, parse_joined_task
from pyswarm.objects import Network, Service
from pyswarm.plumbing.clock import RandomIds
from pyswarm.remote import node_client

_EMPTY = "FROM scratch\nLABEL pyswarm.for=builds\n"
_IDLE = ("/sbin/docker-init", "-P")
"""Command of the idle container: the node's init binary, which is mounted into it and waits forever."""


@asynccontextmanager
async def joined(client: Client, request: BuildImage) -> AsyncGenerator[BuildImage]:
    """Yield the build request, rewritten so that the build runs on the network given with `docker build --network`.

    For a user-defined network, this starts an idle container on that network, and the build's steps share the
    container's network namespace. The container runs until the `async with` block ends. Raises NotFound for an unknown
    network or container.
    """
    if BuildNetwork.parse(request.network) not in (BuildNetwork.TASK, BuildNetwork.NAMED):
        yield request
        return
    node_id = (await client.info()).node_id
    if (ref := parse_joined_task(request.network)) is not None:
        task = live(await find(client, ref))
        if task.node_id != node_id:
            raise Invalid(f"container {ref} is not on the node that runs the build")
        yield replace(request, network=format_task_network(task.id))
        return
    network = await client.get(Network, request.network)
    async with _container(client, network.spec.name, node_id) as id:
        yield replace(request, network=format_task_network(id))


@asynccontextmanager
async def _container(client: Client, network: str, node: str) -> AsyncGenerator[str]:
    """Run an idle container on the network, and yield its task id."""
    empty = BuildImage(context="-", dockerfile_inline=_EMPTY)
    image = f"sha256:{(await node_client.ask(client, empty, data=_empty_archive()))['id']}"
    host = {"NetworkMode": network, "Init": True}
    body = {"Image": image, "Entrypoint": list(_IDLE), "HostConfig": host}
    spec = host_config.service_spec(random_name(RandomIds()), body, node, {})
    service = cast("Service", await client.create(replace(spec, stopped=False), resolve_image="never"))
    try:
        yield (await started(client, service, None)).id
    finally:
        await discard(client, await refreshed(client, service), service, volumes=False)
        with suppress(PyswarmError):  # another build is using it
            await node_client.ask(client, RemoveImages(references=(image,)))


async def _empty_archive() -> AsyncIterator[bytes]:
    """Yield an empty tar archive."""
    yield bytes(10240)
