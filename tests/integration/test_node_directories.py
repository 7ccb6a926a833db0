"""A node reads a bound directory or file in place, and copies restored data into it."""

import errno
import os
import shutil

import pytest

from node_agent.commands.paths import PathCommands
from node_agent.volumes import directories
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.api.node_commands import FindSwapObstacle
from pyswarm.errors import Invalid
from tests.volume_moves import volume_moves

NAME = "pyswarm-path-shop"


@pytest.fixture
def root(tmp_path):
    (root := tmp_path / "state" / "volumes").mkdir(parents=True)
    return root


@pytest.fixture
def bound(tmp_path):
    (bound := tmp_path / "srv").mkdir()
    (bound / "rows").write_text("old")
    (bound / "junk").touch()
    return bound


def read(directory):
    return {path.name: path.read_text() for path in directory.iterdir()}


async def restore(moves, fill=lambda arriving: (arriving / "rows").write_text("new")):
    async with moves.receive_locally(NAME) as arriving:
        fill(arriving)
    return await moves.settle(NAME, {})


async def test_a_restore_replaces_the_files_in_place_and_keeps_the_old_ones(root, bound):
    moves, inode = volume_moves(root), bound.stat().st_ino
    moves.attach(NAME, str(bound), "")
    kept = await restore(moves)
    assert (read(bound), bound.stat().st_ino) == ({"rows": "new"}, inode)
    assert read(moves.data(kept)) == {"rows": "old", "junk": ""}

    VolumeStore(root).remove(NAME)
    assert read(bound) == {"rows": "new"}


async def test_a_reader_that_has_mounted_a_subdirectory_sees_the_restored_files(root, bound):
    for name in ("media", "later"):
        (bound / name).mkdir()
        (bound / name / "junk").touch()

    def fill(arriving):
        (arriving / "media").mkdir(mode=0o750)
        (arriving / "media" / "logo").touch()

    moves, mounted = volume_moves(root), os.open(bound / "media", os.O_RDONLY)
    moves.attach(NAME, str(bound), "")
    await restore(moves, fill)
    seen, mode = [entry.name for entry in os.scandir(mounted)], os.fstat(mounted).st_mode & 0o777
    os.close(mounted)
    assert (seen, mode, list(bound.iterdir())) == (["logo"], 0o750, [bound / "media"])


async def test_a_failed_restore_leaves_the_old_files(root, bound, monkeypatch):
    moves, update_tree = volume_moves(root), directories.update_tree

    def fill_disk(source, target):
        update_tree(source, target)
        if source.name == "arriving":
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(directories, "update_tree", fill_disk)
    moves.attach(NAME, str(bound), "")
    with pytest.raises(Invalid, match="No space left"):
        await restore(moves)
    assert read(bound) == {"rows": "old", "junk": ""}


async def test_a_disk_without_room_is_known_before_any_file_changes(root, bound):
    moves, scratch = volume_moves(root), VolumeStore(root).create(LocalVolume(name="scratch")).name
    moves.attach(NAME, str(bound), "")
    find_obstacle = PathCommands(moves, None, None).handlers()[FindSwapObstacle]
    assert not await find_obstacle(FindSwapObstacle(name=NAME, scratch=scratch), None)
    with (moves.data(scratch) / "rows").open("w") as file:
        file.truncate(shutil.disk_usage(bound).total)
    assert "No space left" in await find_obstacle(FindSwapObstacle(name=NAME, scratch=scratch), None)


def test_a_restore_that_a_crash_has_interrupted_keeps_the_first_copy_of_the_old_files(tmp_path, bound):
    old, new = shutil.copytree(bound, tmp_path / "old"), tmp_path / "new"
    new.mkdir()
    (new / "rows").write_text("new")
    (bound / "rows").unlink()
    directories.replace_content(bound, new, old)
    assert (read(bound), read(old)) == ({"rows": "new"}, {"rows": "old", "junk": ""})


async def test_a_missing_file_comes_back_as_a_file(root, bound):
    moves, missing = volume_moves(root), bound / "new" / "rows"
    moves.attach(NAME, str(missing), "")
    await restore(moves, lambda arriving: directories.copy_file(bound / "rows", arriving))
    assert missing.read_text() == "old"


async def test_a_restore_follows_no_link_that_has_taken_the_directorys_place(root, bound, tmp_path):
    moves = volume_moves(root)
    moves.attach(NAME, str(bound / "inner"), "")
    (bound / "inner").symlink_to(other := shutil.copytree(bound, tmp_path / "other"))
    with pytest.raises(Invalid, match="symbolic links"):
        await restore(moves)
    assert read(other) == {"rows": "old", "junk": ""}


def test_unsafe_paths_are_refused(root, bound, tmp_path):
    moves = volume_moves(root)
    for path, destination in ((tmp_path, ""), (root, ""), (bound, str(bound / "backups"))):
        with pytest.raises(Invalid, match=r"pyswarm's own files.*backup: false"):
            moves.attach(NAME, str(path), destination)
    (link := bound / "link").symlink_to(tmp_path / "other")
    assert directories.resolve(str(link), written=[str(link)], own=()) == tmp_path / "other"
    with pytest.raises(Invalid, match="a container can change"):
        directories.resolve(str(link), written=[str(bound)], own=())
