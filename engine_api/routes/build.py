"""POST /build: takes the context as a tar archive, and streams progress in the classic or BuildKit format."""

import asyncio
import base64
import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from aiohttp import web

from engine_api.buildkit.pb import messages_pb2 as pb
from engine_api.buildkit.progress import Steps
from engine_api.events.local_events import publish_image_event
from engine_api.http.progress import Line, body, stream
from engine_api.http.request import Call, Route, done, json_response
from engine_api.routes.build_network import joined
from engine_api.routes.build_output import ClassicOutput, error_detail
from engine_api.routes.registry import tagged
from engine_api.structs import platforms
from engine_api.structs.fields import as_labels, as_list, as_object, as_texts
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import BuildImage, InspectImage, PruneImages
from pyswarm.docker.pruning import chosen
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.references import familiar
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import node_client

_DEPTH = 4
"""The number of events that may wait for the client."""
_LIMITS = (
    ("cgroupparent", "cgroup-parent"),
    ("cpuperiod", "cpu-period"),
    ("cpuquota", "cpu-quota"),
    ("cpushares", "cpu-shares"),
    ("cpusetcpus", "cpuset-cpus"),
    ("cpusetmems", "cpuset-mems"),
    ("memory", "memory"),
    ("memswap", "memory-swap"),
)


async def build(call: Call) -> web.StreamResponse:
    as_buildkit = call.text("version") == "2"
    if as_buildkit and (call.text("session") or _json(call, "outputs")):
        raise Invalid(
            "BuildKit builds with a session or outputs must use /grpc: update Docker's buildx plugin, or set "
            "DOCKER_BUILDKIT=0"
        )
    if call.flag("squash"):
        raise Invalid("squash is not supported: use a separate build stage and COPY")
    request = await _with_cache(call, arguments(call))
    data = body(call) if request.context == "-" else None
    steps = Steps(call.text("buildid"), call.backend.clock)
    classic = ClassicOutput()
    last_event: BuildEvent | None = None

    def last(result: Mapping[str, Any]) -> list[Line]:
        id = str(result["id"]).removeprefix("sha256:")
        publish_image_event(call, "create", id)
        for name in request.tags:
            publish_image_event(call, "tag", id, familiar(name))
        if call.flag("q"):
            return [{"stream": f"sha256:{id}\n"}]
        if as_buildkit:
            exported = _trace(steps.export(f"sha256:{id}", request.tags))
            return [exported, _trace(steps.end()), {"id": "moby.image.id", "aux": {"ID": f"sha256:{id}"}}]
        lines: list[Line] = [
            *classic.end(),
            {"aux": {"ID": f"sha256:{id}"}},
            {"stream": f"Successfully built {id[:12]}\n"},
        ]
        return lines + [{"stream": f"Successfully tagged {name}\n"} for name in request.tags]

    async def built(on_build: node_client.BuildCallback) -> Mapping[str, Any]:
        async with joined(call.client, request) as wanted:
            return await node_client.ask(call.client, wanted, data=data, on_build=on_build)

    def convert(event: BuildEvent) -> Sequence[Line]:
        nonlocal last_event
        last_event = event
        if call.flag("q"):
            return []
        if not as_buildkit:
            return classic.convert(event)
        status = steps.convert(event)
        return [_trace(status)] if status.ListFields() else []

    return await stream(call, _lines(built, convert, last), lambda text: error_detail(text, last_event))


async def _lines(
    work: Callable[[node_client.BuildCallback], Awaitable[Mapping[str, Any]]],
    convert: Callable[[BuildEvent], Sequence[Line]],
    last: Callable[[Mapping[str, Any]], Sequence[Line]],
) -> AsyncGenerator[Line]:
    """Run a build, and yield the lines of its events and of its result. It waits while the client does not read."""
    pending: asyncio.Queue[BuildEvent | None] = asyncio.Queue()
    slots = asyncio.Semaphore(_DEPTH)

    async def put(event: BuildEvent) -> None:
        await slots.acquire()
        pending.put_nowait(event)

    async with run_concurrently(work(put)) as (working,):
        working.add_done_callback(lambda _: pending.put_nowait(None))
        while (event := await pending.get()) is not None:
            for line in convert(event):
                yield line
            slots.release()
        for line in last(await working):
            yield line


