"""A request from a Docker client, with strict parsing of its parameters, and helpers to build responses."""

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

from pyswarm.client import Client
from pyswarm.docker.time_parsing import moment_nanos
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.images import registries
from pyswarm.objects import Object, PersonRole
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.consent import Consent
from pyswarm.transport.local_socket import account_of, peer_credentials
from pyswarm.transport.pki import PEOPLE, identity
from pyswarm.transport.rpc import Peer

BODY_TIMEOUT = 30.0
"""Seconds that a client has to send a JSON body."""
_FALSE_VALUES = ("", "0", "no", "false", "none")
"""The values that the Engine API treats as false. Any other value is true."""

Pairs = tuple[tuple[str, str], ...]
CLIENT = web.RequestKey("client", Client)
"""The key under which an aiohttp request stores its control API client, which acts as the user who sent the request."""


@dataclass(frozen=True, slots=True)
class Backend:
    """The resources that handlers use to answer requests."""

    client: Client
    """The client for this manager's control API. The manager can answer whether or not it is the leader, and the
    control API checks the caller's roles."""
    config: NodeConfig
    clock: Clock
    locked: bool = False
    """Whether this manager is waiting for its unlock key."""


@dataclass(frozen=True, slots=True)
class Call:
    """One Engine API request, with parsers for its parameters. A bad value raises Invalid, naming the parameter."""

    request: web.Request
    backend: Backend

    @property
    def client(self) -> Client:
        """Return a control API client that acts as the calling user, so that the managers enforce that user's
        permissions."""
        if CLIENT not in self.request:
            sender = caller(self.request)
            backend_client = self.backend.client
            self.request[CLIENT] = (
                _client_for(backend_client, sender) if sender is not None else backend_client
            )
        return self.request[CLIENT]

    def collecting_warnings(self) -> tuple[Client, list[str]]:
        """Return a client, and a list that gets the risks of its changes, for a response that has `Warnings`."""
        warnings: list[str] = []
        consent = Consent(warn=lambda risks: warnings.extend(risk.text for risk in risks))
        return self.client.with_consent(consent), warnings

    async def require(self, role: PersonRole, action: str, stack: str = "") -> None:
        """Raise PermissionDenied unless the caller has the role for the stack ("" for the whole cluster). Use this for
        actions that the Engine API process performs itself, without a manager's permission check."""
        sender = caller(self.request)
        user = (await self.client.info()).user if sender is not None and sender.role == "user" else None
        if user is not None and not any(grant.covers(role, stack) for grant in user.grants):
            raise PermissionDenied(f"{user.name} is not allowed to {action}: the {role} role is required")

    def part(self, name: str) -> str:
        """Return a path parameter, such as `id` in `/services/{id}`."""
        return self.request.match_info[name]

    def text(self, name: str, default: str = "") -> str:
        """Return a query parameter."""
        return self.request.query.get(name, default)

    def texts(self, name: str) -> list[str]:
        """Return all values of a repeatable query parameter."""
        return self.request.query.getall(name, [])

    def flag(self, name: str, default: bool = False) -> bool:
        text = self.request.query.get(name)
        return default if text is None else text.strip().lower() not in _FALSE_VALUES

    def number(self, name: str, default: int = 0) -> int:
        text = self.text(name)
        try:
            return int(text) if text else default
        except ValueError:
            raise Invalid(f"{name} must be a whole number, not {text!r}") from None

    def size(self) -> tuple[int, int]:
        """Return the rows and columns of the client's terminal."""
        for name, label in (("h", "height"), ("w", "width")):
            text = self.text(name)
            if not text.removeprefix("-").isdecimal():
                raise Invalid(f'invalid resize {label} "{text}": invalid syntax')
            if not 0 <= self.number(name) < 1 << 32:
                raise Invalid(f'invalid resize {label} "{text}": value out of range')
        return self.number("h"), self.number("w")

    def nanos(self, name: str) -> int:
        """Return a time parameter in Unix nanoseconds, or 0 if it is not given."""
        return moment_nanos(self.text(name), self.backend.clock.now())

    async def current[ObjectT: Object](self, cls: type[ObjectT]) -> ObjectT:
        """Fetch the object named in the URL path, and check that the request's `version` parameter matches its current
        version (see `check_version`)."""
        return self.check_version(await self.client.get(cls, self.part("id")))

    def check_version[ObjectT: Object](self, found: ObjectT) -> ObjectT:
        """Return the object if the `version` parameter matches its current version. Raises Invalid or Conflict."""
        version = self.text("version")
        if not version.isdecimal():
            raise Invalid(f"invalid version {version!r}: use the Version.Index that inspect shows")
        if int(version) != found.meta.version:
            raise Conflict(
                f"update out of sequence: version {version} was read, {found.meta.version} is current: "
                "inspect the object again and retry"
            )
        return found

    def filters(self) -> Pairs:
        """Parse the `filters` parameter: `{"name": {"x": true}}`, or `{"name": ["x"]}` from older clients."""
        text = self.text("filters")
        return read_filters(text) if text else ()

    async def body(self) -> Any:
        """Return the parsed JSON body, or None if the body is empty."""
        try:
            async with asyncio.timeout(BODY_TIMEOUT):
                data = await self.request.read()
        except TimeoutError:
            raise web.HTTPRequestTimeout from None
        except web.RequestPayloadError:
            raise Invalid(
                "the request body does not match its Content-Encoding or Transfer-Encoding"
            ) from None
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
        """Return the X-Registry-Auth header (base64-encoded JSON), or "" if it contains no credentials."""
        return (
            self.request.headers.get("X-Registry-Auth", "")
            if any(self._base64_json("X-Registry-Auth").values())
            else ""
        )

    def registry_auths(self) -> Mapping[str, str]:
        """Return the credentials in the X-Registry-Config header, by registry. Each value is base64-encoded JSON, like
        an X-Registry-Auth header."""
        found = self._base64_json("X-Registry-Config").items()
        return {server: registries.header(login) for server, login in found}

    def _base64_json(self, header: str) -> Mapping[str, Any]:
        """Decode a header that holds a base64-encoded JSON object."""
        text = self.request.headers.get(header, "")
        try:
            # Docker's clients use the URL-safe alphabet, with or without padding.
            found = json.loads(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)) or b"{}")
        except binascii.Error, ValueError:
            raise Invalid(
                f"{header} must be base64url of JSON credentials, as Docker's client sends after `docker login`"
            ) from None
        if found is None:  # Go's nil map
            return {}
        if not isinstance(found, dict):
            raise Invalid(
                f"{header} must hold a JSON object with credentials, as Docker's client sends after `docker login`"
            )
        return cast("Mapping[str, Any]", found)


