"""A volume gets deleted files back beside its present ones, unless it may hold a database."""

import fcntl
import os

import pytest

from node_agent.storage.tree_copy import add_missing, copy_tree, update_tree
from node_agent.storage.tree_survey import survey_tree


def write(root, files):
    root.mkdir(exist_ok=True)
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def read(root):
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


@pytest.mark.parametrize("link", [False, True])
def test_only_missing_files_are_added(tmp_path, link):
    old = write(tmp_path / "old", {"a/changed": "old", "a/deleted": "old", "b/c": "old", "linked/d": "old"})
    new, outside = write(tmp_path / "new", {"a/changed": "new"}), write(tmp_path / "outside", {})
    (new / "linked").symlink_to(outside)
    (new / "a").chmod(0o711)
    (old / "b").chmod(0o750)
    add_missing(old, new, link=link)
    assert read(new) == {"a/changed": "new", "a/deleted": "old", "b/c": "old"} and not read(outside)
    assert [(new / name).stat().st_mode & 0o777 for name in "ab"] == [0o711, 0o750]


def test_a_copy_catches_up_and_keeps_what_was_deleted_meanwhile(tmp_path):
    live = write(tmp_path / "live", {"a/same size": "1", "deleted": "1", "kind/x": "1"})
    copy_tree(live, copy := write(tmp_path / "copy", {}))
    before = (live / "a/same size").stat()
    (live / "deleted").unlink()
    (live / "kind").rename(live / "moved")
    write(live, {"a/same size": "2", "a/new": "2", "kind": "2"})
    os.utime(live / "a/same size", ns=(before.st_atime_ns, before.st_mtime_ns))
    update_tree(live, copy)
    assert read(copy) == read(live) | {"deleted": "1"}


@pytest.mark.parametrize("name", ["a/photo.jpg", "Thumbs.db", "db/b/c/CURRENT", "db/wal/0001", "db/x.mdb"])
def test_a_database_is_known_by_a_name(tmp_path, name):
    assert survey_tree(write(tmp_path, {name: ""}))["has_database"] == name.startswith("db/")


@pytest.mark.parametrize("lock", [fcntl.flock, fcntl.lockf])
def test_a_database_is_known_by_its_lock(tmp_path, lock):
    with (write(tmp_path, {"store": ""}) / "store").open("w") as file:
        lock(file, fcntl.LOCK_EX)
        assert survey_tree(tmp_path)["has_database"]
