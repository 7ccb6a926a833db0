"""The files and modes that the flags of COPY and ADD select."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from node_agent.images.builds.dockerfile import Inputs, translate
from node_agent.images.builds.dockerfile.inputs import CopyOptions
from node_agent.images.builds.dockerfile.modes import apply_mode
from node_agent.images.builds.source_tree import SourceTree
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid


@pytest.fixture
def tree(tmp_path: Path) -> SourceTree:
    for name in ("root/a.txt", "root/x/b.md", "root/x/y/c.txt", "outside"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / "root/up").symlink_to("..")
    (tmp_path / "root/absolute").symlink_to(tmp_path / "outside")
    return SourceTree(tmp_path / "root")


@pytest.mark.parametrize(
    ("source", "exclude", "names"),
    [
        ("./x/y/c.txt", (), "x x/y x/y/c.txt"),
        ("x/./y/*.txt", (), "y y/c.txt"),
        ("**/*.txt", (), "a.txt x x/y x/y/c.txt"),
        ("x/", ("x/y",), "x x/b.md"),
        ("absolute", (), "absolute"),
        ("x/*.none", (), ""),
    ],
)
def test_parents(tree: SourceTree, source: str, exclude: tuple[str, ...], names: str) -> None:
    top, *entries = tree.select([source], CopyOptions(parents=True, exclude=exclude))
    assert sorted(str(entry.relative_to(top)) for entry in entries) == names.split()


@pytest.mark.parametrize("source", ["missing", "../outside", "up/outside", "absolute"])
def test_a_source_must_be_inside_the_tree(tree: SourceTree, source: str) -> None:
    with pytest.raises(Invalid, match="does not exist"):
        tree.select([source], CopyOptions())


@pytest.mark.parametrize(
    ("symbolic", "before", "after"),
    [
        ("+x", 0o640, 0o751),
        ("a=rX", 0o600, 0o444),
        ("a=rX", 0o700, 0o555),
        ("a=rX", stat.S_IFDIR, 0o555),
        ("g=u-w,o=,u+s", 0o707, 0o4750),
    ],
)
def test_symbolic_modes(symbolic: str, before: int, after: int) -> None:
    assert apply_mode(symbolic, before) == after


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("COPY --chmod=u+q a /", "must be octal"),
        ("COPY --parents=maybe a /", "true or false"),
        ("ADD --parents a /", "only COPY"),
        ("ADD --checksum=sha256:0 a /", "one HTTP"),
        ("ADD --checksum=md5:0 http://localhost/a /", "hex digits"),
        ("RUN --mount=type=tmpfs,target=/a,size=big true", "not a size"),
    ],
)
def test_bad_flags_are_refused(line: str, problem: str) -> None:
    with pytest.raises(Invalid, match=problem):
        translate(f"FROM scratch\n{line}", BuildImage(context=""), "linux/amd64", Inputs())
