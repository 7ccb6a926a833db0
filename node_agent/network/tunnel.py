"""Carries encrypted overlay networks between nodes over WireGuard.

The WireGuard device has its own network namespace, the *tunnel namespace*. It is created in the host's namespace and
then moved, so it still sends its encrypted packets through the host's interfaces.

The tunnel namespace has only this node's address and one route, both on the WireGuard device. The VXLAN devices of
encrypted networks are created from inside that namespace, so their packets can leave only through WireGuard. Even if
something fails, they are never sent unencrypted. WireGuard also authenticates the source address of incoming packets.

The kernel's WireGuard is used if available. Otherwise `wireguard-go` provides the same device over TUN. That process
outlives the agent, and exits when its device is removed. All calls block.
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
"""The WireGuard keepalive interval in seconds, which keeps connections open through firewalls.

Setting a keepalive also makes WireGuard start a handshake as soon as a peer is added. So two nodes connect as soon
as the second of them has added the other as a peer.
"""
_CONTROL = Path("/var/run/wireguard")
"""Where wireguard-go has its control sockets."""
_PROGRAM_TIMEOUT = 20
_BUFFER = 8 << 20
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_PIDFD_GETFD = 438

_libc = ctypes.CDLL(None, use_errno=True)


class Keys:
    """This node's WireGuard private keys: the newest one and the previous one.

    The previous key stays in use until the managers have distributed the newest public key to the other nodes. The
    keys are stored on a tmpfs, so new ones are generated after a reboot.
    """

    def __init__(self, path: Path) -> None:
        self._path = path

    def offered(self) -> str:
        """Return this node's newest WireGuard public key, which the agent reports to the managers."""
        return _public(self._private()[0])

    def in_force(self, announced: str) -> str:
        """Return the WireGuard private key that this node should use now.

        `announced` is the public key that the other nodes have for this node, and the matching private key is returned.
        If no key matches, the newest one is returned. Its public key will be reported to the managers.
        """
        keys = self._private()
        return next((key for key in keys if _public(key) == announced), keys[0])

    def renew(self, before: float) -> None:
        """Generate a new key if the current one was created earlier than the Unix time `before`."""
        keys = self._private()
        if self._path.stat().st_mtime < before:
            self._write([_new_key(), keys[0]])

    def forget(self) -> None:
        self._path.unlink(missing_ok=True)

    def _private(self) -> list[str]:
        """Return the private keys, newest first. A key is generated if the file is missing or corrupt."""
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
    """Return the public key for a private key. Raises ValueError if it is invalid."""
    public = X25519PrivateKey.from_private_bytes(base64.b64decode(key, validate=True)).public_key()
    return base64.b64encode(public.public_bytes_raw()).decode()


def missing_program() -> MissingProgram | None:
    """Check that the programs needed for WireGuard are installed. Returns an error that names the missing one, or None.

    The check loads no kernel module and starts no process.
    """
    if shutil.which("wg") is None:
        return MissingProgram("wg", "wireguard-tools", "it sets up encrypted networks")
    if not _in_kernel() and shutil.which("wireguard-go") is None:
        return MissingProgram(
            "wireguard-go", "wireguard-go", "this kernel has no WireGuard, which encrypted networks need"
        )
    return None


def _in_kernel() -> bool:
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


