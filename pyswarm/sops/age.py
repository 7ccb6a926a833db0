"""Makes and uses age keys. SOPS encrypts a file with a random data key, and wraps that for each public key."""

import importlib
from typing import Any

_DATA_KEY_BYTES = 32
_MAX_WRAPPED_KEY = 2048


def _pyrage() -> Any:  # it has no type stubs, and most commands do not need it
    return importlib.import_module("pyrage")


def new_private_key() -> str:
    return str(_pyrage().x25519.Identity.generate())


def public_key(private_key: str) -> str:
    """Return the public key, or "" if the private key is invalid."""
    try:
        return str(_pyrage().x25519.Identity.from_str(private_key).to_public())
    except _pyrage().IdentityError:
        return ""


def unwrap(wrapped_key: str, private_key: str) -> bytes:
    """Return the data key, or b"" if `wrapped_key` is not a data key that was wrapped for this private key."""
    pyrage = _pyrage()
    identity = pyrage.x25519.Identity.from_str(private_key)
    try:
        data_key = pyrage.decrypt(wrapped_key[:_MAX_WRAPPED_KEY].encode(), [identity])
    except pyrage.DecryptError, OSError:
        return b""
    return data_key if len(data_key) == _DATA_KEY_BYTES else b""
