"""The planning of Dockerfiles. tests/integration/test_builds.py compares whole builds with BuildKit's."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_agent.images.builds.plan.planner import Planner
from node_agent.images.builds.plan.steps import (
    BindMount,
    CacheMount,
    Copy,
    FromContext,
    FromImage,
    FromStage,
    InlineFile,
    MakeDirectory,
    Scratch,
    SecretMount,
    SshMount,
    TmpfsMount,
    step_key,
)
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases, ignored, secrets
from tests.builds.planning import plan

AMD64 = "linux/amd64"


def last_operation(text: str, **arguments: str):
    return plan(f"FROM a\n{text}", args=arguments).target.steps[-1].operation


@pytest.mark.parametrize(
    ("text", "operation"),
    [
        ("COPY --link --chown=1 x y", Copy(sources=("x",), destination="/base/y", chown="1")),
        ("COPY --link --chmod=0750 x .", Copy(sources=("x",), destination="/base/", chmod=0o750)),
        ('COPY --exclude="a b" x /y/.', Copy(sources=("x",), destination="/y/", exclude=("a b",))),
        ('ADD ["a b", "$GOPATH"]', Copy(sources=("a b",), destination="/go", unpack_files=True)),
        ("ADD --unpack=false --chmod=u+x x //", Copy(sources=("x",), destination="/", chmod="u+x")),
        ("COPY --from=scratch / /", Copy(origin=Scratch(), sources=("/",), destination="/")),
        ("USER app\nWORKDIR ../x/", MakeDirectory(path="/x", chown="app")),
        ("WORKDIR /", None),
        ("ENV A=1", None),
    ],
)
def test_operations(text, operation):
    assert last_operation(text) == operation


@pytest.mark.parametrize(
    ("text", "key", "value"),
    [
        ("ARG V=1\nENV PATH=$V$GOPATH B=$PATH", "Env", ["PATH=1/go", "GOPATH=/go", "B=/bin"]),
        ("EXPOSE 7-8/UDP 7", "ExposedPorts", {"7/udp": {}, "8/udp": {}, "7/tcp": {}}),
        ("ENTRYPOINT e", "Cmd", None),
        ('SHELL ["bash", "-c"]\nCMD $V\nENTRYPOINT e', "Cmd", ["bash", "-c", "$V"]),
        (
            "HEALTHCHECK --start-interval=1s CMD x",
            "Healthcheck",
            {"Test": ["CMD-SHELL", "x"], "StartInterval": 10**9},
        ),
        ("ONBUILD COPY <<E /\n$V\nE", "OnBuild", ["COPY <<E /\n$V\nE"]),
        ("LABEL a=1\nFROM 0\nLABEL b=2\nFROM 0\nCOPY --from=1 x y", "Labels", {"a": "1"}),
    ],
)
def test_configuration(text, key, value):
    assert plan(f"FROM a\n{text}").target.config.get(key) == value


@given(st.text(st.characters(exclude_characters="\0")))
def test_an_argument_is_expanded_only_once(value):
    assert last_operation("ARG V\nENV A=$V\nRUN x", V=value).env["A"] == value


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("ARG V=global\nFROM a", None),
        ("ARG V=global\nFROM a\nARG V", "global"),
        ("FROM a\nENV V=env\nARG V=arg", "arg"),
        ("FROM a\nENV V=env\nARG V=arg\nFROM 0", "env"),
        ("FROM a\nARG V=arg\nFROM 0", "arg"),
        ("ARG V=$BUILDARCH-$TARGETVARIANT-$TARGETSTAGE\nFROM a AS b\nARG V", "amd64-v7-b"),
        ("FROM a\nARG TARGETARCH=own\nARG V=$TARGETARCH", "own"),
    ],
)
def test_scopes_of_arguments(text, value):
    run = plan(f"{text}\nRUN x", platforms=("linux/arm/v7",)).target.steps[-1].operation
    assert run.env.get("V") == value


@pytest.mark.parametrize(
    ("platform", "value"),
    [("linux/arm64/v8", "linux/arm64"), ("linux/x86_64/v1", "linux/amd64"), ("linux/arm/v8", "linux/arm/v8")],
)
def test_the_target_platform_omits_a_default_variant(platform, value):
    run = plan("FROM a\nARG TARGETPLATFORM\nRUN x", platforms=(platform,)).target.steps[-1].operation
    assert run.env["TARGETPLATFORM"] == value


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("", "cannot be empty"),
        ("RUN a\nFROM a", "line 1: only ARG may come before"),
        ("\nARG A=${\nFROM a", "line 2: cannot expand"),
        ("FROM a\n\nRUN <<E\nx\nE\nRUM b", "line 6: unknown instruction: RUM"),
        ("FROM a\nONBUILD EXPOSE x\nFROM 0", "line 3: EXPOSE x"),
    ],
)
def test_bad_dockerfiles(text, problem):
    with pytest.raises(Invalid, match=re.escape(problem)):
        plan(text)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("FROM $NONE", "name is empty"),
        ("FROM a b", "write FROM IMAGE"),
        ("ONBUILD FROM a", "not allowed as an ONBUILD trigger"),
        ("ENV A=${B", "bad substitution"),
        ('ENV A="b', 'a closing " is missing'),
        ("ENV A=1 B", "B has no value"),
        ("ENV A=${V:?}", "V: is not set"),
        ("EXPOSE 9-8", "write PORT or FIRST-LAST"),
        ("WORKDIR", "WORKDIR requires at least one argument"),
        ("STOPSIGNAL x", "not a signal"),
        ("SHELL bash", "JSON list"),
        ("HEALTHCHECK --interval=5 CMD x", "must be a duration"),
        ("COPY a", "a source and a destination"),
        ("COPY --chown app a /", "--chown has no value"),
        ("COPY --chmod=u+q a /", "must be octal"),
        ("COPY --parents=maybe a /", "true or false"),
        ("COPY <<.. /\n..", "cannot be a file"),
        ('COPY ["\\u0000", "/"]', "NUL"),
        ("ADD https://a.example/b.git#v1 /b", "a git repository as a source"),
        ("ADD --parents a /", "ADD has no flag --parents"),
        ("ADD --checksum=sha256:0 a /", "one HTTP"),
        ("ADD --checksum=md5:0 http://localhost/a /", "hex digits"),
        ("RUN <<EOF\na\n", "here-document EOF has no end"),
        ("RUN --security=insecure x", "only --security=sandbox"),
        ("RUN --network=ns:/a x", "use default or none or host"),
        ("RUN --mount=type=tmpfs,target=/a,size=big x", "not a size"),
        ("RUN --mount=type=cache,taget=/a x", "no option 'taget'"),
        ("RUN --mount=target=.. x", "cannot replace /"),
    ],
)
def test_an_error_names_the_line(text, problem):
    with pytest.raises(Invalid, match=f"^Dockerfile line 4: .*{re.escape(problem)}"):
        plan(f"FROM \\\n a\n# comment\n{text}")


@pytest.mark.parametrize(
    ("run", "command"),
    [
        ("b \\\n  && c $V\n", "b   && c $V"),
        ('echo "<<EOF" a<<EOF $((1 << n))\n', 'echo "<<EOF" a<<EOF $((1 << n))'),
        ("--network=none <<EOF\nset -e\necho a\n\nEOF\n", "set -e\necho a\n\n"),
        ("<<-EOF\n\tif a; then\n\t\tb\n\tfi\n\tEOF\n", "if a; then\nb\nfi\n"),
        ("<<'E F'\n# it's \"$A\" \\t\nE F\n", '# it\'s "$A" \\t\n'),
        ("cat <<A <<\\B >x\na\nA\nb\nB\n", "cat <<A <<\\B >x\na\nA\nb\nB"),
        ("cat << 'A' >x\na\nA\n", "cat << 'A' >x\na\nA"),
        ("<<EOF python3\na\nEOF\n", "<<EOF python3\na\nEOF"),
        ("\\\n # why\n\n python3 <<EOF && b\r\nprint(1)\r\nEOF\r\n", "python3 <<EOF && b\nprint(1)\nEOF"),
    ],
)
def test_shell_commands(run, command):
    assert last_operation(f"RUN {run}").argv == ("/bin/sh", "-c", command)


def test_a_script_with_an_interpreter_is_a_file():
    (step,) = plan("FROM a\nRUN <<py\n#!/usr/bin/python3\nprint(1)\npy\n").target.steps
    assert step.operation.script == InlineFile("py", "#!/usr/bin/python3\nprint(1)\n")
    assert step.operation.argv == ("/bin/sh", "-c", "/dev/pipes/py")
    assert step.text == "RUN <<py (#!/usr/bin/python3 print(1))"


def test_here_documents_become_files():
    copy = last_operation(
        "ARG V=1\nARG W=2\nENV B=$V-b C='$V' D=\"d e\"\nENV E is $W\n"
        'COPY <<one <<"../two" three /etc/\n'
        "${V} $W $B $C $D $E ${none:-default} ${V:+set} \\$V [$none]\none\n$V caf\udce9\n../two\n",
        W="given",
    )
    assert copy.sources == ("three",)
    assert copy.inline_files == (
        InlineFile("one", "1 given 1-b $V d e is given default set $V []\n"),
        InlineFile("two", "$V caf\udce9\n"),
    )


@pytest.mark.parametrize(
    ("flag", "mount"),
    [
        ("source=.", BindMount(target="/base")),
        (
            "from=b,src=../x,dst=$GOPATH,rw",
            BindMount(target="/go", origin=FromImage("b", AMD64), source="/x", read_only=False),
        ),
        (
            "type=cache,dst=x/,uid=7,sharing=locked",
            CacheMount(target="/base/x", id="x", uid=7, sharing="locked"),
        ),
        ("type=tmpfs,target=/t,size=1k", TmpfsMount(target="/t", size=1024)),
        ("type=secret,id=s,required", SecretMount(id="s", target="/run/secrets/s", required=True)),
        ("type=secret,target=s,mode=0444", SecretMount(id="s", target="/base/s", mode=0o444)),
        ("type=secret,source=s,env=S", SecretMount(id="s", target=None, env="S")),
        ("type=ssh", SshMount(target="/run/buildkit/ssh_agent.0")),
    ],
)
def test_mounts(flag, mount):
    text = f"RUN --mount={flag} x"
    assert last_operation(text).mounts == (mount,)
    assert secrets(text) == (["s"] if isinstance(mount, SecretMount) else [])


def test_implicit_variables():
    run = last_operation("RUN --mount=type=ssh,target=/s --mount=type=ssh,id=b x", NO_PROXY="n", OTHER="o")
    assert run.env == {"PATH": "/bin", "GOPATH": "/go", "SSH_AUTH_SOCK": "/s"}
    assert run.proxy_env == {"NO_PROXY": "n", "no_proxy": "n"}


@pytest.mark.parametrize(("network", "count"), [("", 0), ("host", 0), ("none", 1), ("container:t1", 1)])
def test_a_step_that_leaves_the_builds_network_causes_a_warning(network, count):
    assert len(plan("FROM a\nRUN --network=host x", network=network).warnings) == count
    assert plan("FROM a\nRUN --network=none x\nRUN x", network=network).warnings == ()


def test_warnings():
    assert plan("FROM a AS b\nRUN --mount=from=b,Z x").warnings == (
        "--from=b is taken as an image: to use the stage, define it earlier",
        "the option z of RUN --mount is ignored",
    )


def test_only_needed_stages_are_planned():
    text = "FROM a AS tools\nFROM b AS test\nFROM a\nARG S=tools\nRUN --mount=from=$S x"
    assert list(plan(text).stages) == [0, 2]
    assert list(plan(text, target="TEST").stages) == [1]


def test_base_images_are_requested_together_and_a_trigger_can_add_one():
    text = "FROM a AS tools\nFROM unused\nFROM --platform=aarch64 b\nFROM c\nCOPY --from=2 x y"
    a, b, c = FromImage("a", AMD64), FromImage("b", "linux/arm64"), FromImage("c", AMD64)
    planner = Planner(text, BuildImage(context=""), AMD64)
    assert planner.missing_images({}) == {b: 3, c: 4}
    configs = {b: {}, c: {"OnBuild": ["COPY --from=tools x y"]}}
    assert planner.missing_images(configs) == {a: 1}
    configs[a] = {}
    assert planner.missing_images(configs) == {}
    target = planner.plan(configs).target
    assert [(step.line, *step.origins) for step in target.steps] == [(4, FromStage(0)), (5, FromStage(2))]
    assert "OnBuild" not in target.config


def test_additional_contexts_replace_images_and_stages():
    text = "FROM a AS files\nRUN x\nFROM docker.io/library/b:latest\nCOPY --from=files x y"
    contexts = {"files": "/files", "b": "docker-image://c"}
    (stage,) = plan(text, additional_contexts=contexts).stages.values()
    assert (stage.base, *stage.steps[0].origins) == (FromImage("b", AMD64), FromContext("files"))
    replaced = plan(text, additional_contexts=contexts, target="files").target
    assert (replaced.base, replaced.steps) == (FromContext("files"), ())


@pytest.mark.parametrize(
    ("first", "second", "same"),
    [
        ("RUN x", "LABEL a=1\nARG UNSET\nrun x", True),
        ("COPY --from=b x /y", "ENV Y=/y\nUSER u\nCOPY --from=c x $Y", True),
        ("RUN x", "ARG V=1\nRUN x", False),
        ("RUN x", "USER u\nRUN x", False),
        ("RUN x", "FROM --platform=arm64 a\nRUN x", False),
        ("RUN --mount=type=cache x", "RUN --mount=type=tmpfs x", False),
        ("RUN <<E\n#!a\nE", "RUN <<E\n#!b\nE", False),
        ("COPY x y", "ADD x y", False),
    ],
)
def test_a_key_depends_on_what_the_step_does(first, second, same):
    first_key = step_key("parent", last_operation(first))
    second_key = step_key("parent", last_operation(second, HTTP_PROXY="proxy"))
    assert (first_key == second_key) == same


def test_a_key_depends_on_the_parent_and_the_files():
    copy = last_operation("COPY x y")
    assert len({step_key(parent, copy, [digest]) for parent in "ab" for digest in "ab"}) == 4


def test_the_ignore_file():
    text = "# a comment\n #file \n  a b  \n\n! a b/c\n!\n/x/\n./y\n."
    assert ignored(text) == [("#file", False), ("a b", False), ("a b/c", True), ("x", False), ("y", False)]


def test_base_images_are_named_with_the_defaults_of_arguments() -> None:
    text = (
        "ARG HOST=ghcr.io V=1\nFROM --platform=$BUILDPLATFORM \\\n ${HOST}/acme/base:$V\n"
        "COPY --from=${OTHER:-quay.io}/a b c\nRUN --mount=from=reg.example/tool,target=/t x\n"
    )
    assert bases(text, {"V": "2"}) == ["ghcr.io/acme/base:2", "quay.io/a", "reg.example/tool"]


def test_the_history_names_arguments_without_their_values() -> None:
    steps = plan("FROM a\nARG PASSWORD B=1\nRUN login $PASSWORD", args={"PASSWORD": "hunter2"}).target.steps
    assert [step.history for step in steps] == ["ARG PASSWORD B", "RUN /bin/sh -c login $PASSWORD"]


def test_the_history_omits_the_login_of_a_url() -> None:
    (step,) = plan("FROM a\nADD https://token@host/@a/b c@d /").target.steps
    assert step.history == "ADD https://host/@a/b c@d /"
