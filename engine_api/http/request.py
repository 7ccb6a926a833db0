"""One request of a Docker client: what it asks, read strictly, and the ways to answer it."""

from __future__ import annotations

import asyncio
import base64
import binascii
import json
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, cast

from aiohttp import web

from pyswarm.client import Client, ObjectT
from pyswarm.clock import Clock
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.images import registries
from pyswarm.transport.local_socket import account_of, peer_credentials
from pyswarm.transport.pki import PEOPLE, identity
from pyswarm.transport.rpc import Peer

BODY_TIMEOUT = 30.0
"""Seconds that a client has to send a body of JSON."""
_NO = ("", "0", "no", "false", "none")
"""What the Engine API takes for false; every other word is true."""

Pairs = tuple[tuple[str, str], ...]
CLIENT = web.RequestKey("client", Client)
"""The control API as whoever has sent the request."""


@dataclass(frozen=True, slots=True)
class Backend:
    """What the answers come from."""

    client: Client
    """This manager's own control API: any manager answers, and the roles of callers are checked there."""
    config: NodeConfig
    clock: Clock
    locked: bool = False
    """Whether this manager waits for its unlock key."""


@dataclass(frozen=True, slots=True)
class Call:
    """A request. What it gets wrong is raised as Invalid, and names the parameter."""

    request: web.Request
    backend: Backend

    @property
    def client(self) -> Client:
        """The control API as the person who asks: the managers judge what they may."""
        if CLIENT not in self.request:
            person = caller(self.request)
            own = self.backend.client
            self.request[CLIENT] = _speaking_for(own, person) if person is not None else own
        return self.request[CLIENT]

    async def need_administrator(self, what: str) -> None:
        """For what this process does by itself. Raises PermissionDenied."""
        user = (await self.client.info()).user
        if user is not None and not any(grant.role == "admin" for grant in user.grants):
            raise PermissionDenied(f"{user.name} may not {what}: that needs the role admin")

    def part(self, name: str) -> str:
        """A part of the path: `id` of `/services/{id}`."""
        return self.request.match_info[name]

    def text(self, name: str, default: str = "") -> str:
        """A parameter of the query."""
        return self.request.query.get(name, default)

    def texts(self, name: str) -> list[str]:
        """A parameter that may be given several times."""
        return self.request.query.getall(name, [])

    def flag(self, name: str, default: bool = False) -> bool:
        text = self.request.query.get(name)
        return default if text is None else text.strip().lower() not in _NO

    def number(self, name: str, default: int = 0) -> int:
        text = self.text(name)
        try:
            return int(text) if text else default
        except ValueError:
            raise Invalid(f"{name} must be a whole number, not {text!r}") from None

    def size(self) -> tuple[int, int]:
        """Rows and columns of the client's terminal."""
        for name, what in (("h", "height"), ("w", "width")):
            text = self.text(name)
            if not text.removeprefix("-").isdecimal():
                raise Invalid(f'invalid resize {what} "{text}": invalid syntax')
            if not 0 <= self.number(name) < 1 << 32:
                raise Invalid(f'invalid resize {what} "{text}": value out of range')
        return self.number("h"), self.number("w")

    def moment(self, name: str) -> float:
        """A time, as Unix seconds; 0 when it is not given."""
        return moment(self.text(name), self.backend.clock.now())

    async def current(self, cls: type[ObjectT]) -> ObjectT:
        """The object of the path, as the client has read it: see `as_read`."""
        return self.as_read(await self.client.get(cls, self.part("id")))

    def as_read(self, found: ObjectT) -> ObjectT:
        """The object, if `version` names its present version. Raises Invalid, Conflict."""
        version = self.text("version")
        if not version.isdecimal():
            raise Invalid(f"invalid version {version!r}: write the Version.Index that inspect shows")
        if int(version) != found.meta.version:
            raise Conflict(
                f"update out of sequence: version {version} was read, {found.meta.version} is current"
            )
        return found

    def filters(self) -> Pairs:
        """The parameter `filters`: `{"name": {"x": true}}`, or `{"name": ["x"]}` as older clients write it."""
        text = self.text("filters")
        return read_filters(text) if text else ()

    async def body(self) -> Any:
        """The JSON of the body; None where there is none."""
        try:
            async with asyncio.timeout(BODY_TIMEOUT):
                data = await self.request.read()
        except TimeoutError:
            raise web.HTTPRequestTimeout from None
        if not data.strip():
            return None
        kind = self.request.content_type
        if kind != "application/json":
            raise Invalid(f"unsupported Content-Type header ({kind}): must be 'application/json'")
        try:
            return json.loads(data)
        except (ValueError, RecursionError) as error:
            raise Invalid(f"invalid JSON: {error}") from None

    def registry_auth(self) -> str:
        """The credentials in X-Registry-Auth as our own API takes them: base64 of JSON; "" for none."""
        return (
            self.request.headers.get("X-Registry-Auth", "")
            if any(self._packed("X-Registry-Auth").values())
            else ""
        )

    def registry_auths(self) -> Mapping[str, str]:
        """The credentials for several registries in X-Registry-Config, each as `registry_auth` has them."""
        found = self._packed("X-Registry-Config").items()
        return {server: registries.header(login) for server, login in found}

    def _packed(self, header: str) -> Mapping[str, Any]:
        """An object in a header, as base64 of JSON."""
        text = self.request.headers.get(header, "")
        try:
            # Docker's own clients leave out the padding, or not, and use the alphabet for URLs.
            found = json.loads(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)) or b"{}")
        except (binascii.Error, ValueError):
            raise Invalid(f"{header} must be base64url of JSON: see `docker login`") from None
        if found is None:  # Go's nil map
            return {}
        if not isinstance(found, dict):
            raise Invalid(f"{header} must hold a JSON object: see `docker login`")
        return cast("Mapping[str, Any]", found)


