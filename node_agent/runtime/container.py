"""Tracks one container through its files and pidfds, so that a restarted agent can find it again and wait for its
exit."""

import asyncio
import json
import logging
import os
import signal
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from functools import cached_property
from pathlib import Path

from node_agent.interfaces import Exit
from node_agent.runtime import cgroups, conmon, kernel_log
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.exec_gate import ExecGate
from node_agent.runtime.execs import kill_session
from node_agent.runtime.listeners import OpenPorts
from node_agent.runtime.oci_spec.context import Json
from node_agent.runtime.processes import (
    alive,
    exits_within,
    open_process,
    open_verified,
    read_pid,
    read_text,
    start_time,
)
from pyswarm.errors import NotFound, Unavailable
from pyswarm.host import syscalls
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)

UNKNOWN_EXIT = 137
"""The exit code reported when the container's monitor was killed and the real code is unknown."""
KILL_TIMEOUT = 10.0
"""Seconds that a killed container may take to exit (its processes may be blocked on a disk)."""
_RESOURCE_RETRY_DELAY = 1.0
"""Seconds before retrying after the machine ran out of file descriptors."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The contents of a bundle's `container.json`, which a restarted agent reads."""

    runtime: str
    """Path of the OCI runtime."""
    cgroup: str
    systemd: bool
    stdin_once: bool = True
    """Whether conmon closes the container's input as soon as any client disconnects."""

    def save(self, bundle: Path) -> None:
        write(bundle / "container.json", json.dumps(asdict(self)))

    @classmethod
    def load(cls, bundle: Path) -> Record | None:
        """Load the `container.json` of a container's bundle directory, or return None if the agent was killed before it
        wrote that file. Unknown fields, written by a newer version of the agent, are ignored.
        """
        try:
            stored: Json = json.loads(read_text(bundle / "container.json"))
        except ValueError:
            return None
        return cls(**{each.name: stored[each.name] for each in fields(cls) if each.name in stored})


