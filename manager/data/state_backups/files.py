"""Stores and rotates a manager's automatic backups. These functions wait for the disk.

A file is `AUTOMATIC` followed by an ordinary backup without keys, encrypted with the store's key. Autolock therefore
protects old files too. The bundles' chunks, which are large and already encrypted, are kept once for all files."""

import hashlib
import re
import shutil
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from manager.keys.sealer import Sealer
from manager.store import backup
from manager.store.backup import Backup
from pyswarm.errors import Fatal, Invalid
from pyswarm.host import durable
from pyswarm.objects import Object, StoredBundle, StoredChunk

AUTOMATIC = b"PYSWARM AUTOMATIC BACKUP 1\n"
DIRECTORY = Path("manager/backups")
CHUNKS = "chunks"
KEEP_LAST = 3
KEEP_PERIODS = ((3600, 6), (86_400, 7))
"""(seconds, count): the last backup of that many hours and days is kept too."""
STATE_SHARE, CHUNK_SHARE = 0.02, 0.10
"""The fractions of the disk that the backup files and the chunks may take."""
MIN_FREE_SHARE = 0.15
MIN_FREE_BYTES = 1 << 30
"""Chunks must leave the smaller of these two amounts free."""
MAX_CHUNK_BYTES = 2 << 30
_NAME = re.compile(r"state-(\d+)-(\d{8}T\d{6}Z)\.backup")


@dataclass(frozen=True, slots=True, order=True)
class BackupFile:
    number: int
    """Orders the backups, even if the clock was set back."""
    created_at: float
    size: int
    path: Path


def listed(directory: Path) -> list[BackupFile]:
    """Return the backups, newest first."""
    backups: list[BackupFile] = []
    for path in directory.glob("*.backup"):
        if name := _NAME.fullmatch(path.name):
            with suppress(FileNotFoundError):  # rotated meanwhile
                created_at = datetime.fromisoformat(name[2]).timestamp()
                backups.append(BackupFile(int(name[1]), created_at, path.stat().st_size, path))
    return sorted(backups, reverse=True)


def expired(backups: Sequence[BackupFile], budget: float) -> list[BackupFile]:
    """Return the backups to delete, given all of them, newest first. The newest stays, whatever its size."""
    kept = set(backups[:KEEP_LAST])
    for seconds, count in KEEP_PERIODS:
        last_of_period = {file.created_at // seconds: file for file in reversed(backups)}
        kept.update(sorted(last_of_period.values())[-count:])
    while len(kept) > 1 and sum(file.size for file in kept) > budget:
        kept.remove(min(kept))
    return [file for file in backups if file not in kept]


def prepare(directory: Path) -> None:
    """Create the directories, and delete the files of interrupted writes."""
    for path in (directory, directory / CHUNKS):
        if not path.exists():
            path.mkdir(mode=0o700)
            durable.sync(path.parent)
        for partial in path.glob(".*"):
            partial.unlink()


def add(directory: Path, packed: bytes, sealer: Sealer, now: float) -> None:
    """Write a backup, and only then delete the expired ones."""
    number = max((file.number for file in listed(directory)), default=0) + 1
    name = f"state-{number:06}-{datetime.fromtimestamp(now, UTC):%Y%m%dT%H%M%SZ}.backup"
    durable.write(directory / name, AUTOMATIC + sealer.seal(packed))
    for file in expired(listed(directory), STATE_SHARE * shutil.disk_usage(directory).total):
        file.path.unlink()


def is_automatic(path: Path) -> bool:
    with suppress(OSError), path.open("rb") as file:
        return file.read(len(AUTOMATIC)) == AUTOMATIC
    return False


def newest_intact(directory: Path, sealer: Sealer | None) -> BackupFile | None:
    """Return the newest backup that decrypts or, without the key, the newest one."""
    return next((file for file in listed(directory) if sealer is None or is_intact(file.path, sealer)), None)


def is_intact(path: Path, sealer: Sealer) -> bool:
    with suppress(Invalid):
        return bool(_decrypt(path, sealer))
    return False


def load(path: Path, sealer: Sealer) -> Backup:
    """Read a backup without its chunks. Its bundles mark the absent and damaged chunks as missing."""
    state = backup.unpack(_decrypt(path, sealer))
    intact = {chunk.id for chunk in read_chunks(path.parent, state.objects, sealer)}
    objects = (backup.with_only(o, intact) if isinstance(o, StoredBundle) else o for o in state.objects)
    return replace(state, objects=tuple(objects), seal_keys=tuple(sealer.keys))


def _decrypt(path: Path, sealer: Sealer) -> bytes:
    try:
        return sealer.open(path.read_bytes().removeprefix(AUTOMATIC))
    except OSError as error:
        raise Invalid(f"cannot read the backup {path}: {error.strerror}") from None
    except Fatal:
        raise Invalid(
            t"the backup {path} is damaged, or is from another cluster: `pyswarm backup --list` shows others"
        ) from None


# ---------------------------------------------------------------------------------------------- chunks


def chunk_sizes(objects: Iterable[Object]) -> dict[str, int]:
    """Return the sizes of the bundles' stored chunks by key, those of the latest upload first."""
    bundles = sorted((o for o in objects if isinstance(o, StoredBundle)), key=lambda b: -b.reserved_until)
    return {b.chunk_key(chunk.id): chunk.stored for b in bundles for chunk in b.chunks if chunk.stored}


def chunk_path(directory: Path, key: str) -> Path:
    """Return a chunk's file. The key itself can be too long for a file name."""
    return directory / CHUNKS / hashlib.sha256(key.encode()).hexdigest()


def read_chunks(directory: Path, objects: Iterable[Object], sealer: Sealer) -> Iterator[StoredChunk]:
    """Yield the intact chunks of the bundles among `objects`, one at a time."""
    for key in chunk_sizes(objects):
        try:
            data = chunk_path(directory, key).read_bytes()
            intact = bool(sealer.open(data))
        except OSError, Fatal:
            continue
        if intact:
            yield StoredChunk(id=key, data=data)


def chunk_budget(directory: Path) -> float:
    disk = shutil.disk_usage(directory)
    used = sum(path.stat().st_size for path in (directory / CHUNKS).iterdir())
    spare = max(0, disk.free - min(MIN_FREE_SHARE * disk.total, MIN_FREE_BYTES))
    return min(CHUNK_SHARE * disk.total, MAX_CHUNK_BYTES, used + spare)


def rotate_chunks(directory: Path, wanted: Collection[str], spare: float) -> list[str]:
    """Return the wanted chunks that have no file yet. Other chunks stay for the older backups, within `spare` bytes.

    A chunk's modification time is when it was last wanted."""
    paths = {chunk_path(directory, key): key for key in wanted}
    present = {path: path.stat() for path in (directory / CHUNKS).iterdir()}
    oldest = min((file.created_at for file in listed(directory)), default=0.0)
    for path in sorted(present, key=lambda path: -present[path].st_mtime):
        if path in paths:
            path.touch()
        elif present[path].st_mtime < oldest or (spare := spare - present[path].st_size) < 0:
            path.unlink()
    return [key for path, key in paths.items() if path not in present]
