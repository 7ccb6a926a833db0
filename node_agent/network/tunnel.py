"""The way between nodes for encrypted networks: a WireGuard device in a namespace of its own, the *tunnel*.

The device is made in the host's namespace, where its own packets travel, and then moved into the tunnel, which has
nothing else: this node's address and one route, both on that device. VXLAN devices of encrypted networks are made
from there. So their packets reach other nodes encrypted or not at all, whatever fails; and what comes in came from
the node whose address it bears.

The kernel's WireGuard where there is one, else `wireguard-go`: a process that makes the same device over TUN, goes
on without the agent and ends with its device. Everything here blocks.
"""

from __future__ import annotations

import base64
import contextlib
import ctypes
import errno
import hashlib
import os
import shutil
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from node_agent.network import link_messages, namespaces, netlink, route_messages
from pyswarm.errors import Conflict, MissingProgram, Unavailable
from pyswarm.host.nodeconfig import write_private

KEEPALIVE = 25
"""Seconds. A peer that gets it is greeted at once: of two nodes the one that hears of the other last opens the
connection, however their tables arrive. Firewalls between them keep it open."""
_CONTROL = Path("/var/run/wireguard")
"""Where wireguard-go has its control sockets."""
_PROGRAM_TIMEOUT = 20
_BUFFER = 8 << 20
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_PIDFD_GETFD = 438

_libc = ctypes.CDLL(None, use_errno=True)


class Keys:
    """This node's key pairs: the one that it offers, and the one before, which is in force until the managers have
    told the other nodes of its successor. On the tmpfs: a machine that was off has new ones."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def offered(self) -> str:
        """The public key to tell the managers."""
        return _public(self._private()[0])

    def in_force(self, told: str) -> str:
        """The private key that others expect of us, who were `told` this public one. The offered one, if it is none
        of ours: the managers will hear of it."""
        keys = self._private()
        return next((key for key in keys if _public(key) == told), keys[0])

    def renew(self, before: float) -> None:
        """Offer a new key, if the present one was made `before` this time (Unix)."""
        keys = self._private()
        if self._path.stat().st_mtime < before:
            self._write([_new_key(), keys[0]])

    def forget(self) -> None:
        self._path.unlink(missing_ok=True)

    def _private(self) -> list[str]:
        """The offered key first. Made anew when there is none, or the file is damaged."""
        with contextlib.suppress(OSError, ValueError):
            keys = self._path.read_text().split()
            if keys and all(_public(key) for key in keys):
                return keys
        self._write(keys := [_new_key()])
        return keys

    def _write(self, keys: list[str]) -> None:
        write_private(self._path, "\n".join(keys).encode())


def _new_key() -> str:
    return base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()


def _public(key: str) -> str:
    """Raises ValueError for what is no private key."""
    public = X25519PrivateKey.from_private_bytes(base64.b64decode(key, validate=True)).public_key()
    return base64.b64encode(public.public_bytes_raw()).decode()


def missing() -> MissingProgram | None:
    """What this machine lacks for a tunnel, if anything. Loads and starts nothing."""
    if shutil.which("wg") is None:
        return MissingProgram("wg", "wireguard-tools", "it sets up encrypted networks")
    if not _in_kernel() and shutil.which("wireguard-go") is None:
        return MissingProgram(
            "wireguard-go", "wireguard-go", "this kernel has no WireGuard, which encrypted networks need"
        )
    return None


def _in_kernel() -> bool:
    """Whether the kernel has WireGuard, or a module that it would load."""
    if Path("/sys/module/wireguard").exists():
        return True
    with contextlib.suppress(Unavailable):
        return _run("modprobe", "--dry-run", "--quiet", "wireguard").returncode == 0
    return False


def _run(*command: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Raises Unavailable when the program cannot be run, or does not end."""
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


