"""Decides which image a volume follows: that of the newest task of its service that runs on this node. Blocking.

The volume's service is the one that has filled it, unless another one takes over: see `_takes_over` and `_share`."""

import json
import logging
import threading
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.interfaces import Paths
from node_agent.storage import confined
from node_agent.task_storage.image_files.refill import ImageFiles, VolumeWritten
from node_agent.volumes.store import VolumeStore, is_empty
from pyswarm.errors import Invalid
from pyswarm.host import durable, json_records
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, VOLUMES_FOLLOW_IMAGE, workload_of
from pyswarm.objects import Task
from pyswarm.specs import Mount

_log = logging.getLogger(__name__)
_SOURCE = "image-source.json"
"""Beside a volume's data: the `Source` that it follows. Without this file, the volume is data."""
_LAST_IMAGES = "last-images.json"
"""Beside a volume's data: the image that each service last started, and the volume's if that had the same files."""
_PREPARED, _STARTED = "sources.json", "started-sources.json"
"""In a task's run directory: its sources, before and after its start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """The directory of a task's image at which it mounts a volume."""

    volume: str
    image_id: str | None
    """None in the record of a volume whose refill has not finished."""
    lower: str
    target: str
    read_only: bool
    stack: str
    service: str
    service_id: str
    dependencies: tuple[str, ...]
    spec_version: int
    kept_images: tuple[str, ...] = ()
    """In the record of a volume: the other running images, whose files the last refill did not remove."""


def find_source(task: Task, image_id: str, lower: Path, mount: Mount) -> Source | None:
    """Return what the mount's volume could follow, or None outside stacks and if the image has no files there."""
    if not stack_of(task) or not (VOLUMES_FOLLOW_IMAGE.holds(task) or workload_of(task) is ONE_OFF):
        return None
    with suppress(OSError), confined.path_in_root(lower, mount.target, directory=True) as directory:
        if not is_empty(directory):
            return Source(
                volume=mount.source,
                image_id=image_id,
                lower=str(lower),
                target=mount.target,
                read_only=mount.read_only,
                stack=stack_of(task),
                service=task.service_labels.get(ONE_OFF_LABEL, task.service_name),
                service_id=task.service_id,
                dependencies=task.dependencies,
                spec_version=task.spec_version,
            )
    return None


def _takes_over(source: Source, current: Source) -> bool:
    """Return whether another service provides the files, and the current one only serves them, as a web server that
    happened to be prepared first. No sign may speak against it, so a volume never goes back and forth."""
    if source.stack != current.stack or current.service_id in source.dependencies:
        return False
    if source.read_only != current.read_only:
        return current.read_only
    return source.service_id in current.dependencies


def _choose_source(running: Sequence[Source], current: Source) -> Source | None:
    candidates = [source for source in running if _takes_over(source, current)] or [
        source for source in running if source.service == current.service
    ]
    return max(candidates, key=lambda source: source.spec_version, default=None)


def _is_other_version(other: Source, source: Source) -> bool:
    """Return whether `other` is another image of the same app. A service at the same path counts as that app, unless
    it only serves the files."""
    is_sibling = other.target == source.target and not _takes_over(source, other)
    return other.image_id != source.image_id and (other.service == source.service or is_sibling)


