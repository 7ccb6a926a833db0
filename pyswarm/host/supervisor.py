"""Starts a node's daemons and restarts those that exit, on machines without systemd.

Run it as `python -m pyswarm.host.supervisor STATE_DIR`. It imports very little, to keep its memory use low. Each daemon
runs in its own session and holds a lock on `<name>.lock` in the node's run directory. If the supervisor is killed, the
daemons start a new one (see `ensure`), which adopts the running daemons by pid instead of starting them twice.

SIGTERM stops the daemons and then the supervisor; containers keep running. On SIGHUP, the supervisor reads the node's
role again, and starts or stops the manager daemon to match."""

import contextlib
import fcntl
import json
import os
import select
import shutil
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType
lazy import asyncio

from pyswarm.host import durable, syscalls, tmpfs
lazy from pyswarm.plumbing.concurrency import readable

BACKOFF_MIN, BACKOFF_MAX = 0.1, 10.0
STABLE = 10.0
"""Seconds after which a daemon counts as stable, so that its next restart is immediate."""
STOP_TIMEOUT = 20.0
LOG_LIMIT = 10 * 1024 * 1024
"""The size in bytes at which a daemon's log is rotated to a file ending in `.1`."""
LOG_CHECK = 60.0
"""Seconds between checks of the size of the daemons' logs."""
MODULES = {"manager": "manager.main", "agent": "node_agent.main"}


@dataclass(slots=True)
class Daemon:
    name: str
    state: Path
    run: Path
    pid: int = 0
    pidfd: int = -1
    started: float = 0.0
    backoff: float = BACKOFF_MIN
    not_before: float = 0.0
    restarts: int = 0
    child: subprocess.Popen[bytes] | None = field(default=None, repr=False)

    @property
    def log(self) -> Path:
        return self.state / "log" / f"{self.name}.log"

    def start(self) -> None:
        """Adopt the already running process that holds this daemon's lock, or else start a new one."""
        if self.started:
            self.restarts += 1
        with contextlib.suppress(OSError):
            durable.write(self.run / f"{self.name}.restarts", str(self.restarts).encode(), 0o644)
        self.started = time.monotonic()
        adopted = holder(self.run / f"{self.name}.lock")
        if adopted:
            self.pid, self.child = adopted, None
        else:
            try:
                self.child = _spawn(MODULES[self.name], self.state, self.log)
            except BlockingIOError:  # the process limit is reached
                self.ended()
                return
            self.pid = self.child.pid
        with contextlib.suppress(ProcessLookupError):
            self.pidfd = syscalls.pidfd_open(self.pid)

    def ended(self) -> None:
        """Record that the process has exited, and when it may be restarted."""
        if self.child is not None:
            self.child.wait()
        if self.pidfd >= 0:
            os.close(self.pidfd)
        ran = time.monotonic() - self.started
        self.backoff = BACKOFF_MIN if ran > STABLE else min(self.backoff * 2, BACKOFF_MAX)
        self.not_before = time.monotonic() + (0.0 if ran > STABLE else self.backoff)
        self.pid, self.pidfd, self.child = 0, -1, None

    def signal(self, number: int) -> None:
        if self.pidfd >= 0:
            with contextlib.suppress(ProcessLookupError):
                syscalls.pidfd_send_signal(self.pidfd, number)


def send_signal(pid: int, number: int) -> None:
    """Send a signal to a process, unless it has exited."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def restart_count(run: Path, name: str) -> int:
    """Return how often the running supervisor has restarted a daemon, like systemd's NRestarts."""
    try:
        return int((run / f"{name}.restarts").read_text())
    except OSError, ValueError:
        return 0


def _spawn(module: str, state: Path, log: Path, **variables: str) -> subprocess.Popen[bytes]:
    """Start a daemon in its own session."""
    try:
        rotate(log)
        file = log.open("ab")
    except OSError:  # the agent must start on a full disk, to clear it
        file = Path(os.devnull).open("ab")  # noqa: SIM115
    with file:
        return subprocess.Popen(
            [sys.executable, "-m", module, str(state)],
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            start_new_session=True,
            cwd="/",
            env={**os.environ, **variables},
        )


_FLOCK = struct.Struct("hhqqi4x")
"""`struct flock` of fcntl(2): type, whence, start, length, pid and padding."""
"""struct flock of 64-bit Linux: l_type, l_whence, l_start, l_len, l_pid."""


def holder(lock: Path) -> int:
    """Return the pid of the process that holds a daemon's lock, or 0."""
    return find_lock_holder(lock) or 0


def find_lock_holder(lock: Path) -> int | None:
    """Return the pid of the process that has locked the file. This does not take the lock, so it cannot disturb a
    program that is starting. Do not use it on a lock of the calling process: closing any descriptor of the file would
    release the lock."""
    try:
        with lock.open("r") as file:
            question = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
            kind, _, _, _, pid = _FLOCK.unpack(fcntl.fcntl(file, fcntl.F_GETLK, question))
            return None if kind == fcntl.F_UNLCK else pid
    except FileNotFoundError:
        return None


