"""The HTTP application of the web UI (dashboard): request checks, sessions, routes and error responses."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web

from engine_api.structs import http_status
from pyswarm.errors import PermissionDenied, PyswarmError
from pyswarm.host import memory_cap
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.domains.addresses import Entrance
from pyswarm.transport.planning import Planned
from web import assets
from web.auth import csrf
from web.auth.authenticator import Authenticator
from web.consent import Question, asks_for_plan, describe_plan, describe_question, with_consent
from web.forms import Form
from web.request import Call, Changed, Route, error_response, json_response, read_body, read_object
from web.routes import (
    backups,
    databases,
    deploying,
    domains,
    git_connections,
    images,
    logs,
    nodes,
    notifications,
    objects,
    progress,
    releases,
    repositories,
    restore_points,
    secrets_configs,
    services,
    shell,
    stacks,
    state,
    terminal,
    timeline,
    usage,
    users,
    variables,
    volumes,
)

log = logging.getLogger(__name__)

MAX_SIGN_IN = 16 * 1024
"""The maximum size of a sign-in request, in bytes."""
OUT_OF_MEMORY = (
    f"the web UI's process ran out of memory, of which a manager gives it {memory_cap.DESCRIPTION}: try again, or use "
    "the command line"
)
GRACE = 1.0
"""Seconds that running requests get to finish when the server stops."""

ROUTES: tuple[Route, ...] = (
    *state.ROUTES,
    *objects.ROUTES,
    *usage.ROUTES,
    *stacks.ROUTES,
    *releases.ROUTES,
    *restore_points.ROUTES,
    *repositories.ROUTES,
    *git_connections.ROUTES,
    *variables.ROUTES,
    *notifications.ROUTES,
    *services.ROUTES,
    *databases.ROUTES,
    *nodes.ROUTES,
    *domains.ROUTES,
    *volumes.ROUTES,
    *backups.ROUTES,
    *images.ROUTES,
    *secrets_configs.ROUTES,
    *users.ROUTES,
    *logs.ROUTES,
    *deploying.ROUTES,
    *progress.ROUTES,
    *shell.ROUTES,
    *terminal.ROUTES,
    *timeline.ROUTES,
)
"""All API routes of the web UI."""

_AUTH = web.AppKey[Authenticator]("auth")
Next = Callable[[web.Request], Awaitable[web.StreamResponse]]


def application(
    auth: Authenticator,
    clock: Clock,
    hosts: csrf.Hosts = csrf.loopback_only,
    entrance: Entrance | None = None,
) -> web.Application:
    """Create the application. `auth` authenticates users, and `hosts` accepts or rejects the Host header.

    Published ports are shown at `entrance`, or else at the address of a node."""

    @web.middleware
    async def guarded(request: web.Request, handler: Next) -> web.StreamResponse:
        try:
            csrf.check(request, hosts)
            return await handler(request)
        except Changed as error:
            return error_response(409, str(error), changed=True, version=error.version)
        except PyswarmError as error:
            return error_response(http_status(error), str(error))
        except web.HTTPException as error:
            return error_response(error.status, error.reason)
        except ConnectionResetError:  # nobody reads the answer, and aiohttp would log a traceback
            return error_response(400, "the connection was closed")
        except Exception as error:
            log.exception("%s %s failed", request.method, request.path)
            if memory_cap.is_reached(error):
                return error_response(503, OUT_OF_MEMORY)
            return error_response(500, f"{type(error).__name__}: {error}")

    # A route that accepts more than the smallest limit passes its own to `read_body`.
    app = web.Application(middlewares=[guarded], client_max_size=MAX_SIGN_IN)
    app[_AUTH] = auth
    app.on_response_prepare.append(_add_headers)
    app.cleanup_ctx.append(state.watching(auth, clock, entrance or Entrance()))
    app.cleanup_ctx.append(restore_points.running_restores)
    _add_sessions(app, auth, clock)
    for route in ROUTES:
        app.router.add_route(route.method, route.path, _handler(route, auth, clock))
    app.router.add_get("/static/{name}", _static)
    app.router.add_get("/api/{rest:.*}", _unknown_api_path)
    app.router.add_get("/{path:.*}", _page)
    return app


def cookie(request: web.Request) -> str:
    """Return the session cookie's name. It includes the port, because browsers share cookies between a host's ports.

    Over TLS, the `__Host-` prefix stops other hosts of the domain and plain HTTP pages from setting the cookie.
    """
    port = request.host.rpartition(":")[2]
    return f"{'__Host-' if request.secure else ''}pyswarm-{port if port.isdecimal() else 'ui'}"


async def replace_session(request: web.Request, session: str) -> web.Response:
    """Give the browser a session, and end its previous one, from which it could no longer sign out."""
    await request.app[_AUTH].sign_out(request.cookies.get(cookie(request), ""))
    response = json_response({})
    response.set_cookie(
        cookie(request), session, httponly=True, samesite="Strict", secure=request.secure, path="/"
    )
    return response


def _handler(route: Route, auth: Authenticator, clock: Clock) -> Next:
    async def handle(request: web.Request) -> web.StreamResponse:
        session = request.cookies.get(cookie(request), "")
        user = await auth.user(session)
        if user is None:
            return error_response(401, "you are not signed in", auth=auth.kind)
        try:
            if not user.may(route.needs):
                raise PermissionDenied(f"you need the {route.needs} role; your role is {user.role}")
            client = with_consent(auth.client(user), request)
            return await _answer(route, Call(request, user, auth, clock, client))
        except PermissionDenied:
            if await auth.user(session, refresh=True) is None:
                return error_response(401, "your session has ended", auth=auth.kind)
            raise

    return handle


async def _answer(route: Route, call: Call) -> web.StreamResponse:
    """Run the route, which may end at its first write with a plan or a question."""
    try:
        return await route.handler(call)
    except Planned as planned:
        return json_response(describe_plan(planned.plan))
    except Question as question:
        if asks_for_plan(call.request):  # the risks of a commit come from a read
            return json_response({"effects": [], "risks": question.risks})
        details = await describe_question(call.client, question)
        return json_response({"error": str(question), "unconfirmed": True, **details}, 409)


def _add_sessions(app: web.Application, auth: Authenticator, clock: Clock) -> None:
    """Add the routes to sign in, read and renew the session, and sign out."""

    async def sign_in(request: web.Request) -> web.StreamResponse:
        given = read_object(await read_body(request, MAX_SIGN_IN))
        if not all(isinstance(value, str) for value in given.values()):
            raise PermissionDenied("the name and password must be strings")
        form = Form(given)
        session = await auth.sign_in({name: form.text(name) for name in given}, request.remote or "")
        return await replace_session(request, session)

    async def sign_out(request: web.Request) -> web.StreamResponse:
        await auth.sign_out(request.cookies.get(cookie(request), ""))
        response = json_response({})
        response.del_cookie(cookie(request), path="/", secure=request.secure)
        return response

    app.router.add_post("/api/session", sign_in)
    app.router.add_delete("/api/session", sign_out)
    app.router.add_put("/api/session", _handler(Route("PUT", "/api/session", _renew), auth, clock))
    app.router.add_get("/api/session", _handler(Route("GET", "/api/session", _session), auth, clock))


async def _renew(call: Call) -> web.StreamResponse:
    """Restart the session's idle timeout. The browser calls this when the user is active; background requests and open
    streams do not extend a session.
    """
    await call.client.renew_session()
    return json_response({})


async def _session(call: Call) -> web.StreamResponse:
    user = call.user
    call.request.app[state.KEY].of(user).begin()
    info = await call.client.info()
    identity = {"name": user.name, "role": user.role, "stacks": list(user.stacks)}
    return json_response(
        {
            "user": identity,
            "cluster": {
                "id": info.cluster.id if info.cluster else "",
                "name": info.cluster.spec.name if info.cluster else "",
                "ui_domain": info.cluster.spec.ui_domain if info.cluster else None,
                "rehearsal": rehearsal.warning(info.cluster),
            },
            "node": info.node_id,
            "version": info.version,
            "auth": call.auth.kind,
            "sso": bool(info.user and info.user.sso),
        }
    )


async def _static(request: web.Request) -> web.StreamResponse:
    return assets.served(request, request.match_info["name"])


async def _page(request: web.Request) -> web.StreamResponse:
    """Serve the same static page for every path. Its JavaScript picks the view and fetches the data."""
    return assets.served(request, "index.html")


async def _unknown_api_path(request: web.Request) -> web.StreamResponse:
    return error_response(404, f"no such API path: {request.path}")


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    del request
    for name, value in csrf.HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers.setdefault("Cache-Control", "no-store")
    response.headers["Server"] = "pyswarm"


def _log_unhandled(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log unhandled errors, except those from sending to a browser that has disconnected."""
    if not isinstance(context.get("exception"), ConnectionError):
        loop.default_exception_handler(context)


async def serving(app: web.Application) -> web.AppRunner:
    """Set up the application's runner. This replaces the event loop's exception handler."""
    asyncio.get_running_loop().set_exception_handler(_log_unhandled)
    runner = web.AppRunner(app, access_log=None, handler_cancellation=True, shutdown_timeout=GRACE)
    await runner.setup()
    return runner
