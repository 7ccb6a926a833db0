"""Images on this manager's node: list, inspect, tag, remove, save and load."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from aiohttp import web

from engine_api import structs
from engine_api.containers.logs_stats import image_of, no_image, refreshed
from engine_api.containers.view import Container, containers
from engine_api.events.local_events import publish_image_event
from engine_api.http import versions
from engine_api.http.progress import Line, body, sent, stream_progress
from engine_api.http.request import Call, Route, done, json_response
from engine_api.routes.registry import local_tags, tagged
from engine_api.structs import platforms
from engine_api.structs.images import flag
from pyswarm.api.node_commands import (
    ImageHistory,
    InspectImage,
    ListImages,
    LoadImages,
    PruneImages,
    RemoveImages,
    SaveImages,
    TagImage,
)
from pyswarm.docker.pruning import chosen
from pyswarm.errors import Conflict, Invalid, NotFound, Unavailable, Unconfirmed
from pyswarm.images.references import familiar
from pyswarm.objects import Task
from pyswarm.remote import node_client

Image = Mapping[str, Any]


# ---------------------------------------------------------------------------------------- inspecting


async def ls(call: Call) -> web.Response:
    found = await node_client.ask(call.client, ListImages(all=call.flag("all"), users=False))
    if not call.flag("shared-size"):
        found = [{**each, "SharedSize": -1} for each in found]
    pairs = call.filters()
    if name := call.text("filter"):
        pairs = (*pairs, ("reference", name))
    selected = structs.select_images(found, pairs, call.backend.clock.now())
    return json_response([with_virtual_size(call, _summary(each)) for each in selected])


def with_virtual_size(call: Call, image: Image) -> Image:
    """Return the image with the field `VirtualSize` for API versions before 1.44, and without it for later versions."""
    current = {name: value for name, value in image.items() if name != "VirtualSize"}
    return (
        {**current, "VirtualSize": image.get("Size", 0)}
        if versions.requested(call.request.path) < (1, 44)
        else current
    )


def _summary(found: Image) -> Image:
    return {
        "ParentId": "",
        **found,
        "Containers": -1,
        "Labels": found.get("Labels") or None,
    }


async def _name(call: Call) -> str:
    """Return the image name in the URL path. If it is a short prefix (up to 11 digits) of exactly one local image's id,
    and no local image has that name, return the full id instead."""
    name = call.part("name")
    if (short := re.fullmatch(r"(?:sha256:)?([0-9a-f]{1,11})", name)) and not await local_tags(
        call, short[1]
    ):
        local = await node_client.ask(call.client, ListImages(all=True, users=False))
        ids = [each["Id"] for each in local if each["Id"].startswith(f"sha256:{short[1]}")]
        return ids[0] if len(ids) == 1 else name
    return name


async def _located(call: Call, name: str) -> tuple[str, Image]:
    """Inspect an image on this node or, by its id, on the node of a container that uses it. Returns that node too.

    A name is looked up only here, because clients inspect a name to decide whether to pull or build it."""
    try:
        return "", await _inspected(call, name)
    except NotFound:
        if id := re.fullmatch(r"(?:sha256:)?([0-9a-f]{12,64})", name):
            users = [task for task in await call.client.tasks() if task.status.image_id.startswith(id[1])]
            for node in sorted({task.node_id for task in users}):
                with suppress(NotFound, Unavailable):
                    return node, await _inspected(call, name, node)
        raise


async def _inspected(call: Call, name: str, node: str = "") -> Image:
    """Inspect an image. Raises NotFound, also if another platform was requested, since a node stores one platform per
    image."""
    try:
        found = await node_client.ask(call.client, InspectImage(name=name), node=node)
    except NotFound:
        raise no_image(name) from None
    platforms.check(name, found, platforms.read((*call.texts("platform"), *call.texts("platforms"))))
    return found


async def inspect(call: Call) -> web.Response:
    _, found = await _located(call, await _name(call))
    return json_response(
        with_virtual_size(call, structs.image(found, legacy=versions.requested(call.request.path) < (1, 45)))
    )


async def history(call: Call) -> web.Response:
    name = await _name(call)
    node, _ = await _located(call, name)
    return json_response(await node_client.ask(call.client, ImageHistory(name=name), node=node))


async def tag(call: Call) -> web.Response:
    name = await _name(call)
    found = await _inspected(call, name)
    target = tagged(call.text("repo"), call.text("tag"))
    if target.startswith("sha256:"):
        raise Invalid("refusing to create an ambiguous tag using digest algorithm as name")
    await node_client.ask(call.client, TagImage(source=name, target=target))
    publish_image_event(call, "tag", found["Id"], familiar(target))
    return done(201)


# ------------------------------------------------------------------------------------------- removing


async def remove(call: Call) -> web.Response:
    name = await _name(call)
    image = await _inspected(call, name)
    if not call.flag("force") and len(image.get("RepoTags") or ()) < 2:
        await _refuse_if_used_by_unstarted(call, name, image)
    request = RemoveImages(references=(name,), force=call.flag("force"), keep_parents=call.flag("noprune"))
    try:
        return json_response(await node_client.ask(call.client, request))
    except Unconfirmed:
        raise
    except Conflict as error:
        users = await _containers_using(
            call, image, await call.client.tasks([("node", call.backend.config.node_id)])
        )
        raise Conflict(_conflict(name, image, users, forced=request.force) or str(error)) from None


async def _containers_using(call: Call, image: Image, tasks: Sequence[Task]) -> Sequence[Container]:
    """Return this node's containers that use the image, running ones first."""
    found = containers(await call.client.services(), tasks)
    local = [each for each in found if each.node == call.backend.config.node_id]
    users = [each for each in local if (await image_of(call.client, each)).get("Id") == image["Id"]]
    return sorted(users, key=lambda each: not each.running)


