"""The files that COPY, ADD and WORKDIR write, and the digests of their sources."""

import bz2
import gzip
import io
import lzma
import os
import stat
import struct
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Sequence
from compression import zstd
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from node_agent.images.builds.context_files import ContextFiles, read_listing
from node_agent.images.builds.copy.contexts import adopt_context, copy_context
from node_agent.images.builds.copy.digests import copy_digest, mount_digest
from node_agent.images.builds.copy.execute import copy_files, make_directory
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.plan.steps import Copy, MakeDirectory
from node_agent.storage import confined
from pyswarm.errors import Invalid, Unavailable

pytestmark = pytest.mark.root

Member = tuple[str, bytes, str]
"""The name, tar type and link target of a file."""
CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    for name in ("source/a.txt", "source/x/b.md", "source/x/y/c.txt", "outside"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(name)
    (tmp_path / "source/up").symlink_to("..")
    (tmp_path / "source/absolute").symlink_to(tmp_path / "outside")
    return tmp_path / "source"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "root").mkdir()
    return tmp_path / "root"


def copy(source: Path, root: Path, arguments: str, **flags: Any) -> None:
    *sources, destination = arguments.split()
    step = Copy(sources=tuple(sources), destination=destination, **flags)
    copy_files(step, SourceTree(source, keep_owners=True), root, {})


def names(root: Path) -> str:
    return " ".join(sorted(name for name, _ in confined.walk(root)))


def owner_and_mode(path: Path) -> tuple[int, int, int]:
    status = path.lstat()
    return status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)


def archive(members: Sequence[Member], content: bytes = b"new") -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, kind, target in members:
            member = tarfile.TarInfo(name)
            member.type, member.linkname, member.mode = kind, target, 0o4750
            member.size = len(content) if member.isreg() else 0
            tar.addfile(member, io.BytesIO(content))
    return packed.getvalue()


@pytest.mark.parametrize(
    ("arguments", "flags", "expected"),
    [
        ("a.txt /new", {}, "new"),
        ("up/a.txt /new/", {}, "new new/a.txt"),
        ("x/* /", {}, "b.md c.txt"),
        ("*.none /new/", {}, ""),
        ("a.txt missing/* /", {}, "a.txt"),
        (". /", {"exclude": ("x",)}, "a.txt absolute up"),
        ("x /", {"exclude": ("*", "!y/c.txt")}, "y y/c.txt"),
        ("./x/y/c.txt /", {"parents": True}, "x x/y x/y/c.txt"),
        ("x/./y/*.txt /", {"parents": True}, "y y/c.txt"),
        ("**/*.txt /", {"parents": True}, "a.txt x x/y x/y/c.txt"),
        ("x/ /", {"parents": True, "exclude": ("x/y",)}, "x x/b.md"),
        ("absolute /", {"parents": True}, "absolute"),
        ("x/*.none /", {"parents": True}, ""),
    ],
)
def test_selected_files(
    source: Path, root: Path, arguments: str, flags: dict[str, Any], expected: str
) -> None:
    copy(source, root, arguments, **flags)
    assert names(root) == expected


@pytest.mark.parametrize(
    "name", ["missing", "missing/*", "a.txt missing", "../outside", "up/outside", "absolute"]
)
def test_a_source_must_be_inside_the_tree(source: Path, root: Path, name: str) -> None:
    with pytest.raises(Invalid, match="does not exist"):
        copy(source, root, f"{name} /")


def test_an_error_names_the_path_in_the_image(source: Path, root: Path) -> None:
    (root / "a.txt").mkdir()
    with pytest.raises(Invalid, match=r"^/a\.txt: cannot replace a directory"):
        copy(source, root, "a.txt /")


def test_a_new_owner_changes_nothing_else(source: Path, root: Path) -> None:
    program = source / "a.txt"
    program.chmod(0o4755)
    os.setxattr(program, "security.capability", CAPABILITY)
    os.setxattr(source / "x", "user.overlay.opaque", b"y")
    os.link(program, source / "x/same")
    os.mkfifo(source / "pipe")
    for path in (program, source / "x"):
        os.utime(path, (5, 5))
    copy(source, root, ". /", chown="7:8")
    assert owner_and_mode(root / "a.txt") == (7, 8, 0o4755)
    assert os.getxattr(root / "a.txt", "security.capability") == CAPABILITY
    assert "user.overlay.opaque" not in os.listxattr(root / "x")
    assert (root / "a.txt").samefile(root / "x/same")
    assert (root / "a.txt").stat().st_mtime == (root / "x").stat().st_mtime == 5
    assert (root / "pipe").is_fifo()


