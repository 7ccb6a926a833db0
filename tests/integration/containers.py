"""Builds and inspects real containers, for tests that use the `runtime` fixture."""

import asyncio
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from node_agent.interfaces import Exit, ImageConfig, Launch, LogSelection, Paths
from node_agent.logs.log_files import Logs
from node_agent.runtime.container import Record
from node_agent.runtime.oci import Conmon
from pyswarm.host import syscalls
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import readable
from pyswarm.specs import ContainerSpec, ResourceRequirements, TaskSpec
from tests.unit.timing import DEADLINE

APPLETS = (
    "sh cat echo sleep true false id env hostname mount umount unshare grep ls kill head dd stty wc touch seq "
    "ps readlink stat setsid test uname tr printf mkdir yes df"
)


def runtime_of(paths: Paths, task_id: str) -> str:
    """Return the name of the OCI runtime that created the task's container."""
    record = Record.load(paths.task_run(task_id) / "bundle")
    assert record is not None
    return Path(record.runtime).name


class Make:
    """Creates `Launch` objects for tasks that share one root file system."""

    def __init__(self, rootfs: Path, paths: Paths) -> None:
        self.rootfs, self.paths, self.serial = rootfs, paths, 0

    def __call__(
        self,
        *argv: str,
        resources: ResourceRequirements | None = None,
        launch: dict[str, Any] | None = None,
        **spec: Any,
    ) -> Launch:
        self.serial += 1
        container = ContainerSpec(command=argv or ("/bin/sleep", "1000"), **spec)
        task = Task(
            id=f"{self.serial:025d}",
            service_name="test",
            slot=1,
            spec=TaskSpec(container=container, resources=resources or ResourceRequirements()),
        )
        base = Launch(
            task=task,
            image=ImageConfig(id="i", digest="d"),
            rootfs=self.rootfs,
            hostname="box",
            cgroup_parent=self.paths.cgroup_parent,
        )
        return replace(base, **(launch or {}))


async def run(runtime: Conmon, launch: Launch) -> str:
    """Create and start a container, and return its task id."""
    await runtime.create(launch)
    await runtime.start(launch.task.id)
    return launch.task.id


async def ended(runtime: Conmon, task_id: str) -> Exit:
    async with asyncio.timeout(DEADLINE):
        return await runtime.wait(task_id)


async def output(runtime: Conmon, paths: Paths, launch: Launch) -> str:
    """Run a container until it exits, and return its output."""
    task_id = await run(runtime, launch)
    await ended(runtime, task_id)
    return await printed(paths, task_id)


async def printed(paths: Paths, task_id: str) -> str:
    data = b""
    async for line in Logs(paths).read(task_id, LogSelection()):
        data += line.data
    return data.decode()


async def wait_for_output(runtime: Conmon, paths: Paths, task_id: str, word: str) -> None:
    """Wait until the container has printed a word."""
    async with asyncio.timeout(DEADLINE):
        async for line in Logs(paths).read(task_id, LogSelection(follow=True)):
            if word in line.data.decode():
                return
    pytest.fail(f"the container ended without saying {word!r}")


async def wait_for_process_exit(pid: int) -> None:
    """Wait until a process that is not our child has ended."""
    try:
        descriptor = syscalls.pidfd_open(pid)
    except ProcessLookupError:
        return
    try:
        await readable(descriptor)
    finally:
        os.close(descriptor)


async def shell(runtime: Conmon, make: Make, script: str, **spec: Any) -> str:
    """Run a shell script in a container with this spec, and return its output."""
    return await output(runtime, make.paths, make("/bin/sh", "-c", script, **spec))
