"""Safe extraction of untrusted archives."""

import io
import tarfile
from pathlib import Path

import pytest

from pyswarm.host import unpacking


def archive(*members: tuple[str, dict[str, object]]) -> tarfile.TarFile:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        for name, fields in members:
            info = tarfile.TarInfo(name)
            info.mode = 0o644
            for field, value in fields.items():
                setattr(info, field, value)
            tar.addfile(info)
    return tarfile.open(fileobj=io.BytesIO(file.getvalue()))


def test_an_absolute_name_lands_in_the_target_with_its_mode(tmp_path: Path) -> None:
    unpacking.unpack(archive(("/etc/a", {"mode": 0o4777})), tmp_path)
    assert (tmp_path / "etc/a").stat().st_mode & 0o7777 == 0o4777


@pytest.mark.parametrize(
    "members",
    [
        [("../b", {})],
        [("out", {"type": tarfile.SYMTYPE, "linkname": ".."}), ("out/b", {})],
    ],
    ids=["by its name", "through a link"],
)
def test_nothing_is_extracted_outside_the_target(
    tmp_path: Path, members: list[tuple[str, dict[str, object]]]
) -> None:
    (tmp_path / "in").mkdir()
    with pytest.raises(tarfile.TarError):
        unpacking.unpack(archive(*members), tmp_path / "in")
    assert not (tmp_path / "b").exists()


@pytest.mark.parametrize("linkname", ["../secret", "{outside}/secret", "out/secret"])
def test_a_hard_link_to_a_file_outside_the_target_is_refused(tmp_path: Path, linkname: str) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "secret").touch()
    members = (
        ("out", {"type": tarfile.SYMTYPE, "linkname": ".."}),
        ("stolen", {"type": tarfile.LNKTYPE, "linkname": linkname.format(outside=tmp_path)}),
    )
    with pytest.raises(tarfile.TarError):
        unpacking.unpack(archive(*members), tmp_path / "in")
    assert (tmp_path / "secret").stat().st_nlink == 1


def test_a_hard_link_within_the_target_is_kept(tmp_path: Path) -> None:
    unpacking.unpack(archive(("a", {}), ("b", {"type": tarfile.LNKTYPE, "linkname": "./a"})), tmp_path)
    assert (tmp_path / "a").samefile(tmp_path / "b")
