"""A copy out of a container that ends early."""

import io
import tarfile

import pytest

from cli.extraction import extract


def test_the_old_file_stays(tmp_path):
    member = tarfile.TarInfo("file")
    member.size = 9000
    (tmp_path / "file").write_text("old")
    with tarfile.open(fileobj=io.BytesIO(member.tobuf() + b"new")) as tar, pytest.raises(tarfile.ReadError):
        extract(tar, "file", tmp_path / "file")
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]