@lru_cache(maxsize=64)
def _client_for(backend_client: Client, sender: Peer) -> Client:
    """Return a control API client that acts on behalf of the user `sender`. All of that user's requests get the same
    client object, so that caches that use the client as their key keep working across requests."""
    return backend_client.speaking_for(sender)


def caller(request: web.Request) -> Peer | None:
    """Identify the caller: by its client certificate on a TLS connection, or by its peer credentials on the local Unix
    socket. Returns None for any other connection.

    Raises PermissionDenied if a TLS caller has no user's certificate. This keeps out nodes, whose certificates pass the
    TLS handshake because the same CA signs them."""
    tls = request.get_extra_info("ssl_object")
    if tls is None:
        connection = request.get_extra_info("socket")
        if connection is None or connection.family != socket.AF_UNIX:
            return None
        return Peer("admin", by=account_of(peer_credentials(connection)[1]))
    certificate = tls.getpeercert(binary_form=True)
    peer = identity(ssl.DER_cert_to_PEM_cert(certificate)) if certificate is not None else None
    if peer is None or peer.role not in PEOPLE:
        raise PermissionDenied(
            "a TLS client certificate from this cluster is required: create one with `pyswarm context export`"
        )
    if peer.role == "user":
        return Peer("user", peer.node_id, peer.cluster_id)
    return Peer("admin", by=peer.node_id)


def read_filters(text: str) -> Pairs:
    """Parse filters into (key, value) pairs. Raises Invalid."""
    invalid = Invalid(f'invalid filter {text!r}: use {{"name": ["value"]}}')
    try:
        found = json.loads(text)
    except ValueError, RecursionError:
        raise invalid from None
    if not isinstance(found, dict):
        raise invalid
    pairs: list[tuple[str, str]] = []
    for key, values in cast("dict[str, Any]", found).items():
        if isinstance(values, Mapping):
            values = list(cast("Mapping[str, Any]", values))  # a set: the values are ignored
        if not isinstance(values, list):
            raise invalid
        pairs += [(key, str(value)) for value in cast("list[Any]", values)]
    return tuple(pairs)


Handler = Callable[[Call], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Route:
    """An Engine API method and path, without the version prefix. A path parameter that may contain slashes, such as an
    image name, is written `{name:.+}`."""

    method: str
    path: str
    handler: Handler


def json_response(body: object, status: int = 200) -> web.Response:
    """Return a JSON response. The content type has no charset, because the Docker client treats `application/json;
    charset=utf-8` as plain text."""
    data = json.dumps(body, separators=(",", ":")).encode() + b"\n"
    return web.Response(body=data, status=status, content_type="application/json")


def done(status: int = 200) -> web.Response:
    """Return an empty response."""
    return web.Response(status=status)


async def start_stream(call: Call, content_type: str) -> web.StreamResponse:
    """Start a streaming response. The headers are sent now, so the client knows that the request was accepted however
    late the first data comes."""
    response = web.StreamResponse(headers={"Content-Type": content_type})
    await response.prepare(call.request)
    return response


def error_response(status: int, text: str) -> web.Response:
    """Return an error response in the format that all clients understand."""
    return json_response({"message": text}, status)
