"""Generates and renews this node's WireGuard keys."""

import base64
import contextlib
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from pyswarm.host.nodeconfig import write_private


class Keys:
    """This node's WireGuard private keys: the newest one, and the one that was in use before it.

    The previous key stays in use until the managers have distributed the newest public key to the other nodes. The
    keys are stored on a tmpfs, so new ones are generated after a reboot.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._announced = ""

    def offered(self) -> str:
        """Return this node's newest WireGuard public key, which the agent reports to the managers."""
        return public_key(self._private()[0])

    def in_force(self, announced: str) -> str:
        """Return the WireGuard private key that this node should use now.

        `announced` is the public key that the other nodes have for this node, and the matching private key is returned.
        If no key matches, the newest one is returned. Its public key will be reported to the managers.
        """
        keys, self._announced = self._private(), announced
        return next((key for key in keys if public_key(key) == announced), keys[0])

    def renew(self, before: float) -> None:
        """Generate a new key if the current one was created earlier than the Unix time `before`."""
        in_force = self.in_force(self._announced)
        if self._path.stat().st_mtime < before:
            self._write([_new_key(), in_force])

    def forget(self) -> None:
        self._path.unlink(missing_ok=True)

    def _private(self) -> list[str]:
        """Return the private keys, newest first. A key is generated if the file is missing or corrupt."""
        with contextlib.suppress(OSError, ValueError):
            keys = self._path.read_text().split()
            if keys and all(public_key(key) for key in keys):
                return keys
        self._write(keys := [_new_key()])
        return keys

    def _write(self, keys: list[str]) -> None:
        write_private(self._path, "\n".join(keys).encode())


def _new_key() -> str:
    return base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()


def public_key(key: str) -> str:
    """Return the public key for a private key. Raises ValueError if it is invalid."""
    public = X25519PrivateKey.from_private_bytes(base64.b64decode(key, validate=True)).public_key()
    return base64.b64encode(public.public_bytes_raw()).decode()
