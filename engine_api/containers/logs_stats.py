"""Looking at a container: its image, logs, figures, processes."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, nullcontext, suppress
from dataclasses import replace
from functools import partial
from weakref import WeakKeyDictionary

from aiohttp import web

from engine_api.containers import view
from engine_api.containers.followers import following
from engine_api.containers.view import Container
from engine_api.containers.watch import end
from engine_api.events.local_events import in_container
from engine_api.http.frames import framed, media_type
from engine_api.http.request import Call, Route, answer, begun, refusal
from engine_api.routes import logs
from engine_api.structs.fields import Json
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.api.node_commands import Changes, InspectImage, Stats, Top
from pyswarm.client import Client, whole_lines
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.images.references import parse, tagged
from pyswarm.logs.position import Position
from pyswarm.objects import ContainerStats, Node, Service, Task
from pyswarm.remote import node_client, resuming
from pyswarm.status.container_state import LIVE
from pyswarm.status.tasks import last_made

PAUSE = 1.0
"""Seconds between two looks at a container's figures."""


# ------------------------------------------------------------------------------------------- finding


async def find(client: Client, ref: str) -> Container:
    """A container by id, name or the beginning of an id. Raises NotFound, Conflict when several match."""
    name = ref.removeprefix("/")
    with suppress(NotFound):
        service, run = await client.with_last_run(name)
        if service.spec.standalone:
            return (
                Container(task=run, service=service) if run is not None else await refreshed(client, service)
            )
    try:
        return Container(task=await client.get(Task, name))
    except NotFound:
        raise NotFound(f"No such container: {ref}") from None


async def refreshed(client: Client, service: Service) -> Container:
    """A container made by hand as it is now."""
    return Container(task=last_made(await client.tasks([("service", service.id)])), service=service)


def live(container: Container) -> Task:
    """The task of a container that runs. Raises Conflict."""
    if container.task is None or not container.running:
        raise Conflict(f"container {container.id} is not running")
    return container.task


def no_image(name: str) -> PyswarmError:
    """Why a name means no image here, in docker's words: at NotFound its clients pull it."""
    try:
        parse(name)
    except Invalid as error:
        return error
    return NotFound(f"No such image: {tagged(name)}")


async def image_of(client: Client, container: Container) -> Json:
    """What its node, or this one, says of a container's image; {} where nobody knows."""
    here = container.task.node_id if container.task is not None else ""
    for node in dict.fromkeys((here, "")):
        if found := await _known(client, view.image_name(container), node):
            return found
    return {}


# ------------------------------------------------------------------------------------------- images


async def images_of(client: Client, found: Sequence[Container]) -> Mapping[str, Json]:
    """What this node knows of the containers' images, by `image_name`."""
    names = list(dict.fromkeys(map(view.image_name, found)))
    answers = await asyncio.gather(*(_known(client, name) for name in names))
    return {name: image for name, image in zip(names, answers, strict=True) if image}


_IMAGES: WeakKeyDictionary[Client, dict[str, Json]] = WeakKeyDictionary()
"""Images by id, as they were answered: to ask the node for one takes longer than all else that a list needs."""
KEPT = 500
"""Images that are remembered."""


async def _known(client: Client, image: str, node: str = "") -> Json:
    """An image; where its id is said, its names may be those of an earlier moment, and of another node."""
    kept = _IMAGES.setdefault(client, {})
    if image in kept:
        return kept[image]
    with suppress(PyswarmError):
        found: Json = await node_client.ask(client, InspectImage(name=image), node=node)
        if image.startswith("sha256:"):
            if len(kept) >= KEPT:
                kept.clear()
            kept[image] = found
        return found
    return {}


# ------------------------------------------------------------------------------------------- logs


async def show_logs(call: Call) -> web.StreamResponse:
    """All that a container has said, of one made by hand since it was made; with `follow` until it ends."""
    container = await find(call.client, call.part("id"))
    driver = container.spec.log_driver
    if driver is not None and driver.name == "none":
        return refusal(501, "configured logging driver does not support reading")
    with following(call, container.id) if call.flag("follow") else nullcontext():
        return await _logs(call, container)


