"""A node's mirror of a build context equals the client's files, and only changes are sent."""

import asyncio
import json
import os
import random
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from compose.builds import Build
from deployer.builds import context_sync
from deployer.builds.kept_listings import KeptListings
from deployer.builds.parallel import predecessors, run_builds
from deployer.builds.submit import build_on
from node_agent.images.builds.context_files import read_listing
from node_agent.images.builds.mirror_update import MirrorUpdate, read_part
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid, Unavailable
from pyswarm.images.context_listing import hash_file, part_of
from tests.unit.deployer.mirroring_node import Node


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


@pytest.fixture
def context(tmp_path: Path) -> Path:
    (directory := tmp_path / "project").mkdir()
    (directory / "Dockerfile").write_text("FROM scratch\n")
    return directory


async def test_only_changes_are_sent_even_after_a_restart(node: Node, context: Path, tmp_path: Path) -> None:
    (context / "large").write_bytes(os.urandom(1_000_000))
    for number in range(300):
        (context / f"small-{number}").write_text(str(number))
    assert await node.sync(context) > 1_000_000
    assert await node.sync(context) < 5_000
    (context / "small-1").write_text("changed")
    (context / "large").chmod(0o600)
    os.utime(context / "large", (1, 1))
    assert await node.sync(context) < 7_000
    assert node.seen[-1] == read_listing(context)
    assert await Node(tmp_path).sync(context) < 5_000


async def test_an_unchanged_context_waits_only_for_the_nodes_first_message(node: Node, context: Path) -> None:
    await node.sync(context)
    local, from_node = context_sync.LocalContext(context, ""), asyncio.Queue[bytes]()
    async with node.mirrors.updated(local.name, from_node.put, local.dialogue(from_node.get)):
        assert from_node.get_nowait() == b""  # the list of wanted files is still unread


