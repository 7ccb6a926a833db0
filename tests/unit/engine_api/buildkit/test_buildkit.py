"""Converting BuildKit clients' requests to builds, and archiving the files that they send."""

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator

import pytest

from engine_api.buildkit import inputs, request
from engine_api.buildkit.definitions import define_image
from engine_api.buildkit.pb import messages_pb2 as pb
from engine_api.buildkit.progress import Steps
from engine_api.buildkit.session import packed
from engine_api.buildkit.status_queue import DEPTH, StatusQueue
from pyswarm.api import BuildStep
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import secrets
from pyswarm.images.registries import header
from pyswarm.plumbing.clock import SystemClock
from tests.unit.build_events import event


def test_buildkit_options_become_a_build_request() -> None:
    options = {
        "filename": "Dockerfile",
        "target": "prod",
        "no-cache": "",
        "image-resolve-mode": "pull",
        "build-arg:A": "1",
        "label:l": "v",
        "add-hosts": "a=1.2.3.4,b=::1",
        "shm-size": "64",
        "platform": "linux/amd64",
        "context:base": "docker-image://alpine",
    }
    assert request.arguments(options, "moby", {"name": "app,reg:5000/app:2"}) == BuildImage(
        context="-",
        tags=("app:latest", "reg:5000/app:2"),
        args={"A": "1"},
        labels={"l": "v"},
        target="prod",
        no_cache=True,
        pull=True,
        extra_hosts=("a=1.2.3.4", "b=::1"),
        shm_size=64,
        platforms=("linux/amd64",),
        additional_contexts={"base": "docker-image://alpine"},
    )


@pytest.mark.parametrize(
    ("options", "exporter", "words"),
    [
        ({}, "local", "output 'local' is not supported"),
        ({"requestid": "frontend.lint"}, "", "frontend.lint is not supported"),
        ({"platform": "linux/amd64,linux/arm64"}, "", "multi-platform"),
        ({"context:x": "input:x"}, "", "build context x"),
    ],
)
def test_unsupported_build_options_are_refused(options: dict[str, str], exporter: str, words: str) -> None:
    with pytest.raises(Invalid, match=words):
        request.arguments(options, exporter, {})


def test_registries_and_excluded_files_are_read_from_the_build_inputs() -> None:
    text = (
        "FROM --platform=linux/amd64 reg.example/a AS b\nFROM nginx\nCOPY --from=ghcr.io/x/y /a /\n"
        "RUN --mount=type=secret,id=one --mount=type=cache,target=/c --mount=target=/run/two,type=secret cat\n"
    )
    assert request.registries(text, {}) == ["reg.example", "docker.io", "ghcr.io"]
    assert secrets(text) == ["one", "two"]
    assert request.excluded("# no\n a b \n! /c/\n\n") == ["a b", "!c"]


async def test_files_become_an_archive() -> None:
    """A file that shrinks or grows while it is read keeps the length that was announced."""

    async def entries() -> AsyncIterator[tuple[tarfile.TarInfo, bytes]]:
        for name, pieces in (("whole", [b"ab", b"cd"]), ("shrunk", [b"ab"]), ("grown", [b"abcdef"])):
            info = tarfile.TarInfo(name)
            info.size = 4
            yield info, b""
            for piece in pieces:
                yield info, piece

    data = b"".join([piece async for piece in packed(entries())])
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        read = {member.name: file.read() for member in archive if (file := archive.extractfile(member))}
    assert read == {"whole": b"abcd", "shrunk": b"ab\0\0", "grown": b"abcd"}


def test_build_steps_become_buildkit_progress_messages() -> None:
    steps, step = Steps("ref", SystemClock()), BuildStep(id=1, position="1/2", instruction="RUN a")
    (first,) = steps.convert(event("started", step)).vertexes
    assert (first.name, first.HasField("completed")) == ("[1/2] RUN a", False)
    output = steps.convert(event("output", step, "STEP 1/2: x"))
    assert (output.logs[0].vertex, output.logs[0].msg, len(output.vertexes)) == (
        first.digest,
        b"STEP 1/2: x\n",
        0,
    )
    (done,) = steps.convert(event("done", step)).vertexes
    assert (done.digest, done.HasField("completed")) == (first.digest, True)
    assert steps.end() == pb.StatusResponse()


def test_the_steps_of_concurrent_stages_stay_apart() -> None:
    steps = Steps("ref", SystemClock())
    a, b, c = (BuildStep(id=n, stage=f"{n}/3", position="2/2", instruction="RUN make") for n in (1, 2, 3))
    (first,), (second,) = (steps.convert(event("started", step)).vertexes for step in (a, b))
    done = steps.convert(event("cached", c)).vertexes[-1]
    assert (done.name, done.cached, done.HasField("completed")) == ("[stage 3/3 2/2] RUN make", True, True)
    assert steps.convert(event("output", a, "output")).logs[0].vertex == first.digest
    steps.convert(event("failed", a))
    errors = {vertex.digest: vertex.error for vertex in steps.end("exit status 1").vertexes}
    assert errors == {first.digest: "exit status 1", second.digest: "context canceled"}


async def test_output_waits_for_a_client_only_while_it_asks_for_the_status() -> None:
    queue = StatusQueue()

    async def flood() -> None:
        for _ in range(10 * DEPTH):
            await queue.put(pb.StatusResponse(logs=[pb.VertexLog(msg=b"x")]))

    await flood()
    reader = queue.read()
    await anext(reader)
    flooding = asyncio.create_task(flood())
    await asyncio.sleep(0)
    assert not flooding.done()
    await reader.aclose()
    await flooding
    queue.close()
    assert len([status async for status in queue.read()]) == DEPTH


async def test_a_secret_without_a_user_name_is_an_identity_token() -> None:
    class Client:
        async def login(self, registry: str) -> tuple[str, str]:
            return ("", "token") if registry == "ghcr.io" else ("", "")

    auths, _ = await inputs._private(Client(), "ARG V=1\nFROM ghcr.io/acme/base:$V\nFROM nginx\n", {})
    assert auths == {"ghcr.io": header({"identitytoken": "token"})}


def test_the_result_of_one_build_is_a_context_of_the_next() -> None:
    options = {"context:base": "input:0-base", "context:raw": "input:raw", "build-arg:A": "input:0-base"}
    results = {"0-base": define_image("sha256:abc"), "raw": pb.Definition()}
    assert request.resolve_inputs(options, results) == {
        **options,
        "context:base": "docker-image://sha256:abc",
    }


def test_the_last_step_names_the_image() -> None:
    statuses = Steps("ref", SystemClock()).export("sha256:abc", ["app:1"]).statuses
    done = [status.id for status in statuses if status.HasField("completed")]
    assert done == ["writing image sha256:abc", "naming to docker.io/library/app:1"]
