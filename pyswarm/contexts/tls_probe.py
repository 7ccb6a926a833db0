"""Checks that a server belongs to a cluster, without sending it any credentials."""

import socket
import ssl

TIMEOUT = 5.0


def verify(host: str, port: int, roots: str) -> None:
    """Complete a TLS handshake with a server whose certificate comes from one of `roots` (PEM). This call blocks.

    Raises ssl.SSLCertVerificationError for any other certificate, and OSError if there is no TLS server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=roots)
    context.set_alpn_protocols(["h2"])
    with socket.create_connection((host, port), TIMEOUT) as connection:
        context.wrap_socket(connection).close()
