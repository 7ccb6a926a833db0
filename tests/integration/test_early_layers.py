"""Layers reach a node before their image is complete, and only once."""

from __future__ import annotations

import asyncio
import os
import re
from contextlib import closing

import pytest

from deployer.builds.submit import build_on
from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.export import early_layers
from node_agent.images.store import held_layers
from pyswarm.api.node_commands import BuildImage, PrefetchLayers
from pyswarm.concurrency import run_concurrently, within
from pyswarm.errors import Invalid
from pyswarm.remote.node_client import ask
from tests.integration.image_lab import AdvancedClock, another, built, link_to, serve_registry
from tests.unit.build_events import as_lines
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

SIZE = 1_000_000


async def build(lab, images, text, tag, progress=print):
    """Build an image, and return it pinned."""
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(tag,))
    await images.builds.builder.build(request, as_lines(progress))
    return f"{tag}@{await images.transfer.lookups.resolve(tag)}"


def copies(lab, *names):
    """Write a file of random bytes for each name, and return the steps that copy them."""
    for name in names:
        (lab.context / name).write_bytes(os.urandom(SIZE))
    return "".join(f"COPY {name} /\n" for name in names)


def files_on(node):
    return {path.name for path in node.store.library.buildah.root.glob("overlay/*/diff/*")}


async def test_a_build_reports_only_layers_of_its_result_and_they_are_sent_once(lab, images, monkeypatch):
    monkeypatch.setattr(early_layers, "PERIOD", 0.05)
    await built(lab, images)
    received, reported = [], asyncio.Queue()

    async def fetch(reference, have):
        async for name, data in images.transfer.copies.export(reference, have):
            received.append(len(data))
            yield name, data

    async def hold_step(reader, writer):
        """End the step that connects once the second node has fetched the result's first layer."""
        with closing(writer):
            async with asyncio.timeout(DEADLINE):
                while "shared" not in files_on(second):
                    prefetch = PrefetchLayers(image=await reported.get(), source="builder")
                    await ask(link_to(second, lab.paths).client, prefetch)

    async with (
        another(lab, 2, fetch) as second,
        await asyncio.start_server(hold_step, "127.0.0.1", 0) as gate,
    ):
        wait = f"nc 127.0.0.1 {gate.sockets[0].getsockname()[1]} -e cat"
        text = (
            f"FROM demo:1 AS tools\n{copies(lab, 'private')}RUN --network=host {wait}; touch /made\n"
            f"FROM demo:1 AS app\n{copies(lab, 'shared')}COPY --from=tools /made /\nFROM app\nCMD true"
        )
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("app",), for_deploy=True)
        await build_on(link_to(images, lab.paths).client, request, "", print, on_layers=reported.put_nowait)
        pinned = f"app@{await images.transfer.lookups.resolve('app')}"
        assert "private" not in files_on(images) and not held_layers.layer_images(images.store.library)
        assert files_on(second) & {"bin", "shared", "private"} == {"bin", "shared"}
        assert not await second.store.listing.list(all_images=False)
        received.clear()
        config = await second.for_tasks.ensure(pinned, "build", "")
        assert sum(received) < SIZE / 10
        assert [image.id for image in second.store.library.store.images()] == [config.id]
        assert (await second.for_tasks.mount(config) / "shared").stat().st_size == SIZE


async def test_layers_whose_image_never_comes_are_removed_after_an_hour(lab, images):
    image_id, clock = await built(lab, images), AdvancedClock()
    async with another(lab, 2, images.transfer.copies.export, clock=clock) as second:
        await second.transfer.pulls.prefetch(f"sha256:{image_id}")
        for clock.hours, expected in ((0, True), (2, False)):
            await second.collection.collector.collect(lambda: 0.0)
            assert bool(files_on(second)) == expected


@pytest.mark.parametrize("damaged", [False, True])
async def test_a_layer_is_imported_while_the_next_arrives(lab, images, monkeypatch, damaged):
    monkeypatch.setattr("node_agent.images.transfer.early_import.MIN_SIZE", SIZE)
    pinned = await build(lab, images, f"FROM scratch\n{copies(lab, 'one', 'two')}", "app")
    last = images.store.library.store.layers_of(images.store.library.get("app"))[-1].digest

    async def fetch(reference, have):
        async for name, data in images.transfer.copies.export(reference, have):
            if last.endswith(name) and data:
                async with asyncio.timeout(DEADLINE):
                    while not held_layers.layer_images(second.store.library):  # noqa: ASYNC110 - another program
                        await asyncio.sleep(0.05)
                data = data[::-1] if damaged else data
            yield name, data

    async with another(lab, 2, fetch) as second:
        if damaged:
            with pytest.raises(Invalid):
                await second.for_tasks.ensure(pinned, "build", "")
            assert files_on(second) == {"one"} and not second.store.library.store.find(pinned)
        else:
            await second.for_tasks.ensure(pinned, "build", "")
            assert files_on(second) == {"one", "two"} and not held_layers.layer_images(second.store.library)


@pytest.mark.parametrize("how", ["tasks", "builds"])
async def test_concurrent_pulls_download_a_shared_layer_once(lab, images, tmp_path, how):
    for registry in serve_registry(tmp_path, ""):
        base, names = (
            copies(lab, "base"),
            [f"{registry.address}/{name}" for name in ("web", "worker", "cron")],
        )
        for name in names:
            await build(lab, images, f"FROM scratch\n{base}{copies(lab, 'own')}", name)
            await images.transfer.pushes.push(name)
        async with another(lab, 2, None) as second:
            if how == "tasks":
                await asyncio.gather(*(second.for_tasks.ensure(name, "", "") for name in names))
            else:
                await asyncio.gather(*(build(lab, second, f"FROM {names[0]}\nENV {n}=1", n) for n in "abc"))
    log = (tmp_path / "registry.log").read_text()
    sizes = map(int, re.findall(r'"GET /v2/\S+/blobs/\S+ HTTP/1.1" 200 (\d+)', log))
    assert sum(size >= SIZE for size in sizes) == (4 if how == "tasks" else 2)


async def test_builds_that_share_a_stage_all_report_its_layers(lab, images, monkeypatch):
    monkeypatch.setattr(early_layers, "PERIOD", 0.05)
    await built(lab, images)
    library, reported = images.store.library, {"web": asyncio.Event(), "worker": asyncio.Event()}

    async def build(name):
        def on_layers(image_id):
            if library.get(image_id).layer != library.get("demo:1").layer:
                reported[name].set()

        text = f"FROM demo:1 AS app\nCOPY Dockerfile /shared\nRUN sleep 3600\nFROM app\nCMD {name}"
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(name,))
        await images.builds.builder.build(
            request, print, files=ContextFiles(lab.context), on_layers=on_layers
        )

    async with run_concurrently(*map(build, reported)):
        assert await within(DEADLINE, asyncio.gather(*(event.wait() for event in reported.values())))
