"""Gives a lab machine its own small disk: an ext4 image, mounted at its state directory."""

import contextlib
import errno
import os
import subprocess
from pathlib import Path

from cli.machine.lab import Machine
from cli.machine.lab_hardware import Disk

MIB = 1024 * 1024
_FILLER = "filler"


def attach(machine: Machine, mib: int) -> None:
    """Create and mount the disk, before anything runs on the machine. `Lab.down` unmounts it and removes the image."""
    _disk(machine).create(mib * MIB)


def fill(machine: Machine) -> None:
    """Fill the disk completely."""
    filler = machine.state / _FILLER
    descriptor = os.open(filler, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        size = os.fstat(descriptor).st_size
        step = 64 * MIB
        while step >= 4096:
            try:
                os.posix_fallocate(descriptor, size, step)
                size += step
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2
    finally:
        os.close(descriptor)


def free(machine: Machine) -> None:
    """Free the space that `fill` took."""
    with contextlib.suppress(FileNotFoundError):
        (machine.state / _FILLER).unlink()


def inject_error(machine: Machine) -> None:
    """Trigger a file system error, after which the kernel makes the disk read-only."""
    Path(f"/sys/fs/ext4/{Path(_device(machine)).name}/trigger_fs_error").write_text("1")


def repair(machine: Machine) -> None:
    """Run e2fsck on the disk and mount it again. Nothing may be running on the machine."""
    disk = _disk(machine)
    disk.unmount()
    checked = subprocess.run(
        ("e2fsck", "-y", "-f", str(disk.image)), capture_output=True, text=True, check=False
    )
    assert checked.returncode in (0, 1), f"the disk could not be repaired: {checked.stdout}"
    disk.mount()


def _disk(machine: Machine) -> Disk:
    return Disk(machine.directory / "disk", machine.state)


def _device(machine: Machine) -> str:
    for line in Path("/proc/self/mounts").read_text().splitlines():
        device, point, *_ = line.split(" ")
        if point == str(machine.state):
            return device
    raise AssertionError(f"{machine.name} has no disk of its own")
