"""This node's named volumes and anonymous volumes, stored in `volumes/<name>/_data` with their metadata next to it.

This is Docker's `local` volume driver. With `driver_opts`, a volume is mounted from an external source, such as an NFS
or CIFS (SMB) share.

All calls block; `Storage` runs the slow ones in a thread."""

import json
import os
import re
import socket
import stat
import subprocess
import threading
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path

from node_agent.storage import confined, mounts
from node_agent.storage.tree_copy import copy_tree
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Fatal, Invalid, NoSuchObject, NotFound
from pyswarm.host import durable, json_records, presence
from pyswarm.objects.anonymous_volumes import ANONYMOUS, OWNER_SERVICE_LABEL
from pyswarm.rules.secrets.values import hide_url
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import NO_SIZE, Driver, VolumeSpec

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}\Z")
_FIND_WILDCARD = re.compile(r"[*?[\\]")
_RECORD = "volume.json"
_MARKER = "filling"
"""Marker file that exists while the image's content is copied in. If it is found later, the copy is repeated."""
_ORIGIN = "origin"
"""The name of a file that records the task for which an anonymous volume was created, and the path at which the volume
is mounted. The file's mtime is the time when the volume was ready for its container.
"""
_MOUNT_POINTS = "mount-points.json"
"""The name of a file that lists the paths in a volume that containers mount, or mount over."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalVolume:
    """One volume on this node."""

    name: str
    options: Mapping[str, str] = field(default_factory=dict[str, str])
    """`type`, `device` and `o`, for volumes that are mounted from an external source."""
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    created: float = 0.0
    anonymous: bool = False
    """Whether the volume was created for one task and is removed with it."""
    task_id: str = ""
    """The task that an anonymous volume belongs to."""
    stack: str = ""
    """That task's stack."""
    kept_at: float = 0.0
    """When it became a restore point, if that was after its creation."""
    was_anonymous: bool = False
    node_path: str = ""
    """The bound path that it stands for. See `node_agent.volumes.directories`."""
    real_path: str = ""
    """The same without symbolic links."""

    @property
    def is_anonymous(self) -> bool:
        """Return whether pyswarm has named it, even if it outlives its task."""
        return self.anonymous or ANONYMOUS in self.labels

    @property
    def is_kept(self) -> bool:
        """Return whether it is a restore point. One that has yet to get its new name is not."""
        return self.labels.get(KEPT_OF, self.name) != self.name


def check_name(name: str) -> str:
    """Return `name` if it is a valid volume name, and raise Invalid otherwise. The name is used as a directory name, so
    it must not contain slashes."""
    if not _NAME.match(name):
        raise Invalid(
            f"volume name {name!r} is invalid: only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed; "
            "for a directory of the node use an absolute path"
        )
    return name


class DamagedRecord(Fatal):
    """A volume's metadata file cannot be parsed."""


