"""Finds containers and reports their image, logs, resource usage (`docker stats`) and processes (`docker top`)."""

import asyncio
import json
import re
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, nullcontext, suppress
from dataclasses import replace
from functools import partial
from weakref import WeakKeyDictionary

from aiohttp import web

from engine_api.containers import replicas, view
from engine_api.containers.followers import following
from engine_api.containers.sampling import sample
from engine_api.containers.view import Container
from engine_api.containers.watch import wait_for_exit
from engine_api.events.local_events import publish_container_event
from engine_api.http.frames import media_type
from engine_api.http.request import Call, Route, error_response, json_response, start_stream
from engine_api.routes import logs
from engine_api.structs.fields import Json
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.api.node_commands import Changes, InspectImage, Top
from pyswarm.client import Client
from pyswarm.docker.container_state import LIVE
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.identity.container_ids import SHORT_ID_LENGTH
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.images.references import parse, tagged
from pyswarm.logs.ordering import Part, whole
from pyswarm.logs.position import Position
from pyswarm.objects import Service, Task
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client, resuming
from pyswarm.remote.log_lines import Label
from pyswarm.rules.tasks.states import last_made

PAUSE = 1.0
"""Seconds between two samples of a container's stats."""


# -------------------------------------------------------------------------------------------- lookup


async def find(client: Client, ref: str) -> Container:
    """Find a container by id, name, Compose name or id prefix. Raises NotFound, or Conflict if several match."""
    name = ref.removeprefix("/")
    try:
        container = await _by_id_or_name(client, ref)
    except NotFound, Conflict:
        if (task := await replicas.named(client, name)) is None:
            raise
        return Container(task=task)
    # A name such as `db` can be the start of an id by chance.
    starts_id = container.id.startswith(name) or container.docker_id.startswith(name)
    by_chance = len(name) < SHORT_ID_LENGTH and starts_id and container.name != name
    task = await replicas.named(client, name) if by_chance else None
    return container if task is None else Container(task=task)


async def find_current(client: Client, ref: str) -> Container:
    """Find a container like `find`, but follow a replica's earlier run to its current one."""
    container = await find(client, ref)
    if container.service is not None or container.task is None:
        return container
    return Container(task=await replicas.current_run(client, container.task))


async def _by_id_or_name(client: Client, ref: str) -> Container:
    name = ref.removeprefix("/")
    with suppress(NotFound):
        service, run = await client.with_last_run(name)
        if workload_of(service.spec) is RUN:
            return (
                Container(task=run, service=service) if run is not None else await refreshed(client, service)
            )
    try:
        task = await client.get(Task, name)
    except NotFound:
        if task := await _by_default_hostname(client, name):
            return Container(task=task)
        raise NotFound(f"No such container: {ref}") from None
    if task.replica_container:  # `name` may be that of an earlier run
        task = await client.get(Task, task.replica_container)
    return Container(task=task)


async def _by_default_hostname(client: Client, name: str) -> Task | None:
    """Find a replica's newest started task. Programs pass their host name as the id of their own container."""
    if not re.fullmatch("[0-9a-z]{12}", name):
        return None
    tasks = await client.tasks([("desired-state", "running")])
    return last_made([task for task in tasks if task.replica_hostname == name and task.status.container_id])


async def refreshed(client: Client, service: Service) -> Container:
    """Fetch the current state of a standalone container."""
    return Container(task=last_made(await client.tasks([("service", service.id)])), service=service)


def live(container: Container) -> Task:
    """Return the task of a running container. Raises Conflict."""
    if container.task is None or not container.running:
        raise Conflict(f"container {container.id} is not running")
    return container.task


def no_image(name: str) -> PyswarmError:
    """Return Docker's error for an image that this node does not have. It is a NotFound, which makes Docker's clients
    pull the image."""
    try:
        parse(name)
    except Invalid as error:
        return error
    return NotFound(f"No such image: {tagged(name)}")


async def image_of(client: Client, container: Container) -> Json:
    """Inspect a container's image on the container's node or, failing that, on this manager's node. Returns {} if
    neither has it."""
    node_id = container.task.node_id if container.task is not None else ""
    for node in dict.fromkeys((node_id, "")):
        if found := await _inspect_cached(client, view.image_name(container), node):
            return found
    return {}


# ------------------------------------------------------------------------------------------- images


async def images_of(client: Client, found: Sequence[Container]) -> Mapping[str, Json]:
    """Inspect the images of these containers on this manager's node or, failing that, on a node that runs one of them.
    Returns the results keyed by image name, and omits images that could not be inspected."""
    nodes = {view.image_name(container): container.node for container in found if container.running}

    async def inspect(name: str) -> Json:
        image = await _inspect_cached(client, name)
        if not image and name in nodes:
            with suppress(TimeoutError):
                async with asyncio.timeout(REMOTE_IMAGE_TIMEOUT):
                    return await _inspect_cached(client, name, nodes[name])
        return image

    names = list(dict.fromkeys(map(view.image_name, found)))
    responses = await asyncio.gather(*map(inspect, names))
    return {name: image for name, image in zip(names, responses, strict=True) if image}


_IMAGES: WeakKeyDictionary[Client, dict[str, Json]] = WeakKeyDictionary()
"""Cache of inspected images by id. Querying the node for an image takes longer than the rest of a listing."""
REMOTE_IMAGE_TIMEOUT = 2.0
"""Seconds that a listing waits for another node, which may have just died."""
MAX_CACHED_IMAGES = 500
"""Maximum number of cached images."""


