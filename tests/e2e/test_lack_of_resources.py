"""When a node runs out of a resource, its containers keep running, and it recovers once the cause is gone."""

import os
import resource
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from pyswarm.objects import NodeState, TaskState
from tests.e2e.cluster import SLEEPER, Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.extended]
SHORTAGE_SECONDS = 4.0
"""The duration of the shortage in seconds, during which eight health checks are due."""


@contextmanager
def no_descriptors(cluster: Cluster) -> Iterator[None]:
    """Prevent the agent from opening more files."""
    agent = cluster.pid("agent")
    previous = resource.prlimit(agent, resource.RLIMIT_NOFILE)
    used = max(int(each.name) for each in Path(f"/proc/{agent}/fd").iterdir())
    resource.prlimit(agent, resource.RLIMIT_NOFILE, (used, previous[1]))
    yield
    resource.prlimit(agent, resource.RLIMIT_NOFILE, previous)


@contextmanager
def _group(controller: str, *pids: int) -> Iterator[Path]:
    """Move these processes, and any that they start, to a new cgroup."""
    groups = [Path("/sys/fs/cgroup") / controller, Path("/sys/fs/cgroup")]
    group = next(place for place in groups if place.is_dir()) / f"lack-{os.getpid()}"
    group.mkdir()
    for pid in pids:
        (group / "cgroup.procs").write_text(str(pid))
    yield group

    def emptied() -> bool:
        members = (group / "cgroup.procs").read_text().split()
        for pid in members:
            with suppress(ProcessLookupError):
                (group.parent / "cgroup.procs").write_text(pid)
        return not members

    until(emptied, "the group is empty")
    group.rmdir()


@contextmanager
def no_processes(cluster: Cluster) -> Iterator[None]:
    """Prevent the agent from starting processes or threads."""
    with _group("pids", cluster.pid("agent")) as group:
        (group / "pids.max").write_text((group / "pids.current").read_text())
        yield
        (group / "pids.max").write_text("max")


@contextmanager
def no_memory(cluster: Cluster) -> Iterator[None]:
    """Make the kernel kill the agent for lack of memory, and each agent that replaces it."""
    with _group("memory", cluster.pid("supervisor"), cluster.pid("agent")) as group:
        limit = next(
            group / name for name in ("memory.limit_in_bytes", "memory.max") if (group / name).exists()
        )
        limit.write_text(str(16 << 20))
        yield
        limit.write_text("-1" if limit.name == "memory.limit_in_bytes" else "max")


@contextmanager
def no_writing(cluster: Cluster) -> Iterator[None]:
    """Make the disk with the agent's state read-only."""
    place = str(cluster.state / "agent")
    subprocess.run(["mount", "--bind", place, place], check=True)
    subprocess.run(["mount", "-o", "remount,bind,ro", place], check=True)
    yield
    subprocess.run(["umount", "--lazy", place], check=True)


@pytest.mark.parametrize(
    "lack",
    [no_descriptors, no_processes, no_memory, no_writing],
)
def test_containers_keep_running(shared: Cluster, lack: Callable[[Cluster], Iterator[None]]) -> None:
    check = ("--health-cmd", "true", "--health-interval", "500ms", "--health-retries", "2")
    shared.cli("service", "create", "-d", "--name", "starved", *check, "busybox", *SLEEPER)
    (task,) = shared.wait_running("starved", 1)
    process = shared.containers()[task.id]
    with lack(shared):  # type: ignore[attr-defined]
        shared.cli("service", "scale", "-d", "starved=2")
        end = time.monotonic() + SHORTAGE_SECONDS
        until(lambda: time.monotonic() > end, "the shortage period is over")
        assert TaskState.RUNNING in [t.status.state for t in shared.tasks("starved") if t.id == task.id]
    assert task.id in [t.id for t in shared.wait_running("starved", 2)]
    assert shared.containers()[task.id] == process
    (node,) = shared.ask(lambda client: client.nodes())  # type: ignore[call-overload]
    assert node.status.state == NodeState.READY
    shared.cli("service", "rm", "starved")
