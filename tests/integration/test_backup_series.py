"""With real restic, a copy leaves the original's backups alone, and a vanished repository is not created again."""

import io
import json
import tarfile
import time
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from manager.data.state_backups import destination
from node_agent.volumes.backup import BackupJob, VolumeBackups
from node_agent.volumes.point_files.backup_files import BackupFiles
from pyswarm.errors import Invalid, NotFound
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.restic.repository import Repository, run_restic

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


@pytest.mark.extended
async def test_a_volume_has_its_own_series_in_a_repository_that_must_stay(tmp_path: Path) -> None:
    backups, data = VolumeBackups(tmp_path / "volumes"), tmp_path / "data"
    data.mkdir()
    original = Repository(to=f"{tmp_path}/share", secret="RESTIC_PASSWORD=1", volume="data", series="A")

    async def save(series: str, *, expects_repository: bool = False, **options) -> BackupJob:
        (data / "f").write_text(series)
        job = BackupJob(
            repository=replace(original, series=series),
            data=data,
            keep={"last": "1"},
            expects_repository=expects_repository,
            **options,
        )
        await backups.save([job], nullcontext)
        return job

    with pytest.raises(Invalid, match=r"earlier backups is missing.*volume backup --new-repository data"):
        await save("A", expects_repository=True)
    assert not (tmp_path / "share").exists()
    await save("A")
    await save("A/x", expects_repository=True)
    assert await backups.load(original, "latest", tmp_path / "back") == "A"
    await backups.prune([await save("A+x")])
    await save("A", provisional=True)
    listed = await backups.list(original)
    assert [(each["series"], each["provisional"]) for each in listed] == [
        ("A", False),
        ("A+x", False),
        ("A", False),
    ]


async def test_the_state_has_its_own_series_in_a_repository_that_must_stay(tmp_path: Path) -> None:
    staging, key, target = tmp_path / "staging", tmp_path / SEAL_KEY.name, tmp_path / "target"
    for directory in (staging, target):
        directory.mkdir()
    key.touch()
    original = Repository(to=f"{tmp_path}/share", secret="RESTIC_PASSWORD=1", series="A")

    async def send(series: str, create: bool = False) -> None:
        (staging / "state-000001-20260101T000000Z.backup").write_text(series)
        await destination.send(replace(original, series=series), staging, key, create=create)

    with pytest.raises(Invalid, match=r"earlier backups is missing.*pyswarm backup --new-repository"):
        await send("A")
    assert not (tmp_path / "share").exists()
    await send("A", create=True)
    await send("A/x")
    with pytest.raises(Invalid, match=r"choose one with --snapshot: .*restored copy"):
        await destination.fetch(original, "", target)
    await send("A+x")
    await destination.prune(replace(original, series="A+x"), {"last": "1"}, time.time())
    snapshots = json.loads(await run_restic(original, tmp_path, tmp_path, "snapshots", "--json"))
    assert [each["tags"] for each in snapshots] == [["A"], ["A+x"]]
    assert (await destination.fetch(original, "", target)).read_text() == "A+x"


async def test_files_and_directories_are_read_from_a_backup(tmp_path: Path) -> None:
    backups, data = VolumeBackups(tmp_path / "volumes"), tmp_path / "data"
    (data / "a/[b]/c").mkdir(parents=True)
    (data / "a/[b]/c/é *").write_bytes(content := bytes(range(256)) * 4096)
    (data / "a/[b]/c/é *").chmod(0o4640)
    (data / "link").symlink_to("a")
    repository = Repository(to=f"{tmp_path}/share", secret="RESTIC_PASSWORD=1", volume="data", series="A")
    await backups.save([BackupJob(repository=repository, data=data, expects_repository=False)], nullcontext)

    async def extract(path: str):
        output = io.BytesIO()

        async def send(chunk: bytes) -> None:
            output.write(chunk)

        done = await BackupFiles(backups, tmp_path / "restic").extract(repository, "latest", path, send)
        output.seek(0)
        return done, output

    done, output = await extract("/a/[b]/c/é *")
    assert (done["directory"], done["mode"], output.read()) == (False, 0o640, content)
    done, output = await extract("a/[b]/")
    with tarfile.open(fileobj=output) as tar:
        assert done["directory"] and tar.extractfile("volume/a/[b]/c/é *").read() == content
    for path, problem in (
        ("a/b", "does not contain a/b"),
        ("link", "is a symlink"),
        ("../x", "invalid path"),
    ):
        with pytest.raises((Invalid, NotFound), match=problem):
            await extract(path)
