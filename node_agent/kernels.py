"""Compares the running kernel with the installed ones."""

import re
import time
from contextlib import suppress
from pathlib import Path

_IMAGE_PREFIX = "vmlinuz-"
_FLAVOUR_START = re.compile(r"-(?=[a-z])")


def has_update(boot_directory: Path, running: str, booted_at: float) -> bool:
    """Return whether a kernel is installed that supersedes the release `running`. `booted_at` is a Unix time."""
    running_version, running_flavour = _parse_release(running)
    for image in boot_directory.glob(f"{_IMAGE_PREFIX}*"):
        version, flavour = _parse_release(image.name.removeprefix(_IMAGE_PREFIX))
        if flavour == running_flavour and version > running_version:
            return True
    # An update can keep the release's name. dpkg gives the file the package's mtime, so only ctime shows it.
    with suppress(OSError):
        return (boot_directory / f"{_IMAGE_PREFIX}{running}").stat().st_ctime > booted_at
    return False


def read_boot_time() -> float:
    """Return the Unix time at which the running kernel started."""
    return time.clock_gettime(time.CLOCK_REALTIME) - time.clock_gettime(time.CLOCK_BOOTTIME)


def _parse_release(release: str) -> tuple[list[int], list[str]]:
    """Split a release such as `6.1.0-9-cloud-amd64` into its version's numbers and its flavour's words."""
    version, *flavour = _FLAVOUR_START.split(release)
    return [int(number) for number in re.findall(r"\d+", version)], flavour
