"""The mode bits that `cp` keeps when it copies out of a container."""

import io
import stat
import tarfile

import pytest

from cli.extraction import extract


@pytest.mark.parametrize(
    ("kind", "mode", "kept"),
    [
        (tarfile.DIRTYPE, 0o1777, 0o1777),
        (tarfile.DIRTYPE, 0o2775, 0o2775),
        (tarfile.REGTYPE, 0o4755, 0o755),
        (tarfile.REGTYPE, 0o3755, 0o1755),
    ],
)
def test_only_a_files_setuid_and_setgid_bits_are_cleared(tmp_path, capsys, kind, mode, kept):
    member, archive = tarfile.TarInfo("x"), io.BytesIO()
    member.type, member.mode = kind, mode
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(member)
    archive.seek(0)
    with tarfile.open(fileobj=archive) as tar:
        extract(tar, "x", tmp_path / "x")
    assert stat.S_IMODE((tmp_path / "x").stat().st_mode) == kept
    assert ("setuid and setgid bits of x" in capsys.readouterr().err) == (mode != kept)