@lru_cache(maxsize=64)
def _speaking_for(own: Client, person: Peer) -> Client:
    """The same one for all of a person's requests: what was answered to it is remembered by it."""
    return own.speaking_for(person)


def caller(request: web.Request) -> Peer | None:
    """Who has connected: by certificate from elsewhere, by the kernel's word on the local socket. None for nobody whose
    name is known. Raises PermissionDenied for nodes, which have certificates of the same CA."""
    tls = request.get_extra_info("ssl_object")
    if tls is None:
        connection = request.get_extra_info("socket")
        if connection is None or connection.family != socket.AF_UNIX:
            return None
        return Peer("admin", by=account_of(peer_credentials(connection)[1]))
    certificate = tls.getpeercert(binary_form=True)
    who = identity(ssl.DER_cert_to_PEM_cert(certificate)) if certificate is not None else None
    if who is None or who.role not in PEOPLE:
        raise PermissionDenied("show a client certificate of a context: `pyswarm context export` makes one")
    if who.role == "user":
        return Peer("user", who.node_id, who.cluster_id)
    return Peer("admin", by=who.node_id)


def read_filters(text: str) -> Pairs:
    """Key and value of each filter. Raises Invalid."""
    wrong = Invalid(f'invalid filter {text!r}: write {{"name": ["value"]}}')
    try:
        found = json.loads(text)
    except (ValueError, RecursionError):
        raise wrong from None
    if not isinstance(found, dict):
        raise wrong
    pairs: list[tuple[str, str]] = []
    for key, values in cast("dict[str, Any]", found).items():
        if isinstance(values, Mapping):
            values = list(cast("Mapping[str, Any]", values))  # a set, whatever its keys map to
        if not isinstance(values, list):
            raise wrong
        pairs += [(key, str(value)) for value in cast("list[Any]", values)]
    return tuple(pairs)


Handler = Callable[[Call], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Route:
    """A method and path of the Engine API, without its version. A part of the path that may hold slashes, as names of
    images do, is written `{name:.+}`."""

    method: str
    path: str
    handler: Handler


def answer(body: object, status: int = 200) -> web.Response:
    """Any JSON. Its type stands alone: docker's client takes `application/json; charset=utf-8` for plain text."""
    data = json.dumps(body, separators=(",", ":")).encode() + b"\n"
    return web.Response(body=data, status=status, content_type="application/json")


def done(status: int = 200) -> web.Response:
    """Nothing to say."""
    return web.Response(status=status)


async def begun(call: Call, content_type: str) -> web.StreamResponse:
    """An answer that goes on. Its head is sent: the client knows that it was accepted, however late the first bytes
    come."""
    response = web.StreamResponse(headers={"Content-Type": content_type})
    await response.prepare(call.request)
    return response


def refusal(status: int, text: str) -> web.Response:
    """An error, as all clients read it."""
    return answer({"message": text}, status)
