"""Runs inside a container with only Python's standard library, and prints as JSON what it is allowed to do."""

from __future__ import annotations

import ctypes
import json
import os
import resource
import select
import signal
import stat
import sys
from collections.abc import Callable
from pathlib import Path

CALLS = 470
FAMILIES = 46
BLOCKING_TIMEOUT = 0.3
"""A system call that has not returned after this many seconds is blocking, and therefore allowed."""
PATHS = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/bus",
    "/proc/fs",
    "/proc/interrupts",
    "/proc/irq",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/sys/kernel/msgmax",
    "/proc/sysrq-trigger",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
    "/sys/fs/cgroup",
    "/sys/kernel/mm",
    "/dev/shm",
    "/dev/mqueue",
)
_libc = ctypes.CDLL(None, use_errno=True)


def attempt(number: int, *arguments: int) -> str:
    """Try a system call, and return `ok`, its error number, `waits` if it blocks, or `ends` if it kills the process. It
    runs in a child process, with invalid arguments so that it has no effect."""
    reader, writer = os.pipe()
    child = os.fork()
    if not child:
        ctypes.set_errno(0)
        result = _libc.syscall(ctypes.c_long(number), *map(ctypes.c_long, arguments))
        os.write(writer, b"ok" if result != -1 else str(ctypes.get_errno()).encode())
        os._exit(0)
    os.close(writer)
    there, _, _ = select.select([reader], [], [], BLOCKING_TIMEOUT)
    outcome = os.read(reader, 16).decode() if there else "waits"
    os.close(reader)
    os.kill(child, signal.SIGKILL)
    os.waitpid(child, 0)
    return outcome or "ends"


def refused(outcome: str) -> bool:
    return outcome in ("1", "38")


def calls() -> dict[str, str]:
    """Return the numbers of the system calls that are denied or do not exist."""
    tried = {str(number): attempt(number, *[-1] * 6) for number in range(CALLS)}
    return {number: outcome for number, outcome in tried.items() if refused(outcome)}


def families() -> list[int]:
    """Return the address families for which sockets are denied. Other families may be missing from the kernel."""
    return [f for f in range(FAMILIES) if attempt(41, f, 2, 0) == "1" and attempt(41, f, 3, 0) == "1"]


def status() -> dict[str, str]:
    wanted = ("Cap", "NoNewPrivs", "Seccomp:", "Groups", "Uid", "Gid")
    lines = (
        line.split(":", 1)
        for line in Path("/proc/self/status").read_text().splitlines()
        if line.startswith(wanted)
    )
    return {name: " ".join(value.split()) for name, value in lines}


def limits() -> dict[str, list[int]]:
    names = sorted(name for name in dir(resource) if name.startswith("RLIMIT_") and name != "RLIMIT_OFILE")
    return {name: list(resource.getrlimit(getattr(resource, name))) for name in names}


def mounts() -> dict[str, str]:
    """Return each mount point's type and options, without the paths and numbers that differ on every run."""
    found: dict[str, str] = {}
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        head, _, tail = line.partition(" - ")
        place, options = head.split(" ")[4:6]
        kind, _, more = tail.split(" ", 2)
        described = {
            o
            for o in more.split(",")
            if "=" not in o or o.partition("=")[0] in ("mode", "size", "gid", "ptmxmode")
        }
        bound = kind in ("ext4", "xfs", "btrfs", "overlay") or place.startswith("/etc/")
        found[place] = "bind " + options if bound else f"{kind} {options} {','.join(sorted(described))}"
    return found


def devices() -> dict[str, str]:
    found: dict[str, str] = {}
    for place in sorted(Path("/dev").iterdir()):
        node = place.lstat()
        if stat.S_ISLNK(node.st_mode):
            found[place.name] = f"-> {place.readlink()}"
        else:
            numbers = f"{os.major(node.st_rdev)}:{os.minor(node.st_rdev)}"
            found[place.name] = f"{stat.filemode(node.st_mode)} {node.st_uid}:{node.st_gid} {numbers}"
    return found


def paths() -> dict[str, str]:
    """Return the access to each of the kernel's special paths: missing, empty, read or write."""
    return {path: _access(Path(path)) for path in PATHS}


def _access(path: Path) -> str:
    try:
        if path.is_dir():
            content = bool(list(path.iterdir()))
        else:
            with path.open("rb") as file:
                content = path.name != "kcore" and bool(file.read(1))
    except OSError as error:
        return type(error).__name__
    return ("read" if content else "empty") + (" write" if os.access(path, os.W_OK) else "")


def rest() -> dict[str, str]:
    """Return the remaining facts, which are single values."""
    sysctls = ("net/ipv4/ip_unprivileged_port_start", "net/ipv4/ping_group_range", "kernel/domainname")
    umask = os.umask(0o22)
    return {
        **{f"sysctl {name}": _word(f"/proc/sys/{name}") for name in sysctls},
        "oom_score_adj": _word("/proc/self/oom_score_adj"),
        "umask": oct(umask),
        "directory": str(Path.cwd()),
        "nice": str(os.nice(0)),
        "pid": str(os.getpid()),
        "standard input": str(Path("/proc/self/fd/0").readlink()).partition(":")[0],
    }


def _word(path: str) -> str:
    try:
        return " ".join(Path(path).read_text().split())
    except OSError as error:
        return type(error).__name__


def environment() -> dict[str, str]:
    return {
        name: "" if name == "HOSTNAME" else value for name, value in os.environ.items() if name != "LC_CTYPE"
    }


PARTS: dict[str, Callable[[], object]] = {
    "rights": status,
    "limits": limits,
    "mounts": mounts,
    "devices": devices,
    "paths": paths,
    "environment": environment,
    "rest": rest,
    "refused families": families,
    "refused calls": calls,
}

if __name__ == "__main__":
    json.dump({name: part() for name, part in PARTS.items()}, sys.stdout)
