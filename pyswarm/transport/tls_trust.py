"""Creates TLS contexts that trust the CAs that curl and the system's other programs do."""

import ssl

VERIFY_FLAGS = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
"""Python's defaults accept an intermediate CA, but refuse a root from a plain `openssl req -x509`."""


def create_client_context(*, cafile: str | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """Return a context that trusts the given CAs, or else the system's."""
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags = VERIFY_FLAGS
    return context
