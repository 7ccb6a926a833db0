"""Files that are in use are told from others, and their copy is from one moment."""

import asyncio
import fcntl
import io
import mmap
import os
import sqlite3
import tarfile
from contextlib import asynccontextmanager, closing, nullcontext
from types import SimpleNamespace

import pytest

from node_agent.archive.container_rootfs import Target
from node_agent.archive.files import Files
from node_agent.archive.live_files import LiveFiles
from node_agent.archive.sqlite_dumps import SqliteDumps
from node_agent.runtime.open_files import list_held_files
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import Mount
from tests.unit.node_agent.task.worker_bench import task

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="the helper changes its root directory")
APP = task(mounts=(Mount(source="data", target="/data"),))


class Container:
    """A root directory whose writer is the test, which gets its last turn in `before_freeze`."""

    def __init__(self, directory) -> None:
        self.data, self.volumes = directory / "root/data", directory / "volumes"
        self.data.mkdir(parents=True)
        self.before_freeze = self.after_freeze = lambda: None
        self.freezes = 0
        paths = SimpleNamespace(root=self.data.parent, mounts=(), task=APP.id)
        roots = SimpleNamespace(files=lambda target: nullcontext(paths))
        controls = SimpleNamespace(started=lambda id: SimpleNamespace(task=APP), assigned_tasks=lambda: [APP])
        runtime = SimpleNamespace(processes=lambda id: [os.getpid()])
        self.files = Files(roots, LiveFiles(controls, runtime, self, self.volumes, SystemClock()))
        self.dumps = SqliteDumps(roots, self.files)

    @asynccontextmanager
    async def hold_tasks(self, tasks):
        self.before_freeze()
        self.freezes += 1
        yield
        self.after_freeze()

    async def copy(self, path: str) -> dict[str, bytes]:
        archive = b"".join([chunk async for chunk in self.files.read(Target(), path)])
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            return {member.name: tar.extractfile(member).read() for member in tar if not member.isdir()}

    async def dump(self) -> bytes:
        chunks = []
        size = await self.dumps.dump(APP, lambda chunk: asyncio.sleep(0, chunks.append(chunk)))
        assert size == sum(map(len, chunks))
        return b"".join(chunks)


@pytest.fixture
def container(tmp_path):
    return Container(tmp_path)


@pytest.mark.parametrize("journal", ["wal", "delete"])
async def test_a_dump_has_each_commit_and_no_open_transaction(container, tmp_path, journal):
    with closing(sqlite3.connect(container.data / "store", autocommit=True)) as database:
        database.executescript(f"pragma journal_mode={journal}; pragma cache_size=1; create table t (n)")
        container.before_freeze = lambda: database.executescript(
            "insert into t values (1); begin; update t set n = 2; insert into t values (zeroblob(2000000))"
        )
        (tmp_path / "dump").write_bytes(await container.dump())
    with closing(sqlite3.connect(tmp_path / "dump")) as copy:
        assert copy.execute("pragma integrity_check").fetchall() == [("ok",)]
        assert copy.execute("select n from t").fetchall() == [(1,)]
    assert not list(container.volumes.iterdir())


async def test_a_dump_names_several_files(container):
    for name in ("one", "two"):
        (container.data / name).write_bytes(b"SQLite format 3\0")
    with pytest.raises(Invalid, match="'/data/one', '/data/two'"):
        await container.dump()


async def test_a_directory_is_as_it_was_during_the_freeze(container):
    (container.data / "1.ldb").write_bytes(b"old")
    (container.data / "upload").write_bytes(b"picture")
    (container.data / "link").hardlink_to(container.data / "upload")
    container.before_freeze = lambda: (container.data / "1.ldb").rename(container.data / "2.ldb")
    container.after_freeze = lambda: (container.data / "2.ldb").write_bytes(b"later")
    expected = {"data/2.ldb": b"old", "data/link": b"picture", "data/upload": b"picture"}
    assert await container.copy("/data") == expected


async def test_plain_files_freeze_nothing(container):
    (container.data / "upload").write_bytes(b"picture")
    assert await container.copy("/data") == {"data/upload": b"picture"}
    assert container.freezes == 0


def test_logs_and_uploads_are_not_held(tmp_path):
    for name in ("changed", "mapped", "locked"):
        (tmp_path / name).write_bytes(b"rows")
    with (tmp_path / "mapped").open("r+b") as file:
        mapping = mmap.mmap(file.fileno(), 0, trackfd=False)
    with (
        mapping,
        (tmp_path / "changed").open("r+b"),
        (tmp_path / "locked").open("rb") as locked,
        (tmp_path / "log").open("a+b"),
        (tmp_path / "upload").open("wb"),
        (tmp_path / "temporary").open("w+b"),
    ):
        fcntl.flock(locked, fcntl.LOCK_SH)
        (tmp_path / "temporary").unlink()
        held = {path for path in list_held_files([os.getpid()]) if path.startswith(str(tmp_path))}
    assert held == {str(tmp_path / name) for name in ("changed", "mapped", "locked")}
