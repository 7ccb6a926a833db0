"""A backup skips only unchanged files, and is from one moment with or without room for a local copy."""

import mmap
import os
import shutil
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.volumes import checksums
from node_agent.volumes.backup import BackupJob, VolumeBackups
from node_agent.volumes.copy import VolumeSender
from pyswarm.errors import Conflict, Invalid
from pyswarm.restic.repository import Repository, run_restic
from tests.integration.loop_disks import MIB, mounted
from tests.integration.volume_trees import change_tree, describe_tree, fill_tree

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


def make_job(tmp_path: Path) -> BackupJob:
    (data := tmp_path / "data").mkdir()
    repository = Repository(to=str(tmp_path / "share"), secret="RESTIC_PASSWORD=x", volume="data", series="s")
    return BackupJob(repository=repository, data=data, expects_repository=False, keep={"last": "5"})


async def test_only_changed_files_are_hashed_again(tmp_path, monkeypatch) -> None:
    data, read, hash_file = make_job(tmp_path).data, [], checksums._hash_file
    monkeypatch.setattr(checksums, "_hash_file", lambda *given: read.append(given[1]) or hash_file(*given))
    fill_tree(os.fsencode(data))
    os.truncate(data / "hole", MIB)
    (data / "mapped").write_bytes(bytes(4096))
    sender, hashes = VolumeSender(data, tmp_path / "sent"), checksums.FileHashes(tmp_path)
    hashes.load(tmp_path / "missing")

    async def update(settled_before: Path | None = None) -> checksums.Content:
        read.clear()
        async with sender.prepare_pass("1"):
            began = settled_before.stat().st_ctime_ns if settled_before else 2**63
        content = await hashes.update(data, sender.list_of("1"), began)
        assert content.checksum == await checksums.compute_checksum(data)
        return content

    await update()
    assert not (await update()).has_hidden_change and not read
    change_tree(os.fsencode(data))
    await update()
    with (data / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[0] = 1
        await update(settled_before=data / "mapped")
        times = (data / "mapped").stat()
        page[0] = 2
        os.utime(file.fileno(), ns=(times.st_atime_ns, times.st_mtime_ns))
        assert (await update()).has_hidden_change and b"mapped" in read


@pytest.mark.extended
async def test_a_backup_does_not_depend_on_the_last_one(tmp_path) -> None:
    backups, job = VolumeBackups(tmp_path / "volumes"), make_job(tmp_path)
    (job.data / "rows").write_text("ten")
    await backups.save([job], nullcontext)
    shutil.rmtree(job.repository.to)
    await backups.save([job], nullcontext)
    assert (await backups.verify(job.repository, "latest"))["size"] == 3


async def test_a_volume_larger_than_the_free_space_is_saved_as_of_the_freeze(tmp_path) -> None:
    job, seen = make_job(tmp_path), []
    fill_tree(os.fsencode(job.data))
    for name in ("hole", "sym"):  # restic fills holes, and supports only symlinks with UTF-8 targets
        (job.data / name).unlink()
    (job.data / "large").write_bytes(os.urandom(MIB) * 12)
    (job.data / "mapped").write_bytes(bytes(4096))
    with (
        mounted(tmp_path, "ext4", 8 * MIB) as small,
        (job.data / "mapped").open("r+b") as file,
        mmap.mmap(file.fileno(), 0) as page,
    ):

        async def write_before_draft(*arguments):
            page[0] = 1
            return await update(*arguments)

        @asynccontextmanager
        async def freeze() -> AsyncGenerator[None]:
            (job.data / "last").write_text("before the freeze")
            page[1] = 2  # the page is dirty, so the file's times stay as they are in the draft
            seen.append(describe_tree(job.data))
            yield
            (job.data / "last").write_text("after it")

        backups, update = VolumeBackups(small / "volumes"), checksums.FileHashes.update
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(checksums.FileHashes, "update", lambda *given, **_: write_before_draft(*given))
            (snapshot,) = await backups.save([job], freeze)
        assert [backup["id"][:8] for backup in await backups.list(job.repository)] == [snapshot[:8]]
        assert (await backups.verify(job.repository, snapshot))["size"] > 12 * MIB
    roomy = VolumeBackups(tmp_path / "volumes")
    await roomy.load(job.repository, snapshot, tmp_path / "back")
    assert describe_tree(tmp_path / "back") == seen[0]
    assert (tmp_path / "back/mapped").read_bytes()[:2] == b"\1\2"
    await roomy.verify(job.repository, snapshot)


@pytest.mark.extended
async def test_without_room_a_failed_freeze_and_drafts_leave_no_snapshot_and_damage_is_found(
    tmp_path,
) -> None:
    job = make_job(tmp_path)
    (job.data / "large").write_bytes(os.urandom(12 * MIB))

    @asynccontextmanager
    async def disturbed() -> AsyncGenerator[None]:
        yield
        raise Conflict("a container started")

    with mounted(tmp_path, "ext4", 8 * MIB) as small:
        backups = VolumeBackups(small / "volumes")
        with pytest.raises(Conflict):
            await backups.save([job], disturbed)
        assert not await backups.list(job.repository)
        for _ in range(2):
            await backups.save([replace(job, expects_repository=True)], nullcontext)
        assert not (await backups.prune([job]))["errors"]
        assert "draft" not in await run_restic(job.repository, tmp_path, tmp_path, "snapshots", "--json")
        pack = max((tmp_path / "share").glob("data/*/*"), key=os.path.getsize)
        pack.write_bytes(bytes(pack.stat().st_size))
        with pytest.raises(Invalid, match="restic"):
            await backups.verify(job.repository, "latest")
