"""Autolock: encrypts a manager's keys, so that its disk is useless without the unlock key.

Without autolock, the store's encryption key and the node's private key are plain files in the state directory. With it,
both are in one file encrypted with the unlock key, which is never on a manager's disk in plain text. While the machine
is up, the node's key is on the run directory's tmpfs so that the agent keeps working. The store's key is only in the
manager's memory, so a restarted manager waits to be unlocked. After an unlock key rotation, the file is encrypted again
with the new key.

    state/manager/seal.key       without autolock
    state/manager/keys.locked    with it: both keys, AES-256-GCM under the unlock key
    state/certs/node.key         a file; with autolock a link to run/node.key"""

import base64
import binascii
import contextlib
import json
import secrets
from pathlib import Path

from manager.keys.sealer import KEY_BYTES, Sealer
from pyswarm.errors import Fatal, Invalid, PermissionDenied
from pyswarm.host import durable, nodeconfig
from pyswarm.host.nodeconfig import write_private

PREFIX = "SWMKEY-1-"


def as_text(key: bytes) -> str:
    """Format an unlock key as `SWMKEY-1-...`, as Swarm does."""
    return PREFIX + base64.b64encode(key).decode().rstrip("=")


def parse(text: str) -> bytes:
    """Parse an unlock key. Raises Invalid, without including the text in the message."""
    text = text.strip()
    if not text.startswith(PREFIX):
        raise Invalid(f"not an unlock key: it must begin with {PREFIX}")
    body = text.removeprefix(PREFIX)
    try:
        key = base64.b64decode(body + "=" * (-len(body) % 4), validate=True)
    except binascii.Error, ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise Invalid("the unlock key is truncated or damaged: copy all of it")
    return key


class Vault:
    """Stores one manager's private keys on disk, either as plain files or encrypted with the unlock key (autolock)."""

    def __init__(self, state: Path, run: Path) -> None:
        """`state` is the node's state directory, and `run` its run directory, which is on a tmpfs."""
        self._seal_key = state / nodeconfig.SEAL_KEY
        self._locked = state / nodeconfig.LOCKED_KEYS
        self._node_key = state / "certs" / "node.key"
        self._open_key = run / "node.key"
        self._key: bytes | None = None
        """The key that the file on disk is known to be locked with."""

    @property
    def locked(self) -> bool:
        """Whether this manager's keys on disk are encrypted (autolock), so that the unlock key is needed to read them.

        A crash while enabling autolock can leave both the encrypted and the unencrypted key file. This property is then
        False, and the next call of `follow` finishes enabling autolock.
        """
        return self._locked.exists() and not self._seal_key.exists()

    def load(self) -> Sealer:
        """Load the store's encryption key from its unencrypted file. Raises Fatal."""
        return Sealer.load(self._seal_key)

    def open(self, text: str) -> Sealer:
        """Decrypt this manager's keys with the autolock unlock key `text`. Returns the store's encryption key, and
        writes the node's private key to the file from which the agent reads it.

        Raises Invalid if the unlock key is malformed, PermissionDenied if it is the wrong one, and Fatal if the
        encrypted key file is unreadable."""
        key = parse(text)
        try:
            data = Sealer(key).open(self._locked.read_bytes())
        except OSError as error:
            raise Fatal(
                f"cannot read {self._locked}: {error.strerror}: leave the cluster and join again"
            ) from None
        except Fatal:
            raise PermissionDenied(
                "this is not the key that this manager was locked with: if the key was rotated while the "
                "manager was down, use the previous key"
            ) from None
        held = json.loads(data)
        write_private(self._open_key, held["node_key"].encode())
        self._key = key
        return Sealer(*(bytes.fromhex(line) for line in held["seal_keys"]))

    def follow(self, sealer: Sealer, text: str) -> bool:
        """Encrypt the keys on disk with the unlock key `text`, or store them unencrypted if `text` is "". Returns
        whether anything changed."""
        if not text:
            return self._store_unencrypted(sealer)
        key = parse(text)
        if key == self._key and not self._seal_key.exists() and self._node_key.is_symlink():
            return False
        node_key = self._node_key.read_text()
        held = {"seal_keys": [k.hex() for k in sealer.keys], "node_key": node_key}
        write_private(self._open_key, node_key.encode())
        write_private(self._locked, Sealer(key).seal(json.dumps(held).encode()))
        if not self._node_key.is_symlink():
            _overwrite(self._node_key)
        _link(self._node_key, self._open_key)
        _overwrite(self._seal_key)
        durable.remove(self._seal_key)
        self._key = key
        return True

    def _store_unencrypted(self, sealer: Sealer) -> bool:
        if not self._locked.exists() and not self._node_key.is_symlink():
            return False
        nodeconfig.keep_node_key(self._node_key)
        sealer.save(self._seal_key)
        durable.remove(self._locked)
        self._open_key.unlink(missing_ok=True)
        self._key = None
        return True


def _link(path: Path, target: Path) -> None:
    """Atomically replace a file with a symlink."""
    scratch = path.with_name(f".{path.name}.link")
    scratch.unlink(missing_ok=True)
    scratch.symlink_to(target)
    durable.rename(scratch, path)


def _overwrite(path: Path) -> None:
    """Overwrite a file before it is deleted. Copy-on-write file systems and flash storage may keep the old blocks."""
    with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:
        file.write(secrets.token_bytes(path.stat().st_size))
        file.flush()
        durable.sync(path)
