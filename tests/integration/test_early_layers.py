"""Layers reach a node before their image is complete, and only once."""

import asyncio
import hashlib
import os
import re
from collections import defaultdict
from contextlib import closing, nullcontext

import pytest

from deployer.builds.context_sync import LocalContext
from deployer.builds.submit import build_on
from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.export import early_layers, exporter
from node_agent.images.store import held_layers
from pyswarm.api.node_commands import BuildImage, PrefetchLayers
from pyswarm.errors import Invalid, NotFound
from pyswarm.plumbing.concurrency import run_concurrently, within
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


def during_imports(monkeypatch, check):
    """Call `check` before a build imports its result."""
    import_image = exporter.import_image

    async def checked(*arguments):
        async with asyncio.timeout(DEADLINE):
            await check()
        return await import_image(*arguments)

    monkeypatch.setattr(exporter, "import_image", checked)


@pytest.mark.parametrize("import_fails", [False, True])
async def test_a_packed_layer_is_sent_before_the_build_node_imports_it(
    lab, images, monkeypatch, import_fails
):
    monkeypatch.setattr(exporter, "MIN_OFFERED_SIZE", SIZE)
    monkeypatch.setattr(early_layers, "PERIOD", DEADLINE)
    await built(lab, images)
    reported = []

    async def prefetch():
        (image_id,) = reported
        await second.transfer.pulls.prefetch(image_id)
        assert files_on(second) >= {"bin", "large"} and "large" not in files_on(images)
        if import_fails:
            raise Invalid("the import failed")

    during_imports(monkeypatch, prefetch)
    async with another(lab, 2, images.transfer.copies.export) as second:
        text = f"FROM demo:1\n{copies(lab, 'large')}COPY Dockerfile /small"
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("app",))
        with pytest.raises(Invalid, match="the import failed") if import_fails else nullcontext():
            await images.builds.builder.build(request, print, on_layers=reported.append)
        assert "small" not in files_on(second) and not await second.store.listing.list(all_images=False)
        with pytest.raises(NotFound):
            await anext(images.transfer.copies.export(reported[0]))


async def test_a_damaged_packed_layer_is_refused(lab, images, monkeypatch):
    monkeypatch.setattr(exporter, "MIN_OFFERED_SIZE", SIZE)
    reported = []

    async def fetch(reference, have):
        async for name, data in images.transfer.copies.export(reference, have):
            yield name, data[:-2048] + b"x" * 1024 + data[-1024:] if len(data) > SIZE / 10 else data

    async def prefetch():
        with pytest.raises(Invalid, match=r"(?i)digest"):
            await second.transfer.pulls.prefetch(reported[-1])

    during_imports(monkeypatch, prefetch)
    async with another(lab, 2, fetch) as second:
        request = BuildImage(
            context=str(lab.context), dockerfile_inline=f"FROM scratch\n{copies(lab, 'large')}"
        )
        await images.builds.builder.build(request, print, on_layers=reported.append)
        assert not files_on(second)


async def test_a_transfer_that_outlasts_the_import_continues_from_the_store(lab, images, monkeypatch):
    monkeypatch.setattr(exporter, "MIN_OFFERED_SIZE", SIZE)
    reported, transfers, received = [], [], defaultdict(bytes)

    async def start_transfer():
        transfers.append(images.transfer.copies.export(reported[-1]))
        await anext(transfers[0])

    during_imports(monkeypatch, start_transfer)
    text = f"FROM scratch\n{copies(lab, 'large')}"
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("app",))
    await images.builds.builder.build(request, print, on_layers=reported.append)
    async for name, data in transfers[0]:
        received[name] += data
    (layer,) = images.store.library.store.layers_of(images.store.library.get("app"))
    assert (
        layer.digest == f"sha256:{hashlib.sha256(received[layer.digest.removeprefix('sha256:')]).hexdigest()}"
    )


