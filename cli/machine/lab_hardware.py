"""A lab machine's simulated hardware: a small disk that can lose power, and a memory limit."""

import fcntl
import os
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from pyswarm.errors import Fatal
from pyswarm.host.descriptors import closing_fd

CGROUPS = Path("/sys/fs/cgroup")
# From the kernel's include/uapi/linux/ext4.h.
_EXT4_IOC_SHUTDOWN = 0x8004587D
_EXT4_GOING_FLAGS_NOLOGFLUSH = 2


@dataclass(frozen=True, slots=True)
class Disk:
    """An ext4 file system in the file `image`. The kernel frees its loop device when it is unmounted."""

    image: Path
    mount_point: Path

    def create(self, size: int) -> None:
        """Create an empty disk of `size` bytes, and mount it."""
        self.image.touch(mode=0o600)
        os.truncate(self.image, size)
        call("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=0", str(self.image))
        self.mount()
        (self.mount_point / "lost+found").rmdir()
        call("sync", "--file-system", str(self.mount_point))

    def mount(self) -> None:
        self.mount_point.mkdir(mode=0o700, exist_ok=True)
        call("mount", "-o", "loop,errors=remount-ro", str(self.image), str(self.mount_point))

    def unmount(self) -> None:
        """Unmount the disk, so that the next `mount` sees only what is in the image."""
        unmount_below(self.mount_point)
        self.mount_point.rmdir()  # also detaches the mount's copies in other mount namespaces
        if call("losetup", "--associated", str(self.image)):
            # An open file keeps the old file system alive, and `mount` would attach that one again.
            copy = self.image.with_suffix(".copy")
            call("cp", "--sparse=always", str(self.image), str(copy))
            copy.replace(self.image)

    def cut_power(self) -> None:
        """Stop the file system without writing its cached data or its journal.

        Raises Fatal if any other file system is at the mount point. The check and the shutdown use one descriptor, so
        not even a concurrent unmount can direct the shutdown at the host's file system.
        """
        with closing_fd(os.open(self.mount_point, os.O_RDONLY | os.O_DIRECTORY)) as descriptor:
            if not self._backs(os.fstat(descriptor).st_dev):
                raise Fatal(
                    f"cannot cut the power: {self.image} is not mounted at {self.mount_point}: create the lab again"
                )
            fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, struct.pack("I", _EXT4_GOING_FLAGS_NOLOGFLUSH))

    def _backs(self, device: int) -> bool:
        """Return whether `device` is a loop device for this disk's image."""
        backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
        try:
            return self.image.samefile(backing_file.read_text().removesuffix("\n"))
        except FileNotFoundError:
            return False


@dataclass(frozen=True, slots=True)
class Memory:
    """A limit of `size` bytes, without swap, on the top-level cgroup `name`."""

    name: str
    size: int

    @property
    def directory(self) -> Path:
        return (CGROUPS if _has_cgroup_v2() else CGROUPS / "memory") / self.name

    @property
    def _leaf(self) -> Path:
        """The cgroup for processes outside containers. In v2, a cgroup with children cannot hold processes."""
        return self.directory / "daemons"

    def create(self) -> None:
        try:
            self._leaf.mkdir(parents=True, exist_ok=True)
            if _has_cgroup_v2():
                for parent in (CGROUPS, self.directory):
                    (parent / "cgroup.subtree_control").write_text("+memory")
                limit_file, swap_file, swap_limit = "memory.max", "memory.swap.max", 0
            else:
                limit_file, swap_file, swap_limit = (
                    "memory.limit_in_bytes",
                    "memory.memsw.limit_in_bytes",
                    self.size,
                )
            (self.directory / limit_file).write_text(str(self.size))
            if (self.directory / swap_file).exists():
                (self.directory / swap_file).write_text(str(swap_limit))
        except OSError as error:
            raise Fatal(
                f"cannot limit the memory of {self.directory}: {error.strerror}: "
                "enable the memory cgroup controller, or leave out --memory"
            ) from error

    def command_prefix(self) -> list[str]:
        """Return the arguments to put in front of a command so that it counts towards the limit."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self._leaf / "cgroup.procs")]


def _has_cgroup_v2() -> bool:
    return (CGROUPS / "cgroup.controllers").exists()


def call(*command: str) -> str:
    """Run a program and return its output. Raises Fatal with its error if it fails."""
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if result.returncode:
        raise Fatal(f"`{' '.join(command)}` failed: {result.stderr.strip() or result.stdout.strip()}")
    return result.stdout


def unmount_below(directory: Path, *, itself: bool = True) -> None:
    """Unmount everything below a directory, the newest mount first, and with `itself` also a mount on it."""
    mark = str(directory)
    while True:
        points = [line.split(" ")[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        below = [point for point in points if (itself and point == mark) or point.startswith(f"{mark}/")]
        if not below:
            return
        for point in reversed(below):
            call("umount", "-l", point.replace("\\040", " "))
