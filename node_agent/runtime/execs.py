"""Runs commands in a running container with `runc exec` (as for `docker exec`), and handles their streams and exit.

The agent starts runc with pipes or a terminal, and runc relays data between those and the command in the container. The
event loop reports output and runc's exit, without polling. The agent does not control the command's process group, so
it stops a command by killing every process in the Unix session (setsid(2)) that runc created for it.

crun's relay for a terminal drops output, such as all of a short command's, so crun hands the terminal to the agent.

A background process can keep the output open after the command's exit. As in Docker, it is read for two more seconds.
"""

import asyncio
import fcntl
import os
import signal
import struct
import subprocess
import termios
import tty
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.interfaces import ExecEvent, ExecInput
from node_agent.runtime import crun
from node_agent.runtime.console_socket import ConsoleSocket
from node_agent.runtime.oci_spec.process import DEFAULT_COLS, DEFAULT_ROWS
from node_agent.runtime.processes import kill_and_reap
from node_agent.runtime.runc_exit import RuncExit
from pyswarm.api import FOLLOWED
from pyswarm.docker.container_state import not_started
from pyswarm.docker.time_parsing import seconds_text
from pyswarm.errors import Invalid
from pyswarm.host import syscalls
from pyswarm.host.descriptors import closing_fd
from pyswarm.plumbing.concurrency import first_result, run_concurrently, within, writable
from pyswarm.status.codes import CHECK_TIMED_OUT

_CHUNK = 1 << 16
_BULK_CHUNK, _BULK_DELAY = 1 << 20, 0.005
"""The size of the pipe for bulk output, and the seconds that it gets to fill. Most programs write 4 KiB at a time."""
_MAX_DRAINED_READS = 256
"""More reads than a terminal's buffer needs. A process that has outlived the command may keep writing."""
_MAX_QUEUED = 32
"""Output chunks that may be queued for the reader before the exec's streams are paused."""
_MAX_UNREAD = 4 << 20
"""More bytes than the pipes between a command and the agent can hold when it exits."""
_LINGER_ROUNDS, _LINGER_PAUSE = 20, 0.1
"""How often, and for how many seconds, output may still arrive after the command's exit. With one long pause, a stalled
event loop would cut off output that it never had the chance to read."""

_START_POLL_INTERVAL = 0.01
"""Seconds between checks of whether a command has started."""
_CHECK_START_TIMEOUT = 30.0
"""Seconds that the runtime may take to start a health check. As in Docker, they do not count towards its timeout."""
_REAP_ROUNDS, _REAP_PAUSE = 50, 0.02
"""How often, and for how many seconds, the processes of a command that timed out may reap their killed children."""

Processes = Callable[[], Sequence[int]]
"""Returns the process ids in the container's cgroup."""


@dataclass(frozen=True, slots=True)
class Command:
    """A prepared command line for the OCI runtime."""

    argv: Sequence[str]
    """It ends with the container's id."""
    environment: dict[str, str]
    pidfile: Path
    processes: Processes
    program: str = ""
    """The program that runs in the container."""

    @property
    def uses_crun(self) -> bool:
        return Path(self.argv[0]).name == "crun"

    @property
    def uses_runc(self) -> bool:
        return Path(self.argv[0]).name == "runc"


