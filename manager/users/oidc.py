"""An OpenID Connect client for the code flow with PKCE. Every method blocks.

Nothing is cached, so a provider may start late or rotate its keys at any time."""

import base64
import hashlib
import hmac
import json
import ssl
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, cast
from urllib.parse import quote_plus, urlencode

from joserfc import jwk, jws, jwt
from joserfc.errors import JoseError

from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.host.http_client import FORM, HttpClient, RequestFailed, UntrustedServer
from pyswarm.objects import SsoAccount
from pyswarm.rules.domains.syntax import is_group_name
from pyswarm.rules.users.sso import MAX_TEXT, check_url
from pyswarm.specs import SsoProvider
from pyswarm.transport import node_proxy
from pyswarm.transport.tls_trust import create_client_context

TIMEOUT, MAX_RESPONSE = 10.0, 1 << 20
LEEWAY = 60
"""Seconds by which the provider's clock may differ."""
ALGORITHMS = (
    *(f"{kind}{bits}" for kind in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    "EdDSA",
    "Ed25519",
)
"""Only those with a public key. Anyone who knows the client secret could sign with HS256."""
_BUSY = (408, 429, 502, 503, 504)
_DISCOVERY = "/.well-known/openid-configuration"
_GOOGLE = "https://accounts.google.com"
Json = Mapping[str, Any]
"""`Any`: whatever the provider sent."""


def derived(browser_secret: str, purpose: str) -> str:
    """Return a sign-in's state, nonce or PKCE verifier. None of them reveals the others."""
    return hmac.new(browser_secret.encode(), purpose.encode(), "sha256").hexdigest()


@dataclass(frozen=True)
class OidcClient:
    """Serves one step of a sign-in. Raises Invalid for a fault of the provider or its settings, and PermissionDenied
    for a code or token that proves nothing."""

    provider: SsoProvider
    client_secret: str
    redirect_uri: str
    cluster_root: str = ""
    """The root of the cluster's own CA for domains, because the provider may run on this cluster."""
    maps_groups: bool = True
    """Whether a person's roles can depend on her groups."""
    mapped_emails: Collection[str] | None = None
    """The addresses and `*@DOMAIN` patterns that give roles. None if any may."""

    def discover_endpoints(self) -> tuple[str, ...]:
        """Return the URLs whose answers a sign-in trusts."""
        names = ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")
        return tuple(url[:MAX_TEXT] for url in _strings([self._metadata.get(name) for name in names]))

    def check(self) -> None:
        """Check all that can be checked without a person."""
        self._endpoint("authorization_endpoint")
        self._keys()
        offered = _strings(self._metadata.get("id_token_signing_alg_values_supported"))
        if offered and not set(offered) & set(ALGORITHMS):
            raise Invalid(
                f"the provider signs only with {', '.join(offered)}: give it an RSA or EC signing key"
            )
        redeem_as = partial(self._redeem, "pyswarm-check", derived("check", "verifier"))
        status, answer = redeem_as(self.client_secret)
        error = answer.get("error")
        if (
            error == "invalid_client"
            or (status == 401 and error != "invalid_grant")
            # Gitea has this error for a wrong code too, so compare with its answer to a wrong secret.
            or (
                error == "unauthorized_client" and _problem(answer) == _problem(redeem_as("pyswarm-check")[1])
            )
        ):
            raise Invalid(f"the provider refuses the client id or secret: {_problem(answer)}")

    def authorization_url(self, browser_secret: str) -> str:
        challenge = hashlib.sha256(derived(browser_secret, "verifier").encode()).digest()
        # Keycloak and Google refuse an unknown scope.
        offered = _strings(self._metadata.get("scopes_supported")) or ["profile", "email"]
        scopes = self.provider.scopes or [
            scope for scope in ("profile", "email", "groups") if scope in offered
        ]
        query = {
            "response_type": "code",
            "client_id": self.provider.client_id,
            "redirect_uri": self.redirect_uri,
            "scope": " ".join(dict.fromkeys(("openid", *scopes))),
            "state": derived(browser_secret, "state"),
            "nonce": derived(browser_secret, "nonce"),
            "code_challenge": base64.urlsafe_b64encode(challenge).decode().rstrip("="),
            "code_challenge_method": "S256",
        }
        url = self._endpoint("authorization_endpoint")
        return f"{url}{'&' if '?' in url else '?'}{urlencode(query)}"

    def identify(self, code: str, browser_secret: str, now: float) -> tuple[SsoAccount, str]:
        """Redeem a code. Returns the person's account, and her user name at the provider."""
        _, tokens = self._redeem(code, derived(browser_secret, "verifier"), self.client_secret)
        if not isinstance(token := tokens.get("id_token"), str):
            raise PermissionDenied(f"the provider gave no ID token: {_problem(tokens)}")
        claims = self._verified(token, derived(browser_secret, "nonce"), now)
        if self.provider.groups_claim in _object(claims.get("_claim_names")):
            raise Invalid(
                "you have too many groups for a token: have the provider send only this application's"
            )
        sources = [claims, self._user_info(tokens, claims)]
        groups = _group_names(_first(sources, self.provider.groups_claim))
        account = SsoAccount(
            issuer=self.provider.issuer,
            subject=claims["sub"],
            email=self._verified_email(sources),
            groups=tuple(filter(is_group_name, groups)),
        )
        return account, str(_first(sources, "preferred_username") or _first(sources, "email") or "")

    def _verified(self, token: str, nonce: str, now: float) -> Json:
        if token.count(".") == 4:
            raise Invalid("the provider encrypts its ID tokens: remove the encryption key from this client")
        issuer, client_id = self.provider.issuer, self.provider.client_id
        expected = jwt.JWTClaimsRegistry(
            int(now),
            LEEWAY,
            iss={
                "essential": True,
                "values": [issuer, *(["accounts.google.com"] if issuer == _GOOGLE else [])],
            },
            aud={"essential": True, "value": client_id},
            azp={"value": client_id},
            nonce={"essential": True, "value": nonce},
            sub={"essential": True},
            exp={"essential": True},
        )
        registry = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
        registry.max_header_length = 8192  # room for a certificate chain
        try:
            claims = jwt.decode(token, self._keys(), registry=registry).claims
            expected.validate(claims)
        except (JoseError, ValueError, TypeError) as error:
            raise PermissionDenied(f"the provider's ID token is not valid: {error}") from None
        if len(_strings(claims["aud"])) > 1 and "azp" not in claims:
            raise PermissionDenied(
                "the provider's ID token is for several clients, and does not name this one"
            )
        if not is_group_name(claims["sub"]):
            raise PermissionDenied("the provider's ID token has no usable subject")
        return claims

    def _verified_email(self, sources: list[Json]) -> str:
        email = _first(sources, "email")
        # Outside ASCII, a different address could become a mapped one in lower case.
        if not (
            isinstance(email, str) and email.isascii() and is_group_name(email) and email.count("@") == 1
        ):
            return ""
        # Anyone who once had a company's address can open a private Google account with it, which has no `hd`.
        if self.provider.issuer == _GOOGLE and not _first(sources, "hd") and not email.endswith("@gmail.com"):
            return ""
        # A source's flag is only about the address in that source.
        same = [source for source in sources if str(source.get("email")).lower() == email.lower()]
        return email.lower() if _first(same, "email_verified") in (True, "true") else ""

    def _user_info(self, tokens: Json, claims: Json) -> Json:
        """Return the claims at the userinfo endpoint, unless the ID token's are enough."""
        lacks_groups = _claim(claims, self.provider.groups_claim) is None
        lacks_email, access = not self._verified_email([claims]), tokens.get("access_token")
        if not ((lacks_groups or lacks_email) and self._metadata.get("userinfo_endpoint") and access):
            return {}
        status, info = self._request(
            self._endpoint("userinfo_endpoint"), {"Authorization": f"Bearer {access}"}
        )
        if status == 200 and info is not None and (not info or str(info.get("sub")) == claims["sub"]):
            return info
        # Read as empty, a failure would take her roles. But some providers never answer this client here.
        if (
            status >= 500
            or (lacks_groups and self.maps_groups)
            or (lacks_email and self._may_map_email(claims))
        ):
            raise Invalid(
                f"the provider's userinfo endpoint sent no JSON about you (status {status}): try again, or ask an "
                "administrator to put your groups and verified address into the ID token"
            )
        return {}

    def _may_map_email(self, claims: Json) -> bool:
        """Return whether the person's roles can depend on an address that the ID token lacks, or does not verify."""
        email = str(claims.get("email") or "").lower()
        if self.mapped_emails is None:
            return True
        return any(
            not email or entry in (email, f"*@{email.rpartition('@')[2]}") for entry in self.mapped_emails
        )

    def _redeem(self, code: str, verifier: str, client_secret: str) -> tuple[int, Json]:
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": self.redirect_uri,
            "code_verifier": verifier,
        }
        headers, client_id = dict(FORM), self.provider.client_id
        methods = _strings(self._metadata.get("token_endpoint_auth_methods_supported"))
        if "client_secret_post" in methods and "client_secret_basic" not in methods:
            form |= {"client_id": client_id, "client_secret": client_secret}
        else:
            credentials = f"{quote_plus(client_id)}:{quote_plus(client_secret)}"
            headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
        status, answer = self._request(self._endpoint("token_endpoint"), headers, urlencode(form).encode())
        return status, answer or {"error": f"status {status}"}

    def _keys(self) -> jwk.KeySet:
        document = self._document(self._endpoint("jwks_uri"))
        try:
            return jwk.KeySet.import_key_set(cast("jwk.KeySetSerialization", document))
        except JoseError, ValueError, TypeError, KeyError, AttributeError:
            raise Invalid("the provider publishes no usable key: give it an RSA or EC signing key") from None

    @cached_property
    def _metadata(self) -> Json:
        issuer = self.provider.issuer
        metadata = self._document(issuer.removesuffix(_DISCOVERY).rstrip("/") + _DISCOVERY)
        if "{tenantid}" in (own := str(metadata.get("issuer"))[:500]):
            raise Invalid(
                "this issuer stands for all tenants: use https://login.microsoftonline.com/TENANT-ID/v2.0"
            )
        if own != issuer:
            raise Invalid(
                f"the provider calls itself {own}, not {issuer}: use exactly that, with any final slash"
            )
        return metadata

    def _endpoint(self, name: str) -> str:
        url = str(self._metadata.get(name, ""))
        check_url(url, self.provider, f"the provider's {name}")
        return url

    def _document(self, url: str) -> Json:
        status, document = self._request(url, {})
        if status != 200 or document is None:
            raise Invalid(f"{url} is not an OpenID Connect document (status {status}): check the issuer")
        return document

    def _request(
        self, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> tuple[int, Json | None]:
        """Return the status and the JSON object, if any. Follows no redirect. Raises Invalid for a busy provider."""
        client = HttpClient(
            tls=self._tls,
            proxies=node_proxy.current(),
            timeout=TIMEOUT,
            total_timeout=2 * TIMEOUT,
            follows_redirects=False,
        )
        method, headers = "GET" if body is None else "POST", {**headers, "Accept": "application/json"}
        try:
            response = client.fetch(method, url, headers, body, limit=MAX_RESPONSE + 1)
            if len(response.body) > MAX_RESPONSE:
                raise RequestFailed("its response is too large")
        except OSError as error:
            hint = ": give its root certificate with --cacert" if isinstance(error, UntrustedServer) else ""
            raise Invalid(f"the leader cannot reach the provider at {url}: {error}{hint}") from None
        status = response.status
        if status in _BUSY:
            raise Invalid(f"the provider is not available at {url} (status {status}): try again in a moment")
        try:
            document = json.loads(response.body)
        except ValueError, RecursionError:
            document = None
        return status, cast("Json", document) if isinstance(document, dict) else None

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        context = create_client_context()
        try:
            for roots in filter(None, (self.provider.cacert, self.cluster_root)):
                context.load_verify_locations(cadata=roots)
        except ssl.SSLError, ValueError, TypeError:
            raise Invalid("--cacert has no certificate in PEM") from None
        return context


def _object(value: object) -> Json:
    return cast("Json", value) if isinstance(value, dict) else {}


def _strings(value: object) -> list[str]:
    items = cast("list[object]", value) if isinstance(value, list) else [value]
    return [item for item in items if isinstance(item, str)]


def _group_names(claim: object) -> list[str]:
    """Return the groups in a string, a list, or the keys of an object."""
    return _strings(claim) or [name for name, value in _object(claim).items() if value not in (False, None)]


def _claim(claims: Json, name: str) -> object:
    """Return a claim whose name may contain dots, or lead into nested objects."""
    outer, dot, inner = name.partition(".")
    return claims.get(name) if name in claims or not dot else _claim(_object(claims.get(outer)), inner)


def _first(sources: list[Json], name: str) -> object:
    return next((value for source in sources if (value := _claim(source, name)) is not None), None)


def _problem(answer: Json) -> str:
    return (
        ": ".join(_strings([answer.get("error"), answer.get("error_description")]))[:300] or "no reason given"
    )