class ImageFollower:
    """Fills this node's volumes from images, and refills them when tasks start and end."""

    def __init__(self, paths: Paths, volumes: VolumeStore) -> None:
        self._paths = paths
        self._volumes = volumes
        self._locks = WeakValueDictionary[str, threading.Lock]()
        self._finding_lock = threading.Lock()

    def fill(self, name: str, lower: Path, target: str, source: Source | None) -> None:
        """Fill a volume if it is empty. With a `source`, it follows that from now on."""
        with self._lock(name):
            if not self._volumes.needs_filling(name):
                return
            durable.remove(self._source_file(name))
            self._volumes.fill(name, lower, target)
            if source is not None:
                with suppress(VolumeWritten), confined.path_in_root(lower, target) as directory:
                    self._files(name).record_fill(directory)
                    self._write_source(source)

    def note_mount_points(self, name: str, paths: Sequence[str]) -> None:
        """Record paths in a volume that a container mounts or mounts over. A refill leaves them in place."""
        with self._lock(name):
            self._volumes.note_mount_points(name, paths)

    def prepare(self, task: Task, sources: Sequence[Source]) -> None:
        """Record a task's sources for its start. A one-off command has none, because its release may yet fail."""
        if sources and VOLUMES_FOLLOW_IMAGE.holds(task):
            directory = self._paths.task_run(task.id)
            directory.mkdir(parents=True, exist_ok=True)
            durable.write(directory / _PREPARED, json.dumps([asdict(source) for source in sources]).encode())

    def start(self, task_id: str) -> None:
        """Refill the volumes of a task that is about to start. Raises Invalid."""
        directory = self._paths.task_run(task_id)
        with suppress(FileNotFoundError):
            durable.rename(directory / _PREPARED, directory / _STARTED)
        for source in _read_sources(directory / _STARTED):
            self._adopt(source)
            self._share(source)
            self._follow(source.volume)

    def end(self, task_id: str) -> None:
        """Let an ended task's volumes follow the remaining tasks. After a failed update, no new task may start."""
        started = self._paths.task_run(task_id) / _STARTED
        sources = _read_sources(started)
        started.unlink(missing_ok=True)
        for source in sources:
            try:
                self._follow(source.volume)
            except Invalid as error:
                _log.warning("%s", error)

    def _adopt(self, source: Source) -> None:
        """Let a volume without a record, such as one that was moved here, follow if it has just this image's files."""
        name = source.volume
        with self._lock(name), suppress(VolumeWritten, OSError):
            files = self._files(name)
            if self._source_file(name).exists() and files.has_record():
                return
            with _open_directory(source) as directory:
                if files.resembles(directory):
                    files.record_fill(directory)
                    self._write_source(source)

    def _share(self, source: Source) -> None:
        """Let a service take over if its last image had the volume's files, and this one has others.

        An app and its worker often run one image. Whichever is updated first must start with the new files."""
        name = source.volume
        with self._lock(name), suppress(VolumeWritten, OSError):
            current = json_records.read(self._source_file(name), Source)
            if not (current and current.image_id and source.image_id and current.stack == source.stack):
                return
            file = self._source_file(name).with_name(_LAST_IMAGES)
            last_images = json_records.read(file, dict[str, list[str]]) or {}
            had_files = current.image_id in last_images.get(source.service, ())
            has_files = self._has_files_of(source, current)
            images = sorted({source.image_id, current.image_id} if has_files else {source.image_id})
            if last_images.get(source.service) != images:
                durable.write(file, json.dumps(last_images | {source.service: images}).encode())
            is_other = source.service != current.service
            if is_other and had_files and not has_files and not _takes_over(current, source):
                self._write_source(replace(source, image_id=current.image_id, target=current.target))

    def _has_files_of(self, source: Source, current: Source) -> bool:
        if (source.image_id, source.target) == (current.image_id, current.target):
            return True
        with _open_directory(source) as directory:
            return self._files(source.volume).resembles(directory)

    def _follow(self, name: str) -> None:
        with self._lock(name):
            if (current := json_records.read(self._source_file(name), Source)) is None:
                return
            running = self._list_running(name)
            if (source := _choose_source(running, current)) is None:
                return
            others = {other.image_id or "": other for other in running if _is_other_version(other, source)}
            has_files = (source.image_id, source.target) == (current.image_id, current.target)
            if has_files and others.keys() >= set(current.kept_images):
                return
            try:
                self._refill(replace(source, kept_images=tuple(others)), others.values())
            except BlockingIOError:
                _log.warning("volume %s keeps an earlier image's files while one is open for writing", name)
            except OSError as error:
                problem = f"volume {name}: cannot copy the image's {source.target}: {error.strerror}"
                if not has_files:
                    raise Invalid(problem) from error
                _log.warning("%s", problem)  # leftover files are no reason to fail a task

    def _list_running(self, name: str) -> list[Source]:
        files = sorted((self._paths.run / "tasks").glob(f"*/{_STARTED}"))
        return [source for file in files for source in _read_sources(file) if source.volume == name]

    def _refill(self, source: Source, others: Iterable[Source]) -> None:
        name = source.volume
        if self._volumes.describe(name).options:  # it has become a mount of other storage
            return
        # Only a refill that has changed something counts as unfinished, so a rollback on a full disk needs no copy.
        mark_unfinished = partial(self._write_source, replace(source, image_id=None))
        try:
            with ExitStack() as stack:
                directory = stack.enter_context(_open_directory(source))
                other_versions: list[Path] = []
                for other in others:
                    with suppress(OSError):  # an image that is gone has no pages
                        other_versions.append(stack.enter_context(_open_directory(other)))
                self._files(name).refill(directory, other_versions, mark_unfinished)
        except VolumeWritten as written:
            durable.remove(self._source_file(name))
            _log.info(
                "volume %s no longer follows the image of %s: %s differs", name, source.service, written
            )
        else:
            self._write_source(source)

    def _lock(self, name: str) -> threading.Lock:
        with self._finding_lock:
            return self._locks.setdefault(name, threading.Lock())

    def _files(self, name: str) -> ImageFiles:
        return ImageFiles(self._volumes.data(name), self._volumes.list_mount_points(name))

    def _source_file(self, name: str) -> Path:
        return self._volumes.data(name).with_name(_SOURCE)

    def _write_source(self, source: Source) -> None:
        durable.write(self._source_file(source.volume), json.dumps(asdict(source)).encode())


def _open_directory(source: Source) -> AbstractContextManager[Path]:
    return confined.path_in_root(source.lower, source.target, directory=True)


def _read_sources(file: Path) -> Sequence[Source]:
    return json_records.read(file, list[Source]) or []
