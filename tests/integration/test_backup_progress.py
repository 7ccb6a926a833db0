"""A node measures the real restic's uploads and downloads in bytes."""

import asyncio
import fcntl
import os
import signal
from collections.abc import Generator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.restic.repository import Repository
from tests.unit.timing import DEADLINE

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]

SIZE = 32 << 20
"""Enough for two pack files, so that a restore gets halfway without one of them."""


@contextmanager
def withheld(path: Path) -> Generator[None]:
    """Make other processes wait when they open the file."""
    with path.open("rb") as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # the default, SIGIO, would end this process
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield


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
            with withheld(max((tmp_path / "share").glob("data/*/*"), key=os.path.getsize)):
                async with asyncio.timeout(DEADLINE):
                    while not (transfer := backups.progress("rows"))["done"] and not load.done():  # noqa: ASYNC110
                        await asyncio.sleep(0.01)
            await load
    assert transfer["phase"] == "downloading" and 0 < transfer["done"] < transfer["total"] == SIZE
    assert backups.progress("rows") is None
