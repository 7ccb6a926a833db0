"""Packs the archives that the function `receive` in `server.sh` reads."""

import io
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from cli.machine import setup
from cli.ssh.firewall import Rule
from node_admin import scripts


def first_archive(rules: Sequence[Rule], *, install: bool, wheel: Path | None) -> bytes:
    """Return the archive that provisioning begins with: the list of system packages, and the firewall rules.

    With `install`, the server builds a version of pyswarm: from `wheel`, or else from the wheel that it has."""
    files = {
        "install-deps.sh": scripts.read(setup.PROGRAM),
        "firewall": "".join(f"{rule.check}\t{rule.add}\t{rule.delete}\n" for rule in rules).encode(),
    }
    if install:
        files["install"] = b""
    if wheel is not None:
        files[wheel.name] = wheel.read_bytes()
    return _archive(files)


def downloads_archive(files: Iterable[Path]) -> bytes:
    """Return the archive with the pinned files that the server could not download."""
    return _archive({file.name: file.read_bytes() for file in files})


def _archive(files: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    return b"%d\n%s" % (packed.tell(), packed.getvalue())
