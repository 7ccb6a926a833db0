"""Reads the host features and agent privileges that affect a container's configuration. Reading them here keeps the
`oci_spec` package free of I/O."""

import ctypes
import json
import os
import resource
import shutil
import stat
import subprocess
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

from node_agent.runtime import apparmor, seccomp
from node_agent.runtime.oci_spec.context import DEFAULT_SYSCTLS, DeviceNode, Host
from node_agent.runtime.oci_spec.process import INFINITY, RLIMITS
from pyswarm.errors import MissingProgram
from pyswarm.host import oom_score
from pyswarm.rules.containers import capabilities

INIT_PROGRAMS = ("/usr/bin/catatonit", "/usr/libexec/podman/catatonit", "/usr/bin/tini-static")
"""Static binaries that can run as a container's first process, like docker-init."""

_SKIPPED_DEVICES = frozenset(("pts", "shm", "fd", "mqueue", ".lxc", ".lxd-mounts", ".udev"))


def read() -> Host:
    """Read the current facts about this machine."""
    held, facts = _held_capabilities(), apparmor.read()
    return Host(
        capabilities=held,
        hard_limits=None if "CAP_SYS_RESOURCE" in held else _hard_limits(),
        oom_score_adj_min=-1000 if "CAP_SYS_RESOURCE" in held else oom_score.read(os.getpid()),
        apparmor=facts.enabled.startswith("Y"),
        apparmor_profile=apparmor.load(facts),
        sysctls=frozenset(name for name in DEFAULT_SYSCTLS if Path("/proc/sys", *name.split(".")).exists()),
        init=next((path for path in INIT_PROGRAMS if os.access(path, os.X_OK)), ""),
    )


@cache
def recursive_read_only(runtime: str) -> bool:
    """Return whether the OCI runtime at this path supports the mount option `rro`, and the kernel has the
    mount_setattr(2) that it needs. The result is cached."""
    if seccomp_machine().kernel < (5, 12):
        return False
    if Path(runtime).name == "crun":  # Debian 12's has `rro`, but no `features` command
        return True
    result = subprocess.run([runtime, "features"], capture_output=True, check=False)
    try:
        return "rro" in json.loads(result.stdout)["mountOptions"]
    except ValueError, KeyError, TypeError:
        return False


def seccomp_machine() -> seccomp.Machine:
    """Return the architecture and kernel version, which seccomp profiles can have conditions on."""
    name = os.uname()
    numbers = name.release.split("-")[0].split(".")
    return seccomp.Machine(
        name.machine, (int(numbers[0]), int(numbers[1])), name.machine == "x86_64" and _runs_x32()
    )


def _runs_x32() -> bool:
    """Return whether the kernel supports the x32 ABI, by trying the x32 version of getpid(2).

    A seccomp filter could kill the agent for making that call. If the agent runs under a filter, this returns True
    without trying."""
    if "Seccomp:\t0" not in Path("/proc/self/status").read_text():
        return True
    return ctypes.CDLL(None).syscall(ctypes.c_long(0x40000000 | 39)) > 0


def program(name: str, package: str, purpose: str) -> str:
    """Return the path of a program. Raises MissingProgram, naming the package, if it is not installed."""
    path = installed(name)
    if path is None:
        raise MissingProgram(name, package, purpose)
    return path


def installed(name: str) -> str | None:
    """Return the path of a program, also searching the system directories, or None if it is not installed."""
    return shutil.which(name, path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin:/usr/bin:/bin")


def devices(paths: Sequence[str]) -> Mapping[str, Sequence[DeviceNode]]:
    """Return the device nodes found at each path: one if the path is a device, all devices below it if it is a
    directory, and otherwise none.
    """
    return {path: _devices_at(path) for path in paths}


def _devices_at(path: str) -> list[DeviceNode]:
    node = device(path)
    if node is not None:
        return [node]
    found: list[DeviceNode] = []
    for directory, names, files in os.walk(path):
        names[:] = sorted(name for name in names if name not in _SKIPPED_DEVICES)
        for name in sorted(files):
            node = device(f"{directory.rstrip('/')}/{name}", follow=False)
            if node is not None:
                found.append(node)
    return found


def device(path: str, *, follow: bool = True) -> DeviceNode | None:
    """Return the device node at a path, or None."""
    try:
        status = os.stat(path, follow_symlinks=follow)  # noqa: PTH116 (a device's numbers come from its status)
    except OSError:
        return None
    if not (stat.S_ISCHR(status.st_mode) or stat.S_ISBLK(status.st_mode)):
        return None
    return DeviceNode(
        path=path,
        kind="c" if stat.S_ISCHR(status.st_mode) else "b",
        major=os.major(status.st_rdev),
        minor=os.minor(status.st_rdev),
        mode=stat.S_IMODE(status.st_mode),
        uid=status.st_uid,
        gid=status.st_gid,
    )


def _held_capabilities() -> frozenset[str]:
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapPrm:"):
            return capabilities.from_mask(int(line.split()[1], 16))
    return frozenset()


def _hard_limits() -> dict[str, int]:
    limits: dict[str, int] = {}
    for name in RLIMITS:
        number = getattr(resource, name, _UNNAMED_LIMITS.get(name))
        if number is not None:
            hard = resource.getrlimit(number)[1]
            limits[name] = INFINITY if hard == resource.RLIM_INFINITY else hard
    return limits


_UNNAMED_LIMITS = {"RLIMIT_LOCKS": 10}
"""Linux resource limits that Python's resource module has no name for."""
