"""Password hashing with scrypt, which makes guessing expensive in both memory and time.

A digest consists of its format (1), 16 bytes of salt, and the 32-byte scrypt hash (N = 2^15, r = 8, p = 3). Computing
one takes a quarter of a second and 32 MiB."""

import hmac
import secrets

from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from pyswarm.errors import Invalid

MIN_LENGTH = 15
"""OWASP's minimum for passwords without a second factor. Existing shorter passwords keep working."""
MAX_LENGTH = 1024
"""The maximum length of a password, in characters."""
COST = 2**15
"""The CPU and memory cost parameter of scrypt (N)."""
_FORMAT = b"\x01"
_SALT_BYTES = 16


def check(password: str) -> None:
    """Raise Invalid if the password is too short or too long."""
    if not MIN_LENGTH <= len(password) <= MAX_LENGTH:
        raise Invalid(f"a password must have at least {MIN_LENGTH} characters, and at most {MAX_LENGTH}")


def digest(password: str) -> bytes:
    salt = secrets.token_bytes(_SALT_BYTES)
    return _FORMAT + salt + _scrypt(password, salt)


def matches(password: str, stored: bytes) -> bool:
    """Return whether the password matches the digest `stored`. The check takes just as long if `stored` is empty, as
    for an unknown user, so timing does not reveal which users exist."""
    comparable = stored[:1] == _FORMAT and len(password) <= MAX_LENGTH
    salt = stored[1 : 1 + _SALT_BYTES] if comparable else bytes(_SALT_BYTES)
    computed = _scrypt(password[:MAX_LENGTH], salt)
    return hmac.compare_digest(computed, stored[1 + _SALT_BYTES :]) and comparable


def _scrypt(password: str, salt: bytes) -> bytes:
    return Scrypt(salt=salt, length=32, n=COST, r=8, p=3).derive(password.encode(errors="surrogatepass"))
