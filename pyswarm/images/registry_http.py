"""HTTP requests to a registry, with authentication. Blocking.

A login is sent only to the host that asked for it and to the token service that this host names, as in Docker. It is
never sent to the target of a redirect (such as the storage behind a registry), nor from a registry with verified TLS
to a token service without TLS.
"""

import base64
import json
import re
import ssl
import urllib.parse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, cast

import tenacity

from pyswarm.errors import Invalid, Unavailable
from pyswarm.host.http_client import FORM, HttpClient, Response, UntrustedServer
from pyswarm.images.access import RegistryAccess, certificate_directory

ANSWER_LIMIT = 4 * 1024 * 1024
"""The most bytes that are read of a response. Registries limit manifests to this size."""
_ATTEMPTS, _PAUSE, _MAX_RETRY_AFTER = 3, 0.75, 5.0
"""For a request that got a transient error status (`_TRANSIENT`): the number of attempts, and the usual and the longest
pause in seconds. If the registry asks for a longer pause, the request is not retried."""
_TRANSIENT = (429, 502, 503, 504)
_PORTS = {"http": 80, "https": 443}
_CHALLENGE = re.compile(
    r"""[\s,]*(?:
        (?P<name>[\w!#$%&'*+.^`|~-]+)\s*=\s*(?:"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<plain>[^\s,"=]+))(?=\s*(?:,|$))
        |(?P<scheme>[\w!#$%&'*+.^`|~-]+)(?:\s+(?P<token>[\w.~+/-]+=*)(?=\s*(?:,|$)))?(?=[\s,]|$)
    )""",
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class Credentials:
    """One registry's login: a password, an identity token or a bearer token."""

    username: str = ""
    password: str = ""
    identity_token: str = ""
    registry_token: str = ""

    def __bool__(self) -> bool:
        return bool(self.username or self.identity_token or self.registry_token)


@dataclass(frozen=True, slots=True)
class Challenge:
    """An authentication scheme that a server offers (RFC 9110, 11.6.1)."""

    scheme: str
    """The name of the authentication scheme, in lower case."""
    parameters: Mapping[str, str]


def challenges(header: str) -> Sequence[Challenge]:
    """Parse a WWW-Authenticate header, which may hold several challenges."""
    found: list[tuple[str, dict[str, str]]] = []
    for match in _CHALLENGE.finditer(header):
        if match["scheme"]:
            found.append((match["scheme"].lower(), {}))
        elif found:
            quoted = re.sub(r"\\(.)", r"\1", match["quoted"] or "")
            found[-1][1][match["name"].lower()] = match["plain"] or quoted
    return [Challenge(scheme, parameters) for scheme, parameters in found]


def same_server(first: str, second: str) -> bool:
    """Return whether credentials for the first URL may also be sent to the second.

    Both must have the same host. They must also have the same scheme and port, except for an upgrade from HTTP on port
    80 to HTTPS on port 443.
    """
    one, other = (urllib.parse.urlsplit(url) for url in (first, second))
    try:
        ports = [each.port or _PORTS.get(each.scheme) for each in (one, other)]
    except ValueError:
        return False
    if one.hostname != other.hostname:
        return False
    return (one.scheme, ports[0]) == (other.scheme, ports[1]) or (
        (one.scheme, other.scheme, *ports) == ("http", "https", 80, 443)
    )


def _tls_context(host: str, *, unverified: bool) -> ssl.SSLContext:
    """Return a context with the system's CAs and the registry's own certificates. Raises Invalid."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if unverified:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_default_certs()
    directory = certificate_directory(host)
    for file in sorted(directory.glob("*")) if directory else ():
        try:
            if file.suffix == ".crt":
                context.load_verify_locations(file)
            elif file.suffix == ".cert":
                context.load_cert_chain(file, file.with_suffix(".key"), password="")
        except OSError as error:
            needs = f", with its key in {file.stem}.key" if file.suffix == ".cert" else ""
            raise Invalid(
                f"cannot load {file}: it must be a readable PEM certificate{needs} ({error})"
            ) from None
    return context


class ErrorStatus(Exception):
    """A registry or its token service has answered with an error status."""

    def __init__(self, response: Response) -> None:
        super().__init__(response.status)
        self.response = response
        retry_after = response.headers.get("retry-after", "")
        self.pause = float(retry_after) if retry_after.isdecimal() else _PAUSE
        """The seconds to wait before the request is repeated."""


def _is_transient(error: BaseException) -> bool:
    return (
        isinstance(error, ErrorStatus)
        and error.response.status in _TRANSIENT
        and error.pause <= _MAX_RETRY_AFTER
    )


def _pause_before_retry(state: tenacity.RetryCallState) -> float:
    error = state.outcome and state.outcome.exception()
    return error.pause if isinstance(error, ErrorStatus) else _PAUSE


class RegistryHost:
    """A client for one registry host and one login. Not thread-safe."""

    def __init__(
        self,
        host: str,
        credentials: Credentials,
        *,
        unverified: bool,
        local: bool,
        timeout: float,
        access: RegistryAccess | None = None,
    ):
        """With `unverified`, certificates are not checked and plain HTTP is allowed. With `local`, no proxy is used."""
        self.host = host
        self._credentials = credentials
        self._timeout = timeout
        self._unverified = unverified
        self._local = local
        self._access = access or RegistryAccess()
        self._granted: dict[str, str] = {}
        """The Authorization header that was accepted, by scope."""

    @cached_property
    def _client(self) -> HttpClient:
        """The client is created on first use, in the requesting thread, because loading the system's CAs is slow."""
        tls = _tls_context(self.host, unverified=self._unverified)
        return HttpClient(tls=tls, proxies=None if self._local else self._access, timeout=self._timeout)

    def ask(self, method: str, path: str, scope: str, headers: Mapping[str, str]) -> Response:
        """Send a request, authenticated for `scope` if the registry demands it.

        Raises ErrorStatus, or Unavailable if the registry cannot be reached."""
        problem: OSError | None = None
        for scheme in ("https", "http") if self._unverified else ("https",):
            try:
                return self._authorized(method, f"{scheme}://{self.host}{path}", scope, headers)
            except OSError as error:
                problem = error
        hint = ""
        if isinstance(problem, UntrustedServer):
            hint = f" (if it has its own CA, save that as /etc/docker/certs.d/{self.host}/ca.crt)"
        raise Unavailable(f"cannot reach registry {self.host}: {problem}{hint}") from problem

    def _authorized(self, method: str, url: str, scope: str, headers: Mapping[str, str]) -> Response:
        known = {"Authorization": self._granted[scope]} if scope in self._granted else {}
        try:
            return self._send(method, url, {**headers, **known})
        except ErrorStatus as error:
            refusal = error.response
            if refusal.status != 401 or not same_server(url, refusal.url):
                raise
            login = self._login(challenges(refusal.headers.get("www-authenticate", "")), scope)
            if not login:
                raise
        response = self._send(method, refusal.url, {**headers, "Authorization": login})
        self._granted[scope] = login
        return response

    @tenacity.retry(
        retry=tenacity.retry_if_exception(_is_transient),
        wait=_pause_before_retry,
        stop=tenacity.stop_after_attempt(_ATTEMPTS),
        reraise=True,
    )
    def _send(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None) -> Response:
        response = self._client.fetch(method, url, headers, body, limit=ANSWER_LIMIT)
        if not response.ok:
            raise ErrorStatus(response)
        return response

    def _login(self, offered: Sequence[Challenge], scope: str) -> str:
        """Return the Authorization header for the first challenge that the credentials can answer, or ""."""
        for challenge in offered:
            if challenge.scheme == "basic" and self._credentials.username:
                return self._basic()
            if challenge.scheme == "bearer":
                token = self._credentials.registry_token or self._token(challenge.parameters, scope)
                return f"Bearer {token}"
        return ""

    def _basic(self) -> str:
        pair = f"{self._credentials.username}:{self._credentials.password}"
        return "Basic " + base64.b64encode(pair.encode()).decode()

    def _token(self, parameters: Mapping[str, str], scope: str) -> str:
        """Get a token from the service that the registry names, by Docker's token protocol."""
        realm = parameters.get("realm", "")
        if not realm.startswith(("https://", "http://")):
            raise Unavailable(
                f"registry {self.host} sent no usable token service address ({realm!r}), so the client "
                "cannot log in"
            )
        if self._credentials and not self._unverified and not realm.startswith("https://"):
            raise Unavailable(
                f"registry {self.host} asks for a login at {realm}, which is unencrypted: the credentials were "
                "not sent. To send them anyway, run `pyswarm node update --insecure-registry-add HOST NODE`"
            )
        query = {"service": parameters.get("service", ""), **({"scope": scope} if scope else {})}
        body = self._request_token(realm, query).body
        try:
            answer = cast("Mapping[str, Any]", json.loads(body))
            return str(answer.get("token") or answer.get("access_token") or "")
        except ValueError, AttributeError:
            raise Unavailable(
                f"the token service {realm} of registry {self.host} did not send a token"
            ) from None

    def _request_token(self, realm: str, query: Mapping[str, str]) -> Response:
        if self._credentials.identity_token:
            form = {
                **query,
                "grant_type": "refresh_token",
                "refresh_token": self._credentials.identity_token,
                "client_id": "pyswarm",
            }
            return self._send("POST", realm, FORM, urllib.parse.urlencode(form).encode())
        headers = {"Authorization": self._basic()} if self._credentials.username else {}
        joint = "&" if urllib.parse.urlsplit(realm).query else "?"
        return self._send("GET", f"{realm}{joint}{urllib.parse.urlencode(query)}", headers)
