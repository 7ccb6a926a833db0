"""Stores which file system held each path that a task has mounted, in `disks/` of the agent's state directory.

Nothing is written to the paths themselves. All calls block, for as long as a mount hangs."""

import hashlib
import json
import logging
import os
import threading
from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path

from node_agent.task_storage.disks.inspection import inspect_path, mount_points_of
from node_agent.task_storage.disks.rules import PathRecord, PathState
from pyswarm.host import durable, json_records, presence

_log = logging.getLogger(__name__)

Change = Callable[[PathState, PathRecord], PathRecord]


class PathRecords:
    """Volumes share the record of their parent directory, unless one is linked or mounted from a disk of its own."""

    def __init__(self, state: Path, fstab: Path) -> None:
        self._state, self._fstab = state, fstab
        self._directory, self._volumes = state / "disks", state / "volumes"
        self._writing = threading.Lock()

    def volume_at(self, path: Path) -> str | None:
        """Return the name of the volume whose own data directory this is."""
        return path.parent.name if path.parent.parent == self._volumes else None

    def examine(self, path: Path, change: Change | None) -> tuple[PathState, PathRecord]:
        """Return the path's state and its record, after applying `change` to the record."""
        state, file = inspect_path(path, self._fstab), self._file_of(path)
        if self.volume_at(path) is not None:
            state, file = self._as_volume(path, state)
        record = _read(file)
        if change is None or change(state, record) == record:
            return state, record
        with self._writing:
            record = change(state, _read(file))
            self._write(path, file, record)
        return state, record

    def _as_volume(self, path: Path, state: PathState) -> tuple[PathState, Path]:
        own_file, mount_point = self._file_of(path), state.file_system.mount_point
        if presence.exists(own_file) and not os.path.lexists(path.parent):
            own_file.unlink(missing_ok=True)  # the volume has been removed
        of_state, of_volumes = mount_points_of(self._state, self._volumes)
        if mount_point == of_state:
            state = replace(state, is_tracked=False)
        has_own_disk = presence.exists(own_file) or mount_point != of_volumes
        return state, own_file if has_own_disk else self._file_of(self._volumes)

    def _file_of(self, path: Path) -> Path:
        return self._directory / f"{hashlib.sha256(os.fsencode(path)).hexdigest()[:32]}.json"

    def _write(self, path: Path, file: Path, record: PathRecord) -> None:
        try:
            if record == PathRecord():
                durable.remove(file)
            else:
                durable.make_directory(self._directory)
                durable.write(file, json.dumps(asdict(record)).encode())
        except OSError as error:  # a full state disk must not stop a task whose data is elsewhere
            _log.warning("cannot record which disk holds %s: %s", path, error)


def _read(file: Path) -> PathRecord:
    return json_records.read(file, PathRecord) or PathRecord()
