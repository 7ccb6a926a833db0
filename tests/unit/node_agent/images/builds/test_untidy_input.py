"""Untidy Dockerfiles, patterns, archives and git URLs give BuildKit's result, or an error that names the cause."""

import pytest

from node_agent.images.builds.copy import archives
from node_agent.images.builds.copy.writer import Writer
from node_agent.images.builds.remote_context import unpack_context
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases
from pyswarm.images.dockerignore import Pattern, dockerfile_text, name_pattern
from pyswarm.images.git_urls import GitUrl, is_git_url, parse_git_url
from pyswarm.images.instructions import instructions
from tests.builds.archives import COMPRESSIONS, DAMAGES, archive
from tests.builds.planning import plan

REPOSITORY = "https://git.example.test/shop.git"
HARMLESS = {
    "no end marker",
    "half an end marker",
    "text after the end marker",
    "two streams",
    "zeros after the stream",
    "text after the stream",
}
NEEDS_COMPRESSION = {"cut in the trailer", "changed byte"}


def test_the_dockerfile_wins_over_other_names(tmp_path):
    for name in ("Containerfile", "dockerfile", "Dockerfile"):
        (tmp_path / name).write_bytes(f"# {name}\rstill a comment".encode())
        assert dockerfile_text(tmp_path, "") == f"# {name}\rstill a comment"


@pytest.mark.parametrize(
    ("text", "keywords"),
    [
        ("RUN a\\\nUSER app", ["RUN"]),
        ("RUN a\\ \t\r\nUSER app", ["RUN"]),
        ("RUN a\\\\\nUSER app", ["RUN", "USER"]),
        ("RUN a\\\\\\\nUSER app", ["RUN", "USER"]),
        ("# escape=`\nRUN a``\nUSER app", ["RUN", "USER"]),
        ("# check=skip=all\n# escape=`\nRUN a`\nUSER app", ["RUN"]),
        ("# author=ann\n# escape=`\nRUN a`\nUSER app", ["RUN", "USER"]),
    ],
)
def test_only_a_single_escape_character_continues_a_line(text, keywords):
    assert [instruction.keyword for instruction in instructions(text)] == keywords


@pytest.mark.parametrize(
    ("start", "base"),
    [
        ("", "prod-arm64"),
        ("ARG FLAVOR", "dev-arm64"),
        ("ARG FLAVOR=test", "dev-arm64"),
    ],
)
def test_from_sees_only_declared_and_predefined_arguments(start, base):
    text = start + "\nFROM ${FLAVOR:-prod}-$TARGETARCH\nARG FLAVOR"
    assert bases(text, {"FLAVOR": "dev", "TARGETARCH": "arm64"}) == [base]


@pytest.mark.parametrize(
    ("line", "cause"),
    [('CMD ["sleep", 10]', "only strings"), (f"ADD {REPOSITORY}?branch=main /app", "a git repository")],
)
def test_a_refusal_names_the_line_and_the_cause(line, cause):
    with pytest.raises(Invalid, match=f"line 2.*{cause}"):
        plan(f"FROM scratch\n{line}")


@pytest.mark.parametrize(
    ("pattern", "matched"),
    [
        ("[!a]*", ["!x", "a.md"]),
        ("[^a]*", ["!x", "]x", "docs/b.md"]),
        ("[\\]]x", ["]x"]),
        ("**.md", ["a.md", "docs/b.md"]),
        ("docs/**.md", []),
    ],
)
def test_patterns_have_dockers_syntax(pattern, matched):
    assert list(filter(Pattern(pattern).match, ["!x", "]x", "a.md", "docs/b.md"])) == matched


def test_a_source_of_copy_has_no_double_star_and_no_open_class():
    assert name_pattern("a**.md").match("abc.md")
    with pytest.raises(Invalid, match="lacks a closing"):
        name_pattern("[a")


@pytest.mark.parametrize("compression", COMPRESSIONS)
@pytest.mark.parametrize("damage", sorted(DAMAGES.keys() - {"first header"}))
@pytest.mark.parametrize("is_context", [False, pytest.param(True, id="context")])
def test_an_archive_is_unpacked_completely_or_refused(compression, damage, is_context, tmp_path):
    path, target = tmp_path / "vendor.tar", tmp_path / "target"
    path.write_bytes(archive(compression, damage))
    target.mkdir()

    def unpack():
        if is_context:
            unpack_context(path, target)
        else:
            archives.unpack(str(path), str(target), Writer())

    if damage in HARMLESS or (compression == "none" and damage in NEEDS_COMPRESSION):
        unpack()
        assert {file.name: file.stat().st_size for file in target.iterdir()} == dict.fromkeys(
            ("one", "two", "three"), 96 * 1024
        )
    else:
        with pytest.raises(Invalid, match="build context" if is_context else "vendor.tar"):
            unpack()


@pytest.mark.parametrize(
    ("suffix", "parts"),
    [
        ("", {}),
        ("#v1:app", {"ref": "v1", "directory": "app"}),
        ("?branch=fix%2Fa&subdir=app", {"ref": "refs/heads/fix/a", "directory": "app"}),
        ("?tag=refs/tags/v1&checksum=abc", {"ref": "refs/tags/v1", "checksum": "abc"}),
        ("?commit=abc", {"ref": "abc", "checksum": "abc"}),
        ("?ref=main#main:app", {"ref": "main", "directory": "app"}),
    ],
)
def test_a_git_url_is_understood(suffix, parts):
    assert is_git_url(REPOSITORY + suffix)
    assert parse_git_url(REPOSITORY + suffix) == GitUrl(REPOSITORY, **parts)


@pytest.mark.parametrize(
    ("query", "cause"),
    [
        ("keep-git-dir", "'keep-git-dir' is not supported"),
        ("branch=", "'branch' needs exactly one value"),
        ("tag=a&tag=b", "'tag' needs exactly one value"),
        ("tag=a&branch=b", "more than one ref"),
        ("subdir=a#:b", "more than one directory"),
    ],
)
def test_a_git_urls_query_is_refused_by_name(query, cause):
    with pytest.raises(Invalid, match=cause):
        parse_git_url(f"{REPOSITORY}?{query}")


@pytest.mark.parametrize(
    "url", ["https://example.test/get?file=a.git", f"{REPOSITORY}/raw/a", "http://a.git"]
)
def test_other_urls_are_downloads(url):
    assert not is_git_url(url)
