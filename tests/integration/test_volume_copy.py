"""Full and incremental volume copies preserve names, owners, times, links, holes and extended attributes."""

# File names here are arbitrary bytes, which pathlib does not accept.
# ruff: noqa: PTH101, PTH102, PTH103, PTH104, PTH108, PTH115, PTH118, PTH120, PTH211

from __future__ import annotations

import os
import shutil
import stat
import struct
import subprocess
import threading
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from node_agent.volumes.copy import VolumeReceiver, VolumeSender, digest, digest_of_list
from pyswarm.errors import Invalid

pytestmark = pytest.mark.root

CAPABILITY = struct.pack("<IIIII", 0x02000001, 1 << 10, 0, 0, 0)


def _write(path: bytes, data: bytes = b"x", mode: int = 0o644) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(data)
    os.chmod(path, mode)


def _fill(root: bytes) -> None:
    for name in (b"a", b"new\nline", b"\xff\xfe raw", b"-dash", b" space ", b"back\\slash\\n", b"x" * 255):
        _write(root + b"/" + name)
    _write(root + b"/d1/d2/f", mode=0o4755)
    _write(root + b"/own", mode=0o6751)
    os.chown(root + b"/own", 1234, 4321)
    os.setxattr(root + b"/own", "security.capability", CAPABILITY)
    os.utime(root + b"/own", ns=(10**18 + 123456789, 10**18 + 987654321))
    os.link(root + b"/a", root + b"/hard")
    os.symlink(b"/nowhere\xff", root + b"/sym")
    os.lchown(root + b"/sym", 77, 88)
    os.mkfifo(root + b"/fifo")
    os.mknod(root + b"/null", 0o020666, os.makedev(1, 3))
    _write(root + b"/hole", b"")
    os.truncate(root + b"/hole", 1 << 30)
    os.mkdir(root + b"/empty", 0o1777)
    os.setxattr(root + b"/a", "user.k\u00e9", b"v\0\n=")
    _write(root + b"/".join([b"", *([b"n" * 100] * 12), b"leaf"]))
    os.chown(root, 999, 999)
    os.chmod(root, 0o750)


def _change(root: bytes) -> None:
    """Make the changes that a service might make between two passes, such as files that become directories, and
    symlinks that point outside."""
    for name in (b"own", b"a", b"new\nline"):
        os.unlink(root + b"/" + name)
    shutil.rmtree(root + b"/d1")
    os.symlink(b"/etc", root + b"/d1")
    os.mkdir(root + b"/new\nline")
    os.rename(root + b"/empty", root + b"/renamed")
    os.rename(root + b"/" + b"n" * 100, root + b"/short")
    os.link(root + b"/hard", root + b"/again")
    os.setxattr(root + b"/-dash", "user.z", b"1")
    _write(root + b"/ late/ x/\ty")


def _describe_tree(root: Path) -> dict[bytes, object]:
    """Return all content and metadata of a directory and the files below it."""
    found: dict[bytes, object] = {}
    top = os.fsencode(root)
    for directory, directories, files in os.walk(top):
        for name in [b"", *directories, *files] if directory == top else [*directories, *files]:
            path = os.path.join(directory, name)
            status = os.lstat(path)
            plain = stat.S_ISREG(status.st_mode)
            found[os.path.relpath(path, top)] = (
                (status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_rdev),
                (status.st_mtime_ns, status.st_size, status.st_blocks) if plain else status.st_mtime_ns,
                os.readlink(path) if stat.S_ISLNK(status.st_mode) else b"",
                Path(os.fsdecode(path)).read_bytes() if plain and status.st_size < 1 << 20 else b"",
                {
                    k: os.getxattr(path, k, follow_symlinks=False)
                    for k in os.listxattr(path, follow_symlinks=False)
                },
            )
    return found


async def test_a_copy_in_passes_equals_the_volume(tmp_path: Path) -> None:
    here, there = tmp_path / "here", tmp_path / "there"
    here.mkdir()
    _fill(os.fsencode(here))
    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    await receiver.receive(sender.send("1"), whole=True)
    assert _describe_tree(there) == _describe_tree(here)
    assert await digest(there) == await digest(here)

    _change(os.fsencode(here))
    assert await digest(there) != await digest(here)
    await receiver.receive(sender.send("2", "1"), whole=False)
    assert _describe_tree(there) == _describe_tree(here)
    assert await digest(there) == await digest(here)


