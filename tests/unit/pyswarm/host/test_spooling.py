"""Large temporary files stay out of /tmp, which is memory on Debian 13."""

import os
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import pytest

from cli.containers.copy import Copier, pack
from deployer.builds import context_archive
from pyswarm.host import spooling
from pyswarm.restic.repository import Repository


@pytest.fixture(autouse=True)
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the directory that stands for /var/tmp."""
    (tmp_path / "disk").mkdir()
    monkeypatch.delenv("TMPDIR", raising=False)
    monkeypatch.setattr(spooling, "ON_DISK", tmp_path / "disk")
    return tmp_path / "disk"


def directory_of(file: IO[bytes]) -> Path:
    return Path(f"/proc/self/fd/{file.fileno()}").readlink().parent


def test_a_build_context_is_packed_on_disk(tmp_path, disk):
    (tmp_path / "Dockerfile").touch()
    with context_archive.pack(tmp_path, "") as archive:
        assert directory_of(archive) == disk


def test_restic_writes_its_packs_on_disk(disk):
    environment = Repository(to="/backups", secret="RESTIC_PASSWORD=1").environment(Path())
    assert environment.get("TMPDIR") == str(disk)


async def test_cp_spools_on_disk_in_both_directions(tmp_path, disk):
    dump, used = tmp_path / "dump", []
    dump.write_text("rows")

    class LocalCopier(Copier):
        async def _resolve(self, path):
            return path, None

        async def _write(self, archive, directory):
            used.append(directory_of(archive))

        async def _read(self, request, archive):
            used.append(directory_of(archive))
            pack(str(dump), "dump", archive)

    copier = LocalCopier(None, SimpleNamespace(reference=dict), keep_owners=False, follow_link=False)
    await copier.upload(str(dump), "/dump")
    await copier.download("/dump", str(tmp_path / "copy"))
    assert used == [disk, disk]


def test_the_default_directory_is_used_if_the_user_chose_it(monkeypatch):
    monkeypatch.setitem(os.environ, "TMPDIR", tempfile.gettempdir())
    assert spooling.spool_directory() == tempfile.gettempdir()


def test_the_default_directory_is_used_if_there_is_no_other(disk):
    disk.rmdir()
    assert spooling.spool_directory() == tempfile.gettempdir()
