"""The agent's file operations for containers, tested without one: archives, stat, and Go's file mode bits."""

import io
import os
import random
import stat
import tarfile
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_agent.archive import archive_helper
from node_agent.archive.container_rootfs import Target
from node_agent.archive.files import Files
from pyswarm.errors import Invalid, NotFound


@pytest.mark.parametrize(
    ("mode", "found"),
    [
        (stat.S_IFREG | 0o644, 0o644),
        (stat.S_IFDIR | stat.S_ISVTX | 0o777, 1 << 31 | 1 << 20 | 0o777),
        (stat.S_IFLNK | 0o777, 1 << 27 | 0o777),
        (stat.S_IFREG | stat.S_ISUID | 0o755, 1 << 23 | 0o755),
        (stat.S_IFCHR | 0o600, 1 << 26 | 1 << 21 | 0o600),
    ],
)
def test_file_modes_use_gos_bit_layout(mode: int, found: int) -> None:
    assert archive_helper.go_mode(mode) == found


@pytest.mark.parametrize(
    ("path", "name"), [("/etc/hosts", "hosts"), ("/etc/", "etc"), ("/etc/.", "."), ("/", "/")]
)
def test_the_base_name_of_a_path_in_an_archive(path: str, name: str) -> None:
    assert archive_helper.base_name(path) == name


def test_a_directory_survives_archiving_and_extraction(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    (source / "sub").mkdir(parents=True)
    target.mkdir()
    (source / "sub" / "file").write_text("text")
    (source / "link").symlink_to("sub/file")
    archive = io.BytesIO()
    archive_helper.read(str(source), archive)
    archive.seek(0)
    archive_helper.write(str(target), archive, keep=True)
    assert (target / "source" / "link").read_text() == "text"
    assert archive_helper.describe(str(target / "source" / "link"))["linkTarget"] == str(
        target / "source" / "sub" / "file"
    )


def test_extraction_stays_inside_the_target_directory(tmp_path: Path) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(tarfile.TarInfo("../out"))
    archive.seek(0)
    (tmp_path / "in").mkdir()
    with pytest.raises(tarfile.TarError):
        archive_helper.write(str(tmp_path / "in"), archive, keep=True)
    assert not (tmp_path / "out").exists()
    with pytest.raises(FileNotFoundError):
        archive_helper.write(str(tmp_path / "nope"), archive, keep=True)
    with pytest.raises(archive_helper.HelperError, match="extraction point is not a directory"):
        archive_helper.write(__file__, archive, keep=True)


@pytest.mark.parametrize("mode", [0o666, 0o4755, 0o1204, 0o2770])
def test_a_copied_file_keeps_its_mode(tmp_path: Path, mode: int) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w|") as tar:
        member = tarfile.TarInfo("file")
        member.mode, member.uid, member.gid = mode, os.getuid(), os.getgid()
        tar.addfile(member)
    archive.seek(0)
    archive_helper.write(str(tmp_path), archive, keep=True)
    assert (tmp_path / "file").stat().st_mode & 0o7777 == mode


def _empty_file(name: str) -> io.BytesIO:
    member = tarfile.TarInfo(name)
    member.uid, member.gid = os.getuid(), os.getgid()
    return io.BytesIO(member.tobuf() + bytes(1024))


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_a_file_replaces_a_symlink_and_leaves_its_target_unchanged(tmp_path: Path, link) -> None:
    (tmp_path / "busybox").write_text("all programs")
    link(tmp_path / "busybox", tmp_path / "ls")
    archive_helper.write(str(tmp_path), _empty_file("ls"), keep=True)
    assert [(tmp_path / name).read_text() for name in ("busybox", "ls")] == ["all programs", ""]


@pytest.mark.parametrize("name", ["../out", "up/out"])
def test_nothing_outside_the_target_directory_is_replaced(tmp_path: Path, name: str) -> None:
    (tmp_path / "out").write_text("stays")
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "up").symlink_to(tmp_path)
    with pytest.raises(tarfile.TarError):
        archive_helper.write(str(tmp_path / "in"), _empty_file(name), keep=True)
    assert (tmp_path / "out").read_text() == "stays"


