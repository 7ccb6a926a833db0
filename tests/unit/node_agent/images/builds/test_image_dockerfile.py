"""The translation of Dockerfiles for buildah. tests/integration/test_builds.py compares builds with BuildKit's."""

from __future__ import annotations

import re
import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_agent.images.builds.dockerfile import (
    CONTEXT,
    BaseImage,
    Contents,
    Image,
    Inputs,
    Translation,
    ignore_file,
    translate,
)
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases, ignored
from pyswarm.images.expansion import expand

BASE = BaseImage(id="1d", working_dir="/base", env=("GOPATH=/go",))


def translated(text: str, target: str = "", **arguments: str) -> tuple[Translation, list[object]]:
    """Return the translation, with BASE for every image, and the inputs that it asked for."""
    request, inputs, asked = BuildImage(context="", args=arguments, target=target), Inputs(), []
    while (result := translate(text, request, "linux/amd64", inputs)).missing is not None:
        asked.append(result.missing)
        if isinstance(result.missing, Image):
            inputs.images[result.missing] = BASE
        else:
            inputs.digests[result.missing] = "digest"
    return result, asked


def last_line(text: str, **arguments: str) -> str:
    return translated(f"FROM a\n{text}", **arguments)[0].text.splitlines()[-1]


def script(line: str) -> str:
    """Return what `RUN eval "$(printf %b '...')"` evaluates."""
    words = shlex.split(line[line.index("$(printf") + 2 : line.rindex(")")])
    assert words[:2] == ["printf", "%b"]
    return re.sub(
        r"\\(\\|n|0[0-7]{3})",
        lambda found: {"\\": "\\", "n": "\n"}.get(found[1]) or chr(int(found[1], 8)),
        words[2],
    )


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("RUN b \\\n  && c $V\n", "RUN b   && c $V"),
        ('RUN echo "<<EOF" a<<EOF $((1 << 2))\n', 'RUN echo "<<EOF" a<<EOF $((1 << 2))'),
        ("COPY --link --chown=1 x y", "COPY --chown=1 x y"),
        ('ADD --link=true ["a b", "c"]\n', """ADD ["'a b'", "c"]"""),
        ("ARG V=1\nENV A=$V$GOPATH", "ENV A=1/go"),
        ("EXPOSE 7-8/UDP", "EXPOSE 7/udp 8/udp"),
    ],
)
def test_instructions_are_translated(text: str, line: str) -> None:
    assert last_line(text) == line


@given(st.text(st.characters(blacklist_characters="\n")))
def test_any_argument_reaches_buildah_as_a_literal(value: str) -> None:
    step = translated("FROM a\nARG V\nENV A=$V", V=value)[0].stages[0][-1]
    assert expand(step.text.removeprefix("ENV A="), {"V": "other"}) == value


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("", "cannot be empty"),
        ("RUN a\nFROM a", "only ARG may come before"),
        ("FROM a\n\nRUN <<E\nx\nE\nRUM b", "line 6: unknown instruction: RUM"),
        ("FROM a\nRUN <<EOF\na\n", "here-document EOF has no end"),
        ("FROM $NONE", "name is empty"),
        ("FROM a b", "write FROM IMAGE"),
        ("FROM a\nENV A=${B", "bad substitution"),
        ('FROM a\nENV A="b', 'a closing " is missing'),
        ("FROM a\nENV A=1 B", "B has no value"),
        ("FROM a\nENV A=${V:?}", "V: is not set"),
        ("FROM a\nEXPOSE 9-8", "write PORT or FIRST-LAST"),
        ("FROM a\nADD https://a.example/b.git#v1 /b", "a git repository as a source"),
        ("FROM a\nWORKDIR", "WORKDIR requires at least one argument"),
    ],
)
def test_errors(text: str, problem: str) -> None:
    with pytest.raises(Invalid, match=re.escape(problem)):
        translated(text)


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
def test_here_documents_become_scripts(run: str, evaluated: str) -> None:
    line = last_line(f"RUN {run}")
    assert line.split()[:4] == ["RUN", "eval", '"$(printf', "%b"]
    assert script(line) == evaluated
    assert "<<" not in line, "newer buildah releases would parse << as a here-document"


def test_run_flags_stay_before_the_script() -> None:
    assert last_line("RUN --mount=type=cache,target=/c \\\n --network=none <<E\na\nE\n").startswith(
        "RUN --mount=type=cache,target=/c --network=none eval "
    )