def _conflict(name: str, image: Image, users: Sequence[Container], *, forced: bool = False) -> str:
    """Return why an image cannot be removed, in the wording that Docker's clients match on, or "" if the reason is
    unknown."""
    id = image["Id"].removeprefix("sha256:")
    if not users:
        several = len(image.get("RepoTags") or ()) > 1
        return (
            several
            * f"conflict: unable to delete {id[:12]} (must be forced) - image is referenced in multiple repositories"
        )
    user = users[0].id[:12]
    if not id.startswith(name.removeprefix("sha256:")):
        return (
            f'conflict: unable to remove repository reference "{name}" (must force) - container {user} is using its '
            f"referenced image {id[:12]}"
        )
    force = "cannot" if users[0].running or forced else "must"
    state = "running" if users[0].running else "stopped"
    return f"conflict: unable to delete {id[:12]} ({force} be forced) - image is being used by {state} container {user}"


async def _refuse_if_used_by_unstarted(call: Call, name: str, image: Image) -> None:
    """Raise Conflict if the image is used by a container that was created but never started. The node cannot check
    this, because it does not know such a container yet."""
    for container in await _containers_using(call, image, ()):
        assert container.service is not None, "without tasks, only standalone containers are found"
        if container.service.spec.stopped and (await refreshed(call.client, container.service)).task is None:
            raise Conflict(_conflict(name, image, (container,)))


async def prune(call: Call) -> web.Response:
    """Remove unused dangling images. With `dangling=false`, also remove tagged images that no service refers to."""
    pairs = call.filters()
    all_images = not all(flag(value) for key, value in pairs if key == "dangling")
    selection = chosen([pair for pair in pairs if pair[0] != "dangling"], call.backend.clock.now())
    request = PruneImages(
        all=all_images,
        before=selection.before,
        labels=tuple(selection.labels),
        without=tuple(selection.without),
    )
    before = await node_client.ask(call.client, ListImages(users=False)) if all_images else ()
    names = {each["Id"]: each["RepoTags"] for each in before}
    result = await node_client.ask(call.client, request)
    deleted: list[Mapping[str, str]] = []
    for id in (f"sha256:{each}" for each in result["deleted"]):
        deleted += [*({"Untagged": name} for name in names.get(id, ())), {"Deleted": id}]
    return json_response({"ImagesDeleted": deleted or None, "SpaceReclaimed": result["reclaimed"]})


# ------------------------------------------------------------------------------------------- archives


async def _archive(call: Call, names: Sequence[str]) -> web.StreamResponse:
    if not names:
        raise Invalid("specify at least one image")
    names = [tag for name in names for tag in await local_tags(call, name) or [name]]
    saved = [(await _inspected(call, name))["Id"] for name in names]
    response = web.StreamResponse(headers={"Content-Type": "application/x-tar"})
    response = await sent(call, response, SaveImages(references=tuple(names)))
    for id in saved:
        publish_image_event(call, "save", id)
    return response


async def get(call: Call) -> web.StreamResponse:
    return await _archive(call, [await _name(call)])


async def get_all(call: Call) -> web.StreamResponse:
    return await _archive(call, [name for each in call.texts("names") for name in each.split(",") if name])


async def load(call: Call) -> web.StreamResponse:
    names: list[str] = []
    wanted = platforms.read(call.texts("platform"))
    request = LoadImages(platforms=tuple(f"{each.os}/{each.architecture}" for each in wanted))

    def last(result: Mapping[str, Any]) -> list[Line]:
        names.extend(result["loaded"])
        return [{"stream": f"Loaded image{' ID' * name.startswith('sha256:')}: {name}\n"} for name in names]

    response = await stream_progress(
        call,
        lambda on_progress: node_client.ask(call.client, request, data=body(call), say=on_progress),
        lambda text: None,
        last,
        send_headers=True,
    )
    for name in names:
        with suppress(NotFound):  # removed in the meantime
            publish_image_event(call, "load", (await _inspected(call, name))["Id"])
    return response


ROUTES = (
    Route("GET", "/images/json", ls),
    Route("GET", "/images/get", get_all),
    Route("POST", "/images/load", load),
    Route("POST", "/images/prune", prune),
    Route("GET", "/images/{name:.+}/json", inspect),
    Route("GET", "/images/{name:.+}/history", history),
    Route("GET", "/images/{name:.+}/get", get),
    Route("POST", "/images/{name:.+}/tag", tag),
    Route("DELETE", "/images/{name:.+}", remove),
)
