"""Parses tmpfs options as users write them (`docker run --tmpfs`, Compose's `tmpfs`). Does no I/O."""

import posixpath
import re
from dataclasses import replace

from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.specs import Mount

_ACCESS = frozenset(("defaults", "ro", "rw", "suid", "nosuid", "dev", "nodev", "exec", "noexec"))
_TIMES = frozenset(
    ("atime", "noatime", "diratime", "nodiratime", "relatime", "norelatime", "strictatime", "nostrictatime")
)
_FLAGS = _ACCESS | _TIMES | {"sync", "async", "dirsync"}
_VALUES = {
    "uid": r"\d+",
    "gid": r"\d+",
    "mode": r"0*[0-7]{1,4}",
    "size": r"\d+(\.\d+)?[kKmMgGtT]?[bB]?|\d+%",
    "nr_inodes": r"\d+[kKmMgG]?",
    "nr_blocks": r"\d+[kKmMgG]?",
    "mpol": r"[a-z0-9=:,-]+",
}
"""The tmpfs(5) options that Docker allows, with the pattern of each value."""

FILE_SUFFIXES = (
    *(".conf", ".cfg", ".cnf", ".ini", ".yml", ".yaml", ".json", ".toml", ".xml", ".env"),
    *(".sock", ".pem", ".crt", ".key", ".sql", ".sh", ".txt", ".html", ".php", ".py", ".js", ".lua"),
)
"""Suffixes that suggest that a missing bind source is a file, not a directory."""


def tmpfs(entry: str) -> Mount:
    """Parse `/path[:option,...]` into a mount. Raises Invalid, naming the option."""
    target, _, options = entry.partition(":")
    mount = Mount(type="tmpfs", target=posixpath.normpath(target) if target else target)
    for option in filter(None, options.split(",")):
        mount = _with_option(mount, option)
    return mount


def _with_option(mount: Mount, option: str) -> Mount:
    key, equals, value = option.partition("=")
    if not equals and option in _FLAGS:
        if option in ("ro", "rw"):
            return replace(mount, read_only=option == "ro")
        return replace(mount, tmpfs_options=(*mount.tmpfs_options, option))
    if key in _VALUES and not re.fullmatch(_VALUES[key], value):
        raise Invalid(f"{option!r}: invalid {key} for a tmpfs")
    if key not in _VALUES:
        known = ", ".join(f"{name}=" for name in _VALUES)
        raise Invalid(f"{option!r} is not a tmpfs option: use {known} or flags such as exec and ro")
    if key == "mode":
        return replace(mount, tmpfs_mode=int(value, 8))
    if key == "size" and (size := parse_size(value)) is not None:  # a percentage is left to the kernel
        return replace(mount, tmpfs_size=size)
    return replace(mount, tmpfs_options=(*mount.tmpfs_options, option))
