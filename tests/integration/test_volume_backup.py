"""restic backups restore the saved data, are point-in-time snapshots, and cannot be read without the password."""

import os
import shutil
import socket
import subprocess
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm.errors import Invalid, NotFound
from pyswarm.restic.repository import Repository, prepare_repository, run_restic
from pyswarm.rules.volumes.backup_rules import choose_group
from tests.integration.volume_trees import describe_tree, fill_tree

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(shutil.which("restic") is None, reason="the package restic is needed"),
]


async def _save(backups, repository, data, still, keep, provisional=False) -> str:
    job = BackupJob(
        repository=repository, data=data, keep=keep, provisional=provisional, expects_repository=False
    )
    (snapshot,) = await backups.save([job], still)
    assert not (await backups.prune([job]))["errors"]
    return snapshot


async def test_a_password_with_a_comment_opens_its_repository_but_creates_none(tmp_path: Path) -> None:
    repository = Repository(to=str(tmp_path / "backups"), secret="RESTIC_PASSWORD=word # ours", volume="data")
    with pytest.raises(Invalid, match="without quotes or a comment"):
        await prepare_repository(repository, expected=False, command="")
    assert not (tmp_path / "backups").exists()
    await run_restic(repository, tmp_path, tmp_path, "init")  # as an earlier release did
    await prepare_repository(repository, expected=True, command="")


async def test_a_backup_restores_the_saved_data(tmp_path: Path) -> None:
    backups, data = VolumeBackups(tmp_path / "volumes"), tmp_path / "volumes" / "data" / "_data"
    data.mkdir(parents=True)
    fill_tree(os.fsencode(data))
    for name in ("hole", "sym"):  # restic fills holes, and supports only symlinks with UTF-8 targets
        (data / name).unlink()
    repository = Repository(
        to=str(tmp_path / "backups"), secret="\ufeff# ours\r\n\r\nRESTIC_PASSWORD=secret\r\n", volume="data"
    )
    seen: list[object] = []

    @asynccontextmanager
    async def still() -> AsyncGenerator[None]:
        (data / "last").write_text(f"before {len(seen)}")
        seen.append(describe_tree(data))
        yield
        (data / "last").write_text("written after it")

    first = await _save(backups, repository, data, still, {})
    assert await _save(backups, repository, data, still, {"last": "2"}) != first
    for snapshot, then in ((first, seen[0]), ("latest", seen[1])):
        await backups.load(repository, snapshot, tmp_path / "back")
        assert describe_tree(tmp_path / "back") == then
    for volume, snapshot in (("another", first), ("data", "--help")):
        with pytest.raises(NotFound, match="no backups match the id"):
            await backups.load(replace(repository, volume=volume), snapshot, tmp_path / "back")
    _die_at_work(repository, tmp_path, "backup", "--stdin")
    await _save(backups, repository, data, still, {"last": "2"})
    assert first[:8] not in {each["id"][:8] for each in await backups.list(repository)}
    assert len(await backups.list(repository)) == 2

    other = Repository(to=repository.to, secret="RESTIC_PASSWORD=guessed", volume="data")
    with pytest.raises(Invalid, match="wrong password"):
        await backups.load(other, "latest", tmp_path / "back")
    with pytest.raises(Invalid, match="wrong password"):
        await _save(backups, other, data, still, {})
    with pytest.raises(Invalid, match="has no RESTIC_PASSWORD"):
        await backups.list(Repository(to=repository.to, secret="", volume="data"))
    await backups.deletions.wait()
    assert sorted(each.name for each in (tmp_path / "volumes").iterdir()) == ["data"]


def _die_at_work(repository: Repository, cache: Path, *command: str) -> None:
    """Kill a restic command while it holds its lock on the repository."""
    with subprocess.Popen(
        ["restic", *command], env=repository.environment(cache), stdin=subprocess.PIPE
    ) as process:
        while all("tmp" in lock.name for lock in (Path(repository.to) / "locks").iterdir()):
            assert process.poll() is None
            time.sleep(0.01)
        process.kill()
    assert list((Path(repository.to) / "locks").iterdir())