async def _logs(call: Call, container: Container) -> web.StreamResponse:
    task, alone = container.task, container.service is not None
    request = logs.request(
        call,
        services=(container.id,) if alone else (),
        tasks=(task.id,) if task is not None and not alone else (),
    )
    details = logs.details_of(container.spec)
    if not request.follow or container.state not in LIVE:
        return await logs.stream(
            call, replace(request, follow=False), tty=container.spec.container.tty, runs=True, details=details
        )
    terminal_ = container.spec.container.tty
    response = await begun(call, media_type(call.request.path, terminal=terminal_))
    async with aclosing(followed(call.client, container, request)) as messages:
        async for message in messages:
            data = logs.line(
                message, timestamps=call.flag("timestamps"), details=details if call.flag("details") else None
            )
            await response.write(data if terminal_ else framed(message.stream, data))
    await response.write_eof()
    return response


async def followed(client: Client, container: Container, request: LogsRequest) -> AsyncGenerator[LogMessage]:
    """What there is and what comes, until the container has ended; then what it said last."""
    async with aclosing(_pieces(client, container, request)) as pieces:
        async for line in whole_lines(pieces):
            yield line


async def _pieces(client: Client, container: Container, request: LogsRequest) -> AsyncGenerator[LogMessage]:
    """The same before lines are put together, so that none that has begun is lost when the container ends."""
    read = partial(resuming.log_lines, client, whole=False, position=Position(request))
    parts = (
        [_until_its_end(client, container, read(replace(request, follow=True)))] if container.running else []
    )
    for part in (*parts, read(replace(request, follow=False))):
        async with aclosing(part):
            async for message in part:
                if not message.warning:
                    yield message


async def _until_its_end(
    client: Client, container: Container, lines: AsyncGenerator[LogMessage]
) -> AsyncGenerator[LogMessage]:
    async with run_concurrently(end(client, container)) as (ended,), aclosing(lines):
        while True:
            async with run_concurrently(anext(lines, None)) as (following,):
                await until_first(following, ended)
            message = None if following.cancelled() else following.result()
            if message is None:
                return
            yield message


# ------------------------------------------------------------------------------------------- figures


async def stats(call: Call) -> web.StreamResponse:
    """What a container uses, once or as it changes. Clients make shares of two looks: so there are two a second apart,
    unless they want to compare for themselves (`one-shot`)."""
    container = await find(call.client, call.part("id"))
    task = container.task if container.running else None
    node = await call.client.get(Node, task.node_id) if task is not None else None
    cores = max(1, node.description.resources.nano_cpus // 1_000_000_000) if node is not None else 1
    memory = node.description.resources.memory if node is not None else 0
    streaming = call.flag("stream", True)
    before = None if streaming or call.flag("one-shot") else await _figures(call.client, task)
    response = await begun(call, "application/json")
    while True:
        if before is not None:
            await asyncio.sleep(PAUSE)
        use = await _figures(call.client, task)
        shown = replace(use or _NOTHING, memory_limit=(use.memory_limit if use else 0) or memory)
        await response.write(json.dumps(view.stats(container, shown, before, cores)).encode() + b"\n")
        if not streaming or use is None:
            break
        before = use
    await response.write_eof()
    return response


_NOTHING = ContainerStats(task_id="")


async def _figures(client: Client, task: Task | None) -> ContainerStats | None:
    """What a task uses right now; None when it does not run."""
    if task is not None:
        with suppress(NotFound):
            return ContainerStats(**await node_client.ask(client, Stats(task=task.id), node=task.node_id))
    return None


async def top(call: Call) -> web.Response:
    """The processes as `ps -ef` shows them in the container, or as its node's ps does with other arguments."""
    container = await find(call.client, call.part("id"))
    task = live(container)
    words = call.text("ps_args")
    in_container(call, container, "top")
    found = await node_client.ask(
        call.client, Top(task=task.id, args="" if words == "-ef" else words), node=task.node_id
    )
    if isinstance(found, dict):
        return answer({"Titles": found["titles"], "Processes": found["rows"]})
    return answer({"Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"], "Processes": found})


async def changes(call: Call) -> web.Response:
    """What differs from the image."""
    container = await find(call.client, call.part("id"))
    if container.service is None:
        live(container)
    found = await node_client.ask(call.client, Changes(**container.reference()), node=container.node)
    return answer(found or None)


ROUTES = (
    Route("GET", "/containers/{id}/logs", show_logs),
    Route("GET", "/containers/{id}/stats", stats),
    Route("GET", "/containers/{id}/top", top),
    Route("GET", "/containers/{id}/changes", changes),
)
