"""Starts, reloads and stops this node's HAProxy, and talks to its runtime API. All calls block.

HAProxy runs as a daemon, so it outlives the agent. Each start or reload creates a new process, called a generation,
with its own number, pid file and socket. The new process takes over the listening sockets from the previous
process, which exits when its connections have ended.
"""

import errno
import grp
import pwd
import select
import shutil
import signal
import socket
import subprocess
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.proxy import config, default_certificate, streams
from node_agent.proxy.commands import Command
from node_agent.proxy.layout import Layout
from node_agent.proxy.log_socket import log_socket
from node_agent.proxy.syntax import JAIL
from node_agent.runtime.processes import read_pid, read_text
from node_agent.socket_paths import short_address
from pyswarm.errors import MissingProgram, Unavailable
from pyswarm.host import syscalls
from pyswarm.host.descriptors import closing_fd

START_TIMEOUT = 120.0
TIMEOUT = 10.0
"""Seconds allowed for a command's response, and for a killed process to exit."""
_SEARCH_PATH = "/usr/local/sbin:/usr/sbin:/sbin"


class HAProxy:
    """The HAProxy processes of one agent."""

    def __init__(self, directory: Path, access_log: Path, http_port: int, https_port: int) -> None:
        """Manage the HAProxy whose files are in `directory`. That must be on a tmpfs, because it holds private keys."""
        self._directory = directory
        self._access_log = access_log
        self.http_port, self.https_port = http_port, https_port
        self._generation = max(self._generations(), default=0)
        self._sessions: Mapping[str, str] = {}
        """The session files that are known to be written."""

    # ------------------------------------------------------------------------------------ processes

    def _generations(self) -> list[int]:
        return [int(path.stem) for path in self._directory.glob("*.pid")]

    def _file(self, generation: int, suffix: str) -> Path:
        return self._directory / f"{generation}.{suffix}"

    def _log_socket(self, generation: int) -> Path:
        return self._directory / JAIL / f"{generation}.log"

    def _pid(self, generation: int) -> int:
        """Return the pid of the HAProxy process with this generation number, or 0 if it has exited.

        The process's root directory must be HAProxy's chroot, which rules out an unrelated process that has reused
        the pid.
        """
        pid = read_pid(read_text(self._file(generation, "pid")))
        with suppress(FileNotFoundError, ProcessLookupError):
            if pid and Path(f"/proc/{pid}/root").samefile(self._directory / JAIL):
                return pid
        return 0

    @property
    def pid(self) -> int:
        """The pid of the process that accepts connections, or 0."""
        return self._pid(self._generation)

    def ports(self) -> set[int]:
        """Return the ports that the current process listens on."""
        return set(map(int, read_text(self._file(self._generation, "ports")).split())) if self.pid else set()

    def held_ports(self) -> set[int]:
        """Return those of the proxy's two ports (HTTP and HTTPS) that another program is already using."""
        return {port for port in {self.http_port, self.https_port} - self.ports() if _in_use(port)}

    def start(self, layout: Layout, held: Collection[int]) -> None:
        """Start an HAProxy process that replaces the running one. It does not listen on the `held` ports, which
        other programs use.

        Raises MissingProgram, or Unavailable with HAProxy's error message; in both cases the running process
        continues.
        """
        program = shutil.which("haproxy") or shutil.which("haproxy", path=_SEARCH_PATH)
        if program is None:
            raise MissingProgram("haproxy", "haproxy")
        generation, previous = self._generation + 1, self.pid
        argv = [program, "-D", "-f", config.CONFIG, "-p", f"{generation}.pid"]
        if previous:
            argv += ["-x", f"{self._generation}.sock", "-sf", str(previous)]
        self._write(layout, generation, held)
        with log_socket(self._log_socket(generation), self._access_log) as inherited:
            try:
                _run(argv, self._directory, inherited)
            except Unavailable:
                self._remove_generation_files(generation)
                raise
        self._generation = generation
        for older in self._generations():
            if older != generation and not self._pid(older):
                self._remove_generation_files(older)

    def _write(self, layout: Layout, generation: int, held: Collection[int]) -> None:
        self._make_directories()
        shutil.rmtree(self._directory / "certs", ignore_errors=True)
        (self._directory / "certs").mkdir()
        user, group = _account()
        http, https = (() if port in held else _binds(port) for port in (self.http_port, self.https_port))
        process = config.Process(
            http=http,
            https=https,
            socket=f"{generation}.sock",
            user=user,
            group=group,
            log_socket=self._log_socket(generation).name,
        )
        for name, text in config.files(layout, process).items():
            (self._directory / name).write_text(text)
        (self._directory / config.DEFAULT_CERTIFICATE).write_bytes(default_certificate.create())
        ports = (str(port) for port in (self.http_port, self.https_port) if port not in held)
        self._file(generation, "ports").write_text(" ".join(ports))

    def write_sessions(self, files: Mapping[str, str]) -> None:
        """Make these the only session files, for the running processes and the next. See `streams`."""
        directory = self._directory / JAIL / streams.DIRECTORY
        for path in directory.glob("*"):
            if path.name not in files:
                path.unlink()
        for name, text in files.items():
            if self._sessions.get(name) != text:
                self._make_directories()
                (directory / name).write_text(text)
                (directory / name).chmod(0o644)
        self._sessions = files

    def _make_directories(self) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for directory in (self._directory / JAIL, self._directory / JAIL / streams.DIRECTORY):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o711)

    def _remove_generation_files(self, generation: int) -> None:
        for suffix in ("pid", "sock", "ports"):
            self._file(generation, suffix).unlink(missing_ok=True)
        self._log_socket(generation).unlink(missing_ok=True)

    def finish(self, layout: Layout, seconds: float) -> None:
        """Close the ports, give the open connections so many seconds, and end the process."""
        if not (pid := self.pid):
            return
        # A stopping process hands its connections' next requests to its successor, and answers 503 if there is none.
        self.start(layout, held=(self.http_port, self.https_port))
        with suppress(ProcessLookupError):
            _end(pid, signal.SIGUSR1, seconds)  # HAProxy's graceful stop
        for remaining in filter(None, map(self._pid, sorted(self._generations()))):
            with suppress(ProcessLookupError):
                _end(remaining, signal.SIGTERM, TIMEOUT)

    def stop(self) -> None:
        """Kill all HAProxy processes, which closes their connections, and delete their files."""
        for pid in filter(None, map(self._pid, self._generations())):
            with suppress(ProcessLookupError):
                _end(pid, signal.SIGKILL, TIMEOUT)
        shutil.rmtree(self._directory, ignore_errors=True)
        self._sessions = {}

    # ------------------------------------------------------------------------------------ the runtime API

    def connect(self) -> socket.socket:
        """Open a connection to the current process, for one `ask`. Raises OSError."""
        stream = socket.socket(socket.AF_UNIX)
        try:
            stream.settimeout(TIMEOUT)
            with short_address(self._file(self._generation, "sock")) as address:
                stream.connect(address)
        except OSError:
            stream.close()
            raise
        return stream

    def command(self, line: str, payload: str = "") -> str:
        """Send a command and return the response. Raises OSError."""
        with self.connect() as stream:
            return ask(stream, line, payload)

    def run(self, command: Command) -> None:
        """Run a command. Raises Unavailable if HAProxy refuses it."""
        response = self.command(command.line, command.payload)
        if not command.succeeded(response):
            raise Unavailable(f"HAProxy refused `{command.line}`: {response.strip()}")