class Tunnel:
    """One agent's tunnel. Its namespace is made when it is first asked for, the device with the first peer."""

    def __init__(self, directory: Path, *, addr: str, port: int) -> None:
        """`addr` is this node's VXLAN endpoint, `port` the UDP port of every node's WireGuard."""
        self.keys = Keys(directory / "wireguard.key")
        self._path = directory / "tunnel"
        self._addr = addr
        self._port = port
        # wireguard-go has its control socket under the device's name in one directory of the whole machine.
        self._device = f"wg-{hashlib.sha256(os.fsencode(directory)).hexdigest()[:10]}"
        self._inner: netlink.Socket | None = None
        self._settings = ""
        """As the device was last told."""

    def use_port(self, port: int) -> None:
        """Have it on another UDP port when it is connected next."""
        self._port = port

    def offered_key(self, renew_before: float = 0.0) -> str:
        """The public key to tell the managers, not made before that time (Unix); "" while WireGuard is missing."""
        if missing():
            return ""
        self.keys.renew(renew_before)
        return self.keys.offered()

    @property
    def route(self) -> netlink.Socket:
        """A netlink socket in the tunnel: links that it makes send their packets there."""
        if self._inner is None:
            enter = namespaces.inside if namespaces.held(self._path) else namespaces.create
            self._inner = enter(self._path, netlink.Socket)
        return self._inner

    @property
    def control(self) -> Path | None:
        """Control socket of the wireguard-go that serves the device: a connection to it ends with the program."""
        path = _CONTROL / f"{self._device}.sock"
        return path if self._settings and path.exists() else None

    def connect(self, host: netlink.Socket, ends: Mapping[str, str], mtu: int) -> bool:
        """Have these nodes, and no others, at the other end: public key by VXLAN endpoint, this node's own among
        them. `host` is a socket of the host's namespace, `mtu` the underlay's less WireGuard's part of a packet.

        Returns whether the device had to be made. Raises MissingProgram, Conflict when another program has the
        port, Unavailable with WireGuard's own words.
        """
        peers = {addr: key for addr, key in sorted(ends.items()) if addr != self._addr}
        device = next((link for link in self.route.links() if link.name == self._device), None)
        if device is None and not peers:
            return False
        settings = self._text(self.keys.in_force(ends.get(self._addr, "")), peers)
        if device is None:
            self._make(host)
            self._settings = ""
        if settings != self._settings:
            self._tell(settings)
        if device is None or device.mtu != mtu or not device.up or self._moved(device.index):
            self._raise(mtu)
        return device is None

    def _moved(self, index: int) -> bool:
        """Whether the device has the address that this node had before."""
        return self._addr not in {
            cidr.partition("/")[0] for at, cidr in self.route.addresses() if at == index
        }

    def _text(self, private: str, peers: Mapping[str, str]) -> str:
        """Settings in the form of wg(8)."""
        lines = ["[Interface]", f"PrivateKey = {private}", f"ListenPort = {self._port}"]
        for addr, key in peers.items():
            endpoint, length = (f"[{addr}]", 128) if ":" in addr else (addr, 32)
            lines += ["[Peer]", f"PublicKey = {key}", f"Endpoint = {endpoint}:{self._port}"]
            lines += [f"AllowedIPs = {addr}/{length}", f"PersistentKeepalive = {KEEPALIVE}"]
        return "\n".join(lines) + "\n"

    def _make(self, host: netlink.Socket) -> None:
        """The device, down, in the tunnel."""
        if reason := missing():
            raise reason
        host.run([link_messages.link_delete(name=self._device)])  # left by an agent that was killed just here
        self._check_port()
        try:
            host.run([link_messages.wireguard(self._device)])
        except netlink.NetlinkError as exc:
            if exc.code != errno.EOPNOTSUPP:
                raise
            self._start_program()
        with namespaces.opened(self._path) as descriptor:
            try:
                host.run([link_messages.link_move(self._device, descriptor)])
            except netlink.NetlinkError:
                host.run([link_messages.link_delete(name=self._device)])
                raise

    def _check_port(self) -> None:
        """wireguard-go says it to its log alone."""
        with socket.socket(netlink.family_of(self._addr), socket.SOCK_DGRAM) as item:
            try:
                item.bind(("", self._port))
            except OSError as exc:
                raise Conflict(
                    f"UDP port {self._port}, which encrypted networks need on every node, cannot be opened: "
                    f"{exc.strerror}; `ss -lunp` shows who has it"
                ) from exc

    def _start_program(self) -> None:
        """wireguard-go goes into the background once its device is there. It looks the device up once more then, so
        that cannot be moved away before the program answers."""
        if shutil.which("wireguard-go") is None:
            raise MissingProgram("wireguard-go", "wireguard-go", "this kernel has no WireGuard")
        done = _run("wireguard-go", self._device)
        if not done.returncode:
            done = _run("wg", "show", self._device, "listen-port")
        if done.returncode:
            raise Unavailable(f"wireguard-go does not start: {_last_line(done)}")

    def _tell(self, settings: str) -> None:
        """A new private key ends all sessions, and greets the peers anew; else those that stay go on."""
        same_key = settings.splitlines()[1:2] == self._settings.splitlines()[1:2] or not self._settings
        verb = "syncconf" if same_key else "setconf"
        done = namespaces.inside(
            self._path, lambda: _run("wg", verb, self._device, "/dev/stdin", given=settings)
        )
        if done.returncode:
            self._settings = ""
            raise Unavailable(f"WireGuard refuses the nodes of the encrypted networks: {_last_line(done)}")
        self._settings = settings
        if self.control is not None:
            _widen(self._device)

    def _raise(self, mtu: int) -> None:
        index = next(link.index for link in self.route.links() if link.name == self._device)
        self.route.run(
            [
                link_messages.link_mtu(index, mtu),
                route_messages.address(index, self._addr),
                route_messages.route("::/0" if ":" in self._addr else "default", index=index),
            ]
        )

    def close(self) -> None:
        """Let go of what is open; the tunnel goes on."""
        if self._inner is not None:
            self._inner.close()
        self._inner, self._settings = None, ""

    def remove(self) -> None:
        """End it; wireguard-go ends with its device. Harmless when there is none."""
        if namespaces.held(self._path):
            self.route.run([link_messages.link_delete(name=self._device)])
            (_CONTROL / f"{self._device}.sock").unlink(missing_ok=True)  # a killed one leaves it
        self.close()
        namespaces.drop(self._path)


def _widen(device: str) -> None:
    """Give the UDP sockets of the device's wireguard-go room for what comes while it has no CPU: with the system's
    default, a fifth of a megabyte, it loses packets by the thousand."""
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if command.read_bytes().split(b"\0")[:2] == [b"wireguard-go", device.encode()]:
                _widen_sockets(int(command.parent.name))


def _widen_sockets(pid: int) -> None:
    process = os.pidfd_open(pid)
    try:
        for path in Path(f"/proc/{pid}/fd").iterdir():
            if str(path.readlink()).startswith("socket:"):
                with _borrowed(process, int(path.name)) as theirs:
                    if theirs.type == socket.SOCK_DGRAM and theirs.family != socket.AF_UNIX:
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER)
    finally:
        os.close(process)


def _borrowed(process: int, descriptor: int) -> socket.socket:
    """Another process's socket (pidfd_getfd(2))."""
    found = _libc.syscall(_PIDFD_GETFD, process, descriptor, 0)
    if found < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"pidfd_getfd: {os.strerror(code)}")
    return socket.socket(fileno=found)


def _last_line(done: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in (done.stderr + done.stdout).splitlines() if line.strip()]
    return lines[-1].strip() if lines else f"exit code {done.returncode}"
