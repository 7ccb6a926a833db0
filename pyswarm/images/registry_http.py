"""HTTP requests to a registry, with authentication. Blocking.

A login is sent only to the host that asked for it and to the token service that this host names, as in Docker. It is
never sent to the target of a redirect (such as the storage behind a registry), nor from a registry with verified TLS
to a token service without TLS.
"""

from __future__ import annotations

import base64
import json
import re
import ssl
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from http.client import HTTPException, HTTPMessage
from typing import IO, Any, cast

from pyswarm import __version__
from pyswarm.errors import Invalid, Unavailable
from pyswarm.host.dialing_urllib import DialingHandler
from pyswarm.images.access import RegistryAccess, certificate_directory

USER_AGENT = f"pyswarm/{__version__}"
"""Cloudflare's browser check refuses Python's default User-Agent."""
ANSWER_LIMIT = 4 * 1024 * 1024
"""The most bytes that are read of a response. Registries limit manifests to this size."""
_ATTEMPTS, _MAX_RETRY_AFTER = 3, 5.0
"""Limits for retrying a registry request that got a transient error status (`_TRANSIENT`): the number of attempts, and
the longest pause in seconds. If the registry asks for a longer pause, the request is not retried."""
_TRANSIENT = (429, 502, 503, 504)
_PORTS = {"http": 80, "https": 443}
_SECRET = ("authorization", "proxy-authorization", "cookie")
_CHALLENGE = re.compile(
    r"""[\s,]*(?:
        (?P<name>[\w!#$%&'*+.^`|~-]+)\s*=\s*(?:"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<plain>[^\s,"=]+))(?=\s*(?:,|$))
        |(?P<scheme>[\w!#$%&'*+.^`|~-]+)(?:\s+(?P<token>[\w.~+/-]+=*)(?=\s*(?:,|$)))?(?=[\s,]|$)
    )""",
    re.VERBOSE,
)

Answer = tuple[Mapping[str, str], bytes]
"""The headers of a response, by lower-case name, and its body."""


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


def challenges(headers: Sequence[str]) -> Sequence[Challenge]:
    """Parse the WWW-Authenticate headers of a response, in order. One header may hold several challenges."""
    found: list[tuple[str, dict[str, str]]] = []
    for header in headers:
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


class _Redirects(urllib.request.HTTPRedirectHandler):
    """Follows redirects, without passing credentials to another server."""

    def redirect_request(
        self,
        req: urllib.request.Request,
        fp: IO[bytes],
        code: int,
        msg: str,
        headers: HTTPMessage,
        newurl: str,
    ) -> urllib.request.Request | None:
        if not newurl.startswith(("https://", "http://")):
            raise urllib.error.HTTPError(
                newurl,
                code,
                f"the registry redirected to {newurl!r}, which is not an HTTP or HTTPS URL",
                headers,
                fp,
            )
        following = super().redirect_request(req, fp, code, msg, headers, newurl)
        if following is None:
            return None
        if req.get_method() == "HEAD":
            following.method = "HEAD"
        kept = same_server(req.full_url, newurl)
        for name in [name for name in following.headers if name.lower() in _SECRET]:
            if not kept or name.lower() == "proxy-authorization":  # the proxy handler sets it again
                following.remove_header(name)
        return following


class _Proxy(urllib.request.ProxyHandler):
    """Sends requests through the node's proxy, or else through the one in the environment."""

    def __init__(self, access: RegistryAccess) -> None:
        super().__init__({"http": access.proxy, "https": access.proxy} if access.proxy else None)
        self._access = access

    def proxy_open(self, req: urllib.request.Request, proxy: str, type: str) -> Any:
        return None if self._access.is_direct(req.host) else super().proxy_open(req, proxy, type)