class VolumeStore:
    """All volumes below one directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._creating = threading.Lock()

    def data(self, name: str) -> Path:
        """Return the directory with the volume's content."""
        return self._root / check_name(name) / "_data"

    def get(self, name: str) -> LocalVolume:
        """Return a volume. Raises NotFound if none has this name."""
        path = self._root / check_name(name) / _RECORD
        try:
            return replace(json_records.parse(path.read_bytes(), LocalVolume), name=name)
        except FileNotFoundError:
            raise NoSuchObject("volume", name) from None
        except ValueError as error:
            raise DamagedRecord(
                f"volume {name}: its record {path} is damaged ({error}). This does not affect its data: start a "
                "service that mounts the volume, with the same driver options as before, to rebuild the record"
            ) from error

    def describe(self, name: str) -> LocalVolume:
        """Return a volume, with nothing but its name if its record is damaged. Raises NotFound."""
        try:
            return self.get(name)
        except DamagedRecord:
            return LocalVolume(name=name)

    def is_damaged(self, name: str) -> bool:
        """Return whether a volume's record is damaged. Raises NotFound."""
        try:
            self.get(name)
        except DamagedRecord:
            return True
        return False

    def list(self) -> Sequence[LocalVolume]:
        """Return all volumes, sorted by name."""
        with suppress(FileNotFoundError):
            names = sorted(
                entry.name for entry in os.scandir(self._root) if entry.is_dir() and _NAME.match(entry.name)
            )
            return [self.describe(name) for name in names if presence.exists(self._root / name / _RECORD)]
        return []

    def create(self, volume: LocalVolume, *, change: bool = False) -> LocalVolume:
        """Create a volume, or return the existing one with that name.

        With `change`, an existing volume's driver options are replaced with those of `volume`. Containers that are
        already running keep the mount that was made with the old options.

        A missing or damaged record is rebuilt from `volume`, and the data is kept. Raises DamagedRecord if that would
        turn a mounted external volume into a local one.
        """
        with self._creating:
            try:
                known = self.get(volume.name)
            except NotFound:
                self._add(volume)
                return volume
            except DamagedRecord:
                if not volume.options and _is_mounted(self.data(volume.name)):
                    raise
                self._add(volume)
                return self.get(volume.name)
            if change and ANONYMOUS in known.labels and OWNER_SERVICE_LABEL in volume.labels:
                # A stack has inherited it from a Compose project.
                known = replace(known, labels=volume.labels)
                self._write(known)
            return self._changed(known, volume.options) if change else known

    def put(self, volume: LocalVolume) -> None:
        """Create a volume, or replace its record."""
        if self.create(volume) != volume:
            self._write(volume)

    def _add(self, volume: LocalVolume) -> None:
        _check_options(volume)
        data = self.data(volume.name)
        data.mkdir(parents=True, exist_ok=True)
        try:
            durable.sync(self._root)
            self._write(volume)
        except OSError:
            with suppress(OSError):  # only an empty volume is removed
                data.rmdir()
                data.parent.rmdir()
            raise

    def _changed(self, known: LocalVolume, options: Mapping[str, str]) -> LocalVolume:
        if known.options == options:
            return known
        changed = replace(known, options=options)
        _check_options(changed)
        self.detach(known.name)
        self._write(changed)
        return changed

    def _write(self, volume: LocalVolume) -> None:
        record = self._root / check_name(volume.name) / _RECORD
        durable.write(record, json.dumps(asdict(volume)).encode())

    def attach(self, volume: LocalVolume) -> Path:
        """Return the directory with the volume's content, mounting it first if it has an external source."""
        if volume.real_path and Path(volume.real_path).is_dir():
            return Path(volume.real_path)
        data = self.data(volume.name)
        is_external = volume.options.get("device") or volume.options.get("type")
        if _is_stale_bind(volume, data):
            self.detach(volume.name)
        if is_external and not _is_mounted(data):
            _mount_device(volume, data)
        return data

    def detach(self, name: str) -> None:
        """Unmount a volume with an external source. Called when no task uses it any more."""
        data = self.data(name)
        if _is_mounted(data):
            with suppress(OSError):
                mounts.unmount(data)

    def needs_filling(self, name: str) -> bool:
        """Return whether the volume still has to be populated with files from the container's image. That is the case
        if it is empty, or if an earlier copy was interrupted."""
        home = self._root / name
        # The marker is checked last, because another thread may start the copy between the two checks.
        return is_empty(home / "_data") or presence.exists(home / _MARKER)

    def fill(self, name: str, lower: Path, target: str) -> None:
        """Populate a volume with the files that the image has at the mount path `target`. `lower` is the image's root
        directory. Owners, modes, times and extended attributes are preserved.

        An interrupted copy starts over next time. If the image has no such directory, the volume stays empty.
        Another container may already mount the volume; a name that it creates first is left to it.
        """
        home = self._root / name
        data, marker = home / "_data", home / _MARKER
        if marker.exists():
            empty_directory(data)
        try:
            with confined.path_in_root(lower, target, directory=True) as source:
                durable.write(marker, b"")
                copy_durably(source, data)
                durable.remove(marker)  # if it came back, the next start would empty the volume
                with suppress(FileNotFoundError):
                    os.utime(home / _ORIGIN)
        except FileNotFoundError, NotADirectoryError:
            durable.remove(marker)

    def fill_subpath(self, name: str, subpath: str, lower: Path, target: str) -> None:
        """Populate a directory of a volume like `fill`, if it exists and is empty.

        An interrupted copy does not start over, because that would delete files from a volume that is in use."""
        with (
            suppress(FileNotFoundError, NotADirectoryError),
            confined.path_in_root(self.data(name), subpath, directory=True) as directory,
            confined.path_in_root(lower, target, directory=True) as source,
        ):
            if is_empty(directory):
                copy_durably(source, directory)

    def note_origin(self, name: str, origin: str) -> None:
        """Record which task mounts a new anonymous volume, and where, for example `web.1:/data`. Users know its restore
        point by this text."""
        path = self._root / name / _ORIGIN
        if not path.exists():
            durable.write(path, origin.encode())

    def origin(self, name: str) -> str:
        """Return which task mounted an anonymous volume, and where, for example `web.1:/data`. Returns "" if that was
        not recorded."""
        try:
            return (self._root / name / _ORIGIN).read_text()
        except OSError, ValueError:
            return ""

    def note_mount_points(self, name: str, paths: Sequence[str]) -> None:
        """Add relative paths in a volume that a container mounts, or mounts over."""
        known = self.list_mount_points(name)
        if not known.issuperset(paths):
            durable.write(self._root / name / _MOUNT_POINTS, json.dumps(sorted(known.union(paths))).encode())

    def list_mount_points(self, name: str) -> set[str]:
        """Return the paths from `note_mount_points`, and the directories that lead to them."""
        paths = map(Path, json_records.read(self._root / name / _MOUNT_POINTS, tuple[str, ...]) or ())
        return {str(step) for path in paths for step in (path, *path.parents)}

    def _changed_by_mounting(self, name: str) -> list[Path]:
        """Return an anonymous volume's mount points, and the directories that lead to them."""
        if not self.get(name).anonymous:  # a volume that was kept may have other mounts by now
            return []
        return sorted(self.data(name) / path for path in self.list_mount_points(name))

    def holds_data(self, name: str) -> bool:
        """Return whether the volume has data on this node's disk. An anonymous volume that holds only mount points and
        the unchanged files copied from the image has none.
        """
        home = self._root / name
        if self.get(name).options or not presence.is_directory(home / "_data") or self.needs_filling(name):
            return False
        changed = ["find", str(home / "_data"), "-cnewer", str(home / _ORIGIN)]
        for path in self._changed_by_mounting(name):
            changed += ["!", "-path", _FIND_WILDCARD.sub(r"\\\g<0>", str(path))]
        changed += ["-print", "-quit"]
        found = subprocess.run(changed, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        # If the origin file is missing or `find` fails for another reason, assume that the volume has data.
        return bool(found.stdout or found.returncode)

    def keep_if_written(self, name: str, *, shared: bool = False) -> bool:
        """Turn an anonymous volume that holds data or is `shared` into a named one, which outlives its task. Returns
        whether it is a named one now. Raises NotFound."""
        volume = self.describe(name)
        if not volume.anonymous:
            return True
        if written := shared or self.holds_data(name):
            self._write(replace(volume, anonymous=False, task_id=""))
        return written

    def is_newer_than_record(self, name: str, mark: str) -> bool:
        """Return whether a file beside the volume's data was written after the volume got its record."""
        with suppress(FileNotFoundError):
            return (self._root / name / mark).stat().st_mtime > (self._root / name / _RECORD).stat().st_mtime
        return False

    def rename(self, name: str, renamed: LocalVolume, *, keeping: Iterable[str]) -> None:
        """Give a volume's data another name and record. Of the files beside the data, only those in `keeping` stay."""
        home, new_home = self._root / check_name(name), self._root / check_name(renamed.name)
        self._write(replace(renamed, name=name))
        durable.rename(home, new_home)
        for part in new_home.iterdir():
            if part.name not in ("_data", _RECORD, *keeping):
                remove_tree(part)

    def remove(self, name: str) -> None:
        """Delete a volume for good, even an unfinished one without a record. Raises NotFound."""
        if not presence.exists(self._root / check_name(name)):
            raise NoSuchObject("volume", name)
        self.detach(name)
        home = self._root / name
        if _is_mounted(home / "_data"):
            raise Conflict(f"volume {name} is still mounted at {home / '_data'}")
        gone = self._root / f".{name}.removed"
        remove_tree(gone)  # left by an interrupted removal
        durable.rename(home, gone)  # Atomic, because a new volume of this name may already be arriving.
        _delete("rm", "-rf", "--", str(gone))

    def size(self, name: str) -> int:
        """Return the size of a volume in bytes."""
        return tree_size(self.data(name))


def tree_size(root: Path) -> int:
    """Return the total size of the regular files, counting hard links once; 0 if the directory does not exist."""
    linked: set[tuple[int, int]] = set()
    total = 0
    for _, status in confined.walk(root):
        if stat.S_ISREG(status.st_mode) and (status.st_dev, status.st_ino) not in linked:
            total += status.st_size
            if status.st_nlink > 1:
                linked.add((status.st_dev, status.st_ino))
    return total


def from_spec(spec: VolumeSpec, created: float) -> LocalVolume:
    """Convert a cluster volume's spec to a local volume. Raises Invalid for a driver other than local."""
    if spec.driver.name not in ("", "local"):
        raise Invalid(
            f"volume {spec.name}: driver {spec.driver.name!r} is not available on this node: use the local "
            "driver"
        )
    return LocalVolume(
        name=check_name(spec.name),
        options=dict(spec.driver.options),
        labels=dict(spec.labels),
        created=created,
    )


def _check_options(volume: LocalVolume) -> None:
    if "size" in volume.options:
        raise Invalid(f"volume {volume.name}: {NO_SIZE}")
    for key in volume.options:
        if key not in ("type", "device", "o"):
            raise Invalid(
                f"volume {volume.name}: unknown option {key!r}: the local driver accepts `type`, `device` and `o`"
            )
    if volume.options.get("o") and not volume.options.get("device"):
        raise Invalid(f"volume {volume.name}: the driver option `o` also requires the option `device`")


def _is_mounted(data: Path) -> bool:
    return presence.exists(data) and str(data) in mounts.mount_points()


def _is_stale_bind(volume: LocalVolume, data: Path) -> bool:
    """Return whether an `o: bind` volume shows another directory than its device, as after a disk was mounted there."""
    device = bound_device(Driver(options=volume.options))
    return bool(device) and _is_mounted(data) and Path(device).exists() and not data.samefile(device)


def _mount_device(volume: LocalVolume, data: Path) -> None:
    device, fstype = volume.options.get("device", ""), volume.options.get("type", "")
    flags, fs_options = mounts.split_options(volume.options.get("o", ""))
    if fstype in _BY_ADDRESS:
        fs_options = _with_address(volume.name, device, fs_options)
    if fstype == "tmpfs":
        flags |= mounts.MS_NOSUID | mounts.MS_NODEV
    try:
        if flags & mounts.MS_BIND:
            mounts.mount(device, data, "", flags & (mounts.MS_BIND | mounts.MS_REC))
            if flags & mounts.MS_RDONLY:
                mounts.mount("", data, "", mounts.MS_REMOUNT | mounts.MS_BIND | mounts.MS_RDONLY)
        else:
            mounts.mount(device or fstype, data, fstype, flags, fs_options)
    except OSError as error:
        raise Invalid(  # without the options, which may hold a password
            f"volume {volume.name}: cannot mount {hide_url(device or fstype)} (type {fstype or 'none'}): "
            f"{error.strerror}"
        ) from error


_BY_ADDRESS = ("nfs", "nfs4", "cifs", "smb3")
"""File system types that need the server's IP address, because the kernel does not resolve host names."""
_SERVER = re.compile(r"//([^/@]*@)?(?P<cifs>[^/]+)/|(?P<nfs>\[[^]]+\]|[^/:]+):/")


def _with_address(name: str, device: str, options: str) -> str:
    """Return the mount options of an NFS or CIFS share, with `addr` set to the server's IP address. The server's host
    name is taken from the `addr` or `ip` option, or else from `device`."""
    entries = [entry for entry in options.split(",") if entry]
    given = next((entry for entry in entries if entry.startswith(("addr=", "ip="))), "")
    server = _SERVER.match(device.replace("\\", "/"))
    host = given.partition("=")[2] or ((server["cifs"] or server["nfs"]).strip("[]") if server else "")
    if not host:
        return options
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise Invalid(f"volume {name}: cannot find the address of {host}: {error}") from error
    address = f"addr={found[0][4][0]}"
    return ",".join(
        [address if entry == given else entry for entry in entries] if given else [*entries, address]
    )


# ----------------------------------------------------------------------------------------- deleting


def copy_durably(source: Path, target: Path) -> None:
    """Copy a tree into a directory, and sync the copy."""
    copy_tree(source, target)
    durable.sync_each(partial(confined.sync, target), (name for name, _ in confined.walk(target)))
    durable.sync(target)


def is_empty(path: Path) -> bool:
    """Return whether a directory is empty."""
    with os.scandir(path) as entries:
        return next(entries, None) is None


def empty_directory(path: Path) -> None:
    """Remove everything in a directory, but not the directory itself."""
    _delete("find", str(path), "-mindepth", "1", "-delete")


def remove_tree(path: Path) -> None:
    """Remove a file or directory tree if it exists, ignoring errors."""
    with suppress(Fatal):
        _delete("rm", "-rf", "--", str(path))


def _delete(*command: str) -> None:
    """Run an external command that deletes files. Deleting millions of files from Python instead would use a lot of
    memory and stall the agent."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise Fatal(done.stderr.decode(errors="replace").strip().rpartition("\n")[2])
