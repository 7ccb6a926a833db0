"""The HTTP application: versions of the API, routes to the nouns' handlers, errors to what Docker's clients read."""

from __future__ import annotations

import asyncio
import logging
import re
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
    inspection,
    lifecycle,
    listing,
    logs_stats,
)
from engine_api.containers import networks as connections
from engine_api.events import local_events, routes
from engine_api.http import raw_body, versions
from engine_api.http.request import Backend, Call, Route, caller, refusal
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
from pyswarm import __version__
from pyswarm.errors import PyswarmError

log = logging.getLogger(__name__)

MAX_JSON = 16 * 1024 * 1024
"""Bytes of a body that is read whole."""
MAX_LINE = 64 * 1024
"""Bytes of the request's line, and of a header: X-Registry-Auth may carry tokens of several kilobytes."""
GRACE = 1.0
"""Seconds that requests have to end when the manager stops."""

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
"""All that is served: docs/reference/docker-compatibility.md lists the same."""
BEGUN = web.RequestKey("begun", bool)
"""In a request whose answer's head was sent."""
HEARD = web.AppKey("heard", WeakSet[asyncio.BaseTransport])
"""Connections on which a request has come."""
_MISSING = re.compile(r"^no such (service|task|node|network|secret|config): (.*)$")
"""The managers' words for what docker calls not found, which clients look for."""
VERSION = r"/v{version:\d+\.\d+}"

Next = Callable[[web.Request], Awaitable[web.StreamResponse]]


def application(backend: Backend) -> web.Application:
    """Serves every route with and without a version before it."""
    app = web.Application(middlewares=[_answered], client_max_size=MAX_JSON)
    app.on_response_prepare.append(_introduce)
    app.on_response_prepare.append(raw_body.answering)
    app[HEARD] = WeakSet()
    app[attach.KEY] = attach.Attached()
    app[execs.KEY] = execs.Execs()
    app[buildkit.KEY] = buildkit.Server(backend)
    app.cleanup_ctx.append(buildkit.living)
    app[local_events.KEY] = local_events.LocalEventBus()
    for route in ROUTES:
        handler = _handler(route, backend)
        for prefix in ("", VERSION):
            app.router.add_route(route.method, prefix + route.path, handler)
    return app


def _handler(route: Route, backend: Backend) -> Next:
    async def handle(request: web.Request) -> web.StreamResponse:
        call = Call(request, backend)
        if swarm.needs_one(route) and await swarm.has_left(call):
            return refusal(503, swarm.NOT_IN_ONE)
        response = await route.handler(call)
        local_events.answered(call, (route.method, route.path), response)
        return response

    return handle


async def _introduce(request: web.Request, response: web.StreamResponse) -> None:
    request[BEGUN] = True
    response.headers["Api-Version"] = versions.text(versions.NEWEST)
    response.headers["Docker-Experimental"] = "false"
    response.headers["Ostype"] = "linux"
    response.headers["Server"] = f"pyswarm/{__version__} (linux)"


@web.middleware
async def _answered(request: web.Request, handler: Next) -> web.StreamResponse:
    """Every error as JSON with a message."""
    if request.transport is not None:
        request.app[HEARD].add(request.transport)
    try:
        if request.get_extra_info("ssl_object") is not None:
            caller(request)  # refuses a node's certificate, whatever the route
        wrong = versions.refused(request.path)
        return refusal(400, wrong) if wrong else await handler(request)
    except PyswarmError as error:
        if BEGUN in request and request.transport is not None:
            # Too late for a status: a stream that breaks off is how clients learn of it.
            log.info("%s %s broke off: %s", request.method, request.path, error)
            request.transport.abort()
        return refusal(http_status(error), _MISSING.sub(r"\1 \2 not found", str(error)))
    except web.HTTPRequestTimeout:
        return refusal(408, "the body of the request did not arrive in time")
    except web.HTTPRequestEntityTooLarge:
        return refusal(413, f"the body of the request has more than {MAX_JSON >> 20} MiB")
    except (web.HTTPNotFound, web.HTTPMethodNotAllowed):
        asked = f"{request.method} {request.path}"
        return refusal(
            404,
            f"page not found: pyswarm does not serve {asked}: "
            "docs/reference/docker-compatibility.md lists the supported routes",
        )
    except (ConnectionResetError, asyncio.CancelledError):
        raise
    except Exception as error:
        log.exception("%s %s failed", request.method, request.path)
        return refusal(500, f"{type(error).__name__}: {error}")


async def serving(backend: Backend) -> web.AppRunner:
    """The application, ready for connections: `runner.server` is the factory of their protocols."""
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
