"""Node commands: validation, streamed data and cleanup."""

import io
import json
import tarfile
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from node_agent.commands.images.builds import BuildCommands
from node_agent.commands.images.registries import RegistryCommands
from node_agent.commands.images.store import StoreCommands
from node_agent.commands.run import Commands
from node_agent.images.transfer.lookup import Pin
from pyswarm.api import BuildEvent, NodeCommand, NodeReply
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import NotFound
from tests.archives import tar_of
from tests.unit.node_link import EndlessBudget, NoOwnership


class Images:
    """A fake for buildah that records its calls. The integration tests use the real program."""

    def __init__(self) -> None:
        self.built: list[tuple[BuildImage, dict[str, bytes]]] = []

    async def build(self, request: BuildImage, progress: Any, **options: Any) -> str:
        progress(BuildEvent(kind="output", text="building"))
        files = {p.name: p.read_bytes() for p in Path(request.context).rglob("*") if p.is_file()}
        self.built.append((request, files))
        return "id"

    ownership = NoOwnership()

    def digests_of(self, image, names):
        return {}

    async def env(self, reference, auth, *, may_fetch):
        return ()

    async def inspect(self, name: str) -> Mapping[str, Any]:
        raise NotFound(f"no such image: {name}")

    async def pull(self, reference: str, *, auth: str, progress: Any) -> None:
        raise NotFound(reference)

    def built_here(self, reference: str) -> None:
        return None

    async def pin(self, reference: str, auth: str) -> Pin:
        return Pin("sha256:" + "0" * 64)

    async def platforms(self, reference: str, auth: str) -> list[str]:
        return []

    def known_members(self, digest: str) -> dict[str, str]:
        return {}


async def run(
    commands: Commands, verb: str, args: object, pieces: list[bytes] | None = None
) -> list[NodeReply]:
    async def more() -> AsyncIterator[NodeCommand]:
        for piece in pieces or ():
            yield NodeCommand(data=piece)
        yield NodeCommand(eof=True)

    text = args if isinstance(args, str) else json.dumps(args)
    return [reply async for reply in commands.run(NodeCommand(verb=verb, args=text), more())]


def made(path: Path) -> tuple[Commands, Images]:
    images = Images()
    return Commands(
        StoreCommands(images, images, None, None, None, dict).handlers(),
        RegistryCommands(images, images, images, None, None).handlers(),
        BuildCommands(images, images, images, None, EndlessBudget(), path / "scratch", None, None).handlers(),
    ), images


@pytest.mark.parametrize(
    ("verb", "args", "words"),
    [
        ("image.fly", {}, "does not know the command 'image.fly'"),
        ("image.pull", "{", "arguments are not JSON"),
        ("image.pull", "[1]", "not a JSON object"),
        ("image.pull", {}, "needs the argument 'reference'"),
        ("image.build", {"context": "/x", "colour": "red"}, "unknown arguments colour"),
        ("image.build", {}, "needs the argument 'context'"),
    ],
)
async def test_an_invalid_command_gets_an_error_reply(
    tmp_path: Path, verb: str, args: object, words: str
) -> None:
    commands, _ = made(tmp_path)
    (reply,) = await run(commands, verb, args)
    assert (reply.kind, reply.error_class) == ("error", "Invalid")
    assert words in reply.text


async def test_an_error_reply_carries_the_error_class(tmp_path: Path) -> None:
    (reply,) = await run(made(tmp_path)[0], "image.inspect", {"name": "x"})
    assert (reply.kind, reply.error_class, reply.text) == ("error", "NotFound", "no such image: x")


@pytest.mark.parametrize(
    ("reference", "pinned"),
    [("nginx", "nginx:latest"), ("nginx:1", "nginx:1"), ("host:5000/a", "host:5000/a:latest")],
)
async def test_a_pinned_image_has_its_tag_and_digest(tmp_path: Path, reference: str, pinned: str) -> None:
    (reply,) = await run(made(tmp_path)[0], "image.resolve", {"reference": reference})
    assert json.loads(reply.text)["pinned"] == f"{pinned}@sha256:" + "0" * 64


async def test_a_streamed_context_is_unpacked_built_and_removed(tmp_path: Path) -> None:
    commands, images = made(tmp_path)
    data = tar_of({"Dockerfile": b"FROM scratch", "file": b"x" * 5000})
    pieces = [data[n : n + 1000] for n in range(0, len(data), 1000)]
    replies = await run(commands, "image.build", {"context": "-", "tags": ["t"]}, pieces)
    assert [r.kind for r in replies] == ["events", "result"]
    ((request, files),) = images.built
    assert request.tags == ("t",)
    assert files == {"Dockerfile": b"FROM scratch", "file": b"x" * 5000}
    assert list((tmp_path / "scratch").iterdir()) == []


@pytest.mark.parametrize("name", ["../outside", "/../../outside"])
async def test_a_member_that_would_leave_the_context_is_refused(tmp_path: Path, name: str) -> None:
    commands, images = made(tmp_path)
    (reply,) = await run(commands, "image.build", {"context": "-"}, [tar_of({name: b"x"})])
    assert (reply.kind, reply.error_class) == ("error", "Invalid")
    assert images.built == []
    assert not list(tmp_path.rglob("outside"))


@pytest.mark.parametrize("to", ["../..", "/"])
async def test_a_member_that_would_leave_the_context_through_a_link_is_refused(
    tmp_path: Path, to: str
) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    to = to if to != "/" else str(outside)
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        link = tarfile.TarInfo("link")
        link.type, link.linkname = tarfile.SYMTYPE, to
        tar.addfile(link)
        file = tarfile.TarInfo("link/escaped")
        file.size = 1
        tar.addfile(file, io.BytesIO(b"x"))
    commands, images = made(tmp_path)
    (reply,) = await run(commands, "image.build", {"context": "-"}, [out.getvalue()])
    assert (reply.kind, reply.error_class) == ("error", "Invalid")
    assert images.built == []
    assert not list(tmp_path.rglob("escaped"))


async def test_a_context_that_is_not_a_tar_archive_is_refused(tmp_path: Path) -> None:
    (reply,) = await run(made(tmp_path)[0], "image.build", {"context": "-"}, [b"nonsense"])
    assert "not a usable tar archive" in reply.text
