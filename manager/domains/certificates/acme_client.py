"""Sends single requests to an ACME CA (RFC 8555) such as Let's Encrypt, through the `acme` library.

Every method blocks, and importing the library takes a quarter of a second, so import this module and call its methods
in a thread. The library's own polling loops are not used: they cannot be cancelled, and after a leader change the new
leader could not resume them."""

import base64
import ssl
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, cast
from urllib.parse import urlsplit

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable
from josepy.json_util import field
from josepy.jwa import ES256
from josepy.jwk import JWKEC
from requests.adapters import HTTPAdapter

from manager.domains.certificates.challenges import Challenge, ChallengeKind, one_line
from manager.domains.certificates.schedule import DAY, AttemptFailed
from pyswarm import __version__
from pyswarm.specs import AcmeSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import node_proxy, tls_trust

TIMEOUT = 15
"""Seconds for one request."""
_NONCE_TRIES = 5
"""The library repeats a request once after a rejected nonce, which is not always enough."""
_MAX_RETRY_AFTER = 7 * DAY
"""A longer Retry-After is shortened to this many seconds."""


@dataclass(frozen=True, slots=True)
class Order:
    """An order as the CA reports it."""

    status: Literal["pending", "ready", "processing", "valid", "invalid"]
    authorizations: tuple[str, ...]
    finalize: str
    certificate: str
    error: str


class _NewOrder(messages.NewOrder):
    """An ACME new-order request with the additional field `replaces`, which marks the order as a renewal and exempts it
    from rate limits (RFC 9773)."""

    replaces: str = field("replaces", omitempty=True)


class _OwnRootsAdapter(HTTPAdapter):
    """Verifies a user's roots in the same way on every version of Python. `Any`: the types of `requests`."""

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # urllib3 loads the roots into it
        context.verify_flags = tls_trust.VERIFY_FLAGS
        return host, {**pool, "ssl_context": context}


