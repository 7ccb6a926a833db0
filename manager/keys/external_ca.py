"""Gets certificates from an external CA through cfssl's `sign` endpoint, as SwarmKit does.

The manager posts the node's certificate signing request (CSR) and the desired subject; the CA's private key is never in
the cluster. The returned certificate is verified: it must have the CSR's public key and the desired subject, and be
signed by the trusted root. The connection uses TLS with this manager's certificate, and the CA must present a
certificate signed by the same root."""

import json
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from pyswarm.errors import PermissionDenied, PyswarmError, Unavailable
from pyswarm.host.http_client import HttpClient
from pyswarm.specs import ExternalCA
from pyswarm.transport import pki
from pyswarm.transport.tls_trust import create_client_context

TIMEOUT = 5.0
"""The timeout in seconds for a CA's response, as in SwarmKit."""
MAX_RESPONSE_BYTES = 1024 * 1024
CROSS_SIGN_PROFILE = "CA"
"""The profile that a CA uses to cross-sign another root during a rotation."""


class ExternalSigner(Protocol):
    """The interface of an external CA, which signs certificates when the cluster does not have the root's key. Its
    calls block."""

    def sign(
        self, cas: Sequence[ExternalCA], root: str, csr: str, subject: pki.Subject, now: float
    ) -> bytes: ...

    def cross_sign(self, cas: Sequence[ExternalCA], root: str, csr: str, now: float) -> bytes: ...


class Cfssl:
    """A client for CAs that use cfssl's protocol."""

    def __init__(self, certs: Path | None = None) -> None:
        """`certs` holds this manager's `node.pem` and `node.key`, which authenticate it to the CA. With None, the
        client presents no certificate; the first manager needs that to get its own certificate."""
        self._certs = certs

    def sign(self, cas: Sequence[ExternalCA], root: str, csr: str, subject: pki.Subject, now: float) -> bytes:
        """Return a certificate (PEM) for the request, signed by `root`. Raises Unavailable if no CA issues one."""
        body = {
            "hosts": pki.names_of(subject),
            "certificate_request": csr,
            "subject": {
                "CN": subject.node_id,
                "names": [{"OU": pki.UNITS[subject.role], "O": subject.cluster_id}],
            },
            "profile": "",
            "crl_override": "",
            "label": "",
        }
        return self._request_certificate(cas, root, body, lambda cert: _check(cert, root, csr, subject, now))

    def cross_sign(self, cas: Sequence[ExternalCA], root: str, csr: str, now: float) -> bytes:
        """Ask an external CA to cross-sign another root CA with `root`, and return the certificate (PEM). `csr` is the
        other root's certificate signing request."""
        body = {"certificate_request": csr, "profile": CROSS_SIGN_PROFILE, "hosts": [], "label": ""}
        return self._request_certificate(
            cas, root, body, lambda cert: pki.check_cross_signed(cert, root, csr.encode())
        )

    def _request_certificate(
        self, cas: Sequence[ExternalCA], root: str, body: object, check: Callable[[bytes], None]
    ) -> bytes:
        """Request a certificate from the external CAs that are configured for `root`. They are tried in order, and the
        first valid certificate is returned."""
        matching = [ca for ca in cas if pki.key_id(ca.ca_cert or root) == pki.key_id(root)]
        reasons: list[str] = []
        for ca in matching:
            try:
                cert = self._post(ca.url, root, body)
                check(cert)
            except PyswarmError as error:
                reasons.append(f"{ca.url}: {error}")
            else:
                return cert
        why = "; ".join(reasons) or (
            "no external CA is configured for this root certificate: add one with `pyswarm swarm update "
            "--external-ca`"
        )
        raise Unavailable(f"no external CA issued a certificate: {why}")

    def _post(self, url: str, root: str, body: object) -> bytes:
        client = HttpClient(tls=self._tls(root), proxies=None, timeout=TIMEOUT)
        headers = {"Content-Type": "application/json"}
        try:
            response = client.fetch(
                "POST", url, headers, json.dumps(body).encode(), limit=MAX_RESPONSE_BYTES + 1
            )
        except OSError as error:
            raise Unavailable(f"the CA cannot be reached: {error}") from None
        if not response.ok:
            raise Unavailable(_reason(response.body) or f"the CA answered with HTTP status {response.status}")
        return _certificate(response.body)

    def _tls(self, root: str) -> ssl.SSLContext:
        context = create_client_context(cadata=root)
        if self._certs is not None:
            try:
                context.load_cert_chain(self._certs / "node.pem", self._certs / "node.key")
            except OSError as error:
                raise Unavailable(f"this node's own certificate cannot be read: {error}") from None
        return context


def _certificate(raw: bytes) -> bytes:
    if len(raw) > MAX_RESPONSE_BYTES:
        raise Unavailable("the CA's response is too long")
    try:
        answer = json.loads(raw)
        if answer["success"]:
            return str(answer["result"]["certificate"]).encode()
    except ValueError, KeyError, TypeError:
        raise Unavailable(f"the CA's response is not in cfssl's format: {raw[:200]!r}") from None
    raise Unavailable(_reason(raw) or "the CA refused without giving a reason")


def _reason(raw: bytes) -> str:
    """Return the error messages in a cfssl response, or "" if it cannot be parsed."""
    try:
        return "; ".join(str(error["message"]) for error in json.loads(raw)["errors"])[:1000]
    except ValueError, KeyError, TypeError:
        return ""


def _check(cert: bytes, root: str, csr: str, subject: pki.Subject, now: float) -> None:
    """Raise PermissionDenied unless the issued certificate has the public key in `csr`, and the identity and names in
    `subject`."""
    identity = pki.verify(cert, root, now)
    if (identity.node_id, identity.role, identity.cluster_id) != (
        subject.node_id,
        subject.role,
        subject.cluster_id,
    ):
        raise PermissionDenied(
            f"the CA issued a certificate for {identity.node_id} as {identity.role}, not for {subject.node_id} as "
            f"{subject.role}"
        )
    if not pki.is_for(cert, csr.encode()):
        raise PermissionDenied("the CA issued a certificate for another key than the one in the request")
    missing = set(pki.names_of(subject)) - set(pki.names_in(cert))
    if missing:
        raise PermissionDenied(f"the issued certificate lacks the names {', '.join(sorted(missing))}")
