"""Records the progress of each group's migration, so that another run can continue or reverse it.

A phase is written before its first step, and every step can be repeated. The phase says whether Docker or
pyswarm has the current data."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from cli.migration.inventory import Engine
from cli.migration.plan import Group, VolumeCopy
from pyswarm.errors import Conflict, Fatal


class Phase(StrEnum):
    STOPPING = "stopping"
    """Docker is being stopped, and the last changes are copied. Docker's data is current."""
    STARTING = "starting"
    """pyswarm is being started. From here on, its data is current."""
    MIGRATED = "migrated"
    RETURNING = "returning"
    """pyswarm is being stopped, and its data is copied into spare Docker volumes."""
    SWAPPING = "swapping"
    """The spare volumes are complete, and are being exchanged with Docker's own."""
    RESUMING = "resuming"
    """Docker is being started. Its data is current again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Spare:
    """A new Docker volume with a complete copy of a pyswarm volume. `--back` swaps it with the original."""

    volume: VolumeCopy
    name: str
    inode: int
    """The inode of its data directory, which shows whether the swap has already happened."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The plan and the progress of one group."""

    group: Group
    engines: tuple[Engine, ...]
    """The Docker daemons of all machines, this machine's first."""
    phase: Phase
    images: Mapping[str, str] = field(default_factory=dict[str, str])
    """The image of each service, pinned to the digest that it has in pyswarm."""
    suffix: str = ""
    """Appended to a Docker volume's name to name its spare."""
    spares: tuple[Spare, ...] = ()

    def engine(self, name: str) -> Engine:
        return next(engine for engine in self.engines if engine.name == name)


_FORMAT = TypeAdapter(Record)


class Journal:
    """One file per group. Only its owner can read it, because it has the services' environment variables."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def records(self) -> list[Record]:
        """Return all records. Raises Fatal for a damaged one."""
        found: list[Record] = []
        for path in sorted(self._directory.iterdir()) if self._directory.exists() else ():
            try:
                found += [_FORMAT.validate_json(path.read_bytes())] if path.suffix == ".json" else []
            except ValidationError:
                raise Fatal(
                    f"{path} is damaged: restore it, or move it away to plan this stack again"
                ) from None
        return found

    def write(self, record: Record) -> Record:
        """Store the record durably, and return it."""
        temporary = self._path(record).with_suffix(".new")
        with open(temporary, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(_FORMAT.dump_json(record, indent=1))
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._path(record))
        self._sync()
        return record

    def remove(self, record: Record) -> None:
        self._path(record).unlink()
        self._sync()

    @contextmanager
    def locked(self) -> Generator[None]:
        """Lock the journal. Raises Conflict if another `pyswarm migrate` holds the lock."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (self._directory / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Conflict("another `pyswarm migrate` is running on this machine: wait for it") from None
            yield

    def _path(self, record: Record) -> Path:
        return self._directory / f"{record.group[0].name}.json"

    def _sync(self) -> None:
        directory = os.open(self._directory, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
