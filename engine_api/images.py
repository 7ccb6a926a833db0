"""Images of this manager's node: list, inspect, tag, remove, save, load."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from aiohttp import web

from engine_api import platforms, structs, versions
from engine_api.call import Call, Route, answer, done
from engine_api.containers.look import image_of, no_image, refreshed
from engine_api.deeds import to_image
from engine_api.progress import Line, body, sent, told
from engine_api.transfers import tagged, tags_here
from pyswarm import nodes
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.node_commands import (
    ImageHistory,
    InspectImage,
    ListImages,
    LoadImages,
    PruneImages,
    RemoveImages,
    SaveImages,
    TagImage,
)
from pyswarm.pruning import chosen
from pyswarm.references import familiar
from pyswarm.specs import ServiceSpec

Image = Mapping[str, Any]


# ------------------------------------------------------------------------------------------- looking


async def ls(call: Call) -> web.Response:
    found = await nodes.ask(call.client, ListImages(all=call.flag("all"), users=False))
    if not call.flag("shared-size"):
        found = [{**each, "SharedSize": -1} for each in found]
    pairs = call.filters()
    if name := call.text("filter"):
        pairs = (*pairs, ("reference", name))
    return answer([_summary(each) for each in structs.select_images(found, pairs, call.backend.clock.now())])


def _summary(found: Image) -> Image:
    return {
        "ParentId": "",
        **found,
        "Containers": -1,
        "VirtualSize": found.get("Size", 0),
        "Labels": found.get("Labels") or None,
    }


async def _name(call: Call) -> str:
    """The image that the path names. Its id may be shorter here than where a service names it."""
    name = call.part("name")
    if (short := re.fullmatch(r"(?:sha256:)?([0-9a-f]{1,11})", name)) and not await tags_here(call, short[1]):
        here = await nodes.ask(call.client, ListImages(all=True, users=False))
        ids = [each["Id"] for each in here if each["Id"].startswith(f"sha256:{short[1]}")]
        return ids[0] if len(ids) == 1 else name
    return name


async def _inspected(call: Call, name: str) -> Image:
    """Raises NotFound, also for another platform than the image's: a node keeps one of each."""
    try:
        found = await nodes.ask(call.client, InspectImage(name=name))
    except NotFound:
        raise no_image(name) from None
    platforms.check(name, found, platforms.read((*call.texts("platform"), *call.texts("platforms"))))
    return found


async def inspect(call: Call) -> web.Response:
    name = await _name(call)
    found = await _inspected(call, name)
    return answer(structs.image(found, former=versions.asked(call.request.path) < (1, 45)))


async def history(call: Call) -> web.Response:
    name = await _name(call)
    await _inspected(call, name)
    return answer(await nodes.ask(call.client, ImageHistory(name=name)))


async def tag(call: Call) -> web.Response:
    name = await _name(call)
    found = await _inspected(call, name)
    target = tagged(call.text("repo"), call.text("tag"))
    await nodes.ask(call.client, TagImage(source=name, target=target))
    to_image(call, "tag", found["Id"], familiar(target))
    return done(201)


# ------------------------------------------------------------------------------------------- removing


async def remove(call: Call) -> web.Response:
    name = await _name(call)
    image = await _inspected(call, name)
    if not call.flag("force") and len(image.get("RepoTags") or ()) < 2:
        await _refuse_if_awaited(call, image)
    asked = RemoveImages(references=(name,), force=call.flag("force"))
    return answer(await nodes.ask(call.client, asked))


async def _refuse_if_awaited(call: Call, image: Image) -> None:
    """Raise Conflict for the image of a container that was never started: its node knows nothing of that one yet."""
    here = call.backend.config.node_id
    for service in await call.client.services():
        if service.spec.standalone and service.spec.stopped:
            found = await refreshed(call.client, service)
            if (
                found.task is None
                and found.node == here
                and (await image_of(call.client, found)).get("Id") == image["Id"]
            ):
                raise Conflict(
                    f"conflict: unable to remove {call.part('name')} (must force): container {found.name} is using it"
                )


async def prune(call: Call) -> web.Response:
    """Remove what no task uses; with `dangling=false` named images too, but for those that services name."""
    pairs = call.filters()
    everything = ("dangling", "false") in pairs or ("dangling", "0") in pairs
    meant = chosen([pair for pair in pairs if pair[0] != "dangling"], call.backend.clock.now())
    specs: list[ServiceSpec] = []
    for service in await call.client.services():
        specs += [service.spec, *([service.previous_spec] if service.previous_spec is not None else [])]
    asked = PruneImages(
        all=everything,
        before=meant.before,
        labels=tuple(meant.labels),
        without=tuple(meant.without),
        keep=tuple(sorted({spec.task.container.image for spec in specs})),
    )
    result = await nodes.ask(call.client, asked)
    deleted = [{"Deleted": f"sha256:{id}"} for id in result["deleted"]]
    return answer({"ImagesDeleted": deleted or None, "SpaceReclaimed": result["reclaimed"]})


# ------------------------------------------------------------------------------------------- archives


async def _archive(call: Call, names: Sequence[str]) -> web.StreamResponse:
    if not names:
        raise Invalid("name at least one image")
    names = [tag for name in names for tag in await tags_here(call, name) or [name]]
    saved = [(await _inspected(call, name))["Id"] for name in names]
    response = web.StreamResponse(headers={"Content-Type": "application/x-tar"})
    response = await sent(call, response, SaveImages(references=tuple(names)))
    for id in saved:
        to_image(call, "save", id)
    return response


async def get(call: Call) -> web.StreamResponse:
    return await _archive(call, [await _name(call)])


async def get_all(call: Call) -> web.StreamResponse:
    return await _archive(call, [name for each in call.texts("names") for name in each.split(",") if name])


async def load(call: Call) -> web.StreamResponse:
    names: list[str] = []
    wanted = platforms.read(call.texts("platform"))
    asked = LoadImages(platforms=tuple(f"{each.os}/{each.architecture}" for each in wanted))

    def last(result: Mapping[str, Any]) -> list[Line]:
        names.extend(result["loaded"])
        return [{"stream": f"Loaded image{' ID' * name.startswith('sha256:')}: {name}\n"} for name in names]

    response = await told(
        call,
        lambda say: nodes.ask(call.client, asked, data=body(call), say=say),
        lambda text: None,
        last,
        begun=True,
    )
    for name in names:
        with suppress(NotFound):  # removed since
            to_image(call, "load", (await _inspected(call, name))["Id"])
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
