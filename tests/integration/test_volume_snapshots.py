"""Snapshots of consistency groups, block transfers and full disks, on real ext4, XFS and btrfs."""

import asyncio
import os
import random
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import aclosing, asynccontextmanager, nullcontext
from pathlib import Path

import pytest

from node_agent.volumes import disk
from node_agent.volumes.copy import VolumeReceiver, VolumeSender
from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.volumes.mirror import MIRROR, mirror
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Generation
from tests.integration.loop_disks import MIB, mounted
from tests.integration.transfer_pair import send_snapshot
from tests.integration.volume_trees import CAPABILITY, change_tree, describe_tree, fill_tree
from tests.integration.volume_worker import Worker
from tests.volume_moves import volume_moves

pytestmark = pytest.mark.root


@pytest.fixture(params=["ext4", "xfs", "btrfs"])
def filesystem(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    with mounted(tmp_path, request.param, 320 * MIB) as point:
        assert (disk.filesystem_type(point), disk.has_reflinks(point)) == (
            request.param,
            request.param != "ext4",
        )
        yield point


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    with mounted(tmp_path, "ext4", 32 * MIB) as point:
        yield point


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def content(root: Path) -> object:
    """Return a tree's content and metadata, except block counts and directories' link counts, which differ between file
    systems."""
    seen = {
        name: (status[:3], times, *rest)
        if stat.S_ISDIR(status[0])
        else (status, times if isinstance(times, int) else times[:2], *rest)
        for name, (status, times, *rest) in describe_tree(root).items()
    }
    return seen, {path.name: path.read_bytes() for path in root.rglob("*.db") if path.is_file()}


class Pair:
    def __init__(self, source: Path, target: Path) -> None:
        self.here, self.there = source / "here", target / "there"
        self.here.mkdir()
        self.sender = VolumeSender(self.here, source / "sent", blocks=True)
        self.receiver = VolumeReceiver(self.there, target / "receiving", blocks=True)
        self.passes = 0

    async def transfer(self, still=None) -> int:
        """Make the next pass, and return the bytes sent."""
        sent, since = 0, str(self.passes or "")
        self.passes += 1

        async def counted(pieces):
            nonlocal sent
            async for piece in pieces:
                sent += len(piece[1])
                yield piece

        number = str(self.passes)
        sending = (
            send_snapshot(self.sender, number, since, still) if still else self.sender.send(number, since)
        )
        async with aclosing(sending) as pieces:
            await self.receiver.receive(counted(pieces), whole=not since)
        return sent


async def test_a_snapshot_sends_only_changed_blocks_as_of_the_freeze(
    filesystem: Path, tmp_path: Path
) -> None:
    pair, rng = Pair(filesystem, tmp_path), random.Random(1)
    fill_tree(os.fsencode(pair.here))
    big = pair.here / "empty" / "big.db"
    big.write_bytes(rng.randbytes(16 * MIB + 5))
    os.chown(big, 12, 34)
    os.setxattr(big, "security.capability", CAPABILITY)
    await pair.transfer()
    assert content(pair.there) == content(pair.here)
    assert (pair.there / "hole").stat().st_blocks == 0
    for block in rng.sample(range(4096), 256):
        overwrite(big, block * 4096, rng.randbytes(4096))
    frozen = []

    @asynccontextmanager
    async def still():
        yield
        frozen.append(content(pair.here))
        overwrite(big, 0, b"written after the freeze")

    assert await pair.transfer(still) < 2 * 256 * 4096
    assert content(pair.there) == frozen[0]
    assert not list(filesystem.glob("sent/*.work"))
    change_tree(os.fsencode(pair.here))
    await pair.transfer()
    assert content(pair.there) == content(pair.here)


async def test_a_mirror_is_the_volume_as_of_the_freeze(filesystem: Path) -> None:
    data, scratch = filesystem / "data", filesystem / "scratch"
    for each in (data, scratch):
        each.mkdir()
    fill_tree(os.fsencode(data))
    for name in ("empty/renamed.db", "patched.db", "removed.db"):
        (data / name).write_bytes(os.urandom(MIB))
    frozen = []

    @asynccontextmanager
    async def still():
        change_tree(os.fsencode(data))
        (data / "removed.db").unlink()
        overwrite(data / "patched.db", 5000, b"before the freeze")
        frozen.append(content(data))
        yield
        overwrite(data / "patched.db", 5000, b"after it")

    await mirror([(data, scratch)], still)
    assert content(scratch / MIRROR) == frozen[0]


async def test_random_changes_of_large_files_arrive(tmp_path: Path) -> None:
    pair, rng = Pair(tmp_path, tmp_path), random.Random(2)
    files = [pair.here / f"{number}.db" for number in range(6)]

    def punch(path: Path) -> None:
        subprocess.run(
            ["fallocate", "--punch-hole", "-o", str(rng.randrange(MIB)), "-l", "300000", path], check=True
        )

    def link(path: Path) -> None:
        if not (other := rng.choice(files)).exists():
            other.hardlink_to(path)

    changes = [
        lambda path: overwrite(path, rng.randrange(2 * MIB), rng.randbytes(rng.randrange(20_000))),
        lambda path: overwrite(path, rng.randrange(MIB), bytes(10_000)),
        lambda path: os.truncate(path, rng.randrange(rng.choice((1000, 2 * MIB)))),
        lambda path: path.replace(rng.choice(files)),
        Path.unlink,
        punch,
        link,
    ]
    for turn in range(8):
        for path in rng.choices(files, k=8):
            if path.exists():
                rng.choice(changes)(path)
            else:
                path.write_bytes(rng.randbytes(rng.randrange(MIB)))
        await pair.transfer(nullcontext if turn % 2 else None)
        assert content(pair.there) == content(pair.here), turn


async def test_hard_links_and_removed_attributes_do_not_drift(tmp_path: Path) -> None:
    pair = Pair(tmp_path, tmp_path)
    for name in "ab":
        (pair.here / name).mkdir()
    (pair.here / "a/f").write_text("x")
    (pair.here / "b/f").hardlink_to(pair.here / "a/f")
    os.setxattr(pair.here / "a", "user.old", b"1")
    await asyncio.sleep(
        0.02
    )  # past the tick of the kernel's clock, or the next pass would send everything anyway
    await pair.transfer()
    (pair.here / "b").rename(pair.here / "b2")
    os.removexattr(pair.here / "a", "user.old")
    await pair.transfer()
    assert content(pair.there) == content(pair.here)


async def test_a_damaged_replica_is_not_patched_silently(tmp_path: Path) -> None:
    pair = Pair(tmp_path, tmp_path)
    (pair.here / "big.db").write_bytes(os.urandom(MIB))
    await pair.transfer()
    overwrite(pair.there / "big.db", 500_000, b"bit rot")
    overwrite(pair.here / "big.db", 0, b"change")
    with pytest.raises(Conflict, match="differs from the original"):
        await pair.transfer()


async def test_a_snapshot_never_fills_the_home_nodes_disk(small_disk: Path, tmp_path: Path) -> None:
    pair = Pair(small_disk, tmp_path)
    size = int(shutil.disk_usage(small_disk).free * 0.6)
    (pair.here / "big.db").write_bytes(os.urandom(size))
    await pair.transfer()
    overwrite(pair.here / "big.db", 8192, b"a small change fits")
    await pair.transfer(nullcontext)
    overwrite(pair.here / "big.db", 0, os.urandom(size))
    free = shutil.disk_usage(small_disk).free
    with pytest.raises(Invalid, match="reserved for services"):
        await pair.transfer(nullcontext)
    assert shutil.disk_usage(small_disk).free >= free - MIB


class Node:
    """The volumes `data` and `wal` of one machine."""

    def __init__(self, root: Path) -> None:
        self.root, self.worker = root / "volumes", Worker()
        self.root.mkdir(parents=True)
        freezer = VolumeFreezer(root / "frozen", lambda name: ["db"], self.worker)
        self.moves = volume_moves(self.root, freezer=freezer)

    def write(self, data: bytes) -> None:
        for name in ("data", "wal"):
            VolumeStore(self.root).create(LocalVolume(name=name))
            (self.root / name / "_data" / "f").write_bytes(data)

    def read(self) -> list[bytes]:
        return [(self.root / name / "_data" / "f").read_bytes() for name in ("data", "wal")]

    async def send_to(self, target: Node, number: str, since: str = "") -> None:
        hooks = {"data": FreezeHooks(before=["checkpoint"]), "wal": FreezeHooks(before=["checkpoint"])}
        async with self.moves.snapshot(number, dict.fromkeys(hooks, since), hooks):
            self.write(b"after the freeze")
            for name in hooks:
                async with aclosing(self.moves.send(name, number, since, staged=True)) as pieces:
                    await target.moves.receive(name, number, since, pieces, blocks=True)


LABELS = {"data": {}, "wal": {}}


async def test_a_group_is_frozen_once_and_replaced_together(tmp_path: Path) -> None:
    home, other = Node(tmp_path / "home"), Node(tmp_path / "other")
    first, second = b"1" * MIB, b"1" * (MIB - 1) + b"2"
    home.write(first)
    await home.send_to(other, "1")
    assert home.worker.calls == ["checkpoint in db", "freeze db", "let go db"]
    await other.moves.settle_group(LABELS, 1.0, {})
    home.write(second)
    await home.send_to(other, "2", "1")
    assert other.read() == [first, first], "patching leaves the previous replica as it is"

    await other.moves.settle_group(LABELS, 2.0, {})
    assert other.read() == [second, second]


async def test_a_crash_between_two_volumes_is_finished_by_the_next_agent(tmp_path: Path) -> None:
    home, other = Node(tmp_path / "home"), Node(tmp_path / "other")
    home.write(b"first")
    await home.send_to(other, "1")
    await other.moves.settle_group(LABELS, 1.0, {})
    home.write(b"second")
    await home.send_to(other, "2", "1")
    crash = await asyncio.create_subprocess_exec(sys.executable, "-c", CRASH, other.root)
    assert await crash.wait() == 9
    assert other.read() == [b"second", b"first"]
    await other.moves.recover()
    assert other.read() == [b"second", b"second"]
    assert sorted(each.name for each in other.root.iterdir()) == ["data", "wal"]


async def test_an_interrupted_deletion_is_finished_by_the_next_agent(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.write(b"old")
    (node.root / "data").rename(node.root / ".data.removed")
    await node.moves.recover()
    assert [each.name for each in node.root.iterdir()] == ["wal"]


async def test_a_copy_that_is_repeated_after_a_power_cut_keeps_the_old_data_once(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.write(b"old")

    async def copy(generation: str) -> str:
        async with node.moves.receive_locally("data") as directory:
            (directory / "f").write_text(generation)
        kept = await node.moves.settle_group({"data": {}}, 0.0, {"data": Generation(id=generation)})
        return (node.root / kept["data"] / "_data/f").read_text()

    assert [await copy("new"), await copy("new")] == ["old", "old"]
    assert len([*node.root.glob("data.kept-*")]) == 1
    assert (await copy("newer"), node.read()[0]) == ("new", b"newer")


CRASH = """
import asyncio, os, pathlib, sys
from node_agent.volumes import moves
from tests.integration.loop_disks import MIB, mounted
from tests.integration.transfer_pair import send_snapshot
from pyswarm.plumbing.clock import SystemClock
exchange = moves.mounts.exchange
moves.mounts.exchange = lambda *paths: (exchange(*paths), os._exit(9))
root = pathlib.Path(sys.argv[1])
from node_agent.volumes.readers import VolumeReaders
from node_agent.task.controls import TaskControls
readers = VolumeReaders(lambda name: (), TaskControls({}))
node = moves.VolumeMoves(root, readers, SystemClock(), freezer=None, peers=None, memory=None)
asyncio.run(node.settle_group({"data": {}, "wal": {}}, 2.0, {}))
"""


async def test_a_copy_that_does_not_fit_leaves_nothing_on_the_target(
    small_disk: Path, tmp_path: Path
) -> None:
    home, other = Node(tmp_path / "home"), Node(small_disk)
    with pytest.raises(Invalid, match="No space left"):
        await other.moves.make_space("data", 40 * MIB)
    home.write(b"x" * 40 * MIB)
    with pytest.raises(Invalid, match="reserved for services"):
        await home.send_to(other, "1")
    assert not list(other.root.iterdir())


@pytest.mark.parametrize("full_from_the_start", [True, False])
async def test_a_volume_moves_off_a_full_disk(
    small_disk: Path, tmp_path: Path, full_from_the_start: bool
) -> None:
    home, other = Node(small_disk), Node(tmp_path / "other")
    home.write(b"x" * MIB)
    moves = volume_moves(home.root, memory=tmp_path / "memory")

    async def send(number: str, since: str = "") -> None:
        async with aclosing(moves.send("data", number, since, moving=True)) as pieces:
            await other.moves.receive("data", number, since, pieces, blocks=True)

    if not full_from_the_start:
        await send("0")
    with pytest.raises(OSError, match="No space left"), (small_disk / "junk").open("wb") as junk:
        for offset in range(0, 32 * MIB, 1024):
            os.posix_fallocate(junk.fileno(), offset, 1024)
    if not full_from_the_start:
        with pytest.raises(Conflict, match="a full copy is needed"):
            await send("1", "0")
    await send("1")
    overwrite(moves.data("data") / "f", 0, b"last write")
    await send("2", "1")
    await other.moves.settle("data", {})
    assert content(other.moves.data("data")) == content(moves.data("data"))
    await moves.discard("data")
    assert not list((tmp_path / "memory").iterdir())


async def test_freezes_of_one_container_take_turns(tmp_path: Path) -> None:
    worker = Worker()
    freezer = VolumeFreezer(tmp_path, lambda name: ["db"], worker)

    async def freeze(name: str) -> None:
        async with freezer.hold({name: FreezeHooks(before=[name])}):
            await asyncio.sleep(0.01)

    await asyncio.gather(freeze("copy"), freeze("backup"))
    assert worker.calls == [
        step for name in ("copy", "backup") for step in (f"{name} in db", "freeze db", "let go db")
    ]
