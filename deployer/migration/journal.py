"""Records the migration progress of each group of stacks, so that a later run can continue or reverse it.

Each phase is recorded before its first step runs, and every step is safe to repeat. The recorded phase shows whether
Docker or pyswarm has the up-to-date volume data.
"""

import fcntl
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from deployer.migration.inventory import Engine
from deployer.migration.plan import Group, VolumeCopy
from pyswarm.errors import Conflict, Fatal
from pyswarm.host import durable, presence


class Phase(StrEnum):
    STOPPING = "stopping"
    """The stacks are being stopped in Docker, and the last changes are copied. Docker has the up-to-date data."""
    STARTING = "starting"
    """The stacks are being started in pyswarm. From this phase on, pyswarm has the up-to-date data."""
    MIGRATED = "migrated"
    RETURNING = "returning"
    """The stacks are being stopped in pyswarm, and their data is copied into new Docker volumes (see `Spare`)."""
    SWAPPING = "swapping"
    """The spare volumes are complete, and are being swapped with the original Docker volumes."""
    RESUMING = "resuming"
    """The stacks are being started in Docker, which has the up-to-date data again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Spare:
    """A new Docker volume that holds a complete copy of a pyswarm volume.

    When a migration is reverted (`pyswarm migrate --back`), this copy is swapped with the Docker volume from which the
    data was originally migrated.
    """

    volume: VolumeCopy
    name: str
    inode: int
    """The inode of its data directory, which shows whether the swap has already happened."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The migration plan and the progress of one group of stacks."""

    group: Group
    engines: tuple[Engine, ...]
    """The Docker daemons of all machines, this machine's first."""
    phase: Phase
    images: Mapping[str, str] = field(default_factory=dict[str, str])
    """The image of each service, pinned to the digest that it has in pyswarm."""
    suffix: str = ""
    """Appended to a Docker volume's name to form the name of its `Spare`, such as `.kept-20260102-030405`."""
    spares: tuple[Spare, ...] = ()

    def engine(self, name: str) -> Engine:
        return next(engine for engine in self.engines if engine.name == name)


_FORMAT = TypeAdapter(Record)


class Journal:
    """Stores the progress of `pyswarm migrate` on disk, in one `Record` file for each group of stacks that migrate
    together.

    Only their owner can read the files, because they contain the services' environment variables.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def records(self) -> list[Record]:
        """Return all records. Raises Fatal for a damaged one."""
        found: list[Record] = []
        for path in sorted(self._directory.iterdir()) if presence.exists(self._directory) else ():
            try:
                found += [_FORMAT.validate_json(path.read_bytes())] if path.suffix == ".json" else []
            except ValidationError:
                raise Fatal(
                    f"{path} is damaged: restore it, or move it away to plan this stack again"
                ) from None
        return found

    def write(self, record: Record) -> Record:
        """Store the record durably, and return it."""
        durable.write(self._path(record), _FORMAT.dump_json(record, indent=1))
        return record

    def remove(self, record: Record) -> None:
        durable.remove(self._path(record))

    @contextmanager
    def locked(self) -> Generator[None]:
        """Lock the journal. Raises Conflict if another `pyswarm migrate` holds the lock."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (self._directory / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Conflict(t"another `pyswarm migrate` is running on this machine: wait for it") from None
            yield

    def _path(self, record: Record) -> Path:
        return self._directory / f"{record.group[0].name}.json"
