"""List, pull, remove and prune the images of a node, and list the running builds."""

from __future__ import annotations

from collections.abc import Sequence

from aiohttp import web

from pyswarm.api.node_commands import ListImages, PruneImages, PullImage, RemoveImages
from pyswarm.errors import Invalid
from pyswarm.images.references import familiar, tagged
from pyswarm.objects import Node, TaskState
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote.node_client import ask, remove_images
from web.request import Call, Route, json_response

PROGRESS_PERIOD = 0.25
"""Seconds between two progress messages of a pull."""


def _is_image(reference: str, tags: Sequence[str], digests: Sequence[str]) -> bool:
    """Return whether a task's image reference means the image with these names. A digest decides if both have one."""
    name, _, digest = reference.partition("@")
    if digest and digests:
        return any(each.endswith(digest) for each in digests)
    return familiar(tagged(name)) in map(familiar, tags)


async def images(call: Call) -> web.StreamResponse:
    """List a node's images, each with the other nodes on which a task runs it."""
    node = await call.get_object(Node)
    found = await ask(call.client, ListImages(), node=node.id)
    running = {
        (task.spec.container.image, task.node_id)
        for task in await call.client.tasks()
        if task.status.state == TaskState.RUNNING and task.node_id != node.id
    }
    return json_response(
        [
            {
                "id": each["Id"],
                "tags": each.get("RepoTags") or [],
                "digests": each.get("RepoDigests") or [],
                "created": each.get("Created", 0),
                "size": each.get("Size", 0),
                "containers": each.get("Containers", 0),
                "other_nodes": sorted(
                    {
                        node_id
                        for image, node_id in running
                        if _is_image(image, each.get("RepoTags") or [], each.get("RepoDigests") or [])
                    }
                ),
            }
            for each in found
        ]
    )


async def builds(call: Call) -> web.StreamResponse:
    shown = ("id", "image", "stack", "node_id", "started_at", "step", "last_line")
    return json_response(
        [{name: getattr(each, name) for name in shown} for each in await call.client.builds()]
    )


def _references(call: Call) -> tuple[str, ...]:
    references = tuple(each.strip() for each in call.texts("image"))
    if not references or not all(references):
        raise Invalid("specify an image, such as nginx:1.27")
    return references


async def pull(call: Call) -> web.StreamResponse:
    """Pull an image on a node, reporting progress over a WebSocket.

    The browser periodically receives `{"step": LATEST_PROGRESS_LINE}`, and finally a message with `"done": true`.
    """
    request, node = PullImage(reference=_references(call)[0]), await call.get_object(Node)
    step = "Contacting the registry"

    def note(line: str) -> None:
        nonlocal step
        step = line.strip() or step

    async with (
        call.socket() as socket,
        run_concurrently(ask(call.client, request, node=node.id, say=note)) as (pulling,),
    ):
        while not pulling.done():
            await socket.send_json({"step": step})
            await until_first(pulling, timeout=PROGRESS_PERIOD)
        await socket.send_json({"done": True, "newer": (await pulling)["newer"]})
    return socket.response


async def remove(call: Call) -> web.StreamResponse:
    request, node = RemoveImages(references=_references(call)), await call.get_object(Node)
    await remove_images(call.client, request, node=node.id)
    return json_response({})


async def prune(call: Call) -> web.StreamResponse:
    """Remove the untagged images that no container uses."""
    pruned = await ask(call.client, PruneImages(), node=(await call.get_object(Node)).id)
    return json_response({"reclaimed": pruned["reclaimed"]})


ROUTES = (
    Route("GET", "/api/builds", builds),
    Route("GET", "/api/nodes/{id}/images", images),
    Route("GET", "/api/nodes/{id}/images/pull", pull, needs="operator"),
    Route("DELETE", "/api/nodes/{id}/images", remove, needs="operator"),
    Route("POST", "/api/nodes/{id}/images/prune", prune, needs="operator"),
)