async def test_a_packed_layer_is_reported_only_by_the_builds_that_have_it(lab, images, monkeypatch):
    monkeypatch.setattr(exporter, "MIN_OFFERED_SIZE", SIZE)
    await built(lab, images)
    shared, reported, running = copies(lab, "shared"), defaultdict(list), asyncio.Queue()

    async def build(name, steps):
        def on_event(event):
            if event.text == "running":
                running.put_nowait(name)

        request = BuildImage(context=str(lab.context), dockerfile_inline=f"FROM demo:1\n{steps}")
        await images.builds.builder.build(
            request, on_event, files=ContextFiles(lab.context), on_layers=reported[name].append
        )

    monkeypatch.setattr(early_layers, "PERIOD", DEADLINE)
    wait = "RUN echo running; sleep 3600"
    async with run_concurrently(build("sibling", shared + wait), build("stranger", wait)):
        assert await within(DEADLINE, asyncio.gather(running.get(), running.get()))
        await build("packer", shared)
    assert len(reported["packer"]) == 1 and reported["sibling"] == reported["packer"]
    assert not reported["stranger"]


async def test_a_layer_arrives_while_another_transfer_brings_its_base(lab, images):
    base = copies(lab, "base")
    first = await build(lab, images, f"FROM scratch\n{base}", "base")
    app = await build(lab, images, f"FROM scratch\n{base}{copies(lab, 'own')}", "app")
    base_announced, app_received, sizes = asyncio.Event(), asyncio.Event(), []

    async def fetch(reference, have):
        sizes.append(images.transfer.copies.size(reference, have))
        async for name, data in images.transfer.copies.export(reference, have):
            yield name, data
            if (reference, name) == (first, "manifest.json"):
                base_announced.set()
                assert await within(DEADLINE, app_received.wait())
        app_received.set()

    async with another(lab, 2, fetch) as second:
        async with run_concurrently(second.for_tasks.ensure(first, "build", "")) as (fetching_base,):
            await base_announced.wait()
            await second.for_tasks.ensure(app, "build", "")
            await fetching_base
        assert files_on(second) == {"base", "own"} and sum(sizes) == images.transfer.copies.size(app, ())


@pytest.mark.parametrize("base_exists", [True, False])
async def test_the_base_image_is_pulled_during_a_slow_upload(lab, images, tmp_path, monkeypatch, base_exists):
    monkeypatch.setattr("node_agent.commands.images.builds.SLOW_UPLOAD", 0)
    reported, dialogue = [], LocalContext.dialogue

    async def slow_dialogue(context, receive):
        async with asyncio.timeout(DEADLINE):
            while not (reported if base_exists else "missing" in log.read_text()):  # noqa: ASYNC110 - another program
                await asyncio.sleep(0.05)
        async for message in dialogue(context, receive):
            yield message

    monkeypatch.setattr(LocalContext, "dialogue", slow_dialogue)
    for registry in serve_registry(tmp_path, ""):
        log, ids = tmp_path / "registry.log", {}
        for name in ("tools", "base"):
            await build(lab, images, f"FROM scratch\n{copies(lab, name)}", f"{registry.address}/{name}")
            await images.transfer.pushes.push(f"{registry.address}/{name}")
            ids[name] = f"sha256:{images.store.library.get(f'{registry.address}/{name}').id}"
        text = (
            f"FROM {registry.address}/tools AS tools\n"
            f"FROM {registry.address}/{'base' if base_exists else 'missing'} AS app\n"
            "COPY --from=tools /tools /\nFROM app\nCOPY Dockerfile /"
        )
        request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("app",), for_deploy=True)
        async with another(lab, 2, None) as second:
            with nullcontext() if base_exists else pytest.raises(Invalid, match=r"line 2.*cannot pull image"):
                await build_on(
                    link_to(second, lab.paths).client, request, "", print, on_layers=reported.append
                )
        assert reported[:1] == ([ids["base"]] if base_exists else []) and ids["tools"] not in reported