class Container:
    """The in-memory state of one container, mirrored by the files in its bundle."""

    def __init__(
        self, task_id: str, bundle: Path, record: Record, exit_file: Path, layout: CgroupLayout, clock: Clock
    ) -> None:
        self.task_id = task_id
        self.bundle = bundle
        self.record = record
        self.layout = layout
        self._exit_file = exit_file
        self._clock = clock
        self.ended: asyncio.Future[Exit] = asyncio.get_running_loop().create_future()
        self.pid = 0
        """The pid of the container's first process; 0 until the container exists."""
        self.init: int | None = None
        """A pidfd of the container's first process, or None after that process has exited."""
        self._monitor: int | None = None
        """pidfd of conmon, or None after it has exited."""
        self.attached = asyncio.Event()
        """Set when a client has attached to the container's streams."""
        self.open_ports = OpenPorts(clock)
        self.exec_gate = ExecGate()
        self.ended.add_done_callback(lambda _: self.exec_gate.open())

    @cached_property
    def process(self) -> Json:
        """The `process` section of the container's OCI configuration."""
        return json.loads((self.bundle / "config.json").read_bytes())["process"]

    def processes(self) -> list[int]:
        """Return the host pids of the container's processes."""
        return cgroups.processes(self.layout, self.record.cgroup)

    def watch(self) -> None:
        """Read (or reread) the container's files and start watching for its exit."""
        self.close()
        monitor = read_pid(read_text(self.bundle / conmon.PID_FILE))
        self._monitor = _open_monitor(monitor, self.task_id)
        self._read_pids()
        self._check_exit_file()
        if self.ended.done():
            _forget_descriptor(self._monitor)
            self._monitor = None
        elif self._monitor is not None:
            asyncio.get_running_loop().add_reader(self._monitor, self._on_monitor_end)
        elif self.pid:
            self._on_monitor_end()
        self._end_orphaned_execs()

    def _read_pids(self) -> None:
        """Find the container's init process. Its pid is read from the file `init` in the bundle directory, which the
        agent writes after creating the container.

        If the agent was killed before writing that file, the OCI runtime's pid file is used instead. That pid is
        trusted only while conmon, the parent of the init process, is still running.
        """
        pid, _, started = read_text(self.bundle / "init").partition(" ")
        if started.isdecimal():
            self.pid = int(pid)
            self.init = open_process(self.pid, int(started))
            return
        number = read_pid(read_text(self.bundle / "pid"))
        if number and self._monitor is not None and alive(self._monitor):
            self.pid = number
            self.init = open_process(number, start_time(number))
            write(self.bundle / "init", f"{number} {start_time(number)}")

    def _end_orphaned_execs(self) -> None:
        """Kill the exec processes that a killed agent left in the container, since their clients are gone."""
        for document in sorted(self.bundle.glob("exec-*")):
            leader = read_pid(read_text(document)) if document.suffix == ".pid" else 0
            if leader:
                kill_session(leader, self.processes)
            document.unlink(missing_ok=True)

    async def wait_for_creation(self) -> None:
        """Wait for a conmon that a previous agent started and that is still creating the container."""
        deadline = self._clock.monotonic() + conmon.CREATE_TIMEOUT
        while not (self.pid or self._monitor is not None or self.ended.done()):
            is_starting = conmon.is_starting(self.bundle)
            self.watch()
            if not is_starting or self._clock.monotonic() >= deadline:
                break
            await asyncio.sleep(0.005)
        while not self.pid and self._monitor is not None and self._clock.monotonic() < deadline:
            if not alive(self._monitor):
                return
            self._read_pids()
            if not self.pid:
                await asyncio.sleep(0.005)

    def close(self) -> None:
        """Close the descriptors. The container keeps running."""
        _forget_descriptor(self._monitor)
        _forget_descriptor(self.init)
        self._monitor = self.init = None

    # --------------------------------------------------------------------------------------- exit

    def send_signal(self, number: int) -> None:
        """Send a signal to the container's first process. Raises NotFound if it has exited."""
        if self.init is not None and not self.ended.done():
            with suppress(ProcessLookupError):
                syscalls.pidfd_send_signal(self.init, number)
                if number == signal.SIGKILL:
                    cgroups.thaw(self.layout, self.record.cgroup)  # a frozen process does not die
                return
        raise NotFound(f"the container of task {self.task_id} is not running")

    async def finish(self) -> None:
        """Kill the container if it is running, and wait for it and its monitor to exit."""
        if not self.ended.done() and self.init is not None:
            with suppress(NotFound):
                self.send_signal(signal.SIGKILL)
            await asyncio.wait((self.ended,), timeout=KILL_TIMEOUT)
            if not self.ended.done():
                raise Unavailable(
                    f"the container of task {self.task_id} has not exited {KILL_TIMEOUT:.0f} seconds after "
                    "SIGKILL: a process in it is blocked on a disk or a network file system"
                )
        monitor = self._monitor
        if monitor is None:
            return
        asyncio.get_running_loop().remove_reader(monitor)
        if not await exits_within(monitor, 2.0):
            with suppress(ProcessLookupError):
                syscalls.pidfd_send_signal(monitor, signal.SIGKILL)
            await exits_within(monitor, 2.0)

    def _on_monitor_end(self) -> None:
        """Handle conmon's exit. Unless it was killed, it has just written the exit file."""
        loop = asyncio.get_running_loop()
        try:
            self._check_exit_file()
        except OSError as error:
            log.warning("task %s has exited, but its exit code cannot be read yet: %s", self.task_id, error)
            if self._monitor is not None:
                loop.remove_reader(self._monitor)
            loop.call_later(_RESOURCE_RETRY_DELAY, self._retry_exit_check)
            return
        _forget_descriptor(self._monitor)
        self._monitor = None
        if self.ended.done():
            return
        if self.init is None or not alive(self.init):
            self._lost()
            return
        log.warning(
            "task %s: its monitor (conmon) was killed: the container keeps running without logs", self.task_id
        )
        loop.add_reader(self.init, self._lost)

    def _retry_exit_check(self) -> None:
        if not self.ended.done():
            self._on_monitor_end()

    def _check_exit_file(self) -> None:
        """Record the exit if the exit file exists."""
        text = "" if self.ended.done() else read_text(self._exit_file)
        if text.strip().lstrip("-").isdecimal():
            code = int(text) & 0xFF if int(text) >= 0 else UNKNOWN_EXIT
            self._set_exit(code, self._exit_file.stat().st_mtime)

    def _lost(self) -> None:
        """Record an exit whose real exit code is unknown."""
        if not self.ended.done():
            self._set_exit(UNKNOWN_EXIT, self._clock.now())

    def oom_killed(self, *, failed: bool) -> bool:
        """Return whether the kernel killed one of the container's processes for lack of memory.

        If the container `failed` and its cgroup is gone or has no memory controller, the kernel's log is searched.
        """
        cgroup = self.record.cgroup
        if (self.bundle / "oom").exists() or cgroups.oom_kills(self.layout, cgroup) > 0:
            return True
        counted = self.layout.has("memory") and Path(self.layout.directory(cgroup, "memory")).exists()
        return failed and not counted and kernel_log.oom_killed(cgroup, self.pid)

    def _node_ran_out(self) -> bool:
        """Return whether the container's last OOM kill happened below its own limit."""
        cgroup = self.record.cgroup
        for kill in reversed(kernel_log.oom_kills()):
            if kill.exhausted and (kill.pid == self.pid or Path(kill.cgroup).is_relative_to(cgroup)):
                return kill.came_from_above(cgroup)
        usage = cgroups.usage(self.layout, cgroup)
        return usage is not None and not usage.memory_limit

    def _set_exit(self, code: int, finished: float) -> None:
        oom = self.oom_killed(failed=code != 0)
        _forget_descriptor(self.init)
        self.init = None
        self.ended.set_result(
            Exit(
                code=code,
                oom_killed=oom,
                finished_at=finished,
                node_out_of_memory=oom and self._node_ran_out(),
            )
        )


def write(path: Path, text: str) -> None:
    """Write a bundle file that only root can read."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    with os.fdopen(descriptor, "wb", buffering=0) as file:
        file.write(text.encode())


def _open_monitor(pid: int, task_id: str) -> int | None:
    """Return a pidfd for `pid` if it is still this task's conmon."""
    if not pid:
        return None
    return open_verified(pid, lambda: task_id in read_text(Path(f"/proc/{pid}/cmdline")))


def _forget_descriptor(descriptor: int | None) -> None:
    if descriptor is not None:
        asyncio.get_running_loop().remove_reader(descriptor)
        os.close(descriptor)
