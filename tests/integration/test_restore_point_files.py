"""An agent lists the files of backups and of kept data, and puts them back into a volume."""

import asyncio
import json
import os
import sqlite3
import stat
from contextlib import closing, nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_agent.commands.point_files import PointFileCommands
from node_agent.storage.tree_copy import copy_tree
from node_agent.volumes.backup import BackupJob, VolumeBackups, backups_of
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.point_files.backup_files import BackupFiles
from node_agent.volumes.store import LocalVolume, VolumeStore, remove_tree
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid, NoSuchFile
from pyswarm.objects import Task
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ContainerSpec, Mount, TaskSpec

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]
ODD = "up/[a]/-é *\\n\n"


class Node:
    """Has the volume `data`. `save` makes a backup, or else kept data."""

    def __init__(self, directory: Path, has_backups: bool) -> None:
        root, self.has_backups, self.writers = directory / "volumes", has_backups, ["task"]
        self.store, self.backups = VolumeStore(root), VolumeBackups(root)
        self.data, self.tasks = self.create("data"), {}
        self.repository = {"name": "data", "to": f"{directory}/share", "secret": "RESTIC_PASSWORD=1"}
        moves = SimpleNamespace(
            root=root,
            backups=self.backups,
            data=self.store.data,
            receive_lock=lambda name: asyncio.Lock(),
            readers=SimpleNamespace(writers_of=lambda name: self.writers),
        )
        self.handlers = PointFileCommands(
            moves, KeptVolumes(root, SystemClock(), tuple), self.tasks.copy
        ).handlers()

    def create(self, name: str) -> Path:
        self.store.create(LocalVolume(name=name, created=1.0))
        return self.store.data(name)

    def write(self, name: str, text: str) -> Path:
        (self.data / name).parent.mkdir(parents=True, exist_ok=True)
        (self.data / name).write_text(text)
        return self.data / name

    async def ask(self, request, chunks=()):
        sent = []

        async def send(chunk):
            sent.append(chunk)

        async def parts():
            for chunk in chunks:
                yield "", chunk

        return await self.handlers[type(request)](request, SimpleNamespace(send=send, parts=parts)), sent

    async def save(self) -> str:
        if not self.has_backups:
            copy_tree(self.data, self.create("saved"))
            return "saved"
        repository = backups_of(ask.ListBackups(**self.repository))
        job = BackupJob(repository=repository, data=self.data, expects_repository=False)
        await self.backups.save([job], nullcontext)
        return (await self.backups.list(repository))[-1]["id"]

    async def list(self, point: str, path: str):
        request = ask.ListKeptFiles(name=point, path=path)
        if self.has_backups:
            request = ask.ListBackupFiles(**self.repository, snapshot=point, path=path)
        return {file["path"]: file for chunk in (await self.ask(request))[1] for file in json.loads(chunk)}

    async def put_back(self, point: str, path: str) -> ask.PutBack:
        if self.has_backups:
            return (await self.ask(ask.PutBackFiles(**self.repository, snapshot=point, path=path)))[0]
        _, archive = await self.ask(ask.ExtractKept(name=point, path=path, to_put_back=True))
        return (await self.ask(ask.PutBackFiles(name="data", path=path), archive))[0]


@pytest.fixture
def node(request, tmp_path):
    return Node(tmp_path, getattr(request, "param", False))


def attributes(path: Path):
    status = path.lstat()
    return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns


@pytest.mark.parametrize("node", [False, True], ids=["kept", "backup"], indirect=True)
async def test_a_file_comes_back_with_its_owner_and_its_parents(node):
    file = node.write(ODD, "old")
    node.write("up/a/other", "other")
    node.write(f"{ODD}-journal", "not SQLite's")
    for path, owner, mode in (file, 33, 0o640), (file.parent, 34, 0o2750), (file.parent.parent, 35, 0o711):
        os.chown(path, owner, owner + 10)
        path.chmod(mode)
    before = [attributes(path) for path in (file, *file.parents[:2])]
    point = await node.save()
    remove_tree(node.data / "up")

    listed = await node.list(point, "/up/[a]/")
    assert listed.keys() == {"up/[a]", ODD, f"{ODD}-journal"}
    assert [listed[ODD][key] for key in ("mode", "uid", "gid", "size")] == [stat.S_IFREG | 0o640, 33, 43, 3]
    assert await node.put_back(point, ODD) == {"changed": 1, "kept": None}
    assert [attributes(path) for path in (file, *file.parents[:2])] == before
    assert sorted(node.data.rglob("*")) == [*reversed(file.parents[:2]), file] and file.read_text() == "old"