async def test_a_first_backup_with_a_newer_restic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """From 0.17 on, restic has a separate exit code for a missing repository."""
    program = tmp_path / "bin" / "restic"
    program.parent.mkdir()
    own = shutil.which("restic")
    program.write_text(f'#!/bin/sh\n{own} "$@" && exit\ncase "$*" in *unlock*) exit 10;; esac\nexit 1\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")
    data = tmp_path / "data"
    data.mkdir()

    @asynccontextmanager
    async def nobody() -> AsyncGenerator[None]:
        yield

    repository = Repository(to=str(tmp_path / "backups"), secret="RESTIC_PASSWORD=secret", volume="data")
    assert await _save(VolumeBackups(tmp_path / "volumes"), repository, data, nobody, {})


def _volume(tmp_path: Path) -> tuple[VolumeBackups, Repository, Path]:
    data = tmp_path / "data"
    data.mkdir()
    repository = Repository(to=str(tmp_path / "backups"), secret="RESTIC_PASSWORD=secret", volume="data")
    return VolumeBackups(tmp_path / "volumes"), repository, data


async def test_a_file_that_changed_with_the_same_size_and_mtime_is_backed_up(tmp_path: Path) -> None:
    backups, repository, data = _volume(tmp_path)
    for content in ("old", "new"):
        (data / "f").write_text(content)
        os.utime(data / "f", (1000, 1000))
        await _save(backups, repository, data, nullcontext, {})
    await backups.load(repository, "latest", tmp_path / "back")
    assert (tmp_path / "back" / "f").read_text() == "new"


async def test_an_exclusive_lock_left_by_a_power_cut_blocks_nothing(tmp_path: Path) -> None:
    backups, repository, data = _volume(tmp_path)
    await _save(backups, repository, data, nullcontext, {})
    locks = Path(repository.to) / "locks"
    _die_at_work(repository, tmp_path, "key", "passwd")  # it locks, then waits for the new password
    await backups.load(repository, "latest", tmp_path / "back")
    await _save(backups, repository, data, nullcontext, {"last": "1"})
    assert not list(locks.iterdir())


@pytest.mark.extended
async def test_a_new_volume_leaves_the_backups_of_its_predecessor_alone(tmp_path: Path) -> None:
    backups, repository, data = _volume(tmp_path)
    lost, new = replace(repository, series="lost"), replace(repository, series="new")
    (data / "f").write_text("precious")
    good = await _save(backups, lost, data, nullcontext, {"last": "1"}, provisional=True)
    (data / "f").write_text("freshly initialised")
    await _save(backups, new, data, nullcontext, {"last": "1"}, provisional=True)
    with pytest.raises(NotFound, match="several volumes"):
        await backups.load(new, "latest", tmp_path / "back")
    assert await backups.load(new, good, tmp_path / "back") == "lost"
    assert (tmp_path / "back" / "f").read_text() == "precious"

    confirmed = await _save(backups, new, data, nullcontext, {"last": "1"})
    assert {each["id"][:8] for each in await backups.list(new)} == {good[:8], confirmed[:8]}
    assert await backups.load(new, "latest", tmp_path / "back") == "new"


async def test_a_group_is_backed_up_at_one_moment_and_verified(tmp_path: Path) -> None:
    backups, repository, data = _volume(tmp_path)
    wal = tmp_path / "wal"
    wal.mkdir()
    (data / "f").write_text("content")
    jobs = [
        BackupJob(
            repository=replace(repository, volume=path.name),
            data=path,
            expects_repository=False,
            group=("data", "wal"),
        )
        for path in (data, wal)
    ]
    ids = await backups.save(jobs, nullcontext)
    listed = {job.repository.volume: await backups.list(job.repository) for job in jobs}
    assert [each["id"][:8] for each in choose_group(listed, "wal", "latest").values()] == [
        id[:8] for id in ids
    ]
    assert [sorted(backup["group"]) for backup in listed["wal"]] == [["data", "wal"]]
    assert (await backups.verify(repository, "latest"))["size"] == len("content")

    other = f"pyswarm:checksum={listed['wal'][0]['checksum']}"
    await run_restic(repository, tmp_path, tmp_path, "tag", "--set", f"data,{other}", ids[0])
    with pytest.raises(Invalid, match="restores different content"):
        await backups.verify(repository, "latest")
    await backups.deletions.wait()
    assert not list((tmp_path / "volumes").iterdir())


async def test_a_server_that_never_answers_ends_the_backup_before_any_freeze(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyswarm.restic.repository.STALL_TIMEOUT", 0.5)
    backups, repository, data = _volume(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        silent = replace(repository, to=f"rest:http://127.0.0.1:{server.getsockname()[1]}/")
        with pytest.raises(Invalid, match="no progress"):
            await backups.save(
                [BackupJob(repository=silent, data=data, expects_repository=False)], pytest.fail
            )
    await backups.deletions.wait()
    assert not list((tmp_path / "volumes").iterdir())


@pytest.mark.extended
async def test_a_group_keeps_the_same_moments_and_a_requested_backup_displaces_none(tmp_path: Path) -> None:
    backups, repository, data = _volume(tmp_path)
    rows = BackupJob(repository=repository, data=data, keep={"last": "1"}, expects_repository=False)
    wal = replace(rows, repository=replace(repository, volume="wal"))
    await backups.save([rows], nullcontext)
    with_wal, _ = await backups.save([rows, wal], nullcontext)
    (scheduled,) = await backups.save([rows], nullcontext)
    (requested,) = await backups.save([replace(rows, requested=True)], nullcontext)
    await backups.prune([rows, wal])
    kept = [backup["id"][:8] for backup in await backups.list(repository)]
    assert kept == [with_wal[:8], scheduled[:8], requested[:8]]
