"""The HTTP application of the Engine API (Docker's REST API): negotiates the API version, routes requests to handlers,
and converts errors to Docker's format."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from weakref import WeakSet

from aiohttp import web

from engine_api import metrics
from engine_api.buildkit import routes as buildkit
from engine_api.containers import (
    archives,
    attach,
    commit,
    create,
    execs,
    free_ports,
    inspection,
    lifecycle,
    listing,
    logs_stats,
)
from engine_api.containers import networks as connections
from engine_api.events import local_events, routes
from engine_api.http import raw_body, versions
from engine_api.http.request import Backend, Call, Route, caller, error_response
from engine_api.routes import (
    build,
    disk,
    images,
    networks,
    nodes,
    registry,
    secrets_configs,
    services,
    swarm,
    system,
    tasks,
    volumes,
)
from engine_api.structs import http_status
from engine_api.structs.errors import docker_message, refusal_message
from pyswarm import __version__
from pyswarm.errors import PyswarmError, Unconfirmed

log = logging.getLogger(__name__)

MAX_JSON = 16 * 1024 * 1024
"""Maximum size in bytes of a request body that is read into memory."""
MAX_LINE = 64 * 1024
"""Maximum size in bytes of the request line and of each header. X-Registry-Auth may carry tokens of several
kilobytes."""
GRACE = 1.0
"""Seconds that requests get to finish when the manager stops."""

ROUTES: tuple[Route, ...] = (
    *system.ROUTES,
    *routes.ROUTES,
    *disk.ROUTES,
    *swarm.ROUTES,
    *nodes.ROUTES,
    *services.ROUTES,
    *tasks.ROUTES,
    *networks.ROUTES,
    *secrets_configs.ROUTES,
    *metrics.ROUTES,
    *attach.ROUTES,
    *create.ROUTES,
    *lifecycle.ROUTES,
    *listing.ROUTES,
    *inspection.ROUTES,
    *logs_stats.ROUTES,
    *connections.ROUTES,
    *execs.ROUTES,
    *archives.ROUTES,
    *registry.ROUTES,
    *images.ROUTES,
    *build.ROUTES,
    *buildkit.ROUTES,
    *commit.ROUTES,
    *volumes.ROUTES,
)
"""All routes served. docs/reference/docker-compatibility.md lists the same ones."""
HEADERS_SENT = web.RequestKey("begun", bool)
"""The key under which a request records that its response headers have been sent."""
USED_CONNECTIONS = web.AppKey("heard", WeakSet[asyncio.BaseTransport])
"""The connections on which at least one request has arrived."""
VERSION = r"/v{version:\d+\.\d+}"

Next = Callable[[web.Request], Awaitable[web.StreamResponse]]


def application(backend: Backend) -> web.Application:
    """Build the application. Every route is served with and without a version prefix."""
    app = web.Application(middlewares=[_error_middleware], client_max_size=MAX_JSON)
    app.on_response_prepare.append(_add_server_headers)
    app.on_response_prepare.append(raw_body.reset_recording)
    app[USED_CONNECTIONS] = WeakSet()
    app[attach.KEY] = attach.Attached()
    app[free_ports.STARTING] = asyncio.Lock()
    app[execs.KEY] = execs.Execs()
    app[buildkit.KEY] = buildkit.Server(backend)
    app.cleanup_ctx.append(buildkit.cleanup_context)
    app[local_events.KEY] = local_events.LocalEventBus()
    for route in ROUTES:
        handler = _handler(route, backend)
        for prefix in ("", VERSION):
            app.router.add_route(route.method, prefix + route.path, handler)
    return app


def _handler(route: Route, backend: Backend) -> Next:
    async def handle(request: web.Request) -> web.StreamResponse:
        call = Call(request, backend)
        if swarm.needs_swarm(route) and await swarm.has_left(call):
            return error_response(503, swarm.NOT_IN_SWARM)
        response = await route.handler(call)
        local_events.publish_for_request(call, (route.method, route.path), response)
        return response

    return handle


async def _add_server_headers(request: web.Request, response: web.StreamResponse) -> None:
    request[HEADERS_SENT] = True
    response.headers["Api-Version"] = versions.text(versions.NEWEST)
    response.headers["Docker-Experimental"] = "false"
    response.headers["Ostype"] = "linux"
    response.headers["Server"] = f"pyswarm/{__version__} (linux)"


@web.middleware
async def _error_middleware(request: web.Request, handler: Next) -> web.StreamResponse:
    """Convert every error to a JSON response with a message."""
    if request.transport is not None:
        request.app[USED_CONNECTIONS].add(request.transport)
    try:
        if request.get_extra_info("ssl_object") is not None:
            caller(request)  # rejects a node's certificate on every route
        version_error = versions.unsupported_error(request.path)
        return error_response(400, version_error) if version_error else await handler(request)
    except PyswarmError as error:
        if HEADERS_SENT in request and request.transport is not None:
            # The status has already been sent, so aborting the stream is the only way to signal the error.
            log.info("%s %s was aborted: %s", request.method, request.path, error)
            request.transport.abort()
        if isinstance(error, Unconfirmed):
            return error_response(http_status(error), refusal_message(error, request.method, request.path))
        return error_response(http_status(error), docker_message(error))
    except web.HTTPRequestTimeout:
        return error_response(408, "the request body did not arrive in time")
    except web.HTTPRequestEntityTooLarge:
        return error_response(413, f"the request body is larger than {MAX_JSON >> 20} MiB")
    except web.HTTPNotFound, web.HTTPMethodNotAllowed:
        request_line = f"{request.method} {request.path}"
        return error_response(
            404,
            f"page not found: pyswarm does not serve {request_line}: "
            "docs/reference/docker-compatibility.md lists the supported routes",
        )
    except ConnectionResetError, asyncio.CancelledError:
        raise
    except Exception as error:
        log.exception("%s %s failed", request.method, request.path)
        return error_response(500, f"{type(error).__name__}: {error}")


async def serving(backend: Backend) -> web.AppRunner:
    """Create and set up the aiohttp runner for the application, without listening on a socket. The caller accepts
    connections itself, and uses `runner.server` as their asyncio protocol factory."""
    runner = web.AppRunner(
        application(backend),
        access_log=None,
        handler_cancellation=True,
        max_line_size=MAX_LINE,
        max_field_size=MAX_LINE,
        shutdown_timeout=GRACE,
    )
    await runner.setup()
    return runner