def hold(lock: Path) -> int | None:
    """Take a daemon's lock and return its descriptor, or None if another process has it. Keep the descriptor open while
    the process lives. Children do not inherit the lock."""
    descriptor = os.open(lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError, PermissionError:
        os.close(descriptor)
        return None
    return descriptor


def rotate(log: Path) -> None:
    """Rename a log file that has grown too large to `NAME.1`."""
    with contextlib.suppress(FileNotFoundError):
        if log.stat().st_size > LOG_LIMIT:
            log.replace(log.with_suffix(".log.1"))


def trim(log: Path) -> None:
    """Rotate a log that a daemon has open: copy it to `.1` and truncate it. The daemon appends, so it continues at the
    new end. Lines that are written between the two steps are lost."""
    with contextlib.suppress(OSError):
        if log.stat().st_size > LOG_LIMIT:
            shutil.copyfile(log, log.with_suffix(".log.1"))
            os.truncate(log, 0)


def ensure(state: Path, run: Path) -> None:
    """Start the supervisor if none runs. The daemons call this, so that a surviving daemon brings back the supervisor,
    and with it the other daemons."""
    if holder(run / "supervisor.lock"):
        return
    (state / "log").mkdir(mode=0o700, exist_ok=True)
    _spawn("pyswarm.host.supervisor", state, state / "log" / "supervisor.log", PYSWARM_DETACH="1").wait()


async def keep(state: Path, run: Path) -> None:
    """Start a new supervisor whenever the current one exits. Every daemon runs this as a background task."""

    while True:
        await asyncio.to_thread(ensure, state, run)
        pid = holder(run / "supervisor.lock")
        try:
            descriptor = syscalls.pidfd_open(pid) if pid else -1
        except ProcessLookupError:
            descriptor = -1
        if descriptor < 0:
            await asyncio.sleep(BACKOFF_MIN)
            continue
        try:
            await readable(descriptor)
        finally:
            os.close(descriptor)


def _detach() -> None:
    """Move the supervisor to the background if PYSWARM_DETACH is set, by forking and exiting in the parent. The process
    that started the supervisor (see `ensure`) waits only for that parent."""
    if os.environ.pop("PYSWARM_DETACH", "") and os.fork():
        os._exit(0)


def supervise(
    daemons: list[Daemon], stop: Iterable[int], reload: Callable[[list[Daemon]], None] = lambda daemons: None
) -> None:
    """Keep the daemons running until this process receives a signal other than SIGHUP. On SIGHUP, call `reload` and
    continue. `stop` has the file descriptors from which the signal numbers are read."""
    stop = list(stop)
    while True:
        now = time.monotonic()
        for daemon in daemons:
            if not daemon.pid and now >= daemon.not_before:
                daemon.start()
            trim(daemon.log)
        waiting = [d.not_before - now for d in daemons if not d.pid]
        timeout = max(0.0, min([*waiting, LOG_CHECK]))
        descriptors = {d.pidfd: d for d in daemons if d.pidfd >= 0}
        poller = select.poll()
        for descriptor in (*descriptors, *stop):
            poller.register(descriptor, select.POLLIN)
        for descriptor, _ in poller.poll(timeout * 1000 + 1):
            if descriptor in stop:
                if any(number != signal.SIGHUP for number in os.read(descriptor, 64)):
                    return
                reload(daemons)
                break
            descriptors[descriptor].ended()
        for daemon in daemons:
            if daemon.pid and daemon.pidfd < 0:
                daemon.ended()


def stop_all(daemons: list[Daemon]) -> None:
    """Stop the daemons, the agent first, and wait for them."""
    for daemon in sorted(daemons, key=lambda d: d.name):
        daemon.signal(signal.SIGTERM)
        if daemon.pidfd >= 0:
            poller = select.poll()
            poller.register(daemon.pidfd, select.POLLIN)
            if not poller.poll(STOP_TIMEOUT * 1000):
                daemon.signal(signal.SIGKILL)
            daemon.ended()


def follow_role(daemons: list[Daemon], state: Path, run: Path) -> None:
    """Stop the daemons that the node's role no longer needs, and add those that it needs now."""
    wanted = _names(state)
    unwanted = [daemon for daemon in daemons if daemon.name not in wanted]
    stop_all(unwanted)
    daemons[:] = [daemon for daemon in daemons if daemon not in unwanted]
    known = {daemon.name for daemon in daemons}
    daemons += [Daemon(name, state, run) for name in wanted if name not in known]


def daemons_of(role: str) -> list[str]:
    """Return the names of the daemons that a node of this role runs."""
    return ["manager", "agent"] if role == "manager" else ["agent"]


def _names(state: Path) -> list[str]:
    return daemons_of(json.loads((state / "node.json").read_text())["role"])


def _ignore_signal(number: int, frame: FrameType | None) -> None:
    """Do nothing: signals reach the loop through the wake-up descriptor."""


def main() -> int:
    state = Path(sys.argv[1])
    _detach()
    config = json.loads((state / "node.json").read_text())
    run = Path(config["run_dir"])
    tmpfs.ensure(run)
    read, write = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(write)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, _ignore_signal)
    lock = hold(run / "supervisor.lock")  # taken last: once it is held, other processes may send signals
    if lock is None:
        return 0
    daemons = [Daemon(name, state, run) for name in _names(state)]
    supervise(daemons, [read], lambda daemons: follow_role(daemons, state, run))
    stop_all(daemons)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
