"""Starts conmon, the monitor that holds a container's streams and exit code, and reads its response.

conmon creates the container through the OCI runtime and reports its pid (or the error) on the sync pipe. It then runs
next to the container in its own session, with pid 1 as its parent, so the agent can restart without affecting it. See
conmon(8), and parent_pipe_fd.c in its source for the pipe's protocol."""

import asyncio
import fcntl
import json
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.runtime.processes import read_pid, read_text
from pyswarm.errors import Fatal, Invalid, Unavailable
from pyswarm.host import syscalls
from pyswarm.host.deadline import IdleDeadline, any_busy
from pyswarm.host.descriptors import closing_fd
from pyswarm.plumbing.concurrency import readable

CREATE_TIMEOUT = 120.0
"""Creating a container times out after conmon and the OCI runtime have been idle for this many seconds."""
PID_FILE = "conmon.pid"
_ERRORS = "conmon.err"


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """The programs, paths and options for one start of conmon."""

    program: str
    runtime: str
    runtime_root: Path
    task_id: str
    name: str
    bundle: Path
    log: Path | None
    """The container's log file, or None to disable logging."""
    exits: Path
    sockets: Path
    terminal: bool
    stdin: bool
    keeps_stdin: bool
    """Whether the process's input stays open when a client disconnects."""
    systemd: bool
    log_limit: int = 0
    """The bytes after which conmon replaces the log file with an empty one; 0 for unlimited."""

    @property
    def pidfile(self) -> Path:
        return self.bundle / "pid"

    @property
    def monitor_pidfile(self) -> Path:
        return self.bundle / PID_FILE

    @property
    def errors(self) -> Path:
        return self.bundle / _ERRORS

    def argv(self) -> list[str]:
        argv = [self.program, "--cid", self.task_id, "--cuuid", self.task_id, "--name", self.name]
        argv += ["--bundle", str(self.bundle), "--container-pidfile", str(self.pidfile)]
        log = f"k8s-file:{self.log}" if self.log is not None else "none"
        argv += ["--conmon-pidfile", str(self.monitor_pidfile), "--log-path", log]
        argv += ["--exit-dir", str(self.exits), "--socket-dir-path", str(self.sockets), "--no-sync-log"]
        argv += ["--runtime", self.runtime, f"--runtime-arg=--root={self.runtime_root}"]
        if separates_warnings(self.runtime):
            # Otherwise the runtime's warnings go to the container's stderr. It still prints errors there.
            argv.append(f"--runtime-arg=--log={self.bundle / 'runc.log'}")
        if self.log_limit:
            argv.append(f"--log-size-max={min(self.log_limit, sys.maxsize)}")
        if self.terminal:
            argv.append("--terminal")
        if self.stdin:
            argv.append("--stdin")
        if self.keeps_stdin:
            argv.append("--leave-stdin-open")
        if self.systemd:
            argv.append("--systemd-cgroup")
        return argv


def separates_warnings(runtime: str) -> bool:
    """Return whether the OCI runtime at this path still prints errors when `--log` redirects its warnings."""
    return Path(runtime).name in ("crun", "runc")


async def start(request: Start, environment: dict[str, str]) -> int:
    """Start conmon, wait until the container exists, and return the pid of its init process.

    Raises Invalid with the runtime's message if it rejects the container, Fatal if conmon itself fails to run, and
    Unavailable on a timeout. Cancelling the caller leaves conmon running."""
    reader, writer = os.pipe()
    with closing_fd(reader):
        with closing_fd(writer):
            process = _spawn(request, environment, writer)
        try:
            reply = await _read_first_line(reader, request)
        finally:
            # conmon's first process exits right after it forks, so it should be gone by now.
            if process.poll() is None:
                await _reap(process)
    return _pid(reply, request)


def _spawn(request: Start, environment: dict[str, str], writer: int) -> subprocess.Popen[bytes]:
    """Start conmon with the bundle as its working directory, where it writes the `oom` file."""
    errors = os.open(request.errors, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(errors, fcntl.LOCK_SH)  # for `is_starting`
        return subprocess.Popen(
            request.argv(),
            cwd=request.bundle,
            env={**environment, "_OCI_SYNCPIPE": str(writer)},
            pass_fds=(writer,),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=errors,
        )
    except FileNotFoundError as error:
        raise Fatal(f"cannot start {request.program}: {error.strerror}: {error.filename}") from None
    finally:
        os.close(errors)


def is_starting(bundle: Path) -> bool:
    """Return whether conmon runs, but has not written its pid file yet. It inherits a lock with its standard error."""
    try:
        with suppress(FileNotFoundError), (bundle / _ERRORS).open("rb") as errors:
            fcntl.flock(errors, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return not read_text(bundle / PID_FILE)
    return False


async def _read_first_line(reader: int, request: Start) -> bytes:
    """Return the first line that conmon sends, or b"" if it exits without one."""
    os.set_blocking(reader, False)
    data = b""
    deadline = IdleDeadline(CREATE_TIMEOUT, lambda: any_busy([read_pid(read_text(request.monitor_pidfile))]))
    while b"\n" not in data:
        if deadline.expired():
            raise Unavailable(
                f"conmon did not create the container of task {request.task_id} in {deadline.elapsed:.0f} seconds"
            )
        with suppress(TimeoutError, BlockingIOError):
            async with asyncio.timeout(1.0):
                await readable(reader)
            piece = os.read(reader, 1 << 16)
            if not piece:
                return data
            data += piece
    return data.partition(b"\n")[0]


async def _reap(process: subprocess.Popen[bytes]) -> None:
    descriptor = syscalls.pidfd_open(process.pid)
    try:
        await readable(descriptor)
    finally:
        os.close(descriptor)
        process.poll()


def _pid(reply: bytes, request: Start) -> int:
    try:
        message = json.loads(reply) if reply else {}
    except ValueError:
        raise Fatal(f"conmon's response is not JSON: {reply[:200]!r}") from None
    pid = int(message.get("data", message.get("pid", -1)))
    if pid > 0:
        return pid
    error_text = message.get("message") or ""
    if error_text:
        raise Invalid(runtime_error_message(error_text))
    with suppress(OSError):
        error_text = request.errors.read_text(errors="replace").strip()
    if reply:
        raise Invalid(
            runtime_error_message(error_text) or f"{request.runtime} failed without an error message"
        )
    raise Fatal(f"conmon exited immediately: {error_text or 'no error message'}")


_MESSAGE = re.compile(r'msg="((?:[^"\\]|\\.)*)"')


def runtime_error_message(text: str) -> str:
    """Extract the message from an OCI runtime's error output, without log fields and repeated prefixes."""
    found: Sequence[str] = _MESSAGE.findall(text)
    error_text = found[-1].replace('\\"', '"').replace("\\\\", "\\") if found else text.strip()
    for prefix in (
        "runc create failed: ",
        "runc run failed: ",
        "exec failed: ",
        "unable to start container process: ",
        "container_linux.go",
    ):
        error_text = error_text.removeprefix(prefix)
    return error_text.strip().removesuffix(": unknown")