@pytest.mark.parametrize("kind", [tarfile.REGTYPE, tarfile.DIRTYPE])
def test_a_file_replaces_a_directory_or_the_reverse_only_if_allowed(tmp_path: Path, kind: bytes) -> None:
    old, member = tmp_path / "a", tarfile.TarInfo("a")
    member.type = kind
    (old.touch if member.isdir() else old.mkdir)()
    with pytest.raises(archive_helper.HelperError, match="cannot overwrite"):
        archive_helper.write(str(tmp_path), io.BytesIO(member.tobuf() + bytes(1024)), keep=True)
    archive_helper.write(str(tmp_path), io.BytesIO(member.tobuf() + bytes(1024)), keep=True, any_kind=True)
    assert old.is_dir() == member.isdir()


@pytest.mark.parametrize("name", [".", "..", "sub/.."])
def test_a_file_cannot_replace_the_target_directory(tmp_path: Path, name: str) -> None:
    (tmp_path / "in" / "sub").mkdir(parents=True)
    with pytest.raises((OSError, tarfile.TarError)):
        archive_helper.write(str(tmp_path / "in"), _empty_file(name), keep=True, any_kind=True)
    assert (tmp_path / "in" / "sub").is_dir()


def _archive(mode: str, sizes: list[int]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode=mode) as tar:
        for size in sizes:
            member = tarfile.TarInfo(f"{size}{'-long' * 30}")
            member.size, member.uid, member.gid = size, os.getuid(), os.getgid()
            tar.addfile(member, io.BytesIO(random.Random(size).randbytes(size)))
    return archive.getvalue()


@pytest.mark.parametrize("mode", ["w", "w:gz", "w:bz2", "w:xz"])
def test_files_of_any_size_are_extracted_completely(tmp_path: Path, mode: str) -> None:
    sizes = [0, 1, 511, 512, 513, 300_000]
    archive_helper.write(str(tmp_path), io.BytesIO(_archive(mode, sizes)), keep=True)
    found = {int(each.name.partition("-")[0]): each.read_bytes() for each in tmp_path.iterdir()}
    assert found == {size: random.Random(size).randbytes(size) for size in sizes}


def test_a_truncated_archive_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(tarfile.ReadError):
        archive_helper.write(str(tmp_path), io.BytesIO(_archive("w", [300_000])[:200_000]), keep=True)


async def test_symlinks_of_a_running_container_resolve_inside_it(tmp_path: Path) -> None:
    root = tmp_path / "root"
    (root / "etc").mkdir(parents=True)
    (root / "etc" / "own").write_text("12345")
    (root / "absolute").symlink_to("/etc")
    (root / "up").symlink_to("..")
    (tmp_path / "outside").touch()
    place = SimpleNamespace(root=root, mounts=())
    files = Files(SimpleNamespace(files=lambda asked: nullcontext(place)), live=None)
    assert (await files.stat(Target(), "absolute/own"))["size"] == 5
    assert (await files.stat(Target(), "absolute"))["linkTarget"] == "/etc"
    for path in ("/absolute/passwd", "/up/outside", "../outside"):
        with pytest.raises(NotFound, match="Could not find the file /"):
            await files.stat(Target(), path)
    with pytest.raises(Invalid, match="Not a directory"):
        await files.stat(Target(), "/etc/own/below")


def test_a_file_is_replaced_only_by_a_complete_one(tmp_path: Path) -> None:
    file, archive = tmp_path / "file", io.BytesIO()
    file.write_bytes(b"new" * 9000)
    archive_helper.read(str(file), archive)
    file.write_bytes(b"old")
    with pytest.raises(tarfile.ReadError):
        archive_helper.write(str(tmp_path), io.BytesIO(archive.getvalue()[:9000]), keep=True)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]
    archive_helper.write(str(tmp_path), io.BytesIO(archive.getvalue()), keep=True)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"new" * 9000]
