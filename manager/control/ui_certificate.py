"""The certificate of the page that managers serve: checked when it is brought, its key sealed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from pyswarm.errors import Invalid
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki


def with_page_key(now: ClusterSpec, wanted: ClusterSpec, seal: Callable[[bytes], bytes]) -> ClusterSpec:
    """The settings as they are stored: with the key that is there already, which nobody is shown, unless another
    certificate comes with its own. Raises Invalid for a key that is not the certificate's."""
    if not wanted.ui_cert:
        return replace(wanted, ui_key=b"")
    if not wanted.ui_key:
        if wanted.ui_cert != now.ui_cert:
            raise Invalid("the page's certificate needs its key: --ui-key FILE")
        return replace(wanted, ui_key=now.ui_key)
    _check(wanted.ui_cert, wanted.ui_key)
    return replace(wanted, ui_key=seal(wanted.ui_key))


def _check(cert: str, key: bytes) -> None:
    try:
        private = load_pem_private_key(key, None)
    except (ValueError, TypeError) as error:
        raise Invalid(f"--ui-key: this is no private key without a passphrase: {error}") from None
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if pki.load_certificates(cert)[0].public_key().public_bytes(*form) != private.public_key().public_bytes(
        *form
    ):
        raise Invalid("--ui-key: the key is not the certificate's")
