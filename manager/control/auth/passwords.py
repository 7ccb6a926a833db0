"""Digests of passwords: scrypt, which costs whoever guesses as much memory as time.

A digest is its format (1), 16 bytes of salt, and 32 bytes that scrypt (N = 2^15, r = 8, p = 3) makes of both: in a
quarter of a second, and 32 MiB.
"""

from __future__ import annotations

import hmac
import secrets

from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from pyswarm.errors import Invalid

SHORTEST = 15
"""OWASP's minimum for passwords without a second factor. Existing shorter passwords keep working."""
LONGEST = 1024
"""Characters."""
COST = 2**15
"""scrypt's N."""
_FORMAT = b"\x01"
_SALT_BYTES = 16


def check(password: str) -> None:
    """Raises Invalid for one that nobody should have."""
    if not SHORTEST <= len(password) <= LONGEST:
        raise Invalid(f"a password must have at least {SHORTEST} characters, and at most {LONGEST}")


def digest(password: str) -> bytes:
    salt = secrets.token_bytes(_SALT_BYTES)
    return _FORMAT + salt + _scrypt(password, salt)


def fits(password: str, stored: bytes) -> bool:
    """Whether the digest is of this password. It takes as long when there is none, so that nobody learns who exists."""
    there = stored[:1] == _FORMAT and len(password) <= LONGEST
    salt = stored[1 : 1 + _SALT_BYTES] if there else bytes(_SALT_BYTES)
    made = _scrypt(password[:LONGEST], salt)
    return hmac.compare_digest(made, stored[1 + _SALT_BYTES :]) and there


def _scrypt(password: str, salt: bytes) -> bytes:
    return Scrypt(salt=salt, length=32, n=COST, r=8, p=3).derive(password.encode(errors="surrogatepass"))