def ask(stream: socket.socket, line: str, payload: str = "") -> str:
    """Send a command on a connection from `HAProxy.connect`, and return the response. Raises OSError."""
    stream.sendall((f"{line} <<\n{payload}\n" if payload else f"{line}\n").encode())
    return b"".join(iter(lambda: stream.recv(1 << 16), b"")).decode(errors="replace")


def _run(argv: list[str], directory: Path, inherited: int) -> None:
    try:
        done = subprocess.run(
            argv,
            cwd=directory,
            env={},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            pass_fds=(inherited,),
            timeout=START_TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"HAProxy did not start within {START_TIMEOUT:.0f} s") from None
    if done.returncode:
        alerts = (line.partition(" : ")[2] for line in done.stderr.splitlines() if line.startswith("[ALERT]"))
        raise Unavailable(f"HAProxy did not start: {next(alerts, f'exit code {done.returncode}')}")


def _end(pid: int, stop_signal: signal.Signals, seconds: float) -> None:
    with closing_fd(syscalls.pidfd_open(pid)) as descriptor:
        syscalls.pidfd_send_signal(descriptor, stop_signal)
        exit_ = select.poll()
        exit_.register(descriptor, select.POLLIN)
        exit_.poll(seconds * 1000)


def _account() -> tuple[str, str]:
    """Return the user and group to run as: `haproxy`, which the package creates, or else `nobody`."""
    try:
        user = pwd.getpwnam("haproxy")
    except KeyError:
        user = pwd.getpwnam("nobody")
    return user.pw_name, grp.getgrgid(user.pw_gid).gr_name


def _binds(port: int) -> tuple[str, ...]:
    """Return the `bind` addresses of a port. IPv6 has its own socket, so that IPv4 clients do not appear as
    `::ffff:a.b.c.d`."""
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return (f"0.0.0.0:{port}",)
    return f"0.0.0.0:{port}", f":::{port} v6only"


def _in_use(port: int) -> bool:
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False