class Tunnel:
    """One agent's WireGuard tunnel for encrypted networks.

    The tunnel's network namespace is created on first use. The WireGuard device is created when the first peer is
    added.
    """

    def __init__(self, directory: Path, *, addr: str, port: int) -> None:
        """Create the tunnel. `addr` is this node's VXLAN endpoint, and `port` is the UDP port of every node's
        WireGuard.
        """
        self.keys = Keys(directory / "wireguard.key")
        self._path = directory / "tunnel"
        self._addr = addr
        self._port = port
        # wireguard-go names its control socket after the device, in a machine-wide directory, so the name must be
        # unique.
        self._device = f"wg-{hashlib.sha256(os.fsencode(directory)).hexdigest()[:10]}"
        self._inner: netlink.Socket | None = None
        self._settings = ""
        """The settings last applied to the device."""

    def use_port(self, port: int) -> None:
        """Change WireGuard's UDP port. The change takes effect at the next call of `connect`."""
        self._port = port

    def offered_key(self, renew_before: float = 0.0) -> str:
        """Return this node's WireGuard public key, to be reported to the managers, or "" if WireGuard is not
        installed.

        A new key is generated first if the current one was created before the Unix time `renew_before`.
        """
        if missing_program():
            return ""
        self.keys.renew(renew_before)
        return self.keys.offered()

    @property
    def route(self) -> netlink.Socket:
        """A netlink socket in the tunnel's namespace. Links created through it send their packets through the
        tunnel."""
        if self._inner is None:
            enter = namespaces.run_in if namespaces.is_mounted(self._path) else namespaces.create
            self._inner = enter(self._path, netlink.Socket)
        return self._inner

    @property
    def control(self) -> Path | None:
        """The path of wireguard-go's control socket, or None if this tunnel does not use wireguard-go. A connection to
        the socket closes when wireguard-go exits."""
        path = _CONTROL / f"{self._device}.sock"
        return path if self._settings and path.exists() else None

    def connect(self, host: netlink.Socket, ends: Mapping[str, str], mtu: int) -> bool:
        """Set the tunnel's peers to exactly these nodes. `ends` maps VXLAN endpoints to public keys, and includes this
        node. `host` is a netlink socket in the host's namespace, and `mtu` the underlay MTU minus WireGuard's overhead.

        Returns whether the device had to be created. Raises MissingProgram, Conflict if another program uses the port,
        or Unavailable with WireGuard's error message."""
        peers = {addr: key for addr, key in sorted(ends.items()) if addr != self._addr}
        device = next((link for link in self.route.links() if link.name == self._device), None)
        if device is None and not peers:
            return False
        settings = self._text(self.keys.in_force(ends.get(self._addr, "")), peers)
        if device is None:
            self._make(host)
            self._settings = ""
        if settings != self._settings:
            self._apply_settings(settings)
        if device is None or device.mtu != mtu or not device.up or self._address_changed(device.index):
            self._bring_up(mtu)
        return device is None

    def _address_changed(self, index: int) -> bool:
        """Return whether the WireGuard device still has this node's previous address."""
        return self._addr not in {
            cidr.partition("/")[0] for at, cidr in self.route.addresses() if at == index
        }

    def _text(self, private: str, peers: Mapping[str, str]) -> str:
        """Return the settings in the format of wg(8)."""
        lines = ["[Interface]", f"PrivateKey = {private}", f"ListenPort = {self._port}"]
        for addr, key in peers.items():
            endpoint, length = (f"[{addr}]", 128) if ":" in addr else (addr, 32)
            lines += ["[Peer]", f"PublicKey = {key}", f"Endpoint = {endpoint}:{self._port}"]
            lines += [f"AllowedIPs = {addr}/{length}", f"PersistentKeepalive = {KEEPALIVE}"]
        return "\n".join(lines) + "\n"

    def _make(self, host: netlink.Socket) -> None:
        """Create the WireGuard device in the tunnel's namespace, without bringing it up."""
        if reason := missing_program():
            raise reason
        # Left by an agent that was killed at this point
        host.run([link_messages.link_delete(name=self._device)])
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
        """Check that the UDP port is free, because wireguard-go reports a conflict only in its log."""
        with socket.socket(netlink.family_of(self._addr), socket.SOCK_DGRAM) as item:
            try:
                item.bind(("", self._port))
            except OSError as exc:
                raise Conflict(
                    f"UDP port {self._port}, which encrypted networks need on every node, cannot be opened: "
                    f"{exc.strerror}; `ss -lunp` shows which program uses it"
                ) from exc

    def _start_program(self) -> None:
        """Start wireguard-go and wait until it responds.

        wireguard-go daemonizes once its device exists, and then looks the device up again. So the device must not
        be moved to another namespace until wireguard-go responds.
        """
        if shutil.which("wireguard-go") is None:
            raise MissingProgram("wireguard-go", "wireguard-go", "this kernel has no WireGuard")
        done = _run("wireguard-go", self._device)
        if not done.returncode:
            done = _run("wg", "show", self._device, "listen-port")
        if done.returncode:
            raise Unavailable(f"wireguard-go failed to start: {_last_line(done)}")

    def _apply_settings(self, settings: str) -> None:
        """Load a configuration in wg(8) format into the WireGuard device. Sessions with peers that are still listed
        continue, unless the private key has changed."""
        same_key = settings.splitlines()[1:2] == self._settings.splitlines()[1:2] or not self._settings
        verb = "syncconf" if same_key else "setconf"
        done = namespaces.run_in(
            self._path, lambda: _run("wg", verb, self._device, "/dev/stdin", given=settings)
        )
        if done.returncode:
            self._settings = ""
            raise Unavailable(f"WireGuard rejected the peers of the encrypted networks: {_last_line(done)}")
        self._settings = settings
        if self.control is not None:
            _enlarge_buffers(self._device)

    def _bring_up(self, mtu: int) -> None:
        index = next(link.index for link in self.route.links() if link.name == self._device)
        self.route.run(
            [
                link_messages.link_mtu(index, mtu),
                route_messages.address(index, self._addr),
                route_messages.route("::/0" if ":" in self._addr else "default", index=index),
            ]
        )

    def close(self) -> None:
        """Close the netlink socket. The tunnel keeps running."""
        if self._inner is not None:
            self._inner.close()
        self._inner, self._settings = None, ""

    def remove(self) -> None:
        """Delete the WireGuard device and its network namespace. If wireguard-go provides the device, that process
        exits. Idempotent."""
        if namespaces.is_mounted(self._path):
            self.route.run([link_messages.link_delete(name=self._device)])
            # A killed wireguard-go leaves its control socket behind.
            (_CONTROL / f"{self._device}.sock").unlink(missing_ok=True)
        self.close()
        namespaces.drop(self._path)


def _enlarge_buffers(device: str) -> None:
    """Enlarge the UDP socket buffers of the wireguard-go process that serves `device`. With the default size of about
    200 kB, thousands of packets are dropped while that process waits for the CPU."""
    for command in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if command.read_bytes().split(b"\0")[:2] == [b"wireguard-go", device.encode()]:
                _enlarge_buffers_of(int(command.parent.name))


def _enlarge_buffers_of(pid: int) -> None:
    process = os.pidfd_open(pid)
    try:
        for path in Path(f"/proc/{pid}/fd").iterdir():
            if str(path.readlink()).startswith("socket:"):
                with _duplicate_socket(process, int(path.name)) as theirs:
                    if theirs.type == socket.SOCK_DGRAM and theirs.family != socket.AF_UNIX:
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
                        theirs.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER)
    finally:
        os.close(process)


def _duplicate_socket(process: int, descriptor: int) -> socket.socket:
    """Duplicate another process's socket (pidfd_getfd(2))."""
    found = _libc.syscall(_PIDFD_GETFD, process, descriptor, 0)
    if found < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"cannot access another process's socket (pidfd_getfd): {os.strerror(code)}")
    return socket.socket(fileno=found)


def _last_line(done: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in (done.stderr + done.stdout).splitlines() if line.strip()]
    return lines[-1].strip() if lines else f"exit code {done.returncode}"
