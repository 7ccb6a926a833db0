"""Requests to a registry's host: which of its challenges is answered, and who gets to see a login. Blocking.

A login is for the registry alone. It goes to the host that asked for it, and to the token service that this host
names, as Docker has it; never to where either of them sends a request on to (the storage behind a registry, a mirror),
nor, for a registry with verified TLS, to a token service without.
"""

from __future__ import annotations

import base64
import json
import re
import ssl
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from http.client import HTTPException, HTTPMessage
from typing import IO, Any, cast

from pyswarm.errors import Unavailable

ANSWER_LIMIT = 4 * 1024 * 1024
"""Bytes of an answer that are read: registries limit manifests so."""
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
"""The headers, by their names in lower case, and the body."""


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
    """One way to log in that a server offers (RFC 9110, 11.6.1)."""

    scheme: str
    """In lower case."""
    parameters: Mapping[str, str]


def challenges(headers: Sequence[str]) -> Sequence[Challenge]:
    """All that the WWW-Authenticate headers of an answer offer, in their order; each may have several."""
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
    """Whether a login for the first URL may go to the second: same host and port, or the same host's TLS."""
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
    """Follows a redirect; what is secret stays with the server that it was meant for."""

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
            raise urllib.error.HTTPError(newurl, code, f"a redirect to {newurl!r}", headers, fp)
        following = super().redirect_request(req, fp, code, msg, headers, newurl)
        if following is None:
            return None
        if req.get_method() == "HEAD":
            following.method = "HEAD"
        kept = same_server(req.full_url, newurl)
        for name in [name for name in following.headers if name.lower() in _SECRET]:
            if not kept or name.lower() == "proxy-authorization":  # which the proxy's handler sets anew
                following.remove_header(name)
        return following


class RegistryHost:
    """One registry's host, asked in the name of one login. For one thread at a time."""

    def __init__(self, host: str, credentials: Credentials, *, unverified: bool, local: bool, timeout: float):
        """`unverified`: TLS is not checked, and plain HTTP will do. `local`: on this machine, not behind a proxy."""
        self.host = host
        self._credentials = credentials
        self._timeout = timeout
        self._unverified = unverified
        self._local = local
        self._granted: dict[str, str] = {}
        """By scope: the Authorization header that was accepted."""

    @cached_property
    def _opener(self) -> urllib.request.OpenerDirector:
        """Made in the thread that asks, since reading the machine's CAs takes a while."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self._unverified:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        else:
            context.load_default_certs()
        proxies = [urllib.request.ProxyHandler({})] if self._local else []
        return urllib.request.build_opener(
            urllib.request.HTTPSHandler(context=context), _Redirects(), *proxies
        )

    def ask(self, method: str, path: str, scope: str, headers: Mapping[str, str]) -> Answer:
        """The answer to a request, logged in for `scope` if the registry wants that. Raises HTTPError for a refusal,
        Unavailable when nobody answers."""
        problem: Exception | None = None
        for scheme in ("https", "http") if self._unverified else ("https",):
            try:
                return self._authorized(method, f"{scheme}://{self.host}{path}", scope, headers)
            except urllib.error.HTTPError:
                raise
            except (urllib.error.URLError, HTTPException, OSError) as error:
                problem = error
        reason = getattr(problem, "reason", problem)
        raise Unavailable(f"cannot reach registry {self.host}: {reason}") from problem

    def _authorized(self, method: str, url: str, scope: str, headers: Mapping[str, str]) -> Answer:
        known = {"Authorization": self._granted[scope]} if scope in self._granted else {}
        try:
            return self._open(urllib.request.Request(url, method=method, headers={**headers, **known}))
        except urllib.error.HTTPError as error:
            asker = error.url or url
            if error.code != 401 or not same_server(url, asker):
                raise
            answer = self._login(challenges(error.headers.get_all("WWW-Authenticate") or ()), scope)
            if not answer:
                raise
        request = urllib.request.Request(asker, method=method, headers={**headers, "Authorization": answer})
        found = self._open(request)
        self._granted[scope] = answer
        return found

    def _open(self, request: urllib.request.Request) -> Answer:
        with self._opener.open(request, timeout=self._timeout) as response:
            return {name.lower(): value for name, value in response.headers.items()}, response.read(
                ANSWER_LIMIT
            )

    def _login(self, offered: Sequence[Challenge], scope: str) -> str:
        """The Authorization header for the first challenge that these credentials can answer; "" if there is none."""
        return next(self._answers(offered, scope), "")

    def _answers(self, offered: Sequence[Challenge], scope: str) -> Iterator[str]:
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
        """From the token service that the registry names (Docker's token protocol)."""
        realm = parameters.get("realm", "")
        if not realm.startswith(("https://", "http://")):
            raise Unavailable(f"registry {self.host} sent no usable token service ({realm!r})")
        if self._credentials and not self._unverified and not realm.startswith("https://"):
            raise Unavailable(
                f"registry {self.host} wants its login sent to {realm}, unencrypted: nothing was sent; if that is "
                "meant to be, name the registry among the insecure ones"
            )
        query = {"service": parameters.get("service", ""), **({"scope": scope} if scope else {})}
        answer = cast("Mapping[str, Any]", json.loads(self._open(self._token_request(realm, query))[1]))
        return str(answer.get("token") or answer.get("access_token") or "")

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
