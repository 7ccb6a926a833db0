"""List, pull, remove and prune the images of a node, and list the running builds."""

from collections.abc import Iterable

from aiohttp import web

from pyswarm.api.node_commands import IdentifyImages, ListImages, PruneImages, PullImage, RemoveImages
from pyswarm.errors import Invalid
from pyswarm.objects import Node, TaskState
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote.node_client import ask, remove_images
from pyswarm.rules.backups.image_rules import images_of
from web.request import Call, Route, json_response

PROGRESS_PERIOD = 0.25
"""Seconds between two progress messages of a pull."""


async def images(call: Call) -> web.StreamResponse:
    """List a node's images, each with the ids of the services that name it, even at 0 replicas, and of the other nodes
    on which a task runs it."""
    node = await call.get_object(Node)
    found = await ask(call.client, ListImages(), node=node.id)
    running = {
        (task.spec.container.image, task.node_id)
        for task in await call.client.tasks()
        if task.status.state == TaskState.RUNNING and task.node_id != node.id
    }
    named = {
        (name, service.id) for service in await call.client.services() for name in images_of(service.spec)
    }
    references = {*(image["Id"] for image in found), *(name for name, _ in running | named)}
    aliases = await ask(call.client, IdentifyImages(references=tuple(sorted(references))), node=node.id)

    def select_users(image_id: str, users: Iterable[tuple[str, str]]) -> list[str]:
        return sorted(
            {id for name, id in users if name in aliases and aliases[name] == aliases.get(image_id)}
        )

    return json_response(
        [
            {
                "id": image["Id"],
                "tags": image.get("RepoTags") or [],
                "digests": image.get("RepoDigests") or [],
                "created": image.get("Created", 0),
                "size": image.get("Size", 0),
                "containers": image.get("Containers", 0),
                "services": select_users(image["Id"], named),
                "other_nodes": select_users(image["Id"], running),
            }
            for image in found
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
