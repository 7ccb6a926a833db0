"""Runs containers with conmon and an OCI runtime. Implements the agent's `RuntimePort`.

All state that must survive an agent restart is in files: the configuration, pids and cgroup path in
`Paths.task_run(id)/bundle`, exit codes in `run/exits`, and the runtime's state in `run/runc`. A `Conmon` object only
caches them, so a new one with the same paths finds the same running and exited containers. `run` is a tmpfs, so a
reboot clears everything, as intended.

A container keeps the OCI runtime that created it, which its bundle records. Pidfds are used to send signals and to
detect exits."""

import asyncio
import json
import logging
import os
import shutil
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import tenacity

from node_agent.interfaces import ExecEvent, ExecInput, ExecRequest, Exit, Launch, Paths
from node_agent.logs import rotation
from node_agent.runtime import (
    attach,
    cdi,
    cgroups,
    conmon,
    connections,
    crun,
    exec_process,
    host,
    http_check,
    kernel_log,
    listeners,
    seccomp,
    tmpfs_modes,
)
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.container import UNKNOWN_EXIT, Container, Record, write
from node_agent.runtime.execs import Command, Exec
from node_agent.runtime.memory import node_memory
from node_agent.runtime.oci_spec.config import Bundle, build, device_paths
from node_agent.runtime.oci_spec.context import Json
from node_agent.runtime.oci_spec.oom_scale import OomScale
from node_agent.runtime.oci_spec.resources import disk_paths, limits
from node_agent.runtime.processes import alive, read_text, start_time
from node_agent.runtime.programs import OciRuntimes
from node_agent.threads import in_thread
from pyswarm.docker import human
from pyswarm.errors import Invalid, NotFound, Unavailable
from pyswarm.host.nodeconfig import CgroupDriver
from pyswarm.host.unit_files import systemd_runs
from pyswarm.objects import ContainerStats, Reason, Task
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.plumbing.concurrency import Background
from pyswarm.rules.containers.signals import signal_number
from pyswarm.specs import ContainerSpec, Route, keeps_logs

log = logging.getLogger(__name__)

MAX_PROBE_OUTPUT = 4096
_ATTACH_TIMEOUT = 30.0
"""Seconds that a client waits for a container to be created."""


