"""`docker cp` and `docker export`: copy files out of and into containers, running or stopped."""

import base64
import json
from collections.abc import Generator
from contextlib import contextmanager

from aiohttp import web

from engine_api.containers import archive_socket
from engine_api.containers.logs_stats import find_current, image_of, live
from engine_api.containers.view import Container
from engine_api.events.local_events import publish_container_event
from engine_api.http.progress import body, sent
from engine_api.http.request import Call, Route, done
from pyswarm.api.node_commands import ReadFiles, StatFile, WriteFiles
from pyswarm.errors import Invalid, NoSuchFile
from pyswarm.remote import node_client

STAT = "X-Docker-Container-Path-Stat"


def _path(call: Call) -> str:
    path = call.text("path")
    if not path:
        raise Invalid("path is required: specify a file or directory in the container")
    return path


def accessible_container(container: Container) -> Container:
    """Return the container if its files are accessible, that is, if it is running or standalone. Raises Conflict."""
    if container.service is None:
        live(container)
    return container


@contextmanager
def _docker_not_found(call: Call) -> Generator[None]:
    """Report a missing file in Docker's wording, which its clients match on."""
    try:
        yield
    except NoSuchFile:
        raise NoSuchFile(
            f"Could not find the file {call.text('path')} in container {call.part('id')}"
        ) from None


async def _stat(call: Call, container: Container) -> dict[str, str]:
    """Return the HTTP response header with the file status (stat) of the requested path in the container. Raises
    NotFound."""
    with _docker_not_found(call):
        request = StatFile(**container.reference(), path=_path(call))
        found = await node_client.ask(call.client, request, node=container.node)
    return {STAT: base64.b64encode(json.dumps(found).encode()).decode()}


async def stat(call: Call) -> web.Response:
    container = accessible_container(await find_current(call.client, call.part("id")))
    return web.Response(headers=await _stat(call, container))


async def get(call: Call) -> web.StreamResponse:
    container = accessible_container(await find_current(call.client, call.part("id")))
    headers = {**await _stat(call, container), "Content-Type": "application/x-tar"}
    publish_container_event(call, container, "archive-path")
    request = ReadFiles(**container.reference(), path=_path(call))
    return await _read(call, web.StreamResponse(headers=headers), request, container)


async def export(call: Call) -> web.StreamResponse:
    """Export a container's file system, without its volumes."""
    container = accessible_container(await find_current(call.client, call.part("id")))
    response = web.StreamResponse(headers={"Content-Type": "application/x-tar"})
    publish_container_event(call, container, "export")
    request = ReadFiles(**container.reference(), path="/", bare=True)
    return await _read(call, response, request, container)


async def _read(
    call: Call, response: web.StreamResponse, request: ReadFiles, container: Container
) -> web.StreamResponse:
    if _is_here(call, container):
        await archive_socket.read(call, response, request)
        return response
    return await sent(call, response, request, node=container.node)


def _is_here(call: Call, container: Container) -> bool:
    return container.node in ("", call.backend.config.node_id)


async def _user(call: Call, container: Container) -> str:
    """Return the user that the container's spec or its image names, or ""."""
    if container.spec.container.user:
        return container.spec.container.user
    config = (await image_of(call.client, container)).get("Config")
    return config.get("User") or "" if config else ""


async def put(call: Call) -> web.Response:
    """Extract an archive. As in dockerd, the files keep the archive's owners, unless `copyUIDGID` gives them to the
    container's user."""
    container = accessible_container(await find_current(call.client, call.part("id")))
    any_kind = not call.flag("noOverwriteDirNonDir")
    owner = await _user(call, container) if call.flag("copyUIDGID") else ""
    request = WriteFiles(**container.reference(), path=_path(call), keep=True, owner=owner, any_kind=any_kind)
    with _docker_not_found(call):
        if _is_here(call, container):
            await archive_socket.write(call, request)
        else:
            await node_client.ask(call.client, request, node=container.node, data=body(call))
    publish_container_event(call, container, "extract-to-dir")
    return done()


ROUTES = (
    Route("HEAD", "/containers/{id}/archive", stat),
    Route("GET", "/containers/{id}/archive", get),
    Route("PUT", "/containers/{id}/archive", put),
    Route("GET", "/containers/{id}/export", export),
)