async def test_a_sandboxed_build_gets_its_context_as_an_archive(
    node: Node, context: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    relay = node.link.command

    async def as_the_leader(inputs: AsyncIterator[NodeCommand]) -> AsyncIterator[NodeReply]:
        first = await anext(inputs)
        if json.loads(first.args).get("mirror"):
            raise Invalid("this build runs in a sandbox")

        async def all_inputs() -> AsyncIterator[NodeCommand]:
            yield first
            async for message in inputs:
                yield message

        async for reply in relay(all_inputs()):
            yield reply

    monkeypatch.setattr(node.link, "command", as_the_leader)
    await node.sync(context)
    assert [list(listing) for listing in node.seen] == [["Dockerfile"]]


async def test_a_failed_build_is_not_repeated_with_an_archive(
    node: Node, context: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node, "build", build := AsyncMock(side_effect=Invalid("exit status 1")))
    with pytest.raises(Invalid, match="exit status 1"):
        await node.sync(context)
    assert build.await_count == 1


async def test_a_secrets_file_stays_only_while_a_build_runs(node: Node, context: Path) -> None:
    (context / "token").write_text("confidential")
    (context / "twin").hardlink_to(context / "token")
    digest = read_listing(context)["token"].digest
    for options in ({"secrets": ({"id": "a", "value": "confidential"},)}, {"secret_digests": (digest,)}):
        await node.sync(context, **options)
        assert node.seen[-1] == read_listing(context)
        assert [path.name for path in node.mirrors.directory.glob("*/context/*")] == ["Dockerfile"]


async def test_a_broken_transfer_leaves_no_secrets_file(node: Node, context: Path) -> None:
    (context / "a-token").write_text("confidential")
    (context / "large").write_bytes(os.urandom(3_000_000))
    node.link.breaks_after = 2_400_000
    with pytest.raises(Unavailable, match="interrupted"):
        await node.sync(context, secrets=({"id": "a", "value": "confidential"},))
    async with asyncio.timeout(10):
        while list(node.mirrors.directory.glob("*/context/a-token")):  # noqa: ASYNC110 - the node has no event
            await asyncio.sleep(0.01)
    assert list(node.mirrors.directory.glob("*/context/Dockerfile"))


@pytest.mark.parametrize("seed", range(3))
async def test_the_mirror_follows_any_change(node: Node, context: Path, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(25):
        for _ in range(rng.randint(1, 4)):
            real = [
                context,
                *(context / name for name, e in read_listing(context).items() if e.kind == "directory"),
            ]
            path = rng.choice(real) / rng.choice(["a", "b", "c d", "\udcff"])
            action = rng.choice(
                ["write", "write", "mode", "file", "directory", "symlink", "hardlink", "remove"]
            )
            if action in ("write", "mode") and path.is_file() and not path.is_symlink():
                path.write_text(rng.choice("xyz")) if action == "write" else path.chmod(
                    rng.choice([0o600, 0o755])
                )
                continue
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink(missing_ok=True)
            files = [
                name for name, e in read_listing(context).items() if e.kind == "file" and name != "Dockerfile"
            ]
            if action == "directory":
                path.mkdir()
            elif action == "symlink":
                path.symlink_to(rng.choice(["a", "..", "./b/", "nowhere"]))
            elif action == "hardlink" and files:
                path.hardlink_to(context / rng.choice(files))
            elif action != "remove":
                path.write_text(rng.choice(["", "x"]))
        await node.sync(context)
        assert node.seen[-1] == read_listing(context)


async def test_an_old_file_is_read_again_only_if_it_changed(
    node: Node, context: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    read: list[str] = []
    monkeypatch.setattr(
        context_sync, "hash_file", lambda path, status: read.append(path) or hash_file(path, status)
    )
    (file := context / "file").write_text("one")
    monkeypatch.setattr(context_sync, "MIN_FILE_AGE_NS", 10**12)
    await node.sync(context)
    monkeypatch.setattr(context_sync, "MIN_FILE_AGE_NS", -(10**9))
    await node.sync(context)
    assert read.count(str(file)) == 2, (
        "a file that has just changed may change again within the same timestamp"
    )
    await node.sync(context)
    assert read.count(str(file)) == 2
    before = file.stat()
    while file.stat().st_ctime_ns == before.st_ctime_ns:
        file.write_text("two")
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    await node.sync(context)
    assert node.seen[-1] == read_listing(context)


async def test_a_file_that_changes_after_it_was_listed_gets_the_digest_of_the_received_data(
    node: Node, context: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(context_sync, "hash_file", lambda path, status: "0" * 64)
        await node.sync(context)
    assert node.seen[-1] == read_listing(context)


async def test_a_broken_transfer_keeps_the_files_that_arrived(node: Node, context: Path) -> None:
    for number in range(10):
        (context / f"file-{number}").write_bytes(os.urandom(300_000))
    node.link.breaks_after = 2_400_000
    with pytest.raises(Unavailable, match="interrupted"):
        await node.sync(context)
    node.link.breaks_after = None
    assert await node.sync(context) < 1_300_000
    assert node.seen == [read_listing(context)]


async def test_builds_share_a_mirror_and_a_change_waits_for_them(node: Node, context: Path) -> None:
    node.may_finish.clear()
    before = read_listing(context)
    async with asyncio.TaskGroup() as group:
        for _ in range(2):
            group.create_task(node.sync(context))
            await node.started.get()
        await node.mirrors.prune(float("inf"))
        (context / "new").touch()
        group.create_task(node.sync(context))
        await asyncio.sleep(0.1)  # gives the change time to interfere, if it were not blocked
        node.may_finish.set()
    assert node.seen == [before, before, read_listing(context)]
    await node.mirrors.prune(float("inf"))
    assert not list(node.mirrors.directory.iterdir())


async def test_ignored_files_additional_contexts_and_a_dockerfile_elsewhere(
    node: Node, context: Path, tmp_path: Path
) -> None:
    (context / ".dockerignore").write_text("*\n!kept")
    (context / "kept").touch()
    (more := tmp_path / "more").mkdir()
    (more / "Other").write_text("FROM other\n")
    await node.sync(context, dockerfile=str(more / "Other"), additional_contexts={"more": str(more)})
    assert list(node.seen[-1]) == ["kept"]
    assert node.request.dockerfile_inline == "FROM other\n"
    assert read_listing(Path(node.request.additional_contexts["more"])) == read_listing(more)


async def test_a_context_with_a_named_pipe_is_sent_as_an_archive(node: Node, context: Path) -> None:
    os.mkfifo(context / "pipe")
    await node.sync(context)
    assert (node.request.mirror, list(node.seen[-1])) == ("", ["Dockerfile", "pipe"])


@pytest.mark.parametrize(
    "listing",
    [
        {"../out": ["file", 0o644, 0, "", ""]},
        {"/out": ["file", 0o644, 0, "", ""]},
        {"device": ["special", 0o644, 0, "", ""]},
        {"file": ["file", "rw", 0, "", ""]},
        {"link": ["symlink", 0o777, 0, "", ".."], "link/out": ["file", 0o644, 0, "", ""]},
        {"link": ["hardlink", 0o644, 0, "", "../out"]},
    ],
)
def test_a_listing_that_is_not_a_tree_of_files_is_refused(listing: dict[str, Any], tmp_path: Path) -> None:
    messages = [json.dumps([part_of(path), {path: entry}]).encode() for path, entry in listing.items()]
    with pytest.raises(Invalid, match="listing of the build context"):
        MirrorUpdate(tmp_path, {}, [read_part(message)[1] for message in messages])


def _build(image: str, text: str, **more: Any) -> Build:
    empty: dict[str, Any] = {
        "args": {},
        "labels": {},
        "additional_contexts": {},
        "secrets": {},
        "context": "/",
    }
    return Build(service=image, image=image, dockerfile_inline=text, **{**empty, **more})


def test_builds_wait_only_for_the_images_that_they_use() -> None:
    builds = [
        _build("base:latest", "FROM debian"),
        _build("other:1", "FROM debian"),
        _build("app:1", "ARG FROM\nFROM $FROM", args={"FROM": "base"}),
        _build("tool:1", "FROM x", additional_contexts={"x": "docker-image://other:1"}),
        _build("remote:1", "", context="https://example.invalid/a.git"),
    ]
    assert predecessors(builds) == [[], [], [0], [1], [0, 1, 2, 3]]


async def test_a_base_is_built_first_wherever_it_is_listed() -> None:
    started = list[str]()

    async def run(build: Build) -> None:
        started.append(build.image)

    await run_builds([_build("kid", "FROM localhost/web"), _build("web", "FROM debian")], run)
    assert started == ["web", "kid"]


async def test_independent_builds_run_concurrently_and_a_failure_cancels_them() -> None:
    started, both = list[str](), asyncio.Barrier(2)

    async def run(build: Build) -> None:
        started.append(build.image)
        await both.wait()
        if build.image == "a":
            raise Invalid("failed")
        await asyncio.Event().wait()

    with pytest.raises(Invalid, match="failed"):
        await run_builds([_build("a", "FROM x"), _build("b", "FROM x"), _build("c", "FROM a")], run)
    assert started == ["a", "b"]


def _replace(path: Path) -> None:
    path.with_suffix(".new").write_text("saved")
    path.with_suffix(".new").rename(path)


SAVES = {
    "an edit": ("a", lambda path: path.write_text("edited"), False),
    "a rename over it": ("a", _replace, True),
    "a new mode": ("a", lambda path: path.chmod(0o755), False),
    "a new file": ("new", Path.touch, True),
    "a removal": ("a", Path.unlink, True),
    "a link in its place": ("a", lambda path: (path.unlink(), path.symlink_to("a.swp")), True),
    "a directory in its place": ("a", lambda path: (path.unlink(), path.mkdir()), True),
    "an unreported new swap file": ("new.swp", Path.touch, True),
    "an unreported edit of a swap file": ("a.swp", lambda path: path.write_text("edited"), False),
    "an unreported removal of a swap file": ("a.swp", Path.unlink, True),
}


@pytest.mark.parametrize(("name", "save", "lists_again"), SAVES.values(), ids=SAVES)
async def test_a_kept_listing_follows_the_files(node, context, monkeypatch, name, save, lists_again):
    for each in ("a", "a.swp"):
        (context / each).write_text(each)
    os.utime(context, (0, 0))  # the save may come within the same timestamp
    walks, walk = [], context_sync.included_names
    monkeypatch.setattr(
        context_sync, "included_names", lambda *arguments: walks.append(0) or walk(*arguments)
    )
    listings, request = KeptListings(lambda name: name.endswith(".swp")), BuildImage(context=str(context))
    await build_on(node.link.client, request, "", print, listings=listings)
    save(context / name)
    listings.note({f"{context}-other/a", *(() if name.endswith(".swp") else [str(context / name)])})
    for _ in range(2):
        await build_on(node.link.client, request, "", print, listings=listings)
        assert node.seen[-1] == read_listing(context)
    assert len(walks) == 1 + lists_again


async def test_a_kept_listing_follows_a_file_that_is_edited_through_another_name(node, context, tmp_path):
    os.link(context / "Dockerfile", tmp_path / "outside")
    listings, request = KeptListings(lambda _: False), BuildImage(context=str(context))
    for text in ("FROM one", "FROM another"):
        (tmp_path / "outside").write_text(text)
        await build_on(node.link.client, request, "", print, listings=listings)
        assert node.seen[-1] == read_listing(context)
