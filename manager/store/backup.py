"""Backup and restore of the cluster's state, for disaster recovery: every object at one revision, in one file.

The file holds objects, not etcd's database, so it can be restored into any version of etcd and read by any later
version of pyswarm. It includes the keys that encrypt secrets, so it must be protected like them, or encrypted with a
passphrase. The two formats are:

    "PYSWARM BACKUP 1\\n", then deflated: a JSON header line, the objects (kind, id and protobuf bytes, each
    with a four-byte length prefix), and the SHA-256 of all that
    "PYSWARM SEALED BACKUP 1\\n", a 16-byte salt and a 12-byte nonce, then the above in AES-256-GCM, with a key
    that scrypt (N = 2^16, r = 8, p = 1) derives from the passphrase and the salt

Images may follow: see `manager.store.backup_images`."""

import hashlib
import json
import os
import secrets
import struct
import zlib
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
from google.protobuf.message import DecodeError

from manager.store import Store
from manager.store.layout import Encoded
from manager.store.schema import refuse_newer
from pyswarm.errors import Fatal, Invalid
from pyswarm.host.nodeconfig import write_private
from pyswarm.objects import KINDS, ChunkSummary, Kind, Object, StoredBundle, kind_of
from pyswarm.transport.wire import decode, encode

MAGIC = b"PYSWARM BACKUP 1\n"
SEALED = b"PYSWARM SEALED BACKUP 1\n"
FOOTER = b"PYSWARM IMAGES 1\n"
"""The marker at the end of a backup file that includes images. It is preceded by the length of the cluster state in the
file."""
_SALT, _NONCE = 16, 12
COST = 2**16
"""The cost parameter of scrypt (N). Each passphrase guess costs 64 MiB and a tenth of a second."""
_DIGEST = hashlib.sha256().digest_size


@dataclass(frozen=True, slots=True)
class Backup:
    created_at: float
    revision: int
    """The store's revision when the backup was taken."""
    objects: tuple[Object, ...]
    seal_keys: tuple[bytes, ...] = ()


async def take(store: Store, now: float, seal_keys: Sequence[bytes] = ()) -> Backup:
    """Read all objects at one revision, while the cluster keeps running."""
    listing = await store.list()
    chunks = {chunk.id: chunk for chunk in (await store.list("chunk")).objects}
    objects = [with_only(obj, chunks) if isinstance(obj, StoredBundle) else obj for obj in listing.objects]
    listed = {obj.chunk_key(c.id) for obj in objects if isinstance(obj, StoredBundle) for c in obj.chunks}
    objects += [chunk for key, chunk in chunks.items() if key in listed]
    return Backup(now, listing.revision, tuple(objects), tuple(seal_keys))


def with_only(bundle: StoredBundle, keys: Container[str]) -> StoredBundle:
    """Mark the chunks that are not among `keys` as missing, so that a deploy uploads them again."""
    chunks = (c if bundle.chunk_key(c.id) in keys else ChunkSummary(id=c.id) for c in bundle.chunks)
    return replace(bundle, chunks=tuple(chunks))


def save(backup: Backup, path: Path, passphrase: str = "") -> None:
    """Write the file atomically with mode 0600, encrypted if a passphrase is given."""
    data = pack(backup)
    write_private(path, encrypted(data, passphrase) if passphrase else data)


def load(path: Path, passphrase: str = "") -> Backup:
    """Read a backup. Raises Invalid if the file is not a backup, is damaged, or has a different passphrase."""
    data = _read(path)
    try:
        return unpack(decrypted(data, passphrase) if data.startswith(SEALED) else data)
    except Invalid as error:
        raise Invalid(f"{path}: {error}") from None


def is_encrypted(path: Path) -> bool:
    """Return whether a backup needs a passphrase. Raises Invalid if it cannot be read."""
    return _read(path).startswith(SEALED)


def _read(path: Path) -> bytes:
    """Read the cluster state from a backup file, without the container images that may follow it in the file."""
    try:
        length = state_length(path)
        with path.open("rb") as file:
            if not (start := file.read(len(SEALED))).startswith((MAGIC, SEALED)):
                return start  # enough for `unpack` to refuse what may be a disk image
            file.seek(0)
            return file.read(-1 if length is None else length)
    except OSError as error:
        raise Invalid(f"cannot read the backup {path}: {error.strerror}") from None


