"""The routes for single sign-on, and for the visitors of private domains, who may have no role in the web UI."""

import base64
import secrets
from urllib.parse import urlsplit

from aiohttp import web

from pyswarm.api import SsoRequest, VisitRequest
from pyswarm.client import Client
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.transport.rpc import Peer
from web.app import MAX_SIGN_IN, cookie, replace_session
from web.auth.password_auth import is_session
from web.forms import Form
from web.request import error_response, json_response, read_body, read_object

SSO_COOKIE, SSO_SECONDS = "__Host-pyswarm-sso", 900
"""The cookie with a sign-in's secret, and the time that a person has at the provider."""


def add_routes(app: web.Application, client: Client) -> None:
    """`client` calls the control API as the manager itself, not as a signed-in user."""

    async def provider(request: web.Request) -> web.StreamResponse:
        settings, cluster = await client.sso(), (await client.info()).cluster
        host = cluster.spec.ui_domain if cluster else None
        name = urlsplit(settings.provider.issuer).hostname if settings and host else ""
        return json_response({"provider": name, "ui_domain": host if name else ""})

    async def begin(request: web.Request) -> web.StreamResponse:
        secret = secrets.token_urlsafe(32)
        response = json_response({"url": await client.begin_sso(SsoRequest(browser_secret=secret))})
        response.set_cookie(
            SSO_COOKIE, secret, max_age=SSO_SECONDS, httponly=True, samesite="Strict", secure=True
        )
        return response

    async def finish(request: web.Request) -> web.StreamResponse:
        form, secret = await _form(request), request.cookies.get(SSO_COOKIE, "")
        answer = SsoRequest(
            browser_secret=secret if is_session(secret) else "",
            code=form.text("code"),
            state=form.text("state"),
            issuer=form.text("iss"),
            source=request.remote or "",
        )
        response = await replace_session(request, (await client.finish_sso(answer)).session)
        response.del_cookie(SSO_COOKIE, secure=True)
        return response

    async def visit(request: web.Request) -> web.StreamResponse:
        form, session = await _form(request), request.cookies.get(cookie(request), "")
        try:
            path = base64.urlsafe_b64decode(form.text("path") + "==").decode(errors="replace")
        except ValueError:
            raise Invalid("the app's address is damaged: open the app again") from None
        visitor = client.speaking_for(Peer("user", session=session if is_session(session) else "none"))
        try:
            answer = await visitor.visit(
                VisitRequest(host=form.text("host"), state=form.text("state"), path=path)
            )
        except PermissionDenied:
            return error_response(401, "you are not signed in", auth="password")
        return json_response({"url": answer.url, "user": answer.user, "has_role": answer.has_role})

    app.router.add_post("/api/sso", provider)
    app.router.add_post("/api/sso/begin", begin)
    app.router.add_post("/api/sso/finish", finish)
    app.router.add_post("/api/visit", visit)


async def _form(request: web.Request) -> Form:
    return Form(read_object(await read_body(request, MAX_SIGN_IN)))
