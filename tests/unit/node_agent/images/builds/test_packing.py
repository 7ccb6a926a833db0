"""The archives of layers. Deletions and capabilities need root, so `test_build_export.py` covers them."""

import hashlib
import os
import stat
import tarfile
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_agent.images.builds.export.packing import EMPTY, pack
from node_agent.images.builds.export.registry_cache import cache_repositories
from node_agent.images.builds.export.tar_headers import encode_header


@pytest.fixture
def layer(tmp_path):
    (tmp_path / "layer").mkdir()
    return tmp_path / "layer"


def test_an_archive_has_each_kind_of_file_in_order_and_follows_no_link(layer, tmp_path):
    content, odd_name = os.urandom(3_000_001), os.fsdecode(b"z\xff" * 100)
    (layer / "d").mkdir()
    (layer / "d/file").write_bytes(content)
    (layer / "d/file").chmod(0o4750)
    (layer / "hard").hardlink_to(layer / "d/file")
    (layer / "link").symlink_to("..//./")
    (layer / odd_name).touch()
    os.mkfifo(layer / "pipe")
    os.mknod(layer / "socket", stat.S_IFSOCK)
    blob = pack(layer, tmp_path, threading.Event())
    path = tmp_path / blob.digest.removeprefix("sha256:")
    assert (hashlib.sha256(path.read_bytes()).hexdigest(), path.stat().st_size) == (path.name, blob.size)
    with tarfile.open(path) as archive:
        assert [(member.name, member.type, member.linkname) for member in archive] == [
            ("d", tarfile.DIRTYPE, ""),
            ("d/file", tarfile.REGTYPE, ""),
            ("hard", tarfile.LNKTYPE, "d/file"),
            ("link", tarfile.SYMTYPE, "..//./"),
            ("pipe", tarfile.FIFOTYPE, ""),
            (odd_name, tarfile.REGTYPE, ""),
        ]
        assert archive.extractfile("d/file").read() == content
        assert archive.getmember("d/file").mode == 0o4750
    (tmp_path / "outside").hardlink_to(layer / odd_name)
    assert pack(layer, tmp_path, threading.Event()) == blob


def test_a_layer_without_changes_is_recognized(layer, tmp_path):
    assert pack(layer, tmp_path, threading.Event()) == EMPTY


def test_packing_can_be_cancelled(layer, tmp_path):
    (cancelled := threading.Event()).set()
    with pytest.raises(InterruptedError):
        pack(layer, tmp_path, cancelled)


def up_to(limit):
    return st.integers(0, limit) | st.sampled_from([limit - 1, limit])


@given(
    st.fixed_dictionaries(
        {"name": st.sampled_from(["a/b", "a" * 100, "a" * 101, "é"])},
        optional={
            "mode": up_to(0o7777),
            "uid": up_to(8**7),
            "gid": up_to(8**7),
            "size": up_to(8**11),
            "mtime": up_to(8**11) | st.just(-1),
        },
    )
)
def test_headers_equal_those_of_tarfile(fields):
    member = tarfile.TarInfo()
    for name, value in fields.items():
        setattr(member, name, value)
    assert encode_header(member) == member.tobuf(tarfile.PAX_FORMAT, "utf-8")


def test_only_caches_in_registries_are_used():
    entries = ("reg/cache:old", "type=registry,ref=reg/c2:x", "type=gha")
    assert list(cache_repositories(entries)) == ["docker.io/reg/cache", "docker.io/reg/c2"]
