"""A real one-node cluster for tests: its own directories, ports, cgroup and link names on this machine."""

import asyncio
import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from cli.machine import leaving
from cli.machine.lab import Machine
from node_admin import initializing
from pyswarm.api import NodeCommand
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.host import nodeconfig, supervisor
from pyswarm.host.nodeconfig import NodeConfig, Ports
from pyswarm.objects import Service, Task, TaskState
from tests import lane
from tests.e2e.machine import processes, serves

_numbers = itertools.count(lane.FIRST_PORT, 10)
DEADLINE = 120.0
"""Seconds that any wait of a test may take."""


def until[T](condition: Callable[[], T | None], what: str, seconds: float = DEADLINE) -> T:
    """Wait for a condition and return its value, or fail with its description. An error from the API or the command
    line counts as "not yet". The pauses grow with the wait, because polling takes CPU time from the other lanes."""
    start, reason = time.monotonic(), ""
    while (waited := time.monotonic() - start) < seconds:
        try:
            value, reason = condition(), ""
        except PyswarmError as error:
            value, reason = None, f" ({error})"
        if value:
            return value
        time.sleep(min(0.05 + waited / 10, 1.0))
    raise AssertionError(f"not within {seconds:.0f} s: {what}{reason}")


class Cluster:
    """One node. `cli` runs the command line as a user would; the other methods inspect the node directly."""

    def __init__(self, directory: Path) -> None:
        base = next(_numbers)
        self.directory = directory
        self.state = directory / "state"
        self.run = directory / "run"
        self.name = f"ps{base // 10}"
        self.options = initializing.InitOptions(
            advertise_addr="127.0.0.1",
            listen_addr=f"127.0.0.1:{base}",
            state_dir=self.state,
            run_dir=self.run,
            ports=Ports(join=base, api=base + 1, etcd_client=base + 2, etcd_peer=base + 3),
            data_path_port=base + 4,
            cgroup_parent=f"/pyswarm-{self.name}",
            link_prefix=self.name,
            insecure_registries=("127.0.0.1:*", "localhost:*"),
        )

    def init(self) -> None:
        initializing.create_cluster(self.options)

    def leave(self) -> None:
        leaving.leave(self.state, self.run, force=True, purge=True, abandon=True)
        shutil.rmtree(self.directory, ignore_errors=True)

    @property
    def config(self) -> NodeConfig:
        return nodeconfig.load(self.state)

    # ------------------------------------------------------------------------------ the command line

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "PYSWARM_STATE_DIR": str(self.state), "PYSWARM_RUN_DIR": str(self.run)}

    def cli(self, *arguments: str, ok: bool = True, input: str = "", cwd: Path | None = None) -> str:
        """Run `pyswarm ARGUMENTS` and return its standard output. With `ok`, a failure fails the test."""
        result = self.run_cli(*arguments, input=input, cwd=cwd)
        if ok and result.returncode:
            raise AssertionError(
                f"pyswarm {' '.join(arguments)}: {result.returncode}\n{result.stdout}{result.stderr}"
            )
        return result.stdout

    def run_cli(
        self, *arguments: str, input: str = "", cwd: Path | None = None, seconds: float = 240
    ) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "cli.main", *arguments]
        return subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=False,
            env=self.environment,
            input=input,
            cwd=cwd,
            timeout=seconds,
        )

    # ------------------------------------------------------------------------------ the API

    def ask(self, work: Callable[[Client], object]) -> object:
        """Run a coroutine function with a client, and return its result."""

        async def go() -> object:
            async with Client.local(self.run / "pyswarm.sock") as client:
                return await work(client)  # type: ignore[misc]

        return asyncio.run(go())

    def tasks(self, service: str = "") -> list[Task]:
        filters = [("service", service)] if service else []
        return list(self.ask(lambda client: client.tasks(filters)))  # type: ignore[call-overload]

    def running(self, service: str) -> list[Task]:
        return [
            t
            for t in self.tasks(service)
            if t.status.state == TaskState.RUNNING and t.desired_state == TaskState.RUNNING
        ]

    def service(self, name: str) -> Service:
        return self.ask(lambda client: client.get(Service, name))  # type: ignore[return-value]

    def wait_running(self, service: str, count: int, seconds: float = DEADLINE) -> list[Task]:
        """Wait until exactly `count` tasks run and no other is meant to run. Returns them by slot."""

        def settled() -> list[Task] | None:
            wanted = [t for t in self.tasks(service) if t.desired_state <= TaskState.RUNNING]
            running = [t for t in wanted if t.status.state == TaskState.RUNNING]
            done = len(running) == len(wanted) == count
            return sorted(running, key=lambda t: t.slot) if done else None

        if count == 0:
            until(
                lambda: not [t for t in self.tasks(service) if t.desired_state <= TaskState.RUNNING],
                f"{service} ends",
            )
            return []
        return until(settled, f"{service} has {count} running tasks", seconds)

    def build(self, tag: str, context: Path) -> None:
        """Build an image into the node's store."""
        arguments = json.dumps({"context": str(context), "tags": [tag]})

        async def go(client: Client) -> None:
            async def command():  # type: ignore[no-untyped-def]
                yield NodeCommand(verb="image.build", args=arguments)

            async for reply in client.command(command()):
                assert reply.kind != "error", reply.text

        self.ask(go)

    # ----------------------------------------------------------- inspecting the node directly

    def pid(self, daemon_name: str) -> int:
        """Return the pid of the supervisor, manager, agent or etcd."""
        if daemon_name == "etcd":
            found = [p for p, a in processes(f"{self.state}/etcd").items() if a[0].endswith("etcd")]
            return found[0] if found else 0
        return supervisor.holder(self.run / f"{daemon_name}.lock")

    def conmons(self) -> dict[str, int]:
        """Map each task id to the pid of its conmon."""
        found: dict[str, int] = {}
        for pid, arguments in processes(f"{self.run}/agent").items():
            if arguments[0].endswith("conmon"):
                found[arguments[arguments.index("--cid") + 1]] = pid
        return found

    def containers(self) -> dict[str, int]:
        """Map the task id of each live container to the pid of its first process."""
        return containers_of(self)


def containers_of(machine: Cluster | Machine) -> dict[str, int]:
    """Map the task id of each live container on this machine to the pid of its first process."""
    found: dict[str, int] = {}
    for path in (machine.run / "agent" / "tasks").glob("*/bundle/pid"):
        try:
            pid = int(path.read_text())
        except OSError, ValueError:
            continue
        if serves(pid):
            found[path.parents[1].name] = pid
    return found


def busybox_context(directory: Path, instructions: str = "") -> Path:
    """A build context for an image with Debian's static busybox. `instructions` are appended to its Dockerfile."""
    busybox = shutil.which("busybox")
    assert busybox, "busybox is not installed: apt-get install busybox-static"
    context = directory / "busybox-image"
    context.mkdir()
    shutil.copy(busybox, context / "busybox")
    (context / "Dockerfile").write_text(
        "FROM scratch\n"
        "COPY busybox /bin/busybox\n"
        'RUN ["/bin/busybox", "--install", "-s", "/bin"]\n'
        'RUN ["/bin/mkdir", "-p", "/etc", "/tmp", "/root", "/www"]\n'
        'CMD ["sleep", "1000000"]\n'
        f"{instructions}"
    )
    return context


SLEEPER: Sequence[str] = ("sh", "-c", "trap 'exit 0' TERM; while :; do sleep 1000 & wait $!; done")
"""A command that exits immediately on SIGTERM."""
