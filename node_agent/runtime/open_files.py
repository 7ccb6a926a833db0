"""Reads from /proc (proc(5)) which programs a container runs, and which files they have open. Blocking."""

import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path


def select_programs(pids: Iterable[int], names: Collection[str]) -> list[int]:
    """Return the processes that run a program with one of these names."""
    return [pid for pid in pids if _read(pid, "comm").strip() in names]


def list_descriptors(pid: int) -> dict[str, str]:
    """Return what a process has open, by descriptor: a path in its container, or a text such as `socket:[12]`."""
    targets: dict[str, str] = {}
    with suppress(FileNotFoundError, ProcessLookupError):
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # closed meanwhile
                targets[link.name] = str(link.readlink())
    return targets


def list_held_files(pids: Iterable[int]) -> set[str]:
    """Return the files that the processes hold as a database does: locked, mapped for writing, or open to be read and
    changed in place. A log or an upload is only written, and a temporary file has often been deleted."""
    paths: set[str] = set()
    for pid in pids:
        files = {number: path for number, path in list_descriptors(pid).items() if path.startswith("/")}
        paths.update(path for number, path in files.items() if _is_held(_read(pid, f"fdinfo/{number}")))
        mappings = (line.split(maxsplit=5) for line in _read(pid, "maps").splitlines())
        paths.update(fields[-1] for fields in mappings if fields[1:2] == ["rw-s"])
    return {path for path in paths if path.startswith("/") and not path.endswith(" (deleted)")}


def _is_held(fdinfo: str) -> bool:
    fields = {name: value for name, _, value in (line.partition(":") for line in fdinfo.splitlines())}
    flags = int(fields.get("flags", "0"), 8)
    return "lock" in fields or flags & (os.O_ACCMODE | os.O_APPEND) == os.O_RDWR


def _read(pid: int, name: str) -> str:
    with suppress(FileNotFoundError, ProcessLookupError):
        return os.fsdecode(Path(f"/proc/{pid}/{name}").read_bytes())
    return ""
