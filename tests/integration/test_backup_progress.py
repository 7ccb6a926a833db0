"""A node measures the real restic's uploads and downloads in bytes."""

from __future__ import annotations

import asyncio
import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm.backups.restic import Repository
from pyswarm.concurrency import run_concurrently

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]

SIZE = 32 << 20


async def test_a_backup_and_its_restore_report_bytes(tmp_path: Path) -> None:
    backups, data = VolumeBackups(tmp_path / "volumes"), tmp_path / "volumes" / "rows"
    data.mkdir(parents=True)
    (data / "table").write_bytes(os.urandom(SIZE))
    repository = Repository(to=str(tmp_path / "share"), secret="RESTIC_PASSWORD=x", volume="rows")
    with backups.metering("rows") as meter:
        job = BackupJob(repository=repository, data=data, expects_repository=False)
        (snapshot,) = await backups.save([job], nullcontext, meter)
        assert backups.progress("rows") == {"phase": "uploading", "done": SIZE, "total": SIZE}

    with backups.metering("rows") as meter:
        async with run_concurrently(backups.load(repository, snapshot, tmp_path / "back", meter)) as (load,):
            while not load.done():
                transfer = backups.progress("rows")
                await asyncio.sleep(0.002)
            await load
    assert transfer["phase"] == "downloading" and 0 < transfer["done"] <= transfer["total"] == SIZE
    assert backups.progress("rows") is None
