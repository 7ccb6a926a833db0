"""A path on a failing disk does not count as missing."""

import errno
import os
from types import SimpleNamespace

import pytest

from manager.data.state_backups.checks import _missing_directories
from manager.raft import joining
from node_admin.backups.journal import existing_node
from node_admin.initializing import check_unused
from node_agent.volumes.copies import stored_data
from node_agent.volumes.store import LocalVolume, VolumeStore


@pytest.fixture
def fail_on(monkeypatch):
    """Makes each `stat` of a path with the given name fail."""
    names, real_stat = set(), os.stat

    def stat(path, **options):
        if os.path.basename(str(path)) in names:  # noqa: PTH119
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    yield names.add
    names.clear()


def test_a_volume_is_not_reported_as_empty(tmp_path, fail_on):
    store = VolumeStore(tmp_path)
    store.create(LocalVolume(name="rows", created=1.0))
    (store.data("rows") / "table").write_text("ten")
    fail_on("_data")
    with pytest.raises(OSError, match="Input/output"):
        store.holds_data("rows")
    with pytest.raises(OSError, match="Input/output"):
        stored_data(tmp_path / "rows")


def test_a_manager_does_not_count_as_a_new_etcd_member(tmp_path, fail_on):
    (tmp_path / "begun").touch()
    fail_on("begun")
    with pytest.raises(OSError, match="Input/output"):
        joining.is_initialized(SimpleNamespace(directory=tmp_path))


@pytest.mark.parametrize("check", [check_unused, existing_node])
def test_a_node_does_not_count_as_an_unused_machine(tmp_path, fail_on, check):
    (tmp_path / "node.json").touch()
    fail_on("node.json")
    with pytest.raises(OSError, match="Input/output"):
        check(tmp_path)


def test_a_refused_destination_does_not_count_as_just_created(tmp_path, fail_on):
    (tmp_path / "backups").mkdir()
    fail_on("backups")
    assert not _missing_directories(str(tmp_path / "backups"))
