"""Validates the web UI's certificate and encrypts its key."""

from collections.abc import Callable
from dataclasses import replace

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from pyswarm.errors import Invalid
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki


def with_ui_key(current: ClusterSpec, wanted: ClusterSpec, seal: Callable[[bytes], bytes]) -> ClusterSpec:
    """Return the web UI settings to store, with the certificate's private key encrypted. Clients never see the key, so
    the existing key is kept unless a new one is given. Raises Invalid if the key does not match the certificate."""
    if not wanted.ui_cert:
        return replace(wanted, ui_key=b"")
    if not wanted.ui_key:
        if wanted.ui_cert != current.ui_cert:
            raise Invalid("the web UI's certificate needs its key: specify it with --ui-key FILE")
        return replace(wanted, ui_key=current.ui_key)
    _check(wanted.ui_cert, wanted.ui_key)
    return replace(wanted, ui_key=seal(wanted.ui_key))


def _check(cert: str, key: bytes) -> None:
    try:
        private = load_pem_private_key(key, None)
    except (ValueError, TypeError) as error:
        raise Invalid(f"--ui-key: the file is not an unencrypted private key: {error}") from None
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if pki.load_certificates(cert)[0].public_key().public_bytes(*form) != private.public_key().public_bytes(
        *form
    ):
        raise Invalid("--ui-key: the key does not match the certificate")
