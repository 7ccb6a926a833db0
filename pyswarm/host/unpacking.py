"""Extracts untrusted tar archives so that nothing is written outside the target directory."""

import tarfile
from pathlib import Path


def unpack(tar: tarfile.TarFile, target: Path) -> None:
    """Extract a whole tar archive into `target`. Symbolic links in the archive may point outside `target`. All
    mode bits (such as setuid) are kept, so no other user may have access to `target`. Raises tarfile.TarError."""

    def checked(member: tarfile.TarInfo, path: str) -> tarfile.TarInfo:
        safe = tarfile.tar_filter(member, path)
        if member.islnk():  # `tar_filter` would let it link any file of this machine into the target
            safe = safe.replace(linkname=tarfile.data_filter(member, path).linkname)
        return safe.replace(mode=member.mode)

    tar.extractall(target, filter=checked)