def test_a_script_with_an_interpreter_is_a_file() -> None:
    result, _ = translated("FROM a\nRUN <<py\n#!/usr/bin/python3\nprint(1)\npy\n")
    ((path, text),) = result.files.items()
    assert text == "#!/usr/bin/python3\nprint(1)\n"
    assert result.text.endswith(
        f"RUN --mount=type=bind,from={CONTEXT},source={path},target=/run/heredoc/py,ro,nosuid,nodev "
        "/run/heredoc/py\n"
    )
    assert result.restore_step("STEP 2/2: ...") == "STEP 2/2: RUN <<py (#!/usr/bin/python3 print(1))"


def test_added_steps_are_neither_shown_nor_counted() -> None:
    result, _ = translated("FROM a\nWORKDIR /$V\nUSER b")
    assert [result.restore_step(f"STEP {number}/4: x") for number in range(1, 5)] == [
        "STEP 1/3: FROM a",
        "STEP 2/3: WORKDIR /$V",
        "",
        "STEP 3/3: USER b",
    ]
    assert result.restore_step("output") is None


def test_here_documents_become_files() -> None:
    text = (
        "ARG G=global\nFROM a\nARG G\nARG V=1\nARG W=2\nENV B=$V-b C='$V' D=\"d e\"\nENV E is $W\n"
        'COPY --link --chown=7 <<one <<"two" three /etc/\n'
        "$G ${V} $W $B $C $D $E ${none:-default} ${V:+set} \\$V [$none]\none\n$V\ntwo\n"
    )
    result, _ = translated(text, W="given")
    (one, first), (two, second) = result.files.items()
    assert first == "global 1 given 1-b $V d e is given default set $V []\n"
    assert second == "$V\n"
    assert result.text.splitlines()[-2:] == [
        "COPY --chown=7 three /etc/",
        f"COPY --from={CONTEXT} --chown=7 --chmod=0644 {one} {two} /etc/",
    ]
    assert one.endswith("/one") and two.endswith("/two")


def test_the_ignore_file() -> None:
    text = "# a comment\n #file \n  a b  \n\n! a b/c\n!\n/x/\n./y\n."
    assert ignore_file(ignored(text)).splitlines() == ["\\#file", "a b", "!a b/c", "x", "y"]


@pytest.mark.parametrize(
    ("before", "target"),
    [
        ("FROM a\nWORKDIR /app\nWORKDIR sub", "/app/sub/x"),
        ("FROM a AS b\nENV D=/d\nWORKDIR $D\nENV D=/e\nFROM b", "/d/x"),
        ("FROM a\nWORKDIR sub", "/base/sub/x"),
        ("ARG I=a\nFROM $I\nWORKDIR ${GOPATH}/src", "/go/src/x"),
        ("FROM scratch", "/x"),
    ],
)
def test_a_mount_target_is_relative_to_the_working_directory(before, target):
    result, _ = translated(f"{before}\nRUN --mount=type=cache,dst=x true\n")
    assert result.text.endswith(f"RUN --mount=type=cache,target={target} true\n")


def test_stages_that_are_not_built_need_no_inputs():
    text = (
        "FROM a AS tools\nRUN --mount=source=t,target=/t x\nFROM b AS test\nRUN --mount=source=u,target=/u x\n"
        "FROM a\nRUN --mount=from=tools,target=/v x\n"
    )
    assert translated(text)[1] == [
        Image("a", use="run"),
        Contents("", "t"),
        Contents("pyswarm-stage-0", stage=True),
    ]
    assert translated(text, "test")[1] == [Image("b", use="run"), Contents("", "u")]


def test_a_here_document_need_not_be_utf_8() -> None:
    text = b"FROM a\nCOPY <<EOF /b\ncaf\xe9\nEOF\n".decode(errors="surrogateescape")
    (content,) = translated(text)[0].files.values()
    assert content.encode(errors="surrogateescape") == b"caf\xe9\n"


def test_base_images_are_named_with_the_defaults_of_arguments() -> None:
    text = (
        "ARG HOST=ghcr.io V=1\nFROM --platform=$BUILDPLATFORM \\\n ${HOST}/acme/base:$V\n"
        "COPY --from=${OTHER:-quay.io}/a b c\nRUN --mount=from=reg.example/tool,target=/t x\n"
    )
    assert bases(text, {"V": "2"}) == ["ghcr.io/acme/base:2", "quay.io/a", "reg.example/tool"]