def proxy_handler(access: RegistryAccess) -> urllib.request.BaseHandler:
    """Return the urllib handler that applies a node's proxy settings."""
    return _Proxy(access)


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
    def _opener(self) -> urllib.request.OpenerDirector:
        """Return the urllib opener. It is created on first use, in the requesting thread, because loading the system's
        CAs is slow."""
        tls = DialingHandler(_tls_context(self.host, unverified=self._unverified))
        proxy = urllib.request.ProxyHandler({}) if self._local else _Proxy(self._access)
        opener = urllib.request.build_opener(tls, _Redirects(), proxy)
        opener.addheaders = [("User-Agent", USER_AGENT)]
        return opener

    def ask(self, method: str, path: str, scope: str, headers: Mapping[str, str]) -> Answer:
        """Send a request, authenticated for `scope` if the registry demands it.

        Raises HTTPError for an error status, which the caller must close, and Unavailable if the registry cannot be
        reached."""
        problem: Exception | None = None
        for scheme in ("https", "http") if self._unverified else ("https",):
            try:
                return self._authorized(method, f"{scheme}://{self.host}{path}", scope, headers)
            except urllib.error.HTTPError:
                raise
            except (urllib.error.URLError, HTTPException, OSError) as error:
                problem = error
        reason = getattr(problem, "reason", problem)
        hint = ""
        if isinstance(reason, ssl.SSLCertVerificationError):
            hint = f" (if it has its own CA, save that as /etc/docker/certs.d/{self.host}/ca.crt)"
        raise Unavailable(f"cannot reach registry {self.host}: {reason}{hint}") from problem

    def _authorized(self, method: str, url: str, scope: str, headers: Mapping[str, str]) -> Answer:
        known = {"Authorization": self._granted[scope]} if scope in self._granted else {}
        try:
            return self._open(urllib.request.Request(url, method=method, headers={**headers, **known}))
        except urllib.error.HTTPError as error:
            challenger = error.url or url
            if error.code != 401 or not same_server(url, challenger):
                raise
            with ExitStack() as cleanup:
                cleanup.callback(error.close)
                answer = self._login(challenges(error.headers.get_all("WWW-Authenticate") or ()), scope)
                if not answer:
                    cleanup.pop_all()  # the caller reads the registry's message
                    raise
        request = urllib.request.Request(
            challenger, method=method, headers={**headers, "Authorization": answer}
        )
        found = self._open(request)
        self._granted[scope] = answer
        return found

    def _open(self, request: urllib.request.Request) -> Answer:
        for attempt in range(1, _ATTEMPTS):
            try:
                return self._open_once(request)
            except urllib.error.HTTPError as error:
                retry_after = error.headers.get("Retry-After", "")
                pause = float(retry_after) if retry_after.isdecimal() else attempt / 2
                if error.code not in _TRANSIENT or pause > _MAX_RETRY_AFTER:
                    raise
                error.close()
            time.sleep(pause)
        return self._open_once(request)

    def _open_once(self, original: urllib.request.Request) -> Answer:
        """Send the request once, and return the response's headers and body.

        A copy of `original` is sent, because urllib modifies a request object when it uses a proxy.
        """
        request = urllib.request.Request(
            original.full_url, original.data, original.headers, method=original.get_method()
        )
        with self._opener.open(request, timeout=self._timeout) as response:
            return {name.lower(): value for name, value in response.headers.items()}, response.read(
                ANSWER_LIMIT
            )

    def _login(self, offered: Sequence[Challenge], scope: str) -> str:
        """Return the Authorization header for the first challenge that the credentials can answer, or ""."""
        return next(self._authorizations(offered, scope), "")

    def _authorizations(self, offered: Sequence[Challenge], scope: str) -> Iterator[str]:
        for challenge in offered:
            if challenge.scheme == "basic" and self._credentials.username:
                yield self._basic()
            elif challenge.scheme == "bearer" and self._credentials.registry_token:
                yield f"Bearer {self._credentials.registry_token}"
            elif challenge.scheme == "bearer":
                yield f"Bearer {self._token(challenge.parameters, scope)}"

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
        _, body = self._open(self._token_request(realm, query))
        try:
            answer = cast("Mapping[str, Any]", json.loads(body))
            return str(answer.get("token") or answer.get("access_token") or "")
        except (ValueError, AttributeError):
            raise Unavailable(
                f"the token service {realm} of registry {self.host} did not send a token"
            ) from None

    def _token_request(self, realm: str, query: Mapping[str, str]) -> urllib.request.Request:
        if self._credentials.identity_token:
            form = {
                **query,
                "grant_type": "refresh_token",
                "refresh_token": self._credentials.identity_token,
                "client_id": "pyswarm",
            }
            return urllib.request.Request(realm, data=urllib.parse.urlencode(form).encode())
        headers = {"Authorization": self._basic()} if self._credentials.username else {}
        joint = "&" if urllib.parse.urlsplit(realm).query else "?"
        return urllib.request.Request(f"{realm}{joint}{urllib.parse.urlencode(query)}", headers=headers)
