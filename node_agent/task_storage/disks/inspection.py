"""Finds the file system that holds a path, and whether the path has content. Blocks for as long as a mount hangs."""

import fcntl
import os
import stat
import uuid
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.storage import mounts
from node_agent.storage.mounts import MountEntry, MountTable
from node_agent.task_storage.disks.fstab import FstabEntry, read_fstab
from node_agent.task_storage.disks.rules import FileSystem, PathState
from node_agent.task_storage.inspection import holds_files, inspect
from pyswarm.errors import Invalid
from pyswarm.host.descriptors import closing_fd
from pyswarm.rules.data.engines import is_server

FSTAB = Path("/etc/fstab")
_BY_UUID = Path("/dev/disk/by-uuid")
_FS_IOC_GETFSUUID = 0x80111500
"""Since Linux 6.9. It fills in a length byte and up to 16 bytes."""
_NAMED_BY_SOURCE = ("nfs", "nfs4", "cifs", "smb3", "zfs", "virtiofs")
_WITHOUT_LASTING_FILES = ("tmpfs", "ramfs", "autofs")
_UNSHARED = ("ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "overlay")


def inspect_path(path: Path, fstab: Path) -> PathState:
    """Return the state of an absolute path, which need not exist. Links are followed, as a bind mount follows them."""
    real_path = _resolve(path)
    with suppress(OSError):  # opening a directory triggers its automount, which then shows in the table
        os.close(os.open(real_path, os.O_RDONLY | os.O_DIRECTORY))
    table = MountTable(mounts.entries())
    mount = _mount_of(real_path, table)
    unmounted = _find_unmounted(real_path, _resolve_entries(read_fstab(fstab), table), table)
    return PathState(
        file_system=FileSystem(mount_point=mount.point, type=mount.type, name=_name_of(mount)),
        has_content=_has_content(real_path, table),
        has_database=_has_database(real_path, table),
        is_directory=_is_directory(real_path),
        unmounted_entry=unmounted and str(unmounted),
        is_tracked=mount.type not in _WITHOUT_LASTING_FILES,
    )


def mount_points_of(*paths: Path) -> list[str]:
    """Return the mount point that holds each path."""
    table = MountTable(mounts.entries())
    return [_mount_of(_resolve(path), table).point for path in paths]


def is_on_own_disk(path: Path) -> bool:
    """Return whether the path's file system is one that a single machine mounts, unlike NFS or Ceph."""
    return _mount_of(_resolve(path), MountTable(mounts.entries())).type in _UNSHARED


def _resolve(path: Path) -> Path:
    return Path(os.path.realpath(path))


def _mount_of(real_path: Path, table: MountTable) -> MountEntry:
    # In a chroot, the table may lack the root.
    return table.holding(real_path) or MountEntry(device="", root="/", point="/", type="", read_only=False)


def _resolve_entries(entries: Sequence[FstabEntry], table: MountTable) -> list[FstabEntry]:
    """Follow the links in the entries' mount points. Those in the table have none, and might hang if asked."""
    return [
        entry if table.has(entry.mount_point) else FstabEntry(_resolve(entry.mount_point), entry.bind_source)
        for entry in entries
    ]


def _find_unmounted(real_path: Path, entries: Sequence[FstabEntry], table: MountTable) -> Path | None:
    """Return the mount point of the entry that should hold the path, unless it does."""
    above = (entry for entry in entries if real_path.is_relative_to(entry.mount_point))
    entry = max(above, key=lambda entry: len(entry.mount_point.parts), default=None)
    mount = _mount_of(real_path, table)
    if entry is None or entry.mount_point in Path(mount.point).parents:
        return None  # a deeper mount holds the path, whatever is above it
    if entry.mount_point != Path(mount.point) or mount.type == "autofs":
        return entry.mount_point
    if entry.bind_source is None:
        return None
    # A bind that was mounted before its source's disk shows the directory beneath that disk, also afterwards.
    source = _resolve(entry.bind_source)
    if unmounted := _find_unmounted(source, [other for other in entries if other != entry], table):
        return unmounted
    return entry.mount_point if _mount_of(source, table).device != mount.device else None


def _name_of(mount: MountEntry) -> str | None:
    if mount.type in _NAMED_BY_SOURCE:
        return mount.source
    if not mount.source.startswith("/dev/"):
        return None  # the UUID of an overlay or tmpfs may be new at each mount
    return _ask_for_uuid(mount) or _look_up_uuid(mount)


def _ask_for_uuid(mount: MountEntry) -> str | None:
    with suppress(OSError), closing_fd(os.open(mount.point, os.O_RDONLY | os.O_DIRECTORY)) as directory:
        answer = fcntl.ioctl(directory, _FS_IOC_GETFSUUID, bytes(17))
        if answer[0] == 16 and any(answer[1:]):
            return str(uuid.UUID(bytes=answer[1:]))
    return None


def _look_up_uuid(mount: MountEntry) -> str | None:
    """Return the UUID that udev has found on the mount's device."""
    device = _resolve(Path(mount.source))
    with suppress(OSError):
        return next((link.name for link in _BY_UUID.iterdir() if _resolve(link) == device), None)
    return None


def _has_content(real_path: Path, table: MountTable) -> bool:
    try:
        status = real_path.lstat()
        if not stat.S_ISDIR(status.st_mode):
            return status.st_size > 0 or not stat.S_ISREG(status.st_mode)
        # Another mount is not entered, since it may hang.
        return bool(table.below(real_path)) or holds_files(real_path)
    except OSError as error:
        return isinstance(error, PermissionError)  # even for root, on NFS with root_squash


def _has_database(real_path: Path, table: MountTable) -> bool:
    with suppress(OSError, Invalid):
        return not table.below(real_path) and is_server(inspect(real_path).database)
    return False


def _is_directory(real_path: Path) -> bool:
    with suppress(OSError):
        return real_path.is_dir()
    return False
