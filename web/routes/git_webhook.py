"""Receives the webhooks of git servers. These requests need no sign-in: the leader verifies their signature instead."""

from aiohttp import web

from pyswarm.api import GitWebhookRequest
from pyswarm.client import Client
from web.request import json_response, read_body

MAX_BODY = 2 * 1024 * 1024


def add_route(app: web.Application, client: Client) -> None:
    """Serve `POST /hooks/git/STACK`. `client` calls the control API as the manager itself, not as a signed-in user."""

    async def receive(request: web.Request) -> web.StreamResponse:
        def header(name: str) -> str:
            return request.headers.get(name, "").encode(errors="replace").decode()

        body = await read_body(request, MAX_BODY)
        await client.git_webhook(
            GitWebhookRequest(
                stack=request.match_info["stack"],
                body=body,
                signature=header("X-Hub-Signature-256") or header("X-Hub-Signature"),
                token=header("X-Gitlab-Token"),
            )
        )
        return json_response({}, 202)

    app.router.add_post("/hooks/git/{stack:[A-Za-z0-9_.-]+}", receive)