class Conmon:
    """Runs containers with conmon, and identifies them by task id.

    It owns the directories `run/exits`, `run/runc` and `run/attach`, and each task's OCI bundle. An instance can be
    created outside an event loop, but must then be used and closed in a single loop. Closing it leaves the containers
    running."""

    def __init__(
        self,
        paths: Paths,
        *,
        runtime: str = "runc",
        prefer_crun: bool = True,
        driver: CgroupDriver = "auto",
        clock: Clock | None = None,
    ) -> None:
        """Set up conmon with `runtime` as the default OCI runtime. Raises MissingProgram if either is not installed.

        With `prefer_crun`, crun replaces a default of runc where it works."""
        self._paths = paths
        self._clock = clock or SystemClock()
        self._conmon = host.program("conmon", "conmon", "it monitors containers")
        self.layout: CgroupLayout = cgroups.detect()
        if driver == "auto":
            driver = "systemd" if self.layout.version == "v2" and systemd_runs() else "cgroupfs"
        self.uses_systemd = driver == "systemd"
        self._runtimes = OciRuntimes(paths.run / "runc", runtime, systemd=self.uses_systemd)
        self._host = host.read()
        self.apparmor_profile = self._host.apparmor_profile
        cgroup = cgroups.container_path(paths.cgroup_parent, "any", systemd=self.uses_systemd)
        self.oom_scale = OomScale(
            memory=node_memory(self.layout, cgroup), minimum=self._host.oom_score_adj_min
        )
        self.uses_crun = (
            prefer_crun and runtime == "runc" and crun.works(self._host.init, systemd=self.uses_systemd)
        )
        self._profiles = seccomp.Profiles(host.seccomp_machine())
        self._exits = paths.run / "exits"
        self._sockets = paths.run / "attach"
        self._containers: dict[str, Container] = {}
        self._slots = asyncio.Semaphore(2 * (os.cpu_count() or 2))
        self._creating = 0
        self._serial = 0
        self._detached = Background()
        """Detached commands that are still running."""

    @property
    def cgroup(self) -> str:
        """The cgroup version and driver for the node's description, such as `v1/cgroupfs`."""
        return f"{self.layout.version}/{'systemd' if self.uses_systemd else 'cgroupfs'}"

    def close(self) -> None:
        """Drop the cached container objects and close their file descriptors. The containers and their conmon processes
        keep running."""
        for container in self._containers.values():
            container.close()
            container.ended.cancel()
        self._containers.clear()

    # ------------------------------------------------------------------------------------ create

    async def create(self, launch: Launch) -> int:
        """Create a task's container without starting its process, and return the pid of its init.

        A container that an earlier, interrupted call created is reused.
        """
        task_id = launch.task.id
        existing = self._find(task_id)
        if existing is not None:
            await existing.wait_for_creation()
            if existing.pid:
                if (modes := tmpfs_modes.wanted(launch.mounts)) and await self._status(existing) == "created":
                    await in_thread(tmpfs_modes.apply, existing.pid, modes)
                return existing.pid
            await self.delete(task_id)
            await in_thread(self._paths.log(task_id).unlink, missing_ok=True)
        runtime = self._runtime_for(launch.task)
        is_crun = Path(runtime).name == "crun"
        if is_crun:
            launch = await in_thread(crun.adapt_mounts, launch)
        deep = any("rro" in mount.options for mount in launch.mounts) and host.recursive_read_only(runtime)
        bundle = build(
            launch,
            cgroup=self.layout,
            systemd=self.uses_systemd,
            host=replace(self._host, recursive_read_only=deep, oom_scale=self.oom_scale),
            devices=host.devices(device_paths(launch)),
        )
        if is_crun:
            crun.adapt_limits(bundle.config["linux"]["resources"], self.layout)
        if cdi.wants_devices(launch.task):
            cdi.inject(bundle.config, cdi.chosen(launch.task, await in_thread(cdi.read)), host.device)
        for warning in bundle.warnings:
            log.warning("task %s: %s", task_id, warning)
        async with self._slots:
            self._creating += 1
            try:
                return await self._make(launch, bundle, runtime)
            except BaseException:
                await self._discard(task_id)
                raise
            finally:
                self._creating -= 1

    async def _make(self, launch: Launch, bundle: Bundle, runtime: str) -> int:
        task_id, spec = launch.task.id, launch.task.spec.container
        await in_thread(self._paths.task_state(task_id).mkdir, 0o700, parents=True, exist_ok=True)
        for path in (self._exits, self._runtimes.root, self._sockets):
            path.mkdir(0o700, parents=True, exist_ok=True)
        directory = self._bundle(task_id)
        directory.mkdir(0o700, parents=True, exist_ok=True)
        text = "" if bundle.seccomp is None else self._profiles.text(bundle.seccomp, bundle.capabilities)
        write(directory / "config.json", bundle.text(text))
        Record(
            runtime=runtime,
            cgroup=bundle.cgroup,
            systemd=self.uses_systemd,
            stdin_once=_stdin_once(spec),
        ).save(directory)
        logfile = self._paths.log(task_id)
        request = conmon.Start(
            program=self._conmon,
            runtime=runtime,
            runtime_root=self._runtimes.root,
            task_id=task_id,
            name=launch.task.name,
            bundle=directory,
            log=logfile if keeps_logs(launch.task.spec) else None,
            log_limit=_log_limit(launch),
            exits=self._exits,
            sockets=self._sockets,
            terminal=spec.tty,
            stdin=spec.open_stdin,
            keeps_stdin=spec.open_stdin and not _stdin_once(spec),
            systemd=self.uses_systemd,
        )
        try:
            pid = await conmon.start(request, self._runtimes.environment)
        except Invalid as error:
            limit = launch.task.spec.resources.limits.memory
            if limit and kernel_log.oom_killed(bundle.cgroup):
                raise Invalid(
                    f"the memory limit of {human.binary_size(limit)} is too small to start a container: the kernel "
                    "killed the OCI runtime for lack of memory. Raise the limit to 16 MiB or more"
                ) from error
            raise Invalid(crun.docker_error(str(error), bundle.config["process"]["args"][0])) from None
        # conmon is init's parent and reaps it only when it writes the exit file, so the pid has not been reused.
        write(directory / "init", f"{pid} {start_time(pid)}")
        self._adopt(task_id)
        if request.log and request.log_limit:
            await in_thread(rotation.hold_new, logfile)
        if modes := tmpfs_modes.wanted(launch.mounts):
            await in_thread(tmpfs_modes.apply, pid, modes)
        return pid

    def _runtime_for(self, task: Task) -> str:
        """Return the path of the OCI runtime for a new container of the task. Raises Invalid."""
        use_crun = self.uses_crun and crun.suits(task.spec.container, apparmor=bool(self._host.apparmor))
        return self._runtimes.path(task.spec.runtime or ("crun" if use_crun else ""))

    async def _status(self, container: Container) -> str:
        """Return the container's status in the terms of the OCI runtime specification, or "" if it is unknown."""
        _, output = await self._runtimes.run_exclusive(container, "state")
        try:
            return json.loads(output)["status"]
        except ValueError:
            return ""

    async def _discard(self, task_id: str) -> None:
        """Clean up after a creation that failed or was cancelled."""
        with suppress(Unavailable, OSError):
            await self.delete(task_id)

    # ------------------------------------------------------------------------------------ start and signals

    async def start(self, task_id: str) -> None:
        """Start the process of a created container.

        Does nothing if the container is running or has exited.
        """
        container = self._require(task_id)
        if container.ended.done():
            return
        code, output = await self._runtimes.run_exclusive(container, "start")
        if not code or await self._status(container) in ("running", "paused", "stopped"):
            return
        if not container.ended.done():
            raise Invalid(conmon.runtime_error_message(output))

    async def kill(self, task_id: str, signal: str) -> None:
        """Send a signal, by name or number, to the container's init.

        Raises NotFound if the container is not running.
        """
        self._require(task_id).send_signal(signal_number(signal))

    def kill_command(self, task: Task) -> list[str]:
        """Return a command line with which another process, such as the fencing watchdog, can kill the task's
        container. Raises Invalid.
        """
        record = Record.load(self._bundle(task.id))
        runtime = record.runtime if record else self._runtime_for(task)
        driver = ["--systemd-cgroup"] if self.uses_systemd else []
        return [runtime, f"--root={self._runtimes.root}", *driver, "kill", "--all", task.id, "KILL"]

    async def pause(self, task_id: str, paused: bool) -> None:
        """Pause or unpause all processes of a running container."""
        container = self._require_running(task_id)
        code, output = await self._runtimes.run(
            container.record.runtime, "pause" if paused else "resume", task_id
        )
        if code:
            verb = "paused" if paused else "resumed"
            raise Unavailable(f"task {task_id} cannot be {verb}: {conmon.runtime_error_message(output)}")

    async def freeze(self, task_id: str, frozen: bool) -> None:
        """Pause a container briefly, or end that pause. New execs and health checks wait meanwhile."""
        gate = self._require_running(task_id).exec_gate
        try:
            if frozen:
                await gate.close()
            await self.pause(task_id, frozen)
        except BaseException:
            gate.open()
            raise
        if not frozen:
            gate.open()

    async def limit(self, task: Task) -> None:
        """Apply the limits of the task's spec to its running container. Raises Invalid with the runtime's message."""
        container = self._require_running(task.id)
        path = container.bundle / "resources.json"
        resources = limits(task, self.layout, host.devices(disk_paths(task)))
        if Path(container.record.runtime).name == "crun":
            crun.adapt_limits(resources, self.layout)
        path.write_text(json.dumps(resources))
        try:
            code, output = await self._runtimes.run(
                container.record.runtime, "update", "--resources", str(path), task.id
            )
        finally:
            path.unlink()
        if code:
            raise Invalid(
                f"the container's resource limits cannot be changed: {conmon.runtime_error_message(output)}"
            )

    def processes(self, task_id: str) -> Sequence[int]:
        """Return the host pids of the container's processes. Raises NotFound if it is not running."""
        return self._require_running(task_id).processes()

    # ------------------------------------------------------------------------------------ exit

    async def wait(self, task_id: str) -> Exit:
        """Wait for the task's container to exit, and return its exit status.

        Returns immediately if it has already exited.
        """
        return await asyncio.shield(self._require(task_id).ended)

    async def running(self, task_id: str) -> bool:
        """Return whether the init process of the task's container is alive."""
        container = self._find(task_id)
        return (
            container is not None
            and not container.ended.done()
            and container.init is not None
            and alive(container.init)
        )

    async def has_outside_client(self, task_id: str, ports: Collection[int], subnets: Sequence[str]) -> bool:
        inside = (*subnets, "127.0.0.0/8", "::1")
        return await asyncio.to_thread(
            connections.has_outside_client, self._require(task_id).pid, ports, inside
        )

    async def closed_port(
        self, task_id: str, address: str, ports: Collection[int], tls_ports: Collection[int]
    ) -> Reason | None:
        return await asyncio.to_thread(
            listeners.closed_port, self._require(task_id).pid, address, ports, tls_ports
        )

    async def listening_ports(self, task_id: str, max_age: float) -> frozenset[int] | None:
        container = self._require(task_id)
        ports = await container.open_ports.read(container.pid, max_age)
        return ports if await self.running(task_id) else None

    async def until_accepting(self, task_id: str, ports: Collection[int]) -> None:
        await listeners.until_accepting(self._require(task_id).pid, ports)

    async def request_status(self, task_id: str, address: str, port: int, route: Route) -> int:
        return await http_check.request_status(self._require(task_id).pid, address, port, route)

    async def memory_kills(self, task_id: str) -> int:
        return cgroups.oom_kills(self.layout, self._require(task_id).record.cgroup)

    async def busy(self, task_id: str) -> bool:
        """Return whether a client may be waiting for a response from the container. That is assumed if the container
        has an incoming TCP connection or listens on a UDP port."""
        container = self._require(task_id)
        return container.init is not None and await asyncio.to_thread(connections.clients, container.pid)

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have a container on this node, running or exited."""
        tasks = self._paths.run / "tasks"
        try:
            found = sorted(entry.name for entry in tasks.iterdir() if (entry / "bundle").is_dir())
        except FileNotFoundError:
            return ()
        return tuple(found)

    # ------------------------------------------------------------------------------------ adoption

    def _require(self, task_id: str) -> Container:
        container = self._find(task_id)
        if container is None or (not container.pid and not container.ended.done()):
            raise NotFound(f"task {task_id} has no container on this node")
        return container

    def _require_running(self, task_id: str) -> Container:
        container = self._require(task_id)
        if container.init is None or container.ended.done():
            raise NotFound(f"the container of task {task_id} is not running")
        return container

    def _bundle(self, task_id: str) -> Path:
        return self._paths.task_run(task_id) / "bundle"

    def _find(self, task_id: str) -> Container | None:
        return self._containers.get(task_id) or self._adopt(task_id)

    def _adopt(self, task_id: str) -> Container | None:
        """Load a container from its bundle directory, start watching it, and return it. Returns None if it does not
        exist.

        A `Container` object for it may already be cached, if a client attached while the container was being created.
        That object is updated rather than replaced, because callers are waiting on it.
        """
        directory = self._bundle(task_id)
        if not directory.is_dir():
            return None
        record = Record.load(directory) or Record(
            runtime=self._runtimes.path(""),
            cgroup=cgroups.container_path(self._paths.cgroup_parent, task_id, systemd=self.uses_systemd),
            systemd=self.uses_systemd,
        )
        container = self._containers.get(task_id)
        if container is None:
            container = Container(task_id, directory, record, self._exits / task_id, self.layout, self._clock)
            self._containers[task_id] = container
        else:
            container.record = record
        container.watch()
        return container

    # ------------------------------------------------------------------------------------ delete

    async def delete(self, task_id: str) -> None:
        """Remove a task's container, running or not.

        Returns when no process, cgroup, state or file of the container is left.
        """
        container = self._find(task_id)
        if container is None:
            self._remove_files(task_id)
            return
        await container.wait_for_creation()
        await container.finish()
        await self._delete_from_runtime(container)
        self._containers.pop(task_id, None)
        container.close()
        self._remove_files(task_id)
        if not container.ended.done():
            container.ended.set_result(Exit(code=UNKNOWN_EXIT, finished_at=self._clock.now()))

    async def _delete_from_runtime(self, container: Container) -> None:
        """Kill the processes that are left in a container's cgroup, then have the OCI runtime delete the container.
        Processes can be left because, with `pid: host`, they do not die with the container's init process.
        """
        cgroups.kill(self.layout, container.record.cgroup)
        await _eventually(lambda: not container.processes())
        code, output = await self._runtimes.run_exclusive(container, "delete", "--force")
        # An exiting process keeps its cgroup busy for a moment after it is no longer listed.
        left = not await _eventually(lambda: cgroups.remove(self.layout, container.record.cgroup))
        if (code and "does not exist" not in output) or left:
            symptom = "processes are left in its cgroup" if left else f"the OCI runtime ended with {code}"
            raise Unavailable(
                f"the container of task {container.task_id} cannot be removed: "
                f"{conmon.runtime_error_message(output) or symptom}"
            )

    def _remove_files(self, task_id: str) -> None:
        shutil.rmtree(self._bundle(task_id), ignore_errors=True)
        with suppress(OSError):
            self._paths.task_run(task_id).rmdir()  # fails if other files are still there
        (self._exits / task_id).unlink(missing_ok=True)
        # conmon's link to the bundle, or a directory if the path is short enough
        socket = self._sockets / task_id
        if socket.is_symlink():
            socket.unlink(missing_ok=True)
        else:
            shutil.rmtree(socket, ignore_errors=True)

    def remove_parent(self) -> bool:
        """Remove the parent cgroup if it has no containers left. Used when the node leaves the cluster."""
        if self._creating:
            return False
        parent = self._paths.cgroup_parent
        if self.uses_systemd:
            return cgroups.stop_slice(self.layout, cgroups.slice_name(parent))
        return cgroups.remove(self.layout, f"/{parent.strip('/')}")

    # ------------------------------------------------------------------------------------ exec and probes

    async def exec(
        self, task_id: str, request: ExecRequest, stdin: AsyncIterator[ExecInput]
    ) -> AsyncIterator[ExecEvent]:
        """Run a command in the container, and yield its output followed by an `exit` event.

        The command starts when the first event is requested.
        """
        if not request.argv:
            raise Invalid("exec: there is no command to run")
        container = self._require_running(task_id)
        process = await asyncio.to_thread(self._exec_process, container, request)  # may read /etc/passwd
        return self._events(container, process, request, stdin)

    async def _events(
        self, container: Container, process: Json, request: ExecRequest, stdin: AsyncIterator[ExecInput]
    ) -> AsyncIterator[ExecEvent]:
        async with self._command(container, process) as command:
            running = Exec(
                command,
                terminal=request.tty,
                stdin=request.stdin,
                rows=request.rows,
                cols=request.cols,
                bulk=request.bulk,
            )
            events = running.events(stdin, kills_children_first=request.kills_children_first)
            try:
                async for event in events:
                    yield event
            finally:
                await events.aclose()
                if running.runs_detached:
                    self._detached.start(running.finish(), f"exec in {container.task_id}")

    async def attach(
        self, task_id: str, *, rows: int, cols: int, inputs: AsyncIterator[ExecInput], stdin: bool = True
    ) -> AsyncIterator[ExecEvent]:
        """Attach to the streams of the container's main process, and yield its output followed by an `exit` event."""
        container, stream = await self._attachable(task_id)
        document = json.loads(read_text(container.bundle / "config.json") or "{}")
        terminal = bool(document.get("process", {}).get("terminal"))
        if terminal and rows and cols:
            attach.resize(container.bundle, rows, cols)

        async def code() -> int:
            return (await asyncio.shield(container.ended)).code

        holds_input = container.record.stdin_once and not stdin
        joined = attach.Attachment(stream, container.bundle, code, terminal=terminal, holds_input=holds_input)
        container.attached.set()
        return self._attached_events(task_id, joined, inputs)

    def resize(self, task_id: str, rows: int, cols: int) -> None:
        """Resize the container's terminal. Raises NotFound if it is not running."""
        attach.resize(self._require_running(task_id).bundle, rows, cols)

    async def _attached_events(
        self, task_id: str, joined: attach.Attachment, inputs: AsyncIterator[ExecInput]
    ) -> AsyncIterator[ExecEvent]:
        events = joined.events(inputs)
        try:
            async for event in events:
                yield event
        finally:
            await events.aclose()
            if joined.stays_open:
                self._detached.start(joined.idle(), f"detached from {task_id}")

    async def _attachable(self, task_id: str) -> tuple[Container, socket.socket]:
        """Return the container and its attach socket, waiting if the container is still being created."""
        deadline = self._clock.monotonic() + _ATTACH_TIMEOUT
        while True:
            container = self._find(task_id)
            if container is not None and container.ended.done():
                raise NotFound(f"the container of task {task_id} is not running")
            if container is not None and container.pid:
                with suppress(OSError):
                    return container, attach.connect(self._sockets / task_id)
            if self._clock.monotonic() > deadline:
                raise NotFound(f"task {task_id} has no container on this node to attach to")
            await asyncio.sleep(0.01)

    async def attached(self, task_id: str) -> None:
        """Wait until a client is or has been attached to the container."""
        await self._require(task_id).attached.wait()

    async def probe(self, task_id: str, argv: Sequence[str], timeout: float) -> tuple[int, str]:
        """Run one health check in the container, and return its exit code (124 on timeout) and at most 4 KiB
        of output.
        """
        container = self._require_running(task_id)
        process = self._exec_process(container, ExecRequest(argv=tuple(argv)))
        async with self._command(container, process) as command:
            running = Exec(command, terminal=False, stdin=False)
            code, output = await running.output(MAX_PROBE_OUTPUT, timeout)
        return code, output.decode(errors="replace")

    @asynccontextmanager
    async def _command(self, container: Container, process: Json) -> AsyncGenerator[Command]:
        self._serial += 1
        document = container.bundle / f"exec-{self._serial}.json"
        pidfile = container.bundle / f"exec-{self._serial}.pid"
        argv = [container.record.runtime, f"--root={self._runtimes.root}", "exec", "--process", str(document)]
        if conmon.separates_warnings(container.record.runtime):
            # Errors still reach the client, as plain text.
            argv.insert(1, "--log=/dev/null")
        argv += ["--pid-file", str(pidfile), container.task_id]
        async with container.exec_gate.admit(pidfile):
            if container.ended.done():
                raise NotFound(f"the container of task {container.task_id} is not running")
            write(document, json.dumps(process))
            try:
                yield Command(
                    argv, self._runtimes.environment, pidfile, container.processes, process["args"][0]
                )
            finally:
                document.unlink(missing_ok=True)

    def _exec_process(self, container: Container, request: ExecRequest) -> Json:
        return exec_process.build(container.process, request, container.pid, self._host.capabilities)

    # ------------------------------------------------------------------------------------ stats

    async def stats(self, task_id: str) -> ContainerStats:
        """Read the container's resource usage from its cgroup.

        Network counters cover the container's own interfaces except loopback, and are 0 with host networking.
        """
        container = self._require(task_id)
        used = cgroups.usage(self.layout, container.record.cgroup)
        if used is None:
            raise NotFound(f"the container of task {task_id} has no cgroup")
        traffic = connections.traffic(container.pid) if container.init is not None else {}
        received, sent = traffic.pop("rx_bytes", 0), traffic.pop("tx_bytes", 0)
        return ContainerStats(
            task_id=task_id,
            timestamp=self._clock.now(),
            cpu_nanos=used.cpu_nanos,
            memory=used.memory,
            memory_cache=used.memory_cache,
            memory_rss=used.memory_rss,
            memory_limit=used.memory_limit,
            pids=used.pids,
            network_rx=received,
            network_tx=sent,
            block_read=used.block_read,
            block_write=used.block_write,
            counters=replace(used.counters, **traffic),
        )


# ------------------------------------------------------------------------------------ helper functions


async def _eventually(condition: Callable[[], bool]) -> bool:
    """Return whether the condition holds within about a second."""

    async def holds() -> bool:
        return condition()

    retrying = tenacity.AsyncRetrying(
        retry=tenacity.retry_if_not_result(bool),
        wait=tenacity.wait_exponential(0.001),
        stop=tenacity.stop_after_attempt(11),
        retry_error_callback=lambda _: False,
    )
    return await retrying(holds)


def _log_limit(launch: Launch) -> int:
    try:
        return rotation.limits(launch.task.spec.log_driver).hard_limit
    except Invalid:  # such a task runs, but its log is not rotated
        return rotation.Limits().hard_limit


def _stdin_once(spec: ContainerSpec) -> bool:
    """Return whether the process's input closes when a client disconnects. A terminal's input never does."""
    once = spec.attach_first if spec.stdin_once is None else spec.stdin_once
    return once and not spec.tty