def state_length(path: Path) -> int | None:
    """Return the length in bytes of the cluster state at the start of a backup file that also includes images. Returns
    None for a backup without images."""
    size = struct.calcsize(">Q") + len(FOOTER)
    with path.open("rb") as file:
        end = file.seek(0, os.SEEK_END)
        file.seek(max(0, end - size))
        tail = file.read()
    return struct.unpack_from(">Q", tail)[0] if len(tail) == size and tail.endswith(FOOTER) else None


def encrypted(data: bytes, passphrase: str) -> bytes:
    salt, nonce = secrets.token_bytes(_SALT), secrets.token_bytes(_NONCE)
    return SEALED + salt + nonce + AESGCM(passphrase_key(passphrase, salt)).encrypt(nonce, data, SEALED)


def decrypted(data: bytes, passphrase: str) -> bytes:
    """Decrypt a backup. Raises Invalid without the right passphrase."""
    if not passphrase:
        raise Invalid("the backup is encrypted: give its passphrase with --passphrase-file")
    body = data[len(SEALED) :]
    salt, nonce, sealed = body[:_SALT], body[_SALT : _SALT + _NONCE], body[_SALT + _NONCE :]
    try:
        return AESGCM(passphrase_key(passphrase, salt)).decrypt(nonce, sealed, SEALED)
    except InvalidTag, ValueError:
        raise Invalid(
            "the backup cannot be decrypted: this is not the passphrase that it was made with, or the file "
            "is damaged"
        ) from None


def passphrase_key(passphrase: str, salt: bytes) -> bytes:
    return Scrypt(salt=salt, length=32, n=COST, r=8, p=1).derive(passphrase.encode())


def pack(backup: Backup) -> bytes:
    records: list[Encoded] = [(kind_of(obj), obj.id, encode(obj)) for obj in backup.objects]
    return pack_encoded(records, backup.created_at, backup.revision, backup.seal_keys)


def pack_encoded(
    records: Sequence[Encoded], now: float, revision: int, seal_keys: Sequence[bytes] = ()
) -> bytes:
    header = {
        "created_at": now,
        "revision": revision,
        "objects": len(records),
        "seal_keys": [key.hex() for key in seal_keys],
    }
    body = bytearray(json.dumps(header).encode() + b"\n")
    for kind, id, data in records:
        for part in (kind.encode(), id.encode(), data):
            body += struct.pack(">I", len(part)) + part
    return MAGIC + zlib.compress(bytes(body) + hashlib.sha256(body).digest())


def unpack(data: bytes) -> Backup:
    """Decode a backup. Raises Invalid with the reason."""
    if not data.startswith(MAGIC):
        raise Invalid("the file is not a pyswarm backup, or was made by a newer version")
    try:
        content = zlib.decompress(data[len(MAGIC) :])
    except zlib.error:
        raise Invalid("the backup is damaged or cut short") from None
    body, digest = content[:-_DIGEST], content[-_DIGEST:]
    if hashlib.sha256(body).digest() != digest:
        raise Invalid("the backup is damaged: its checksum does not match")
    line, _, rest = body.partition(b"\n")
    header = json.loads(line)
    parts = list(_parts(rest))
    objects = [_object(*parts[i : i + 3]) for i in range(0, len(parts), 3)]
    if len(objects) != header["objects"]:
        raise Invalid(
            f"the backup is incomplete: it has {len(objects)} objects, but its header lists {header['objects']}"
        )
    try:
        refuse_newer(objects)
    except Fatal as error:
        raise Invalid(str(error)) from None
    keys = tuple(bytes.fromhex(key) for key in header["seal_keys"])
    return Backup(header["created_at"], header["revision"], tuple(objects), keys)


def _parts(data: bytes) -> Iterator[bytes]:
    position = 0
    while position < len(data):
        (length,) = struct.unpack_from(">I", data, position)
        position += 4
        yield data[position : position + length]
        position += length


def _object(kind: bytes, id: bytes, data: bytes) -> Object:
    try:
        return decode(_kind(kind.decode()), data)
    except DecodeError as error:
        raise Invalid(f"the backup's {kind.decode()} {id.decode()} cannot be read: {error}") from None


def _kind(name: str) -> Kind:
    for kind in KINDS:
        if kind == name:
            return kind
    raise Invalid(
        f"the backup holds an object of kind {name}, which this version of pyswarm does not know: restore it "
        "with a newer version"
    )
