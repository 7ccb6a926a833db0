"""A task's status says what each of its writable mounts holds."""

import asyncio

import pytest

from node_agent.interfaces import Finding, ImageConfig
from pyswarm.objects import DatabaseFiles, MountContent
from pyswarm.specs import Mount
from tests.agent_fakes import FakeStorage
from tests.unit.node_agent.task.worker_bench import Bench, task

pytestmark = pytest.mark.virtual_time

POSTGRES = DatabaseFiles(engine="postgresql", version="16")


@pytest.fixture
def bench(tmp_path):
    return Bench(tmp_path)


@pytest.fixture
def disk(monkeypatch):
    """What each mount holds, by its target."""
    findings = {}

    async def inspect(self, task, mount):
        return findings.get(mount.target, Finding())

    monkeypatch.setattr(FakeStorage, "inspect", inspect)
    return findings


async def test_every_writable_mount_is_reported(bench, disk):
    mounts = (
        Mount(source="rows", target="/named/"),
        Mount(type="bind", source="/srv/db/", target="/bind"),
        Mount(target="/anonymous"),
        Mount(source="old", target="/read-only", read_only=True),
        Mount(type="bind", source="/var/run/docker.sock", target="/socket"),
        Mount(type="tmpfs", target="/memory"),
    )
    disk.update({mount.target: Finding(True, POSTGRES) for mount in mounts})
    async with bench.agent_running(task(mounts=mounts)):
        await bench.until(lambda: bool(bench.last("t1").contents))
        assert bench.last("t1").contents == tuple(
            MountContent(target=target, source=source, has_content=True, database=POSTGRES)
            for target, source in (("/anonymous", ""), ("/bind", "/srv/db"), ("/named", "rows"))
        )


async def test_late_content_is_noticed_soon_and_an_unreadable_mount_is_not_empty(bench, disk):
    async with bench.agent_running(task(mounts=(Mount(target="/data"),))):
        await asyncio.sleep(3000)
        assert bench.last("t1").contents == (MountContent(target="/data"),)
        disk["/data"] = Finding(True)
        await asyncio.sleep(11)
        assert bench.last("t1").contents[0].has_content
        disk["/data"] = None
        await asyncio.sleep(3000)
        assert bench.last("t1").contents[0].has_content


async def test_postgresql_is_reported_with_the_c_library_of_its_image(bench, disk):
    env = ("PG_MAJOR=16", "PG_VERSION=16.9")
    bench.machine.images["db"] = ImageConfig(id="db", digest="sha256:db", env=env)
    disk["/data"] = Finding(True, POSTGRES)
    async with bench.agent_running(task(image="db", mounts=(Mount(target="/data"),))):
        await bench.until(lambda: bool(bench.last("t1").contents))
        assert bench.last("t1").contents[0].database.c_library == "musl"
