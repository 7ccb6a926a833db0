"""Describes what a build did, in a form that is the same for every builder."""

import difflib
import gzip
import hashlib
import json
import os
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.builds.corpus import describe_config
from tests.builds.seeds.bases import BUSYBOX
from tests.builds.seeds.generator import MARKER

_FAILED = ["the build failed"]


@dataclass(frozen=True)
class Outcome:
    facts: list[str]
    """The lines that are compared."""
    error: str = ""

    @classmethod
    def of_failure(cls, error: str) -> Outcome:
        return cls(_FAILED, error)

    @classmethod
    def of_image(cls, inspected: Mapping[str, Any], root: Path, output: str) -> Outcome:
        """Describe a build by its image's `inspect` document, the mounted image, and the build's output."""
        steps = [f"RUN {number} ran" for number in sorted(MARKER.findall(output))]
        config = describe_config(inspected)
        settings = [f"{name}: {json.dumps(config[name], sort_keys=True)}" for name in sorted(config)]
        return cls([*steps, *settings, *_describe_files(root)])

    @property
    def failed(self) -> bool:
        return self.facts == _FAILED


def differences(buildkit: Outcome, pyswarm: Outcome) -> list[str]:
    if buildkit.failed != pyswarm.failed:
        return [
            f"only {'BuildKit' if buildkit.failed else 'pyswarm'} failed: {buildkit.error}{pyswarm.error}"
        ]
    lines: list[str] = []
    matcher = difflib.SequenceMatcher(None, buildkit.facts, pyswarm.facts, autojunk=False)
    for change, their_start, their_end, our_start, our_end in matcher.get_opcodes():
        if change != "equal":
            lines += [f"BuildKit: {fact}" for fact in buildkit.facts[their_start:their_end]]
            lines += [f"pyswarm:  {fact}" for fact in pyswarm.facts[our_start:our_end]]
    return lines


def _describe_files(root: Path) -> Iterator[str]:
    first_names: dict[tuple[int, int], str] = {}
    for path in sorted(root.rglob("*")):
        name, status = f"/{path.relative_to(root)}", path.lstat()
        yield f"{name} {stat.filemode(status.st_mode)} {status.st_uid}:{status.st_gid}"
        for attribute in sorted(os.listxattr(path, follow_symlinks=False)):
            yield f"{name} has {attribute}={os.getxattr(path, attribute, follow_symlinks=False).hex()}"
        if path.is_symlink():
            yield f"{name} -> {os.readlink(path)}"  # noqa: PTH115 - a Path would normalize the target
        elif path.is_file():
            first_name = first_names.setdefault((status.st_dev, status.st_ino), name)
            if first_name != name:
                yield f"{name} is a hard link to {first_name}"
            yield from (f"{name} contains {line!r}" for line in _content(path))


def _content(path: Path) -> list[str]:
    data = path.read_bytes()
    # Recorded outcomes must not depend on the versions of busybox and zlib.
    if data.startswith(b"\x7fELF") and data == BUSYBOX.read_bytes():
        return ["busybox"]
    if data.startswith(b"\x1f\x8b") and path.name != "vendor.tar":  # which may be damaged
        return [f"gzip of {hashlib.sha256(gzip.decompress(data)).hexdigest()[:12]}"]
    if b"\0" in data:
        return [f"sha256:{hashlib.sha256(data).hexdigest()}"]
    return data.decode().splitlines(keepends=True)
