"""Creates and configures the WireGuard device.

The kernel's WireGuard is used if available. Otherwise `wireguard-go` provides the same device over TUN. That process
outlives the agent, and exits when its device is removed. All calls block.
"""

import contextlib
import ctypes
import errno
import hashlib
import os
import shutil
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path

from node_agent.network import link_messages, namespaces, netlink
from node_agent.network.namespaces import check_call
from node_agent.network.tunnel.settings import DeviceState, parse_dump
from pyswarm.errors import Conflict, MissingProgram, Unavailable
from pyswarm.host import syscalls
from pyswarm.host.descriptors import closing_fd

_CONTROL = Path("/var/run/wireguard")
"""Where wireguard-go has its control sockets."""
_PROGRAM_TIMEOUT = 20
_BUFFER = 8 << 20
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_PIDFD_GETFD = 438

_libc = ctypes.CDLL(None, use_errno=True)


def missing_program() -> MissingProgram | None:
    """Check that the programs needed for WireGuard are installed. Returns an error that names the missing one, or None.

    The check loads no kernel module and starts no process.
    """
    if shutil.which("wg") is None:
        return MissingProgram("wg", "wireguard-tools", "it encrypts traffic between nodes")
    if not in_kernel() and shutil.which("wireguard-go") is None:
        return MissingProgram("wireguard-go", "wireguard-go", "this kernel has no WireGuard")
    return None


def in_kernel() -> bool:
    """Return whether WireGuard is in the kernel or available as a module."""
    if Path("/sys/module/wireguard").exists():
        return True
    with contextlib.suppress(Unavailable):
        return _run("modprobe", "--dry-run", "--quiet", "wireguard").returncode == 0
    return False


def _run(*command: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Run a program. Raises Unavailable if it cannot be started or times out."""
    try:
        return subprocess.run(
            command,
            input=given,
            capture_output=True,
            text=True,
            timeout=_PROGRAM_TIMEOUT,
            check=False,
            cwd="/",
            env={"PATH": os.environ.get("PATH", os.defpath)},
            start_new_session=True,
        )
    except (OSError, subprocess.SubprocessError) as exc:
        raise Unavailable(f"{command[0]} failed: {exc}") from exc


class Device:
    """The WireGuard device of the tunnel namespace that is mounted on `path`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        # wireguard-go names its control socket after the device, in a machine-wide directory, so the name must be
        # unique.
        self.name = f"wg-{hashlib.sha256(os.fsencode(path.parent)).hexdigest()[:10]}"
        self.control = _CONTROL / f"{self.name}.sock"

    def create(self, host: netlink.Socket, port: int) -> None:
        """Create the WireGuard device in the tunnel's namespace, without bringing it up."""
        if reason := missing_program():
            raise reason
        # Left by an agent that was killed at this point
        host.run([link_messages.link_delete(name=self.name)])
        check_port(port)
        try:
            host.run([link_messages.wireguard(self.name)])
        except netlink.NetlinkError as exc:
            if exc.code != errno.EOPNOTSUPP:
                raise
            self._start_program()
        with namespaces.opened(self._path) as descriptor:
            try:
                host.run([link_messages.link_move(self.name, descriptor)])
            except netlink.NetlinkError:
                host.run([link_messages.link_delete(name=self.name)])
                raise

    def _start_program(self) -> None:
        """Start wireguard-go and wait until it responds.

        wireguard-go daemonizes once its device exists, and then looks the device up again. So the device must not
        be moved to another namespace until wireguard-go responds.
        """
        if shutil.which("wireguard-go") is None:
            raise MissingProgram("wireguard-go", "wireguard-go", "this kernel has no WireGuard")
        done = _run("wireguard-go", self.name)
        if not done.returncode:
            done = _run("wg", "show", self.name, "listen-port")
        if done.returncode:
            raise Unavailable(f"wireguard-go failed to start: {_last_line(done)}")

    def read(self) -> DeviceState:
        return parse_dump(self._wg("show", self.name, "dump"))

    def change(self, arguments: Sequence[str], private_key: str = "") -> None:
        """Run `wg set`, which can read `private_key` from its standard input."""
        if arguments:
            self._wg("set", self.name, *arguments, given=private_key)

    def _wg(self, *arguments: str, given: str = "") -> str:
        done = namespaces.run_in(self._path, lambda: _run("wg", *arguments, given=given))
        if done.returncode:
            raise Unavailable(f"`wg {arguments[0]}` failed: {_last_line(done)}")
        return done.stdout


def check_port(port: int) -> None:
    """Raise Conflict unless the UDP port is free. wireguard-go reports a conflict only in its log."""
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as listener:
                listener.bind(("", port))
        except OSError as exc:
            if exc.errno == errno.EADDRINUSE:
                raise Conflict(
                    f"UDP port {port}, which encrypted traffic needs on every node, cannot be opened: "
                    f"{exc.strerror}; `ss -lunp` shows which program uses it"
                ) from exc


def enlarge_buffers(device: str) -> None:
    """Enlarge the UDP socket buffers of the wireguard-go process that serves `device`. With the default size of about
    200 kB, thousands of packets are dropped while that process waits for the CPU."""
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if command.read_bytes().split(b"\0")[:2] == [b"wireguard-go", device.encode()]:
                _enlarge_buffers_of(int(command.parent.name))


def _enlarge_buffers_of(pid: int) -> None:
    with closing_fd(syscalls.pidfd_open(pid)) as process:
        for path in Path(f"/proc/{pid}/fd").iterdir():
            if str(path.readlink()).startswith("socket:"):
                with _duplicate_socket(process, int(path.name)) as theirs:
                    if theirs.type == socket.SOCK_DGRAM and theirs.family != socket.AF_UNIX:
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER)


def _duplicate_socket(process: int, descriptor: int) -> socket.socket:
    """Duplicate another process's socket (pidfd_getfd(2))."""
    result = _libc.syscall(_PIDFD_GETFD, process, descriptor, 0)
    return socket.socket(fileno=check_call(result, "cannot access another process's socket (pidfd_getfd)"))


def _last_line(done: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in (done.stderr or done.stdout).splitlines() if line.strip()]
    return lines[-1].strip() if lines else f"exit code {done.returncode}"