class Exec:
    """One command running in a container.

    `events()` is the only reader of its output, and closing that generator kills the command.
    """

    def __init__(
        self,
        command: Command,
        *,
        terminal: bool,
        stdin: bool,
        rows: int = 0,
        cols: int = 0,
        bulk: bool = False,
    ) -> None:
        self._command = command
        self._terminal = terminal
        self._bulk = bulk
        self._chunk = _CHUNK
        self._loop = asyncio.get_running_loop()
        self._queue: deque[tuple[str, bytes]] = deque()
        self._wakeup = asyncio.Event()
        self._paused: dict[int, str] = {}
        self._open: dict[int, str] = {}
        self._input = -1
        self._ended = False
        self._detached = False
        self._followed = False
        self._head = bytearray()
        self._console: ConsoleSocket | None = None
        self._linger: asyncio.TimerHandle | None = None
        self._read_ahead = 0
        """The bytes that are still read at once, however slow the reader is."""
        self._runc: RuncExit | None = None
        if command.uses_runc and not terminal:
            self._runc = RuncExit(command.pidfile, self._on_command_exit)
        try:
            self._process = self._spawn(stdin, rows, cols)
        except OSError:
            self._close_streams()
            raise
        self._pidfd = syscalls.pidfd_open(self._process.pid)
        self._loop.add_reader(self._pidfd, self._on_end)

    # ------------------------------------------------------------------------------------ starting

    def _spawn(self, stdin: bool, rows: int, cols: int) -> subprocess.Popen[bytes]:
        if self._terminal and self._command.uses_crun:
            return self._spawn_with_console_socket()
        if self._terminal:
            return self._spawn_terminal(rows, cols)
        close: list[int] = []
        source: int = subprocess.DEVNULL
        if stdin:
            source, self._input = os.pipe()
            close.append(source)
            os.set_blocking(self._input, False)
        targets: list[int] = []
        for name in ("stdout", "stderr"):
            reader, writer = os.pipe()
            if self._bulk and name == "stdout":
                with suppress(OSError):  # the kernel's limit may be lower
                    self._chunk = fcntl.fcntl(reader, fcntl.F_SETPIPE_SZ, _BULK_CHUNK)
            targets.append(writer)
            close.append(writer)
            self._listen(reader, name)
        try:
            return self._popen(source, targets[0], targets[1])
        finally:
            for descriptor in close:
                os.close(descriptor)

    def _spawn_terminal(self, rows: int, cols: int) -> subprocess.Popen[bytes]:
        outer, inner = os.openpty()
        with closing_fd(inner):
            # The terminal inside the container does line editing and echo; this one only passes bytes through.
            tty.setraw(inner)
            _resize(outer, rows or DEFAULT_ROWS, cols or DEFAULT_COLS)
            self._use_terminal(outer)
            return self._popen(inner, inner, inner)

    def _spawn_with_console_socket(self) -> subprocess.Popen[bytes]:
        self._console = ConsoleSocket(self._command.pidfile.with_suffix(".sock"))
        errors, writer = os.pipe()
        self._listen(errors, "stdout")
        with closing_fd(writer):
            option = f"--console-socket={self._console.path.name}"
            return self._popen(subprocess.DEVNULL, writer, writer, option)

    async def _receive_terminal(self, console: ConsoleSocket) -> None:
        async def exited() -> None:
            while not self._ended:
                await self._next()

        await first_result(console.wait(), exited())
        if (terminal := console.take()) is not None:
            self._use_terminal(terminal)
            if self._ended:
                self._drain(terminal, "stdout")

    def _use_terminal(self, master: int) -> None:
        self._input = os.dup(master)
        self._listen(master, "stdout")

    def _popen(self, stdin: int, stdout: int, stderr: int, *options: str) -> subprocess.Popen[bytes]:
        *arguments, container = self._command.argv
        if self._runc is not None:  # last among the global options, so that they override another `--log`
            subcommand = arguments.index("exec")
            arguments[subcommand:subcommand] = self._runc.options
        return subprocess.Popen(
            [*arguments, *options, container],
            cwd=self._command.pidfile.parent,
            env=self._command.environment,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
        )

    # ------------------------------------------------------------------------------------ streams

    def _listen(self, descriptor: int, name: str) -> None:
        os.set_blocking(descriptor, False)
        self._open[descriptor] = name
        self._loop.add_reader(descriptor, self._on_output, descriptor, name)

    def _on_output(self, descriptor: int, name: str) -> None:
        try:
            data = os.read(descriptor, self._chunk)
        except BlockingIOError:
            return
        except OSError:  # EIO: the other side of the terminal is closed
            data = b""
        if data:
            self._buffer_output(name, data)
            self._read_ahead = max(0, self._read_ahead - len(data))
            if not self._read_ahead and (self._bulk or len(self._queue) >= _MAX_QUEUED):
                self._pause()
        else:
            self._close_output(descriptor)
        self._wakeup.set()

    def _buffer_output(self, name: str, data: bytes) -> None:
        if not self._head and self._command.uses_crun and not self._command.pidfile.exists():
            data = self._reword_error(data)
        self._queue.append((name, data))
        if len(self._head) < 2048:
            self._head += data[:2048]

    def _reword_error(self, data: bytes) -> bytes:
        line = data.rstrip()
        return os.fsencode(crun.docker_error(os.fsdecode(line), self._command.program)) + data[len(line) :]

    def _close_output(self, descriptor: int) -> None:
        if self._open.pop(descriptor, None) is not None:
            self._paused.pop(descriptor, None)
            self._loop.remove_reader(descriptor)
            os.close(descriptor)

    def _pause(self) -> None:
        for descriptor, name in self._open.items():
            if descriptor not in self._paused:
                self._paused[descriptor] = name
                self._loop.remove_reader(descriptor)

    def _resume(self) -> None:
        for descriptor, name in self._paused.items():
            self._loop.add_reader(descriptor, self._on_output, descriptor, name)
        self._paused.clear()

    def _on_end(self) -> None:
        self._loop.remove_reader(self._pidfd)
        self._process.poll()
        self._ended = True
        if self._terminal:
            # The terminal closes with the command, but buffered output can still be read.
            self._drain_all()
        else:
            self._on_command_exit()
        self._wakeup.set()

    def _on_command_exit(self) -> None:
        """Queue all that the command has written, so that a slow reader loses nothing when the output is cut off."""
        if self._linger is None:
            self._read_ahead = _MAX_UNREAD
            self._resume()
            self._linger = self._loop.call_later(_LINGER_PAUSE, self._cut_off_after, _LINGER_ROUNDS - 1)

    def _cut_off_after(self, rounds: int) -> None:
        """Close the output that a background process still holds, after these many more pauses."""
        if self._detached:  # no client waits, and a write to closed output would kill that process
            return
        if self._bulk:  # a dump that was cut off would pass for a whole one
            return
        if rounds:
            self._linger = self._loop.call_later(_LINGER_PAUSE, self._cut_off_after, rounds - 1)
            return
        self._process.kill()  # only the runtime: the background process keeps running
        self._drain_all()
        self._wakeup.set()

    def _drain_all(self) -> None:
        for descriptor, name in list(self._open.items()):
            self._drain(descriptor, name)

    def _drain(self, descriptor: int, name: str) -> None:
        with suppress(OSError):
            for _ in range(_MAX_DRAINED_READS):
                if not (data := os.read(descriptor, _CHUNK)):
                    break
                self._buffer_output(name, data)
        self._close_output(descriptor)

    async def _next(self) -> None:
        self._wakeup.clear()
        await self._wakeup.wait()

    async def _wait_for_start(self) -> None:
        """Wait until the runtime has started the command, or has exited."""
        while not self._ended and not self._command.pidfile.exists():
            await within(_START_POLL_INTERVAL, self._next())

    # ------------------------------------------------------------------------------------ the consumer's side

    async def events(
        self, source: AsyncIterator[ExecInput], *, kills_children_first: bool = False
    ) -> AsyncGenerator[ExecEvent]:
        """Yield the command's output as it arrives, then its exit code.

        Closing the generator, or cancelling the task that reads it, kills the command. A detached command keeps running
        instead, and the caller must call `finish` for it.
        """
        try:
            if self._console is not None:
                await self._receive_terminal(self._console)
            async with run_concurrently(self._feed(source)):
                while not self._detached:
                    while self._queue:
                        name, data = self._queue.popleft()
                        if self._bulk and len(data) < self._chunk // 2:
                            await asyncio.sleep(_BULK_DELAY)
                        if self._paused and len(self._queue) < _MAX_QUEUED // 2:
                            self._resume()
                        yield ("stderr", data) if name == "stderr" else ("stdout", data)
                    if self._ended and not self._open:
                        break
                    await self._next()
            await self._wait_for_start()
            if self._followed:
                if not self.runs_detached:
                    await self._end()
                    if self._not_started():
                        raise Invalid(self._head.decode(errors="replace").strip())
                yield "stdout", b""  # signals that the command has started
                await self._end()
            yield "exit", str(self.code()).encode()
        finally:
            if not self.runs_detached:
                try:
                    if kills_children_first:
                        await self._kill_children_first()
                finally:
                    self.kill()
                    self.close()

    @property
    def runs_detached(self) -> bool:
        """Whether the command was detached and is still running."""
        return self._detached and not self._ended

    async def finish(self) -> None:
        """Let a detached command run until it exits, discarding its output."""
        try:
            await self._end()
        finally:
            self.close()

    async def _end(self) -> None:
        while not (self._ended and not self._open):
            self._queue.clear()
            self._resume()
            await self._next()

    async def output(self, limit: int, timeout: float) -> tuple[int, bytes]:
        """Return the exit code and the first `limit` bytes of output. Once the command has run for `timeout` seconds,
        kill it and return 124 with Docker's timeout message followed by the output so far."""
        kept = bytearray()
        try:
            await within(_CHECK_START_TIMEOUT, self._wait_for_start())
            async with asyncio.timeout(timeout):
                while not (self._ended and not self._open and not self._queue):
                    while self._queue:
                        kept += self._queue.popleft()[1][: limit - len(kept)]
                    self._resume()
                    if not (self._ended and not self._open):
                        await self._next()
            return self.code(), bytes(kept)
        except TimeoutError:
            kept += b"".join(data for _, data in self._queue)
            await self._kill_children_first()
            notice = f"Health check exceeded timeout ({seconds_text(timeout)})".encode()
            return CHECK_TIMED_OUT, b": ".join(filter(None, (notice, bytes(kept[:limit]))))
        finally:
            self.kill()
            self.close()

    async def _feed(self, source: AsyncIterator[ExecInput]) -> None:
        async for kind, data in source:
            if kind == "detach":
                self._detached, self._followed = True, data == FOLLOWED
                self._wakeup.set()
                return
            if kind == "resize":
                self._on_resize(data)
            elif self._input >= 0 and kind == "stdin":
                await self._write(data)
            elif self._input >= 0 and kind == "eof":
                await self._end_of_input()

    async def _end_of_input(self) -> None:
        if self._terminal:
            await self._write(b"\x04")
        else:
            self._close_input()

    async def _write(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            try:
                view = view[os.write(self._input, view[:_CHUNK]) :]
            except BlockingIOError:
                await writable(self._input)
            except OSError:  # the reader is gone: the remaining input is dropped, as with any pipe
                self._close_input()
                return

    def _close_input(self) -> None:
        if self._input >= 0:
            os.close(self._input)
            self._input = -1

    def _on_resize(self, data: bytes) -> None:
        rows, _, cols = data.decode(errors="replace").partition("x")
        if self._terminal and rows.isdecimal() and cols.isdecimal() and self._input >= 0 and not self._ended:
            _resize(self._input, int(rows), int(cols))
            if self._console is None:
                # This is not the runtime's controlling terminal, so the kernel does not signal it.
                self._process.send_signal(signal.SIGWINCH)

    def code(self) -> int:
        """Return the exit code: 128 + signal if killed, or 126 or 127 if the command could not be started."""
        if self._runc is not None and self._runc.code is not None:
            return self._runc.code
        status = self._process.returncode or 0
        if status < 0:
            return 128 - status
        return not_started(self._head.decode(errors="replace")) if self._not_started() else status

    def _not_started(self) -> bool:
        """Return whether the command failed to start: the OCI runtime exited with code 1 or 255 and left no pid file.

        The exit code is checked too because the pid file also disappears when the container is killed.
        """
        return self._process.returncode in (1, 255) and not self._command.pidfile.exists()

    # ---------------------------------------------------------------------------------- stopping

    def kill(self) -> None:
        """Kill the command's processes in the container, and the runtime."""
        if self._process.returncode is not None:
            return
        # Otherwise the runtime could start the command after its children are listed and before it is killed.
        self._process.send_signal(signal.SIGSTOP)
        for leader in self._leaders():
            kill_session(leader, self._command.processes, self._process.pid)
        kill_and_reap(self._process)
        self._ended = True

    async def _kill_children_first(self) -> None:
        """Kill the command's processes from the leaves up, so that each parent reaps its children.

        Orphans would go to the container's main process, and stay zombies if that reaps nothing."""
        sessions: set[int] = set()
        earlier_parents: set[int] = set()
        for _ in range(_REAP_ROUNDS):
            if self._ended or not self._command.pidfile.exists():
                break
            leaders = self._leaders()
            sessions |= {*leaders, *map(_session, leaders), self._process.pid} - {0}
            tree = {pid: children(pid) for pid in self._command.processes() if _session(pid) in sessions}
            leaves = {pid for pid in tree if not tree[pid]}
            parents = {pid for pid in tree if leaves.intersection(tree[pid])}
            # A shell that has started another command exits after reaping it if both are interrupted.
            _signal(
                [pid for parent in parents & earlier_parents for pid in (parent, *tree[parent])],
                signal.SIGINT,
            )
            _signal(leaves, signal.SIGKILL)
            earlier_parents |= parents
            await asyncio.sleep(_REAP_PAUSE)
        for session in sessions:
            kill_session(session, self._command.processes)

    def _leaders(self) -> list[int]:
        """Return the pids that may be the command's first process. The list is empty if the command has not started
        yet.

        It contains the pid in the OCI runtime's pid file. That file may not have been written yet, so the list also
        contains the runtime's child processes.
        """
        found = children(self._process.pid)
        with suppress(OSError, ValueError):
            found.append(int(self._command.pidfile.read_text()))
        return sorted(set(found))

    def close(self) -> None:
        """Close the descriptors and remove the pid file."""
        self._close_streams()
        if self._linger is not None:
            self._linger.cancel()
        if self._pidfd >= 0:
            self._loop.remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = -1
        self._command.pidfile.unlink(missing_ok=True)

    def _close_streams(self) -> None:
        for descriptor in list(self._open):
            self._close_output(descriptor)
        self._close_input()
        if self._console is not None:
            self._console.close()
        if self._runc is not None:
            self._runc.close()


def _resize(descriptor: int, rows: int, cols: int) -> None:
    with suppress(OSError):
        fcntl.ioctl(descriptor, termios.TIOCSWINSZ, struct.pack("HHHH", rows, cols, 0, 0))


def children(pid: int) -> list[int]:
    """Return the direct children of all threads of a process. Empty if the kernel lacks PROC_CHILDREN."""
    found: list[int] = []
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                found += [int(word) for word in (thread / "children").read_text().split()]
    return found


def kill_session(leader: int, processes: Processes, runtime: int = 0) -> None:
    """Send SIGKILL to a command's first process (`leader`) and to all processes in the container that share its Unix
    session.

    This is repeated until no new process appears. Orphaned children keep their session, so they are killed too.

    `runtime` is the pid of the OCI runtime. Processes in the runtime's session are killed as well, because crun does
    not create a new session for the command.
    """
    sessions = {leader, _session(leader), runtime} - {0}
    seen: set[int] = set()
    while True:
        found = {pid for pid in processes() if pid == leader or _session(pid) in sessions} - seen
        if not found:
            return
        seen |= found
        _signal(sorted(found), signal.SIGKILL)


def _signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def _session(pid: int) -> int:
    try:
        text = Path(f"/proc/{pid}/stat").read_bytes()
    except OSError:
        return 0
    return int(text[text.rfind(b")") + 2 :].split()[3])
