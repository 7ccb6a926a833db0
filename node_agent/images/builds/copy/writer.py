"""Creates the files of one step, with the owner and mode that its flags ask for."""

import errno
import os
import posixpath
import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from threading import Event
from typing import NamedTuple

from node_agent.images.builds.copy.paths import file_type
from node_agent.images.builds.plan.modes import apply_mode
from pyswarm.errors import Unavailable


class Owner(NamedTuple):
    uid: int
    gid: int


ROOT = Owner(0, 0)


class Metadata(NamedTuple):
    mode: int
    """The file's type and permissions."""
    owner: Owner
    mtime_ns: int
    attributes: Mapping[str, bytes]


def is_kept_attribute(name: str) -> bool:
    """Return whether an extended attribute belongs in an image, unlike those of overlayfs and security modules."""
    return name == "security.capability" or (
        name.startswith("user.") and not name.startswith("user.overlay.")
    )


@dataclass(frozen=True, slots=True)
class Writer:
    """Every path must have no link before its last part. That part is never followed."""

    chown: Owner | None = None
    chmod: int | str | None = None
    stop: Event | None = None
    """Set by another thread to end the step early."""

    def check_stop(self) -> None:
        if self.stop is not None and self.stop.is_set():
            raise Unavailable("the build was cancelled")

    def make_directories(self, path: str, *, inherit_setgid: bool = True) -> None:
        """Create a directory that has no source, and its missing parents."""
        missing: list[str] = []
        while (kind := file_type(path)) is None:
            missing.append(path)
            path = posixpath.dirname(path)
        if kind != stat.S_IFDIR:
            raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
        # In Docker, an octal --chmod applies to these directories too, but under the daemon's umask of 022.
        permissions = self.chmod & 0o755 if isinstance(self.chmod, int) else 0o755
        inherited = os.lstat(path).st_mode & stat.S_ISGID if inherit_setgid else 0
        for directory in reversed(missing):
            os.mkdir(directory)
            if self.chown is not None:
                os.chown(directory, *self.chown)
            os.chmod(directory, permissions | inherited)

    def write_file(self, path: str, chunks: Iterable[bytes], metadata: Metadata) -> None:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            for chunk in chunks:
                self.check_stop()
                written = 0
                while written < len(chunk):
                    written += os.write(descriptor, chunk[written:])
            self.set_metadata(descriptor, metadata)
        finally:
            os.close(descriptor)

    def make_symlink(self, path: str, target: str, metadata: Metadata) -> None:
        os.symlink(target, path)
        os.lchown(path, *(self.chown or metadata.owner))
        set_time(path, metadata.mtime_ns)

    def make_node(self, path: str, device: int, metadata: Metadata) -> None:
        """Create a named pipe or a device. A sandbox may not create devices, and leaves them out."""
        try:
            os.mknod(path, metadata.mode, device)
        except PermissionError:
            return
        self.set_metadata(path, metadata)

    def set_metadata(self, file: str | int, metadata: Metadata) -> None:
        """Set the metadata of a file that is known not to be a link."""
        os.chown(file, *(self.chown or metadata.owner))  # first, since it clears set-user-ID and capabilities
        os.chmod(file, self._permissions(metadata.mode))
        for name, value in metadata.attributes.items():
            try:
                os.setxattr(file, name, value)
            except OSError as error:
                if error.errno not in (errno.ENOTSUP, errno.EPERM):
                    raise
        os.utime(file, ns=(metadata.mtime_ns, metadata.mtime_ns))

    def _permissions(self, mode: int) -> int:
        if isinstance(self.chmod, str):
            return apply_mode(self.chmod, mode)
        return stat.S_IMODE(mode) if self.chmod is None else self.chmod


def set_time(path: str, mtime_ns: int) -> None:
    os.utime(path, ns=(mtime_ns, mtime_ns), follow_symlinks=False)
