"""Dockerfiles of today for buildah of yesterday: here-documents, `COPY --link`, and what a context is without."""

from __future__ import annotations

import re
import shlex

import pytest

from node_agent.images.dockerfile import CONTEXT, Contents, Settings, ignore_file, written
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import ignored


def one(text: str, **arguments: str) -> str:
    """The last line."""
    return written(text, arguments).text.splitlines()[-1]


def script(line: str) -> str:
    """What `RUN eval "$(printf %b '...')"` evaluates."""
    words = shlex.split(line[line.index("$(printf") + 2 : line.rindex(")")])
    assert words[:2] == ["printf", "%b"]
    return re.sub(
        r"\\(\\|n|0[0-7]{3})",
        lambda found: {"\\": "\\", "n": "\n"}.get(found[1]) or chr(int(found[1], 8)),
        words[2],
    )


@pytest.mark.parametrize(
    "text",
    [
        "FROM a\nRUN b \\\n  && c\n",
        "# a comment\n\nFROM a AS b\nCOPY --from=b --chown=1 x y\nADD a b",
        'FROM a\nRUN echo "<<EOF" a<<EOF\nRUN echo $((1 << 2))\n',
        "# escape=`\nFROM a\nRUN b `\n c\n",
    ],
)
def test_others_are_left_alone(text: str) -> None:
    assert written(text, {}) == written(text, {"A": "1"})
    assert written(text, {}).text == text


@pytest.mark.parametrize(
    ("run", "evaluated"),
    [
        ("<<EOF\nset -e\necho a\n\nEOF\n", "set -e\necho a"),
        ("<<-EOF\n\tif a; then\n\t\tb\n\tfi\n\tEOF\n", "if a; then\nb\nfi"),
        ("<<'E F'\n# it's \"$A\" \\t\nE F\n", '# it\'s "$A" \\t'),
        ("cat <<A <<B >x\na\nA\nb\nB\n", "cat <<A <<B >x\na\nA\nb\nB"),
        ("\\\n # why\n\n python3 <<EOF && b\r\nprint(1)\r\nEOF\r\n", "python3 <<EOF && b\nprint(1)\nEOF"),
    ],
)
def test_scripts(run: str, evaluated: str) -> None:
    line = one(f"FROM a\nRUN {run}")
    assert line.split()[:4] == ["RUN", "eval", '"$(printf', "%b"]
    assert script(line) == evaluated
    assert "<<" not in line, "newer releases look for here-documents, too"


def test_flags_stay_in_front() -> None:
    assert one("RUN --mount=type=cache,target=/c \\\n --network=none <<E\na\nE\n").startswith(
        "RUN --mount=type=cache,target=/c --network=none eval "
    )


def test_a_script_with_an_interpreter_is_a_file() -> None:
    made = written("RUN <<py\n#!/usr/bin/python3\nprint(1)\npy\n", {})
    ((path, text),) = made.files.items()
    assert text == "#!/usr/bin/python3\nprint(1)\n"
    assert made.text == (
        f"RUN --mount=type=bind,from={CONTEXT},source={path},target=/run/heredoc/py /run/heredoc/py\n"
    )
    assert (
        made.as_people_wrote(f"STEP 1/1: {made.text}") == "STEP 1/1: RUN <<py (#!/usr/bin/python3 print(1))\n"
    )


def test_files() -> None:
    text = (
        "ARG G=global\nFROM a\nARG G\nARG V=1\nARG W=2\nENV B=$V-b C='$V' D=\"d e\"\nENV E is $W\n"
        'COPY --link --chown=7 <<one <<"two" three /etc/\n'
        "$G ${V} $W $B $C $D $E ${none:-default} ${V:+set} \\$V [$none]\none\n$V\ntwo\n"
    )
    made = written(text, {"W": "given"})
    (one, first), (two, second) = made.files.items()
    assert first == "global 1 given 1-b $V d e is given default set $V []\n"
    assert second == "$V\n"
    assert made.text.splitlines()[-2:] == [
        "COPY --chown=7 three /etc/",
        f"COPY --from={CONTEXT} --chown=7 --chmod=0644 {one} {two} /etc/",
    ]
    assert one.endswith("/one") and two.endswith("/two")


def test_links_are_copies() -> None:
    assert one("COPY --link --from=a b c\n") == "COPY --from=a b c"
    assert one('ADD --link=true --chown=1 ["a b", "c"]\n') == 'ADD --chown=1 ["a b", "c"]'


def test_a_document_without_an_end() -> None:
    with pytest.raises(Invalid, match="here-document EOF has no end"):
        written("RUN <<EOF\na\n", {})


def test_what_a_context_is_without() -> None:
    text = "# a comment\n #file \n  a b  \n\n! a b/c\n!\n/x/\n./y\n."
    assert ignore_file(ignored(text)).splitlines() == ["\\#file", "a b", "!a b/c", "x", "y"]


@pytest.mark.parametrize(
    ("before", "target", "asked"),
    [
        ("FROM a\nWORKDIR /app\nWORKDIR sub", "/app/sub/x", False),
        ("FROM a AS b\nENV D=/d\nWORKDIR $D\nENV D=/e\nFROM b", "/d/x", False),
        ("FROM a\nWORKDIR sub", "/base/sub/x", True),
        ("ARG I=a\nFROM $I\nWORKDIR ${GOPATH}/src", "/go/src/x", True),
        ("FROM scratch", "/x", False),
    ],
)
def test_a_target_is_from_the_working_directory(before, target, asked):
    text = f"{before}\nRUN --mount=type=cache,dst=x true\n"
    assert set(written(text, {}).questions) == ({Settings("a")} if asked else set())
    made = written(text, {}, answers={Settings("a"): ("/base", "GOPATH=/go")})
    assert made.text.endswith(f"RUN --mount=type=cache,target={target} true\n")


def test_nothing_is_asked_for_stages_that_are_not_built():
    text = (
        "FROM a AS tools\nRUN --mount=source=t,target=/t x\nFROM a AS test\nRUN --mount=source=u,target=/u x\n"
        "FROM a\nRUN --mount=from=tools,target=/v x\n"
    )
    assert written(text, {}).questions == [Contents("", "t"), Contents("tools", stage=True)]
    assert written(text, {}, "test").questions == [Contents("", "u")]


def test_a_here_document_need_not_be_utf_8() -> None:
    text = b"FROM a\nCOPY <<EOF /b\ncaf\xe9\nEOF\n".decode(errors="surrogateescape")
    (content,) = written(text, {}).files.values()
    assert content.encode(errors="surrogateescape") == b"caf\xe9\n"
