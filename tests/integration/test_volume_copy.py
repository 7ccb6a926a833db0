"""Full and incremental volume copies preserve names, owners, times, links, holes and extended attributes."""

import os
import subprocess
import threading
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from node_agent.volumes.copy import VolumeReceiver, VolumeSender, digest, digest_of_list
from pyswarm.errors import Invalid
from tests.integration.transfer_pair import send_snapshot
from tests.integration.volume_trees import change_tree, describe_tree, fill_tree

pytestmark = pytest.mark.root


async def test_a_copy_in_passes_equals_the_volume(tmp_path: Path) -> None:
    here, there = tmp_path / "here", tmp_path / "there"
    here.mkdir()
    fill_tree(os.fsencode(here))
    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    await receiver.receive(sender.send("1"), whole=True)
    assert describe_tree(there) == describe_tree(here)
    assert await digest(there) == await digest(here)

    change_tree(os.fsencode(here))
    assert await digest(there) != await digest(here)
    await receiver.receive(sender.send("2", "1"), whole=False)
    assert describe_tree(there) == describe_tree(here)
    assert await digest(there) == await digest(here)


async def test_a_point_in_time_copy(tmp_path: Path) -> None:
    """Writes after the snapshot are not in the copy, although the copy is sent after them."""
    here, there = tmp_path / "here", tmp_path / "there"
    here.mkdir()
    fill_tree(os.fsencode(here))
    sender, receiver = VolumeSender(here, tmp_path / "sent"), VolumeReceiver(there, tmp_path / "receiving")
    await receiver.receive(sender.send("1"), whole=True)
    change_tree(os.fsencode(here))
    seen: list[object] = []

    @asynccontextmanager
    async def still() -> AsyncGenerator[None]:
        yield
        seen.append(describe_tree(here))
        (here / "short" / "later").write_text("x")
        (here / "-dash").write_text("changed")

    await receiver.receive(send_snapshot(sender, "2", "1", still), whole=False)
    assert describe_tree(there) == seen[0]
    assert await digest(there, links=False) == await digest_of_list(sender.list_of("2"))
    await receiver.receive(sender.send("3", "2"), whole=False)
    assert describe_tree(there) == describe_tree(here)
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
    assert describe_tree(there) == describe_tree(here)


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
    assert describe_tree(there) == describe_tree(here)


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
        await receiver.receive(
            sender.send("1") if in_use else send_snapshot(sender, "1", "", still), whole=True
        )
