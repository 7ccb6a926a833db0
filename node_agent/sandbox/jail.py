"""Sets up the sandbox for an image build: `python -m node_agent.sandbox.jail DIRECTORY FILES`.

This script runs as root, as the first process of new mount and PID namespaces. It replaces the root file system, and
then runs the module `build_process` in a user namespace. DIRECTORY contains the subdirectories `store` and `work`,
which the build may write to. FILES is the directory with the build's `hosts` and `resolv.conf`.
"""

import ctypes
import os
import sys
from pathlib import Path
from typing import NoReturn

from node_agent.storage import mounts
from node_agent.storage.mounts import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY, MS_REMOUNT

FIRST_ID = 0x7000_0000
"""The host uid and gid to which the sandbox's root user is mapped. It is above the ranges of useradd,
/etc/subuid and systemd's containers.
"""
IDS = 1 << 24
"""The number of ids mapped into the sandbox. Images may contain files whose owners have ids far above 65535."""
STORE, WORK = Path("/.sandbox/store"), Path("/.sandbox/work")
"""The writable directories. Their mount points must not hide pyswarm's code, wherever it is installed."""
_CODE = Path(__file__).resolve().parents[2]
_VISIBLE_PATHS = (
    *("/usr", "/bin", "/sbin", "/lib", "/lib64"),
    *("/etc/ld.so.cache", "/etc/alternatives", "/etc/ssl/certs", "/etc/containers/policy.json"),
    *(
        sys.base_prefix,
        sys.prefix,
        str(Path(sys.executable).parent),
        str(_CODE / "node_agent"),
        str(_CODE / "pyswarm"),
    ),
)
"""The only host paths that the build can see, read-only: programs and trust settings such as CA certificates."""
_DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
_CLONE_NEWNS, _CLONE_NEWUSER = 0x20000, 0x10000000


def _bind(source: Path, target: Path, flags: int) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists():
        target.mkdir() if source.is_dir() else target.touch()
    mounts.mount(str(source), target, flags=MS_BIND)
    mounts.mount("", target, flags=MS_BIND | MS_REMOUNT | flags)


def _change_root(directory: Path, files: Path) -> None:
    root = directory / "root"
    mounts.mount("tmpfs", root, "tmpfs", MS_NOSUID, "mode=755,size=1m")
    for name in ("run", "tmp", "var/tmp", "root"):
        (root / name).mkdir(parents=True)
        mounts.mount(
            "tmpfs", root / name, "tmpfs", MS_NOSUID | MS_NODEV, f"size=256m,uid={FIRST_ID},gid={FIRST_ID}"
        )
    for path in (Path(each) for each in _VISIBLE_PATHS if Path(each).exists()):
        _bind(path, root / path.relative_to("/"), MS_RDONLY | MS_NOSUID | MS_NODEV)
    for name in ("hosts", "resolv.conf"):
        (root / "etc" / name).write_bytes((files / name).read_bytes())
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    for name in _DEVICES:
        _bind(Path("/dev", name), root / "dev" / name, MS_NOSUID)
    _bind(directory / WORK.name, root / WORK.relative_to("/"), MS_NOSUID | MS_NODEV)
    _bind(directory / STORE.name, root / STORE.relative_to("/"), MS_NOSUID | MS_NODEV)
    for name in ("proc", "sys/fs/cgroup", "old"):
        (root / name).mkdir(parents=True)
    mounts.mount("proc", root / "proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC)
    # runc requires a cgroup file system, but runs the build steps without changing it.
    mounts.mount("cgroup2", root / "sys/fs/cgroup", "cgroup2")
    mounts.mount("", root / "sys/fs/cgroup", flags=MS_BIND | MS_REMOUNT | MS_RDONLY)
    os.chdir(root)
    # Newer releases have the program `pivot_root` only in an optional package.
    if ctypes.CDLL(None, use_errno=True).pivot_root(b".", b"old"):
        raise OSError(ctypes.get_errno(), f"pivot_root: {os.strerror(ctypes.get_errno())}")
    mounts.unmount("/old")


def _enter_user_namespace(unshared: int, mapped: int) -> NoReturn:
    """Create a user namespace, become its root user, and execute `build_process`. The kernel locks the inherited
    mounts, so the build cannot undo them.
    """
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWUSER | _CLONE_NEWNS):
        sys.exit(f"this node cannot create a user namespace: {os.strerror(ctypes.get_errno())}")
    os.write(unshared, b".")
    os.read(mapped, 1)
    os.setgroups([])
    os.setgid(0)
    os.setuid(0)
    os.execv(sys.executable, [sys.executable, "-m", "node_agent.sandbox.build_process"])


def main() -> int:
    os.umask(0o022)
    Path("/proc/self/oom_score_adj").write_text("1000")  # a node that runs out of memory kills builds first
    _change_root(Path(sys.argv[1]), Path(sys.argv[2]))
    (unshared, signal_unshared), (mapped, signal_mapped) = os.pipe(), os.pipe()
    if (child := os.fork()) == 0:
        _enter_user_namespace(signal_unshared, mapped)
    os.close(signal_unshared)
    if os.read(unshared, 1):
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{child}/{name}").write_text(f"0 {FIRST_ID} {IDS}\n")
        os.write(signal_mapped, b".")
    while (ended := os.wait())[0] != child:  # the first process also reaps orphans
        pass
    return int(ended[1] != 0)


if __name__ == "__main__":
    sys.exit(main())