async def _inspect_cached(client: Client, image: str, node: str = "") -> Json:
    """Inspect an image on a node, or return {} if that fails.

    Lookups by image id are cached, in one cache for all nodes. The tags in the result may therefore be out of date, or
    come from another node.
    """
    kept = _IMAGES.setdefault(client, {})
    if image in kept:
        return kept[image]
    with suppress(PyswarmError):
        found: Json = await node_client.ask(client, InspectImage(name=image), node=node)
        if image.startswith("sha256:"):
            if len(kept) >= MAX_CACHED_IMAGES:
                kept.clear()
            kept[image] = found
        return found
    return {}


# ------------------------------------------------------------------------------------------- logs


async def show_logs(call: Call) -> web.StreamResponse:
    """Respond with a container's logs, from all its runs. With `follow`, stream until
    it exits."""
    container = await find(call.client, call.part("id"))
    if not container.has_log:
        return error_response(501, "configured logging driver does not support reading")
    with following(call, container.id) if call.flag("follow") else nullcontext():
        return await _logs(call, container)


async def _logs(call: Call, container: Container) -> web.StreamResponse:
    task, standalone = container.task, container.service is not None
    request = logs.request(
        call,
        services=(container.id,) if standalone else (),
        tasks=await replicas.run_ids(call.client, task) if task is not None and not standalone else (),
    )
    details = logs.details_of(container.spec)
    if not request.follow or container.state not in LIVE:
        return await logs.stream(
            call, replace(request, follow=False), tty=container.spec.container.tty, runs=True, details=details
        )
    terminal_ = container.spec.container.tty
    response = await start_stream(call, media_type(call.request.path, terminal=terminal_))
    label: Label | None = (lambda _: details) if call.flag("details") else None
    async with aclosing(whole(log_fragments(call.client, container, request))) as parts:
        async for part in parts:
            if not isinstance(part, LogMessage):
                await response.write(
                    logs.encode(part, timestamps=call.flag("timestamps"), details=label, tty=terminal_)
                )
    await response.write_eof()
    return response


async def log_fragments(
    client: Client, container: Container, request: LogsRequest, *, or_restart: bool = False
) -> AsyncGenerator[Part]:
    """Yield a container's existing and new log output until the container exits. The output comes in fragments that are
    not yet joined into lines, so that a last line without a newline is not lost. `or_restart` is as in
    `wait_for_exit`."""
    read = partial(resuming.log_parts, client, whole=False, position=Position(request))
    readings = (
        [_lines_until_exit(client, container, read(replace(request, follow=True)), or_restart=or_restart)]
        if container.running
        else []
    )
    for reading in (*readings, read(replace(request, follow=False))):
        async with aclosing(reading):
            async for part in reading:
                if not isinstance(part, LogMessage):
                    yield part


async def _lines_until_exit(
    client: Client, container: Container, lines: AsyncGenerator[Part], *, or_restart: bool
) -> AsyncGenerator[Part]:
    exited = wait_for_exit(client, container, or_restart=or_restart)
    async with run_concurrently(exited) as (ended,), aclosing(lines):
        while True:
            async with run_concurrently(anext(lines, None)) as (following,):
                await until_first(following, ended)
            message = None if following.cancelled() else following.result()
            if message is None:
                return
            yield message


# --------------------------------------------------------------------------------------------- stats


async def stats(call: Call) -> web.StreamResponse:
    """Report a container's stats, once or as a stream. Clients compute CPU usage from two samples, so two are taken a
    second apart unless the client sets `one-shot`."""
    container = await find_current(call.client, call.part("id"))
    task = container.task if container.running else None
    streaming, before = call.flag("stream", True), None
    node, use = await sample(call.client, task)
    cores = max(1, node.description.resources.nano_cpus // 1_000_000_000) if node is not None else 1
    memory = node.description.resources.memory if node is not None else 0
    response = await start_stream(call, "application/json")
    is_shown = streaming or call.flag("one-shot") or use is None
    while True:
        if is_shown:
            shown = replace(use or view.EMPTY_STATS, memory_limit=(use.memory_limit if use else 0) or memory)
            await response.write(json.dumps(view.stats(container, shown, before, cores)).encode() + b"\n")
            if not streaming or use is None:
                break
        await asyncio.sleep(PAUSE)
        before, is_shown = use, True
        use = (await sample(call.client, task)).stats
    await response.write_eof()
    return response


async def top(call: Call) -> web.Response:
    """Handle `docker top`: list the container's processes in the format of `ps -ef`. If the client gives other `ps`
    arguments, they are passed to `ps` on the container's node."""
    container = await find_current(call.client, call.part("id"))
    task = live(container)
    ps_args = call.text("ps_args")
    publish_container_event(call, container, "top")
    found = await node_client.ask(
        call.client, Top(task=task.id, args="" if ps_args == "-ef" else ps_args), node=task.node_id
    )
    if isinstance(found, dict):
        return json_response({"Titles": found["titles"], "Processes": found["rows"]})
    return json_response(
        {"Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"], "Processes": found}
    )


async def changes(call: Call) -> web.Response:
    """List the files that differ from the image."""
    container = await find_current(call.client, call.part("id"))
    if container.service is None:
        live(container)
    found = await node_client.ask(call.client, Changes(**container.reference()), node=container.node)
    return json_response(found or None)


ROUTES = (
    Route("GET", "/containers/{id}/logs", show_logs),
    Route("GET", "/containers/{id}/stats", stats),
    Route("GET", "/containers/{id}/top", top),
    Route("GET", "/containers/{id}/changes", changes),
)
