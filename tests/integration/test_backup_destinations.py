"""The real restic against a REST server that refuses requests, loses objects, or is shared with other clients."""

import asyncio
import os
import re
from contextlib import nullcontext
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm.errors import Invalid
from pyswarm.restic.repository import (
    Repository,
    check_repository,
    is_missing,
    read_snapshot,
    repair_index,
    run_once,
)
from tests.suites import parameters

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


class RestServer:
    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.status = 0
        self.append_only = False
        self.vanished_locks: list[str] = []
        """Listed once, while the client holds a lock of its own."""

    def under(self, directory: str) -> list[str]:
        return [path for path in self.objects if path.startswith(directory)]

    async def answer(self, request: web.BaseRequest) -> web.Response:
        path = request.path
        if self.status:
            return web.Response(status=self.status)
        if request.method == "POST":
            self.objects[path] = await request.read()
        elif path.endswith("/"):
            sizes = {name.removeprefix(path): len(self.objects[name]) for name in self.under(path)}
            if path == "/locks/" and sizes and self.vanished_locks:
                sizes[self.vanished_locks.pop()] = 150
            listing = web.json_response([{"name": name, "size": size} for name, size in sizes.items()])
            listing.headers["Content-Type"] = "application/vnd.x.restic.rest.v2"
            return listing
        elif path not in self.objects:
            return web.Response(status=404)
        elif request.method != "DELETE":
            return web.Response(body=self.objects[path][request.http_range])
        elif self.append_only and not path.startswith("/locks/"):
            return web.Response(status=403)
        else:
            del self.objects[path]
        return web.Response()


@pytest.fixture
def server():
    return RestServer()


@pytest.fixture
async def repository(server):
    async with RawTestServer(server.answer, host="127.0.0.1") as http:
        yield Repository(to=f"rest:http://127.0.0.1:{http.port}/", secret="RESTIC_PASSWORD=1", volume="data")


@pytest.fixture
def job(repository, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "rows").write_text("ten")
    return BackupJob(repository=repository, data=tmp_path / "data", expects_repository=False)


@pytest.mark.parametrize("status", [400, 401, 403, 404, 502])
async def test_only_a_repository_that_is_not_found_is_missing(server, repository, status):
    server.status = status
    with pytest.raises(Invalid) as failure:
        await check_repository(repository)
    assert is_missing(failure.value) == (status == 404)


async def test_a_lock_that_another_client_removes_does_no_harm(server, repository):
    await run_once(repository, "init")
    server.vanished_locks = ["a" * 64]
    assert await check_repository(repository)
    assert not server.vanished_locks and not server.under("/locks/")


async def test_a_refused_deletion_ends_pruning_at_once(server, job, tmp_path):
    backups, server.append_only = VolumeBackups(tmp_path / "volumes"), True
    for _ in range(2):
        await backups.save([job], nullcontext)
    before = set(server.objects)
    async with asyncio.timeout(30):
        pruned = await backups.prune([replace(job, keep={"last": "1"})])
    assert re.fullmatch(r"the destination refuses deletions: [^;]*403[^;]*", pruned["errors"]["data"])
    assert set(server.objects) == before


async def test_the_backup_after_a_loss_is_readable_or_fails(server, job, tmp_path):
    backups, server.append_only = VolumeBackups(tmp_path / "volumes"), True
    await backups.save([job], nullcontext)
    for path in server.under("/data/"):
        del server.objects[path]
    with pytest.raises(Invalid, match=r"has lost data.*`restic rebuild-index`"):
        await backups.save([job], nullcontext)
    server.append_only = False
    (snapshot,) = await backups.save([job], nullcontext)
    await VolumeBackups(tmp_path / "other node" / "volumes").verify(job.repository, snapshot)


@pytest.mark.parametrize("pick", parameters([min, max], extended=[min]), ids=["directories", "content"])
async def test_a_file_that_comes_back_survives_pruning_and_is_read_again(server, job, tmp_path, pick):
    backups = VolumeBackups(tmp_path / "volumes")
    (job.data / "rows").write_bytes(os.urandom(50_000))
    (snapshot,) = await backups.save([job], nullcontext)
    path = pick(server.under("/data/"), key=lambda path: len(server.objects[path]))
    content = server.objects.pop(path)
    await repair_index(job.repository)
    server.objects[path] = content
    returned = dict(server.objects)
    with pytest.raises(Invalid):
        await run_once(job.repository, "prune")
    assert path in server.objects
    server.objects = dict(returned)
    await backups.verify(job.repository, snapshot)
    server.objects, server.append_only = dict(returned), True
    await read_snapshot(job.repository, snapshot)


async def test_a_check_that_ignores_the_interrupt_is_killed(repository, tmp_path, monkeypatch):
    (tmp_path / "restic").write_text("#!/bin/sh\ntrap '' INT\necho check snapshots\nexec sleep 900\n")
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr("pyswarm.restic.repository._GRACE", 0.01)
    async with asyncio.timeout(10):
        await repair_index(repository)
