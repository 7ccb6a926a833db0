"""Whether certificates are believed where it counts: by the two ends of a connection, as managers and agents have it,
in memory.

A root that looks well may still be refused by those who verify what it signs (its key usage, its purposes, names that
it may not sign for), and then nobody can tell the managers to take another one. So it is tried before.
"""

from __future__ import annotations

import ssl
import tempfile
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.transport import pki

_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME: the caller's clock has judged that already."""
_TURNS = 10
"""More than any handshake takes."""


def check_root(root: pki.KeyPair, now: float, *, chain: str = "", before: str = "") -> None:
    """That nodes believe what the root signs: who trusts it, and, while it takes the place of the root `before`, who
    trusts that one alone and is shown the `chain`. Raises Invalid."""
    subject = pki.Subject("trial", "manager", "trial", ("127.0.0.1",))
    check_signed(pki.issue(root, subject, now, chain=chain.encode()), root.cert)
    if before:
        check_signed(pki.issue(root, subject, now, chain=chain.encode()), before)


def check_signed(pair: pki.KeyPair, trust: bytes | str) -> None:
    """That a manager with this certificate and one who trusts these roots can talk. Raises Invalid."""
    if reason := refusal(pair, trust, flags=_NO_CHECK_TIME):
        raise Invalid(f"the CA cannot serve: a certificate that it has signed is refused: {reason}")


def refusal(pair: pki.KeyPair, trust: bytes | str, *, flags: int = 0) -> str:
    """Why two managers with this certificate, which trust these roots, would not talk; "" if they would."""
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
            _talk(*contexts)
        except ssl.SSLCertVerificationError as error:
            return error.verify_message
        except ssl.SSLError as error:
            return error.reason or str(error)
    return ""


def _talk(server: ssl.SSLContext, client: ssl.SSLContext) -> None:
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        client.wrap_bio(to_client, to_server, server_hostname=pki.MANAGER_NAME),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(_TURNS):
        for end in list(ends):
            try:
                end.do_handshake()
                ends.remove(end)
            except ssl.SSLWantReadError:
                pass
        if not ends:
            return
    raise ssl.SSLError("the handshake does not end")