@pytest.mark.extended
@pytest.mark.parametrize("node", [True], indirect=True)
async def test_the_backups_with_a_file_are_found(node):
    file = node.write(ODD, "old")
    first = await node.save()
    file.rename(node.data / "up/[a]/-é x\\n\n")
    second = await node.save()
    for path, backups in (ODD, [first]), ("up", [first, second]), ("up/a", []), ("*", []):
        assert (await node.ask(ask.FindInBackups(**node.repository, path=path)))[0] == backups
    with pytest.raises(NoSuchFile):
        await node.list(second, ODD)


@pytest.mark.extended
async def test_a_missing_dump_is_found_in_an_earlier_backup(node, tmp_path):
    async def write_dump(directory, meter):
        (directory / "db").write_text("rows")

    repository = backups_of(ask.ListBackups(**node.repository))
    job = BackupJob(repository=repository, data=node.data, expects_repository=False)
    (first,) = await node.backups.save([replace(job, write_dumps=write_dump)], nullcontext)
    await node.backups.save([job], nullcontext)
    with pytest.raises(NoSuchFile, match=f"--snapshot {first[:8]}"):
        await BackupFiles(node.backups, tmp_path / "restic").extract(
            repository, "latest", "db", None, dump=True
        )


async def test_only_what_differs_is_overwritten_and_that_can_be_undone(node):
    changed, same = node.write("up/changed", "old"), node.write("up/same", "same")
    point, inode = await node.save(), same.stat().st_ino
    changed.write_text("new")
    newer = node.write("up/newer", "stays")

    done = await node.put_back(point, "/")
    assert (done["changed"], changed.read_text(), same.stat().st_ino) == (1, "old", inode) and newer.exists()
    assert (await node.list(done["kept"]["name"], "/")).keys() == {"", "up", "up/changed"}
    await node.put_back(done["kept"]["name"], "/")
    assert changed.read_text() == "new"


async def test_a_file_that_is_mounted_by_itself_keeps_its_inode(node):
    mount = Mount(type="volume", source="data", target="/app.conf", volume_subpath="content")
    node.tasks["t"] = Task(id="t", spec=TaskSpec(container=ContainerSpec(mounts=(mount,))))
    file = node.write("content", "old")
    point = await node.save()
    file.write_text("mistake")
    with file.open() as mounted:
        await node.put_back(point, "content/.")
        assert mounted.read() == "old" and list(node.data.iterdir()) == [file]


async def test_no_symlink_is_followed(node, tmp_path):
    file, outside = node.write("up/file", "old"), tmp_path / "outside"
    outside.mkdir()
    (node.data / "link").symlink_to(tmp_path)
    point = await node.save()
    with pytest.raises(NoSuchFile):
        await node.list(point, "link/outside")
    with pytest.raises(Invalid, match="invalid path"):
        await node.list(point, "../_data")

    file.unlink()
    file.symlink_to(outside / "file")
    await node.put_back(point, "up/file")
    assert not file.is_symlink()
    remove_tree(file.parent)
    file.parent.symlink_to(outside)
    with pytest.raises(Invalid, match="'up' is a directory in only one"):
        await node.put_back(point, "up/file")
    assert not list(outside.iterdir())


async def test_a_database_is_changed_only_as_a_whole_and_while_unused(node):
    node.write("pg/PG_VERSION", "18")
    table, upload = node.write("pg/base/1", "rows"), node.write("photo", "x")
    with closing(sqlite3.connect(node.data / "app", autocommit=True)) as database:
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (n); INSERT INTO t VALUES (1)")
        point = await node.save()
        database.execute("INSERT INTO t VALUES (2)")
        table.unlink()
        upload.unlink()
        for path, problem in ("pg/base/1", "among a database's files"), ("app", "in use"), ("/", "database"):
            with pytest.raises(Invalid, match=problem):
                await node.put_back(point, path)
        assert not upload.exists()
        await node.put_back(point, "photo")
    node.writers = []
    with pytest.raises(Invalid, match="would not match"):
        await node.put_back(point, "app-wal")
    await node.put_back(point, "app")
    with closing(sqlite3.connect(node.data / "app")) as database:
        assert database.execute("SELECT n FROM t").fetchall() == [(1,)]