async def test_a_point_in_time_copy(tmp_path: Path) -> None:
    """Writes after the snapshot are not in the copy, although the copy is sent after them."""
    here, there = tmp_path / "here", tmp_path / "there"
    here.mkdir()
    _fill(os.fsencode(here))
    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    await receiver.receive(sender.send("1"), whole=True)
    _change(os.fsencode(here))
    seen: list[object] = []

    @asynccontextmanager
    async def still() -> AsyncGenerator[None]:
        yield
        seen.append(_describe_tree(here))
        (here / "short" / "later").write_text("x")
        (here / "-dash").write_text("changed")

    await receiver.receive(sender.send("2", "1", still), whole=False)
    assert _describe_tree(there) == seen[0]
    assert await digest(there, links=False) == await digest_of_list(sender.list_of("2"))
    await receiver.receive(sender.send("3", "2"), whole=False)
    assert _describe_tree(there) == _describe_tree(here)
    assert await digest(there, links=False) == await digest(here, links=False)
    assert not (tmp_path / "sent" / "still.tar").exists()


async def test_a_file_that_exists_only_between_two_listings_does_not_stay_in_the_copy(tmp_path):
    here, there = tmp_path / "here", tmp_path / "there"
    here.mkdir()
    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    with (tmp_path / "archive").open("w+b", buffering=0) as archive:
        async with sender.prepare_pass("1") as made:
            (here / "journal").touch()
            await sender.write(made, archive)
        (here / "journal").unlink()
        archive.seek(0)
        await receiver.prepare(whole=True)
        await receiver.extract(archive)
    await receiver.receive(sender.send("2", "1"), whole=False)
    assert _describe_tree(there) == _describe_tree(here)


async def test_changes_during_the_copy_arrive_with_the_next_pass(tmp_path: Path) -> None:
    """One file shrinks while it is read, and others are created and deleted."""
    here, there, over = tmp_path / "here", tmp_path / "there", threading.Event()
    here.mkdir()
    (here / "shrinks").write_bytes(b"x" * 30_000_000)
    for number in range(2000):
        (here / f"stays{number}").touch()

    def come_and_go() -> None:
        while not over.is_set():
            for name in (here / f"passes{number}" for number in range(200)):
                name.touch()
            for name in here.glob("passes*"):
                name.unlink()

    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    others = threading.Thread(target=come_and_go)
    others.start()
    try:
        pieces = sender.send("1")
        first = await anext(pieces)
        os.truncate(here / "shrinks", 1000)

        async def all_pieces() -> AsyncGenerator[tuple[str, bytes]]:
            yield first
            async for piece in pieces:
                yield piece

        await receiver.receive(all_pieces(), whole=True)
        for number in range(2, 20):
            await receiver.receive(sender.send(str(number), str(number - 1)), whole=False)
    finally:
        over.set()
        others.join()
    await receiver.receive(sender.send("20", "19"), whole=False)
    assert _describe_tree(there) == _describe_tree(here)


WRITE_FRAGMENTED = """
mount -o loop "$1" "$2"
mkdir "$2/data"
fallocate -l 20M "$2/data/bad"
for piece in $(seq 0 159); do printf x | dd of="$2/data/bad" bs=128K seek=$piece conv=notrunc status=none; done
umount "$2"
"""
"""Writes a file in so many extents that the extent list needs its own disk blocks."""


@pytest.fixture
def damaged(tmp_path: Path) -> Iterator[Path]:
    """A directory with a file `bad` that can be read only partly."""
    disk, here = tmp_path / "disk", tmp_path / "mounted"
    here.mkdir()
    with disk.open("wb") as file:
        file.truncate(64 << 20)

    def call(*command: str) -> str:
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    call("mkfs.ext4", "-q", "-b", "1024", str(disk))
    # Mount in a private namespace. Otherwise a mount namespace that another test creates meanwhile would keep the disk
    # mounted.
    call("unshare", "--mount", "sh", "-ec", WRITE_FRAGMENTED, "sh", str(disk), str(here))
    interior = call("debugfs", "-R", "dump_extents -n /data/bad", str(disk)).splitlines()
    with disk.open("r+b") as file:
        file.seek(int(interior[-1].split()[-2]) * 1024)
        file.write(b"x" * 1024)
    call("mount", "-o", "loop,errors=continue", str(disk), str(here))
    yield here / "data"
    call("umount", str(here))


@pytest.mark.parametrize("in_use", [True, False])
async def test_an_unreadable_file_fails_the_copy(damaged: Path, tmp_path: Path, in_use: bool) -> None:
    """Otherwise its copy would have the original's length and times, with zeros in place of the unreadable data."""

    @asynccontextmanager
    async def still() -> AsyncGenerator[None]:
        yield

    sender, receiver = (
        VolumeSender(damaged, damaged.parent / "sent"),
        VolumeReceiver(tmp_path / "there", tmp_path),
    )
    with pytest.raises(Invalid, match="bad cannot be read"):
        await receiver.receive(sender.send("1", freeze=None if in_use else still), whole=True)