class AcmeClient:
    """One account's connection to a CA. Methods raise AttemptFailed. Not for concurrent use."""

    def __init__(self, directory: str, settings: AcmeSettings, account_key: bytes) -> None:
        self._url, self._settings = directory, settings
        self._key = JWKEC(key=load_pem_private_key(account_key, None))
        self._net = client.ClientNetwork(
            self._key, alg=ES256, user_agent=f"pyswarm/{__version__}", timeout=TIMEOUT
        )
        self._net.session.hooks["response"].append(self._note_response)
        if settings.roots:
            self._net.session.mount("https://", _OwnRootsAdapter())
        if (access := node_proxy.current()).proxy:
            self._net.session.trust_env = False  # or the environment's proxy would win
            if not access.is_direct(urlsplit(directory).netloc):
                self._net.session.proxies = {"http": access.proxy, "https": access.proxy}
        self._directory: messages.Directory | None = None
        self._status = 0
        self.retry_after = 0.0
        """The wait, in seconds, that the CA's last response asked for (Retry-After). The library's errors drop that
        header."""

    def close(self) -> None:
        self._net.session.close()

    def log_in(self, eab_key: str) -> None:
        """Find the ACME account that belongs to this client's private key, or create it. Creating it accepts the CA's
        terms of service."""
        with self._request():
            # ZeroSSL wants a contact even for the lookup, and refuses a binding for an existing account. Some of
            # HARICA's endpoints refuse every request without a binding; registering again returns the same account.
            lookup = messages.NewRegistration.from_data(
                email=self._settings.email or None, only_return_existing=True
            )
            try:
                response = self._post("newAccount", lookup)
            except messages.Error as error:
                if error.code == "externalAccountRequired" and not self._settings.eab_key_id:
                    raise AttemptFailed(reason(Code.CA_NEEDS_BINDING)) from None
                if error.code not in ("accountDoesNotExist", "externalAccountRequired"):
                    raise
                response = self._post("newAccount", self._registration(eab_key))
            self._net.account = messages.RegistrationResource(
                uri=response.headers["Location"], body=messages.Registration()
            )

    def _registration(self, eab_key: str) -> messages.NewRegistration:
        binding = None
        if self._settings.eab_key_id:
            binding = messages.ExternalAccountBinding.from_data(
                self._key.public_key(), self._settings.eab_key_id, eab_key, self._endpoints()
            )
        elif self._client().external_account_required():
            raise AttemptFailed(reason(Code.CA_NEEDS_BINDING))
        return messages.NewRegistration.from_data(
            email=self._settings.email or None, external_account_binding=binding, terms_of_service_agreed=True
        )

    def place(self, host: str, replaces: str) -> str:
        """Order a certificate for the host, and return the order's URL. For a renewal, `replaces` is the current
        certificate chain; otherwise it is ""."""
        with self._request():
            identifier = messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host)
            order = _NewOrder(identifiers=[identifier], profile=self._settings.profile)
            if replaces and hasattr(self._endpoints(), "renewalInfo"):
                try:
                    return self._post("newOrder", order.update(replaces=_certificate_id(replaces))).headers[
                        "Location"
                    ]
                except messages.Error, errors.ConflictError, x509.ExtensionNotFound:
                    # The certificate may already be replaced, or belong to another account: order without `replaces`
                    if self._status == 429 or self._status >= 500:
                        raise
            return self._post("newOrder", order).headers["Location"]

    def order(self, url: str) -> Order:
        with self._request():
            body = messages.Order.from_json(self._post_to(url, None).json())
            return Order(
                status=cast("Any", body.status.name),  # the library does not narrow it
                authorizations=tuple(body.authorizations or ()),
                finalize=body.finalize,
                certificate=body.certificate or "",
                error=_detail(body.error) if body.error else "",
            )

    def challenges(self, order: Order, kind: ChallengeKind) -> list[Challenge]:
        """Return the ACME challenges that must still be completed for the order. Raises AttemptFailed if one of the
        order's challenges has failed."""
        found: list[Challenge] = []
        with self._request():
            for url in order.authorizations:
                body = messages.Authorization.from_json(self._post_to(url, None).json())
                if error := next((each.error for each in _offers(body) if each.error), None):
                    raise AttemptFailed(
                        reason(
                            Code.CHALLENGE_FAILED,
                            challenge=kind,
                            type=error.typ.rpartition(":")[2],
                            detail=_detail(error),
                        )
                    )
                if body.status == messages.STATUS_PENDING:
                    found.append(self._challenge(body, kind))
        return found

    def _challenge(self, authorization: messages.Authorization, kind: ChallengeKind) -> Challenge:
        for offer in _offers(authorization):
            inner = offer.chall
            if isinstance(inner, challenges.KeyAuthorizationChallenge) and inner.typ == kind:
                return Challenge(
                    url=offer.uri, token=inner.encode("token"), answer=inner.validation(self._key)
                )
        raise AttemptFailed(reason(Code.CA_REFUSED, detail=f"it offers no {kind} challenge"))

    def ask_to_validate(self, challenge: Challenge) -> None:
        with self._request():
            offer = messages.ChallengeBody.from_json(self._post_to(challenge.url, None).json())
            if offer.status == messages.STATUS_PENDING:  # a previous leader may have asked already
                self._post_to(challenge.url, offer.chall.response(self._key))

    def finalize(self, order: Order, host: str, key: bytes) -> None:
        with self._request():
            request = x509.load_pem_x509_csr(crypto_util.make_csr(key, [host]))
            self._post_to(order.finalize, messages.CertificateRequest(csr=request))

    def download(self, order: Order) -> bytes:
        with self._request():
            return self._post_to(order.certificate, None).content

    def renewal_time(self, chain: str) -> float | None:
        """Return a random time in the CA's suggested renewal window, or None if it suggests none."""
        with self._request():
            suggested, _ = self._client().renewal_time(chain.encode())
            return suggested.timestamp() if suggested is not None else None

    # ------------------------------------------------------------------------------ requests

    def _endpoints(self) -> messages.Directory:
        if self._directory is None:
            self._directory = client.ClientV2.get_directory(self._url, self._net)
        return self._directory

    def _client(self) -> client.ClientV2:
        return client.ClientV2(self._endpoints(), self._net)

    def _post(self, endpoint: str, body: JSONDeSerializable) -> requests.Response:
        return self._post_to(self._endpoints()[endpoint], body)

    def _post_to(self, url: str, body: JSONDeSerializable | None) -> requests.Response:
        """Send a signed request. Without a body it reads the resource."""
        tries = _NONCE_TRIES
        while True:
            try:
                return self._net.post(url, body, new_nonce_url=self._endpoints()["newNonce"])
            except messages.Error as error:
                tries -= 1
                if error.code != "badNonce" or not tries:
                    raise

    def _note_response(self, response: requests.Response, **_: object) -> None:
        self._status = response.status_code
        wait = client.ClientV2.retry_after(response, 0) - datetime.now()  # noqa: DTZ005 - acme's time is naive
        self.retry_after = min(max(wait.total_seconds(), 0.0), _MAX_RETRY_AFTER)

    @contextmanager
    def _request(self) -> Generator[None]:
        """Wrap requests to the CA, and convert every failure inside the `with` block to AttemptFailed.

        The CA's TLS certificate is verified against the configured root certificates, or the system's if there are
        none."""
        self._status, self.retry_after = 0, 0.0
        # `requests` accepts a CA bundle only as a file.
        with tempfile.NamedTemporaryFile("w", suffix=".pem") as roots:
            roots.write(self._settings.roots)
            roots.flush()
            trusted = roots.name if self._settings.roots else ssl.get_default_verify_paths().cafile
            self._net.verify_ssl = cast("bool", trusted or True)
            try:
                yield
            except requests.exceptions.SSLError as error:
                raise AttemptFailed(
                    reason(Code.CA_UNTRUSTED, url=self._url, detail=_root_cause(error))
                ) from None
            except (requests.ConnectionError, requests.Timeout) as error:
                raise self._unreachable(_root_cause(error)) from None
            except (errors.Error, JoseError, OSError, ValueError, KeyError, TypeError) as error:
                raise self._refusal(error) from None

    def _unreachable(self, detail: str) -> AttemptFailed:
        return AttemptFailed(reason(Code.CA_UNREACHABLE, url=self._url, detail=detail), self.retry_after)

    def _refusal(self, error: Exception) -> AttemptFailed:
        problem = error if isinstance(error, messages.Error) else None
        detail = (
            _detail(problem) if problem else f"HTTP {self._status} from {self._url} is not an ACME response"
        )
        if self._status == 429 or (problem and problem.code == "rateLimited"):
            return AttemptFailed(reason(Code.CA_RATE_LIMITED, detail=detail), self.retry_after)
        if self._status >= 500:
            return self._unreachable(detail if problem else f"HTTP {self._status}")
        return AttemptFailed(reason(Code.CA_REFUSED, detail=detail), self.retry_after)


def _offers(authorization: messages.Authorization) -> tuple[messages.ChallengeBody, ...]:
    # The library's decoder of a field hides the field's type
    return cast("tuple[messages.ChallengeBody, ...]", authorization.challenges)


def _detail(error: messages.Error) -> str:
    """Return the most specific message in an ACME error response."""
    specific = next(iter(cast("tuple[messages.Error, ...]", error.subproblems or ())), error)
    return one_line(specific.detail or specific.description or specific.typ)


def _root_cause(error: BaseException) -> str:
    """Return the operating system's or OpenSSL's error message, which `requests` and `urllib3` have wrapped."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return one_line(getattr(error, "verify_message", "") or getattr(error, "strerror", "") or str(error))


def _certificate_id(chain: str) -> str:
    """Return the leaf's identifier as RFC 9773 (4.1) defines it."""
    leaf = x509.load_pem_x509_certificate(chain.encode())
    key_id = leaf.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier or b""
    serial = leaf.serial_number.to_bytes(leaf.serial_number.bit_length() // 8 + 1)
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in (key_id, serial))
