"""Manage users (administrators only), and let users change their own password."""

from collections.abc import Mapping
from typing import Any

from aiohttp import web

from pyswarm.api import SaveUserRequest
from pyswarm.errors import Invalid
from pyswarm.rules.users.roles import GUEST, grants, roles_of
from web.request import Call, Route, json_response


async def list_users(call: Call) -> web.StreamResponse:
    found = await call.client.users()
    return json_response(
        [
            {"name": each.name, "roles": roles_of(each), "created_at": each.created_at, "sso": bool(each.sso)}
            for each in found
        ]
    )


async def save(call: Call) -> web.StreamResponse:
    """Create a user if `create` is set; otherwise change an existing user's roles."""
    given = await call.body()
    request = SaveUserRequest(
        name=_text(given, "name"),
        grants=grants(_text(given, "roles").split()),
        password=_text(given, "password"),
        guest=GUEST in _text(given, "roles").split(),
        create=given.get("create") is True,
    )
    if not request.create:
        for user in await call.client.users():
            if user.name == request.name:
                call.require_seen(roles_of(user), f"user {user.name}")
    return json_response({"name": (await call.client.save_user(request)).name})


async def remove(call: Call) -> web.StreamResponse:
    await call.client.remove_user(call.part("name"))
    return json_response({})


async def set_password(call: Call) -> web.StreamResponse:
    """Set a user's password and end that user's sessions. One's own needs the current one."""
    given = await call.body()
    await call.client.set_password(
        _text(given, "password"), name=_text(given, "name"), current=_text(given, "current")
    )
    return json_response({})


def _text(given: Mapping[str, Any], name: str) -> str:
    value = given.get(name, "")
    if not isinstance(value, str):
        raise Invalid(f"{name} must be a string")
    return value


ROUTES = (
    Route("GET", "/api/users", list_users, needs="admin"),
    Route("POST", "/api/users", save, needs="admin"),
    Route("DELETE", "/api/users/{name}", remove, needs="admin"),
    Route("POST", "/api/password", set_password),
)
