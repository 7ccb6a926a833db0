"""Tests certificates with an in-memory mutual TLS handshake, like those between managers and agents.

A root CA that looks valid can still fail verification because of its key usage, purposes or name constraints. If the
cluster switched to such a root, no client could connect any more, not even to switch to another one. Each root is
therefore tested before it is used."""

import ssl
import tempfile
from pathlib import Path

from cryptography import x509

from pyswarm.errors import Invalid
from pyswarm.transport import pki

_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME. The caller has already checked validity with its own clock."""
_MAX_STEPS = 10
"""The maximum number of handshake steps to simulate, which is more than any real handshake needs."""


def check_root(root: pki.KeyPair, now: float, *, chain: str = "", before: str = "") -> None:
    """Test a root CA by issuing a certificate from it. Raises Invalid if a node that trusts `root` would reject that
    certificate.

    During a CA rotation, `before` is the old root and `chain` is the cross-signed certificate. A node that trusts only
    the old root must then accept the test certificate too."""
    subject = pki.Subject("trial", "manager", "trial", ("127.0.0.1",))
    check_signed(pki.issue(root, subject, now, chain=chain.encode()), root.cert)
    if before:
        check_signed(pki.issue(root, subject, now, chain=chain.encode()), before)


def check_signed(pair: pki.KeyPair, trust: bytes | str) -> None:
    """Raise Invalid if a peer would reject a manager that presents the certificate in `pair`. `trust` holds the root
    certificates that the peer trusts."""
    if reason := handshake_error(pair, trust, flags=_NO_CHECK_TIME):
        raise Invalid(
            f"the CA cannot be used: a test certificate that it signed is refused in a TLS handshake: {reason}"
        )


def handshake_error(pair: pki.KeyPair, trust: bytes | str, *, flags: int = 0) -> str:
    """Run a mutual TLS handshake in memory, and return its error, or "" if it succeeds. Both sides present the
    certificate in `pair` and trust the root certificates in `trust`."""
    with tempfile.TemporaryDirectory(prefix="pyswarm-") as directory:
        cert, key = Path(directory, "cert"), Path(directory, "key")
        cert.write_bytes(pair.cert)
        key.touch(0o600)
        key.write_bytes(pair.key)
        contexts = [ssl.SSLContext(kind) for kind in (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT)]
        try:
            for context in contexts:
                context.load_cert_chain(cert, key)
                context.load_verify_locations(cadata=trust if isinstance(trust, str) else trust.decode())
                context.verify_mode = ssl.CERT_REQUIRED
                context.verify_flags |= flags
            _handshake(*contexts)
        except ssl.SSLCertVerificationError as error:
            return error.verify_message
        except ssl.SSLError as error:
            return error.reason or str(error)
    # OpenSSL, used above, supports IP name constraints. gRPC's BoringSSL rejects every IP address under one.
    for extension in (e.value for root in pki.load_certificates(trust) for e in root.extensions):
        if isinstance(extension, x509.NameConstraints):
            names = [*(extension.permitted_subtrees or ()), *(extension.excluded_subtrees or ())]
            if any(isinstance(name, x509.IPAddress) for name in names):
                return "name constraints on IP addresses are not supported"
    return ""


def _handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> None:
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        client.wrap_bio(to_client, to_server, server_hostname=pki.MANAGER_NAME),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(_MAX_STEPS):
        for end in list(ends):
            try:
                end.do_handshake()
                ends.remove(end)
            except ssl.SSLWantReadError:
                pass
        if not ends:
            return
    raise ssl.SSLError("the TLS handshake does not finish")
