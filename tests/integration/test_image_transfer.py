"""Image transfers between stores keep the digest: built, pulled and forged images, and parallel transfers."""

import asyncio
import json
import os
import threading
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from functools import partial
from pathlib import Path

import pytest

from deployer.builds.submit import build_on
from node_agent.images.assembly import Images
from node_agent.images.transfer.direct import DirectImages
from node_agent.images.transfer.wire_format import Piece
from pyswarm.api.node_commands import (
    BuildImage,
    CollectImages,
    CopyImage,
    EnsureImage,
    LocateImages,
    SendImage,
    TagImage,
)
from pyswarm.errors import Invalid, NotFound, Unavailable
from pyswarm.remote.node_client import ask, named_pieces
from pyswarm.transport.compression import unpack
from tests.integration.image_lab import Lab, LocalRegistry, another, built, link_to
from tests.integration.transfer_pair import Pair
from tests.unit.build_events import as_lines
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root


async def test_a_built_image_keeps_its_digest(lab: Lab, images: Images) -> None:
    image_id = await built(lab, images)
    digest = await images.transfer.lookups.resolve("demo:1")
    pinned = f"demo:1@{digest}"
    asked: list[str] = []

    def fetch(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        asked.append(reference)
        return images.transfer.copies.export(reference)

    async with another(lab, 2, fetch) as second:
        configs = await asyncio.gather(*(second.for_tasks.ensure(pinned, "", "") for _ in range(3)))
        assert {config.id for config in configs} == {image_id}
        assert asked == [pinned], "concurrent requests for one image share a transfer"
        assert await second.transfer.lookups.resolve("demo:1") == digest
        assert (await second.for_tasks.mount(configs[0]) / "bin" / "busybox").exists()
        assert (await second.for_tasks.ensure(pinned, "never", "")).id == image_id
        async with another(lab, 3, second.transfer.copies.export) as third:
            assert (await third.for_tasks.ensure(pinned, "build", "")).id == image_id, (
                "a copy can be passed on"
            )


@pytest.mark.extended
async def test_an_image_of_a_registry_is_found_by_the_registrys_digest(
    lab: Lab, images: Images, registry: LocalRegistry
) -> None:
    image_id = await built(lab, images)
    name = f"{registry.address}/demo:1"
    await images.store.library.tag("demo:1", name)
    digest = await images.transfer.pushes.push(name)
    assert digest != await images.transfer.lookups.resolve("demo:1"), (
        "a pushed image is compressed, and has another digest"
    )
    async with another(lab, 2, None) as second:
        await second.for_tasks.ensure(f"{name}@{digest}", "", "")
        gone = f"127.0.0.1:1/demo:1@{digest}"
        async with another(lab, 3, second.transfer.copies.export) as third:
            assert (await third.for_tasks.ensure(gone, "", "")).id == image_id, (
                "the image comes from a node when the registry is down"
            )
            async with another(lab, 4, third.transfer.copies.export) as fourth:
                assert (await fourth.for_tasks.ensure(gone, "", "")).id == image_id
                await fourth.collection.cleaner.remove("127.0.0.1:1/demo:1")
                with pytest.raises(Invalid, match="no such image"):
                    await fourth.for_tasks.ensure(gone, "never", "")


async def test_data_that_does_not_match_the_image_is_refused(lab: Lab, images: Images) -> None:
    await built(lab, images)
    digest = await images.transfer.lookups.resolve("demo:1")
    wanted = f"demo:1@sha256:{'0' * 64}"

    def another_image(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        del reference, have
        return images.transfer.copies.export("demo:1")

    async def a_path(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        del reference, have
        yield "../../escaped", b"x"

    async def changed(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        async for name, data in images.transfer.copies.export(f"demo:1@{digest}"):
            yield name, data.replace(b"hello", b"HELLO")

    async def without_top_layer(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        async for name, data in images.transfer.copies.export(f"demo:1@{digest}"):
            if name == "manifest.json":
                manifest = json.loads(data)
                manifest["layers"][-1] = manifest["layers"][0]
                data = json.dumps(manifest).encode()
            yield name, data

    genuine = f"demo:1@{digest}"
    cases = (another_image, wanted), (a_path, wanted), (changed, genuine), (without_top_layer, genuine)
    for fetch, reference in cases:
        async with another(lab, 2, fetch) as second:
            with pytest.raises(Invalid):
                await second.for_tasks.ensure(reference, "build", "")
            assert not await second.store.listing.list(all_images=True)
    assert not list(lab.directory.rglob("escaped"))


async def test_both_failures_are_reported(lab: Lab) -> None:
    async def nobody(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        raise NotFound(f"no other node has the image {reference}")
        yield "", b""

    async with another(lab, 2, nobody) as store:
        with pytest.raises(Invalid, match=r"cannot pull image .*connection refused.*no other node has"):
            await store.for_tasks.ensure(f"127.0.0.1:1/x@sha256:{'1' * 64}", "", "")


async def test_only_missing_layers_are_sent(lab: Lab, images: Images) -> None:
    await built(lab, images)
    odd = os.fsdecode(b"caf\xe9 " + b"long" * 40)
    (lab.context / "files").mkdir()
    (lab.context / "files" / odd).write_text("text")
    text = "FROM demo:1\nCOPY files /\nRUN rm -r /data && mkdir /data && ln /caf* /linked\n"
    image_id = await images.builds.builder.build(
        BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("demo:2",)), print
    )
    sent: list[int] = []

    async def fetch(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        sent.append(0)
        async for name, data in images.transfer.copies.export(reference, have):
            sent[-1] += len(data)
            yield name, data

    async with another(lab, 2, fetch) as second:
        await second.for_tasks.ensure(
            f"demo:1@{await images.transfer.lookups.resolve('demo:1')}", "build", ""
        )
        config = await second.for_tasks.ensure(
            f"demo:2@{await images.transfer.lookups.resolve('demo:2')}", "build", ""
        )
        root = await second.for_tasks.mount(config)
        assert (config.id, (root / odd).read_text(), (root / "linked").read_text()) == (
            image_id,
            "text",
            "text",
        )
        assert not (root / "data" / "greeting").exists() and (root / "bin" / "busybox").exists()
    assert sent[0] > 1_000_000 and sent[1] < 50_000


async def test_a_broken_transfer_continues(lab: Lab, images: Images) -> None:
    text = "FROM scratch\nCOPY busybox /one\nCOPY busybox /two\n"
    image_id = await images.builds.builder.build(
        BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("a",)), print
    )
    size, sent = images.transfer.copies.size("a", ()), list[int]()

    async def fetch(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        sent.append(0)
        async for name, data in images.transfer.copies.export(reference, have):
            if len(sent) < 3 and sent[-1] > size / 3:
                raise Unavailable("broke off")
            sent[-1] += len(data)
            yield name, data

    async with another(lab, 2, fetch) as second:
        assert (
            await second.for_tasks.ensure(f"a@{await images.transfer.lookups.resolve('a')}", "build", "")
        ).id == image_id
    assert len(sent) == 3
    assert sum(sent) < size + 10_000


@pytest.mark.parametrize("fault", ["", "unreachable", "breaks", "breaks before it is accepted"])
async def test_a_large_image_goes_directly_to_the_node_or_else_through_the_manager(
    lab: Lab, images: Images, tmp_path: Path, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node_agent.commands.images.transfer.MIN_DIRECT_SIZE", 1_000_000)
    request = BuildImage(
        context=str(lab.context), dockerfile_inline="FROM scratch\nCOPY busybox /", tags=("a",)
    )
    image_id, pair, export = (
        await images.builds.builder.build(request, print),
        Pair(tmp_path, monkeypatch),
        images.transfer.copies.export,
    )
    link = link_to(images, lab.paths, DirectImages(pair.ends["one"]))

    accepted_late, may_accept = fault == "breaks before it is accepted", threading.Event()

    async def breaking(reference: str, have: Sequence[str], chunk: int) -> AsyncGenerator[Piece]:
        images.transfer.copies.export, sent = export, 0
        async for name, data in export(reference, have):
            if (sent := sent + len(data)) > (0 if accepted_late else 1_000_000):
                raise Unavailable("broke off")
            yield name, data

    async def relay(reference: str, have: Sequence[str], token: str) -> AsyncGenerator[Piece]:
        to = "three" if fault == "unreachable" else "two"
        asked = SendImage(
            reference=reference, have=tuple(have), to=to, at=f"127.0.0.1:{pair.port}", token=token
        )
        try:
            async for piece in named_pieces(link.client, asked):
                yield unpack(*piece)
        finally:
            may_accept.set()

    def slow_greeting(caller, read=pair.ends["two"]._read_greeting):
        greeting = read(caller)
        may_accept.wait(DEADLINE)
        return greeting

    if fault.startswith("breaks"):
        images.transfer.copies.export = breaking
    if accepted_late:
        monkeypatch.setattr(pair.ends["two"], "_read_greeting", slow_greeting)
    async with another(lab, 2, partial(DirectImages(pair.ends["two"]).fetch, relay)) as second:
        assert (
            await second.for_tasks.ensure(f"a@{await images.transfer.lookups.resolve('a')}", "build", "")
        ).id == image_id
    assert (link.bytes > 500_000) if fault else (link.bytes == 0)


@pytest.mark.parametrize("first_fails", [False, True])
async def test_concurrent_transfers_bring_a_shared_layer_once(
    lab: Lab, images: Images, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first_fails: bool
) -> None:
    monkeypatch.setattr("node_agent.commands.images.transfer.MIN_DIRECT_SIZE", 1_000_000)
    monkeypatch.setattr("node_agent.images.transfer.incoming.MAX_ANNOUNCEMENT_WAIT", 0)
    ids = {}
    for name in ("web", "worker"):
        text = f"FROM scratch\nCOPY busybox /\nCOPY Dockerfile /{name}"
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(name,))
        image_id = await images.builds.builder.build(request, print)
        ids[f"{name}@{await images.transfer.lookups.resolve(name)}"] = image_id
    (web, worker), pair = ids, Pair(tmp_path, monkeypatch)
    link, direct = link_to(images, lab.paths, DirectImages(pair.ends["one"])), DirectImages(pair.ends["two"])
    web_started, worker_withdrew, received = asyncio.Event(), asyncio.Event(), Counter()

    async def relay(reference: str, have: Sequence[str], token: str) -> AsyncGenerator[Piece]:
        assert token, "a withdrawn transfer does not count as a broken connection"
        at = f"127.0.0.1:{pair.port}"
        asked = SendImage(reference=reference, have=tuple(have), to="two", at=at, token=token)
        async with aclosing(named_pieces(link.client, asked)) as pieces:
            async for piece in pieces:
                yield unpack(*piece)

    async def fetch(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        if reference == worker:
            await web_started.wait()
        try:
            async with aclosing(direct.fetch(relay, reference, have)) as pieces:
                async for name, data in pieces:
                    received[reference] += len(data)
                    yield name, data
                    if (reference, name) == (web, "manifest.json"):
                        web_started.set()
                        await worker_withdrew.wait()
                        if first_fails:
                            raise Invalid("the sender's copy is damaged")
        finally:
            worker_withdrew.set()

    async with another(lab, 2, fetch) as second:
        ensured = (second.for_tasks.ensure(reference, "build", "") for reference in ids)
        first, other = await asyncio.gather(*ensured, return_exceptions=True)
    assert isinstance(first, Invalid) if first_fails else first.id == ids[web]
    assert other.id == ids[worker]
    assert received[web if first_fails else worker] < 50_000


async def test_simultaneous_requests_ask_for_a_shared_layer_once(
    lab: Lab, images: Images, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node_agent.images.transfer.incoming.MAX_ANNOUNCEMENT_WAIT", DEADLINE)
    references, sizes = list[str](), list[int]()
    for name in ("web", "worker"):
        text = f"FROM scratch\nCOPY busybox /\nCMD {name}"
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(name,))
        await images.builds.builder.build(request, print)
        references.append(f"{name}@{await images.transfer.lookups.resolve(name)}")

    def fetch(reference: str, have: Sequence[str]) -> AsyncGenerator[Piece]:
        sizes.append(images.transfer.copies.size(reference, have))
        return images.transfer.copies.export(reference, have)

    async with another(lab, 2, fetch) as second:
        await asyncio.gather(*(second.for_tasks.ensure(reference, "build", "") for reference in references))
    assert sum(sizes) == images.transfer.copies.size(references[0], ())


@pytest.mark.parametrize("mount", [True, False])
async def test_a_prefetched_image_is_mounted_on_request_until_the_next_release(
    lab: Lab, images: Images, mount: bool
) -> None:
    image_id = await built(lab, images)
    pinned = f"demo:1@{await images.transfer.lookups.resolve('demo:1')}"
    async with another(lab, 2, images.transfer.copies.export) as second:
        holders = second.store.holders
        await holders.release(())
        await ask(
            link_to(second, lab.paths).client, EnsureImage(reference=pinned, policy="build", mount=mount)
        )
        assert await holders.used() == ({image_id} if mount else set())
        await holders.release(())
        assert not await holders.used()


async def test_only_the_obsolete_images_of_deploys_are_collected(lab: Lab, images: Images) -> None:
    builder, output = link_to(images, lab.paths).client, list[str]()

    async def build(tag: str, steps: str, *, for_deploy: bool = True) -> str:
        text = "FROM scratch\nCOPY Dockerfile /\n" + "".join(f"ENV {step}=1\n" for step in steps)
        request = BuildImage(
            context=str(lab.context), dockerfile_inline=text, tags=(tag,), for_deploy=for_deploy
        )
        return f"{tag}@{(await build_on(builder, request, '', as_lines(output.append)))['digests'][tag]}"

    async def collect(node, *keep: str) -> set[str]:
        await ask(node, LocateImages(references=released))
        await ask(node, CollectImages(keep=keep))
        return set((await ask(node, LocateImages(references=released)))["local"])

    manual = await build("app:1", "a", for_deploy=False)
    assert await build("app:1", "a") == manual
    on_manual, kept, on_kept, tagged, unsent = [await build("app:1", s) for s in ("ab", "c", "cd", "e", "f")]
    named, newest = await build("app:2", "g"), await build("app:3", "h")
    released = (manual, on_manual, kept, on_kept, tagged, named, newest)
    await ask(builder, TagImage(source=tagged, target="mine"))
    async with another(lab, 2, images.transfer.copies.export) as second:
        for image in (manual, kept, newest):
            await second.for_tasks.ensure(image, "build", "")
        assert await collect(link_to(second, lab.paths).client, kept) == {manual, kept}
        assert (await second.transfer.lookups.locate(()))["by_users"] == [manual]
    async with images.store.library.ownership.adding():
        assert await collect(builder) == set(released)
    assert await collect(builder, kept) == {manual, kept, tagged, newest}
    assert images.store.library.store.find(unsent), "its deploy may still be running"
    output.clear()
    await build("app:4", "hi")
    assert sum("Using cache" in line for line in output) == 1


@pytest.mark.parametrize("compress", [False, True])
async def test_a_program_copies_an_images_files(lab: Lab, images: Images, compress: bool) -> None:
    await built(lab, images)
    request = CopyImage(reference="demo:1", compress=compress)
    received = [piece async for piece in named_pieces(link_to(images, lab.paths).client, request)]
    pieces = [unpack(*piece) for piece in received] if compress else received
    assert pieces == [piece async for piece in images.transfer.copies.export("demo:1", ())]
