"""A restore stays in its directory, and a stack reaches only its own backups."""

from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.volumes.backup import BackupJob, VolumeBackups
from node_agent.volumes.point_files.backup_files import BackupFiles
from pyswarm.errors import Invalid, NotFound
from pyswarm.restic.repository import Repository, run_restic

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


async def test_a_backup_reaches_neither_the_node_nor_another_stack(tmp_path: Path) -> None:
    data, target, outside = tmp_path / "data", tmp_path / "target", tmp_path / "outside"
    for directory in (data / "etc", target / "volume", outside):
        directory.mkdir(parents=True)
    (data / "etc/rows").write_text("ten")
    backups = VolumeBackups(tmp_path / "volumes")
    original = Repository(to=f"{tmp_path}/share", secret="RESTIC_PASSWORD=1", volume="shop_old", series="a")
    job = BackupJob(repository=original, data=data, expects_repository=False)
    (snapshot,) = await backups.save([job], nullcontext)

    # A forged snapshot can have a link and a directory of the same name.
    (target / "volume/etc").symlink_to(outside)
    with suppress(Invalid):  # newer versions of restic replace the link
        await run_restic(original, tmp_path / "restic", target, "restore", snapshot, "--target=.")
    assert not list(outside.iterdir())

    namesake = replace(original, stack="shop", series="b")
    assert not await backups.list(namesake)
    with pytest.raises(NotFound):
        await BackupFiles(backups, tmp_path / "restic").extract(namesake, snapshot, "etc/rows", None)
    with pytest.raises(NotFound):
        await backups.load(namesake, snapshot, tmp_path / "back")

    adopted_and_recovered = replace(original, stack="shop", series="a+x")
    await backups.load(adopted_and_recovered, snapshot, tmp_path / "back")
    assert (tmp_path / "back/etc/rows").read_text() == "ten"