@pytest.mark.parametrize(("chown", "uid", "gid"), [("app", 7, 8), ("7", 7, 7), ("app:staff", 7, 9)])
def test_only_new_directories_get_the_owner(root: Path, chown: str, uid: int, gid: int) -> None:
    (root / "etc").mkdir(0o700)
    (root / "etc/passwd").write_text("app:x:7:8::/:\n")
    (root / "etc/group").write_text("staff:x:9:\n")
    make_directory(MakeDirectory(path="/etc/a/b", chown=chown), root)
    assert owner_and_mode(root / "etc") == (0, 0, 0o700)
    assert owner_and_mode(root / "etc/a") == owner_and_mode(root / "etc/a/b") == (uid, gid, 0o755)


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress, zstd.compress])
def test_only_archives_are_unpacked(source: Path, root: Path, compress: Callable[[bytes], bytes]) -> None:
    content = os.urandom(10_001)
    packed = archive([("d/file", tarfile.REGTYPE, ""), ("same", tarfile.LNKTYPE, "d/file")], content)
    (source / "packed").write_bytes(compress(packed))
    (source / "zeros.tar").write_bytes(compress(bytes(2048)))
    (source / "cut").write_bytes(compress(packed[:5000]))
    copy(source, root, "packed zeros.tar /", unpack_files=True, chown="7")
    assert names(root) == "d d/file same zeros.tar"
    assert (root / "same").read_bytes() == content
    assert owner_and_mode(root / "same") == (7, 7, 0o4750)
    with pytest.raises(Invalid, match="cannot unpack cut"):
        copy(source, root, "cut /", unpack_files=True)


def test_an_archives_unlisted_directories_do_not_inherit_set_group_id(source: Path, root: Path) -> None:
    os.chown(root, 5, 6)
    root.chmod(0o2775)
    (source / "packed").write_bytes(archive([("d/e/file", tarfile.REGTYPE, "")]))
    copy(source, root, "packed /new/", unpack_files=True)
    assert owner_and_mode(root / "new") == (0, 6, 0o2755)
    assert owner_and_mode(root / "new/d") == (0, 6, 0o755)
    assert owner_and_mode(root / "new/d/e") == (0, 0, 0o755)


@pytest.mark.parametrize("tar_format", ["gnu", "pax"])
def test_entries_after_a_sparse_file_are_unpacked(source: Path, root: Path, tar_format: str) -> None:
    long_name = "n" * 200
    (source / long_name).write_text("last")
    (source / "sparse").write_text("first")
    os.truncate(source / "sparse", 100_001)
    command = ["tar", "--sparse", f"--format={tar_format}", "-cf", "packed", "sparse", long_name]
    subprocess.run(command, cwd=source, check=True)
    copy(source, root, "packed /", unpack_files=True)
    for name in ("sparse", long_name):
        assert (root / name).read_bytes() == (source / name).read_bytes()


@pytest.mark.parametrize("size", [600, 2048], ids=["in the padding", "after an extended header"])
def test_an_archive_that_is_cut_between_files_is_refused(source: Path, root: Path, size: int) -> None:
    packed = archive([("first", tarfile.REGTYPE, ""), ("n" * 200, tarfile.REGTYPE, "")])
    (source / "cut").write_bytes(packed[:size])
    with pytest.raises(Invalid, match="cannot unpack cut"):
        copy(source, root, "cut /", unpack_files=True)


def test_a_cancelled_copy_stops(source: Path, root: Path) -> None:
    stop = Event()
    stop.set()
    with pytest.raises(Unavailable, match="cancelled"):
        copy_files(Copy(sources=(".",), destination="/"), SourceTree(source), root, {}, stop)
    assert names(root) == ""


@pytest.mark.parametrize(
    ("edit", "counts"),
    [
        (lambda source: (source / "x/y/c.txt").write_text("new"), True),
        (lambda source: (source / "x/y/c.txt").rename(source / "x/c.txt"), True),
        (lambda source: (source / "x/y").chmod(0o711), True),
        (lambda source: os.utime(source / "x/y/c.txt", (5, 5)), False),
        (lambda source: os.chown(source / "x/y/c.txt", 7, 7), False),
        (lambda source: (source / "x/b.md").write_text("excluded"), False),
        (lambda source: (source / "a.txt").write_text("elsewhere"), False),
    ],
)
def test_the_digest_covers_what_is_copied(source: Path, edit: Callable[[Path], object], counts: bool) -> None:
    step = Copy(sources=("up/x",), destination="/", exclude=("*.md",))
    before = copy_digest(step, SourceTree(source))
    edit(source)
    assert (copy_digest(step, SourceTree(source)) != before) == counts


