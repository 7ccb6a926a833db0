"""Creates, enters and removes network namespaces that are bind-mounted on files, using system calls instead of
subprocesses.

Every function blocks, so call it from a worker thread. A socket always stays in the namespace in which it was opened,
so callers open their sockets inside once and then use them from any thread."""

import contextlib
import ctypes
import os
import threading
from collections.abc import Callable, Generator, Mapping
from pathlib import Path
lazy from concurrent.futures import ThreadPoolExecutor

from pyswarm.errors import Fatal
from pyswarm.host.descriptors import closing_fd

CURRENT = Path("/proc/thread-self/ns/net")
"""The path of the network namespace that the calling thread is in."""
_CLONE_NEWNET = 0x40000000
_MS_BIND = 0x1000
_MNT_DETACH = 2
_SYS_FSOPEN, _SYS_FSCONFIG, _SYS_FSMOUNT = 430, 431, 432
_FSOPEN_CLOEXEC = _FSMOUNT_CLOEXEC = 1
_FSCONFIG_CMD_CREATE = 6

_libc = ctypes.CDLL(None, use_errno=True)


def check_call(result: int, operation: str) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"{operation}: {os.strerror(code)}")
    return result


def _run_in_new_thread[T](enter: Callable[[], None], work: Callable[[], T]) -> T:
    """Run `enter` and `work` in a new thread that exits afterwards.

    A thread that changed its namespace is never returned to a pool: if switching back failed, its next job would
    silently run in the wrong namespace."""

    def body() -> T:
        enter()
        return work()

    with ThreadPoolExecutor(1, "netns") as thread:
        return thread.submit(body).result()


def create[T](path: Path, work: Callable[[], T]) -> T:
    """Create a namespace, bind-mount it on `path`, run `work` inside it and return the result.

    A failure leaves nothing behind."""
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    path.touch(exist_ok=True, mode=0o600)

    def enter() -> None:
        check_call(_libc.unshare(_CLONE_NEWNET), "unshare(CLONE_NEWNET)")
        source = f"/proc/self/task/{threading.get_native_id()}/ns/net".encode()
        check_call(_libc.mount(source, os.fsencode(path), b"none", _MS_BIND, None), f"mount {path}")

    try:
        return _run_in_new_thread(enter, work)
    except BaseException:
        drop(path)
        raise


@contextlib.contextmanager
def opened(path: Path) -> Generator[int]:
    """Open a descriptor of the namespace at `path` for the duration of the block."""
    with closing_fd(os.open(path, os.O_RDONLY | os.O_CLOEXEC)) as descriptor:
        yield descriptor


def run_in[T](path: Path, work: Callable[[], T]) -> T:
    """Run `work` inside the network namespace at `path`, and return its result."""

    def enter() -> None:
        with opened(path) as descriptor:
            check_call(_libc.setns(descriptor, _CLONE_NEWNET), f"setns {path}")

    return _run_in_new_thread(enter, work)


def drop(path: Path) -> None:
    """Unmount the namespace, which is destroyed once its last process and socket are gone. Idempotent."""
    with contextlib.suppress(FileNotFoundError):
        while is_mounted(path):
            check_call(_libc.umount2(os.fsencode(path), _MNT_DETACH), f"umount {path}")
        path.unlink()


def is_mounted(path: Path) -> bool:
    """Return whether a namespace is mounted on `path`, as opposed to a plain file left over from a crash."""
    try:
        return path.stat().st_dev != path.parent.stat().st_dev
    except FileNotFoundError:
        return False


def write_sysfs(path: str, value: str) -> None:
    """Write a sysfs file of this thread's namespace. /sys shows the host's devices, so this uses a mount of its own,
    which is attached nowhere and ends with its descriptor."""
    with contextlib.ExitStack() as stack:
        context = check_call(_libc.syscall(_SYS_FSOPEN, b"sysfs", _FSOPEN_CLOEXEC), "fsopen")
        stack.callback(os.close, context)
        check_call(_libc.syscall(_SYS_FSCONFIG, context, _FSCONFIG_CMD_CREATE, None, None, 0), "fsconfig")
        mount = check_call(_libc.syscall(_SYS_FSMOUNT, context, _FSMOUNT_CLOEXEC, 0), "fsmount")
        stack.callback(os.close, mount)
        Path(f"/proc/self/fd/{mount}", path).write_text(value)


def write_sysctls(values: Mapping[str, str]) -> None:
    """Write `net/...` sysctls in this thread's namespace. A missing sysctl raises Fatal, except for IPv6, which may be
    disabled."""
    for key, value in values.items():
        try:
            descriptor = os.open(f"/proc/sys/{key}", os.O_WRONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            if key.startswith("net/ipv6/"):
                continue
            advice = _ADVICE.get(key, "the kernel was built without an option that overlay networks need")
            raise Fatal(f"this kernel has no sysctl {key}: {advice}") from None
        with closing_fd(descriptor):
            os.write(descriptor, value.encode())


_ADVICE = {"net/bridge/bridge-nf-call-iptables": "load it with `modprobe br_netfilter`"}
