"""A real cluster of several machines for tests: the lab, with the command line and the API of its first manager."""

import contextlib
import ctypes
import os
import shutil
import subprocess
import tempfile
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from cli.machine.lab import Lab, Machine
from pyswarm.objects import Node, NodeState, Task
from tests import lane
from tests.e2e.cluster import DEADLINE, Cluster, busybox_context, until
from tests.e2e.machine import Traces

WEB = "web"
"""An image whose httpd answers /cgi-bin/who with its node's name and the client's address."""
WHO = '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\necho "$NODE $REMOTE_ADDR $SLOT"\n'
SERVE = ("httpd", "-f", "-p", "80", "-h", "/www")


class LabCluster(Cluster):
    """A cluster on a lab's machines. It starts empty: `init` creates it, and `join` adds machines.

    At the end of a `with` block, its logs are printed and the lab is removed."""

    def __init__(
        self,
        letter: str,
        managers: int,
        workers: int,
        private_dirs: Sequence[str] = (),
        *,
        disk: int | None = None,
        memory: int | None = None,
        subnet: str = "",
    ) -> None:
        """`letter` selects the lab's name and subnet (see `tests.lane.lab`). Each test module uses a different
        letter."""
        name, private_subnet = lane.lab(letter)
        self.directory = Path(tempfile.mkdtemp(prefix="pslab-", dir="/var/tmp"))
        self.lab = Lab.up(
            name=name,
            directory=self.directory / "lab",
            managers=managers,
            workers=workers,
            subnet=subnet or private_subnet,
            join=False,
            private_dirs=private_dirs,
            disk=disk,
            memory=memory,
        )
        self.first = self.lab.machines[0]
        self.state, self.run = self.first.state, self.first.run
        self.name = name

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.print_logs()
        finally:
            self.leave()

    def init(self) -> None:
        self.lab.init()

    def leave(self) -> None:
        """Remove the whole lab."""
        self.lab.down()
        shutil.rmtree(self.directory)

    def print_logs(self) -> None:
        """Print the end of each machine's logs. pytest shows this output only if the test has failed."""
        for machine in self.lab.machines:
            for log in sorted((machine.state / "log").glob("*.log")):
                lines = log.read_text(errors="replace").splitlines()
                print(f"--- {machine.name} {log.name}", *lines[-40:], sep="\n")

    def keep_logs(self, directory: Path) -> Path:
        """Copy all machines' logs to a directory, replacing its content, and return the directory."""
        shutil.rmtree(directory, ignore_errors=True)
        for machine in self.lab.machines:
            target = directory / machine.name
            target.mkdir(parents=True)
            for log in (*(machine.state / "log").glob("*.log*"), *(machine.state / "etcd").glob("etcd.log*")):
                with contextlib.suppress(OSError):
                    shutil.copy(log, target)
        return directory

    def traces(self) -> list[str]:
        """Return the lab's traces on this machine: processes, mounts, links, tables, cgroups, files."""
        seen = Traces.snapshot(str(self.directory))
        links = [link for link in seen.links if link.startswith(f"{self.name}-")]
        tables = [table for table in seen.tables if table.startswith(self.name)]
        # Unlike glob, os.walk skips a cgroup that another lab removes meanwhile.
        groups = (path for path, _, _ in os.walk("/sys/fs/cgroup"))
        cgroups = [path for path in groups if Path(path).name.startswith(f"{self.name}-")]
        files = [str(self.directory)] if self.directory.exists() else []
        return [*seen.processes, *seen.mounts, *links, *tables, *cgroups, *files]

    def run_cli(
        self, *arguments: str, input: str = "", cwd: Path | None = None, seconds: float = 240
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.first.argv(["pyswarm", *arguments]),
            capture_output=True,
            text=True,
            check=False,
            env=self.first.environment,
            input=input,
            cwd=cwd,
            timeout=seconds,
        )

    # ------------------------------------------------------------------------------ nodes

    def nodes(self) -> dict[str, Node]:
        """Return each machine's newest node record, by machine name."""
        found: list[Node] = list(self.ask(lambda client: client.nodes()))  # type: ignore[call-overload]
        return {n.description.hostname: n for n in sorted(found, key=lambda n: n.meta.created_at)}

    def wait_node(self, name: str, state: NodeState, seconds: float = DEADLINE) -> None:
        """Wait until the managers report the machine in the given state."""
        until(
            lambda: name in self.nodes() and self.nodes()[name].status.state == state,
            f"{name} is {state.name}",
            seconds,
        )

    def where(self, tasks: Sequence[Task]) -> list[str]:
        """Return the name of each task's machine, in the order of the tasks."""
        names = {node.id: name for name, node in self.nodes().items()}
        return [names[task.node_id] for task in tasks]

    def on(self, service: str, name: str) -> list[Task]:
        """The running tasks of a service on one machine."""
        node = self.nodes()[name].id
        return [task for task in self.running(service) if task.node_id == node]


def web_context(directory: Path) -> Path:
    """The build context of the image `web`."""
    context = busybox_context(directory, "COPY who /www/cgi-bin/who\n")
    (context / "who").write_text(WHO)
    (context / "who").chmod(0o755)
    return context


def fetch(address: str, seconds: float = 3.0, path: str = "/cgi-bin/who") -> str:
    """Fetch a page from the host and return the response; "" if there is none, or it is cut off."""
    import http.client

    connection = http.client.HTTPConnection(address, timeout=seconds)
    try:
        connection.request("GET", path)
        return connection.getresponse().read().decode().strip()
    except OSError, http.client.HTTPException:
        return ""
    finally:
        connection.close()


@contextmanager
def steady_requests(request: Callable[[], str]) -> Iterator[Counter[str]]:
    """Repeat a request until the block ends, and yield how often it gave each answer."""
    pages, stop = Counter[str](), threading.Event()

    def run() -> None:
        while not stop.wait(0.05):
            pages[request()] += 1

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield pages
    finally:
        stop.set()
        thread.join()


def inside(machine: Machine) -> contextlib.AbstractContextManager[None]:
    return in_network(machine.directory / "net")


@contextmanager
def in_network(namespace: Path) -> Iterator[None]:
    """Move this thread to a network namespace. Threads and processes that it starts stay there."""
    libc, kind = ctypes.CDLL(None), 0x40000000  # CLONE_NEWNET
    with open("/proc/thread-self/ns/net") as original, namespace.open() as target:
        assert libc.setns(target.fileno(), kind) == 0
        try:
            yield
        finally:
            assert libc.setns(original.fileno(), kind) == 0