def test_a_mirrors_files_are_not_read_again(source: Path) -> None:
    mirror = ContextFiles(source.parent, read_listing(source.parent))
    read = mount_digest(SourceTree(source), "/")
    (source / "a.txt").write_text("unlisted")
    assert mount_digest(SourceTree(source, files=mirror), "/") == read


def test_a_context_is_roots_and_lacks_ignored_files(source: Path, tmp_path: Path) -> None:
    (source / ".dockerignore").write_text("*\n!**/b.md\n")
    os.chown(source / "x/b.md", 7, 7)
    (source / "x/b.md").chmod(0o4755)
    copy_context(source, source / ".dockerignore", tmp_path / "copy")
    adopt_context(source, source / ".dockerignore")
    for context in (source, tmp_path / "copy"):
        assert names(context) == "x x/b.md"
        assert owner_and_mode(context / "x/b.md") == (0, 0, 0o4755)


# `{outside}` stands for a directory beside the two roots, which holds the file `a` and the directory `b`.
NAMES = st.sampled_from(["a", "b", "a/a", "a/b", "b/a", "a/b/a"])
TARGETS = NAMES | st.sampled_from(
    [
        ".",
        "..",
        "../outside",
        "../outside/a",
        "none/../../outside",
        "{outside}",
        "{outside}/a",
        "{outside}/new",
    ]
)
KINDS = st.sampled_from(
    [tarfile.SYMTYPE, tarfile.DIRTYPE, tarfile.REGTYPE, tarfile.LNKTYPE, tarfile.FIFOTYPE]
)
TREES = st.lists(st.tuples(NAMES, KINDS, TARGETS), max_size=4)
LINK_OUT = ("a", tarfile.SYMTYPE, "{outside}")


def create_tree(root: Path, members: Sequence[Member]) -> None:
    root.mkdir()
    for name, kind, target in members:
        with confined.located(root, name) as path, suppress(FileExistsError):
            if path is None:
                continue
            if kind == tarfile.DIRTYPE:
                path.mkdir()
            elif kind == tarfile.REGTYPE:
                path.touch(exist_ok=False)
            elif kind == tarfile.FIFOTYPE:
                os.mkfifo(path)
            else:
                path.symlink_to(target)


@settings(deadline=None, max_examples=50)
@given(TREES, TREES, st.lists(st.tuples(TARGETS, KINDS, TARGETS), max_size=5), TARGETS, TARGETS)
@example([LINK_OUT], [], [], "a", "b")
@example([("a", tarfile.DIRTYPE, "")], [LINK_OUT], [], ".", ".")
@example([], [], [LINK_OUT, ("b", tarfile.LNKTYPE, "a/a")], ".", ".")
@example([], [], [("a/b", tarfile.DIRTYPE, ""), LINK_OUT], ".", ".")
def test_no_step_reads_or_changes_files_outside_its_roots(
    sources: list[Member], existing: list[Member], entries: list[Member], name: str, destination: str
) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        top = Path(temporary, *"nested")  # even a faulty step stays in the temporary directory
        source, root, outside = top / "source", top / "root", top / "outside"
        (outside / "b").mkdir(parents=True)
        (outside / "a").write_text("private")

        def filled(members: Sequence[Member]) -> list[Member]:
            return [
                (name.format(outside=outside), kind, link.format(outside=outside))
                for name, kind, link in members
            ]

        def surroundings() -> dict[Path, object]:
            paths = {*top.iterdir(), *outside.rglob("*")} - {root}
            return {
                path: (owner_and_mode(path), path.lstat().st_mtime_ns, path.lstat().st_size) for path in paths
            }

        create_tree(source, filled(sources))
        create_tree(root, filled(existing))
        (source / "packed").write_bytes(archive(filled(entries)))
        destination = "/" + destination.format(outside=outside)
        before = surroundings()
        for pattern in (name.format(outside=outside), "packed", "*/a", "*"):
            with suppress(Invalid):
                copy(source, root, f"{pattern} {destination}", chown="7", chmod=0o777, unpack_files=True)
            for copied, status in confined.walk(root):
                assert not stat.S_ISREG(status.st_mode) or (root / copied).read_bytes() != b"private"
        with suppress(Invalid):
            make_directory(MakeDirectory(path=f"{destination}/new", chown="7"), root)
        assert surroundings() == before
