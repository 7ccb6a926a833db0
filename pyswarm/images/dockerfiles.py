"""What a Dockerfile and its `.dockerignore` say, as far as others than the builder have to know. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from string import Template

_BASE = re.compile(r"^\s*(?:FROM(?:\s+--\S+)*\s+|COPY\s.*--from=)(\S+)", re.IGNORECASE | re.MULTILINE)
_MOUNT = re.compile(r"--mount=([^\s\\]+)")
_SYNONYMS = {"dst": "target", "destination": "target", "src": "source", "readwrite": "rw", "readonly": "ro"}
PACKED = ".pyswarm-contexts"
"""The folder of a context's archive in which further contexts travel; they are named by their paths in the archive."""


def bases(dockerfile: str, arguments: Mapping[str, str]) -> Sequence[str]:
    """The images that it names, with the build's arguments put in; stages are among them."""
    return [Template(name).safe_substitute(arguments) for name in _BASE.findall(dockerfile)]


def mount_fields(text: str) -> dict[str, str]:
    """What follows `--mount=`, each field by one of its names; "" for those without a value."""
    pairs = (field.partition("=") for field in re.sub("[\"']", "", text).split(","))
    return {_SYNONYMS.get(name.lower(), name.lower()): value for name, _, value in pairs}


def _mounts(dockerfile: str, kind: str) -> Sequence[Mapping[str, str]]:
    return [each for each in map(mount_fields, _MOUNT.findall(dockerfile)) if each.get("type") == kind]


def secrets(dockerfile: str) -> Sequence[str]:
    """The names of the secrets that its steps mount."""
    names = (
        each.get("id") or each.get("target", "").rpartition("/")[2] for each in _mounts(dockerfile, "secret")
    )
    return [name for name in dict.fromkeys(names) if name]


def agents(dockerfile: str) -> Sequence[str]:
    """The names of the SSH agents that its steps mount."""
    return list(dict.fromkeys(each.get("id") or "default" for each in _mounts(dockerfile, "ssh")))


def ignored(text: str) -> Sequence[tuple[str, bool]]:
    """The patterns of a `.dockerignore`, and whether each is an exception. Later ones win."""
    found: list[tuple[str, bool]] = []
    for line in text.removeprefix("\ufeff").split("\n"):
        pattern = "" if line.startswith("#") else line.strip()
        exception, pattern = pattern.startswith("!"), pattern.removeprefix("!").strip()
        if pattern and (clean := posixpath.normpath(pattern).lstrip("/")) not in ("", "."):
            found.append((clean, exception))
    return found