def _trace(status: pb.StatusResponse) -> Line:
    """Wrap BuildKit's status message in a progress line."""
    return {"id": "moby.buildkit.trace", "aux": base64.b64encode(status.SerializeToString()).decode()}


async def _with_cache(call: Call, request: BuildImage) -> BuildImage:
    """Return the build request with caching disabled if it lists `cache_from` images and none of them exists locally.

    This matches Docker, which takes cached steps only from the listed images.
    """
    if not request.cache_from or any("=" in name for name in request.cache_from):
        return request
    for name in request.cache_from:
        with suppress(NotFound):
            await node_client.ask(call.client, InspectImage(name=name))
            return request
    return replace(request, cache_from=(), no_cache=True)


def arguments(call: Call) -> BuildImage:
    """Parse the query into a build request. Raises Invalid."""
    limits = {ours: call.text(name) for name, ours in _LIMITS if call.text(name) not in ("", "0")}
    return BuildImage(
        context=call.text("remote") or "-",
        dockerfile=call.text("dockerfile"),
        tags=tuple(tagged(name) for name in call.texts("t") if name),
        args=_build_args(call),
        labels=as_labels(_json(call, "labels"), "labels"),
        target=call.text("target"),
        no_cache=call.flag("nocache"),
        pull=call.flag("pull"),
        network=_network(call.text("networkmode")),
        extra_hosts=tuple(host for each in call.texts("extrahosts") for host in each.split(",") if host),
        cache_from=tuple(as_texts(_json(call, "cachefrom"), "cachefrom")),
        shm_size=call.number("shmsize"),
        ulimits=_ulimits(call),
        platforms=_platforms(call.text("platform")),
        limits=limits,
        auths=call.registry_auths(),
        mark_errors=True,
    )


def _build_args(call: Call) -> dict[str, str]:
    """Parse the build arguments, dropping those without a value so that the Dockerfile's default applies."""
    given = as_object(_json(call, "buildargs"), "buildargs")
    return as_labels({name: value for name, value in given.items() if value is not None}, "buildargs")


def _platforms(text: str) -> tuple[str, ...]:
    """Parse the platform. Raises Invalid for several, since a node stores an image for one platform."""
    if "," in text:
        raise Invalid(
            f"platform {text!r}: multi-platform builds are not supported: build each platform separately"
        )
    return tuple(str(each) for each in platforms.read((text,)) if each.architecture)


def _network(mode: str) -> str:
    """Return the network for build steps. `bridge` is Docker's name for the default."""
    return "" if mode in ("default", "bridge") else mode


def _ulimits(call: Call) -> tuple[str, ...]:
    rows = [as_object(each, "ulimits") for each in as_list(_json(call, "ulimits"), "ulimits")]
    return tuple(f"{row.get('Name')}={row.get('Soft')}:{row.get('Hard')}" for row in rows)


def _json(call: Call, name: str) -> Any:
    """Parse a JSON-valued query parameter."""
    text = call.text(name)
    try:
        return json.loads(text) if text else None
    except ValueError, RecursionError:
        raise Invalid(f"query parameter {name} must be JSON, not {text!r}") from None


async def prune(call: Call) -> web.Response:
    """Prune the build cache, which consists of the unnamed images that build steps leave behind."""
    pairs = (("until" if key == "unused-for" else key, value) for key, value in call.filters())
    selection = chosen(pairs, call.backend.clock.now())
    request = PruneImages(
        steps="all" if call.flag("all") else "old",
        before=selection.before,
        labels=selection.labels,
        without=selection.without,
    )
    result = await node_client.ask(call.client, request)
    return json_response({"CachesDeleted": result["deleted"], "SpaceReclaimed": result["reclaimed"]})


async def cancel(call: Call) -> web.Response:
    """Do nothing: a build is cancelled by closing its connection. dockerd gives the same response for an unknown
    build."""
    del call
    return done()


ROUTES = (
    Route("POST", "/build/cancel", cancel),
    Route("POST", "/build", build),
    Route("POST", "/build/prune", prune),
)
