"""A build's layers reach the image store and registries intact, and with no needless work."""

import asyncio
import os
import struct
import tarfile

import pytest

from node_agent.images.builds.commits import Commit
from node_agent.images.builds.export import packing
from pyswarm.api.node_commands import BuildImage
from tests.integration.image_lab import another, built, serve_registry
from tests.unit.build_events import as_lines

pytestmark = pytest.mark.root

CAPABILITIES = struct.pack("<5I", 0x02000001, 1 << 13 | 1 << 7, 0, 0, 0)
"""File capabilities whose bytes are not UTF-8."""
CHANGES = "RUN rm -r /etc/group /data && mkdir /data && cat /proc/sys/kernel/random/uuid >/data/new\n"


async def build(lab, images, text, progress=print, **options):
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, **options)
    return await images.builds.builder.build(request, as_lines(progress))


async def root_of(images, reference):
    return await images.for_tasks.mount(await images.for_tasks.ensure(reference, "", ""))


def assert_changed(root):
    assert not (root / "etc/group").exists() and (root / "etc/passwd").exists()
    assert [path.name for path in (root / "data").iterdir()] == ["new"]


async def test_deletions_and_capabilities_survive_a_push(lab, images, tmp_path):
    await built(lab, images)
    ping = tarfile.TarInfo("ping")
    ping.pax_headers = {"SCHILY.xattr.security.capability": os.fsdecode(CAPABILITIES)}
    with tarfile.open(lab.context / "ping.tar", "w") as archive:
        archive.addfile(ping)
    for registry in serve_registry(tmp_path, ""):
        name = f"{registry.address}/app:1"
        image_id = await build(lab, images, f"FROM demo:1\n{CHANGES}ADD ping.tar /", tags=(name,))
        await images.transfer.pushes.push(name)
        async with another(lab, 2, None) as second:
            root = await root_of(second, name)
            assert second.store.library.get(name).id == image_id
            assert_changed(root)
            assert os.getxattr(root / "ping", "security.capability") == CAPABILITIES


async def test_only_shipped_layers_are_packed_and_only_once(lab, images, monkeypatch):
    await built(lab, images)
    packed, pack = [], packing.pack

    def record(layer, *arguments):
        packed.extend(path.name for path in layer.iterdir())
        return pack(layer, *arguments)

    monkeypatch.setattr(packing, "pack", record)
    text = "FROM demo:1 AS tools\nRUN touch /tool\nFROM demo:1\nCOPY --from=tools /tool /shipped\nCMD "
    web, _ = await asyncio.gather(*(build(lab, images, text + name) for name in ("web", "worker")))
    assert await build(lab, images, text + "web") == web
    assert packed == ["shipped"]


async def test_a_removed_image_comes_back_from_the_cache_with_its_id(lab, images):
    text, library = "FROM scratch\nCOPY Dockerfile /again", images.store.library
    image = library.get(await build(lab, images, text))
    await library.buildah.run("rmi", image.id)
    assert library.get(await build(lab, images, text)) == image


async def test_the_requested_platform_wins_over_the_bases(lab, images):
    await built(lab, images)
    image_id = await build(lab, images, "FROM --platform=$BUILDPLATFORM demo:1", platforms=("linux/s390x",))
    assert (await images.store.listing.inspect(image_id))["Architecture"] == "s390x"


async def test_another_node_builds_the_same_image_from_a_registrys_cache(lab, images, tmp_path):
    for registry in serve_registry(tmp_path, ""):
        base, cache = f"{registry.address}/base:1", (f"type=registry,ref={registry.address}/cache",)
        await built(lab, images, base)
        await images.transfer.pushes.push(base)
        text = f"FROM {base}\nRUN true\n{CHANGES}"
        image_id = await build(lab, images, text, cache_to=cache)
        async with another(lab, 2, None) as second:
            assert await build(lab, second, text, cache_from=cache) == image_id
            assert len(second.store.library.store.images()) == 2
            await build(lab, second, f"{text}RUN test ! -e /data/greeting", cache_from=cache, tags=("more",))
            assert_changed(await root_of(second, "more"))
    lines = []
    await build(lab, images, f"{text}RUN echo 1\nRUN echo 2", lines.append, cache_from=cache)
    assert sum("cannot use the build cache" in line for line in lines) == 1


async def test_a_commit_keeps_an_image_that_was_built_with_the_same_changes(lab, images, tmp_path):
    base = await built(lab, images)
    await build(lab, images, "FROM demo:1\nENV A=1", tags=("mine",))
    commit = Commit(upper=tmp_path, mounted=(), container="c", stack="", instructions=("ENV A=1",))
    committed = await images.store.listing.inspect(await images.builds.commits.commit(base, commit))
    assert "A=1" in committed["Config"]["Env"]
    assert images.store.library.store.find("mine")


async def test_an_image_whose_deploy_is_cancelled_after_the_import_can_be_collected(lab, images, monkeypatch):
    library, run = images.store.library, images.store.library.buildah.run

    async def cancel_after_import(command, *arguments):
        output = await run(command, *arguments)
        if command == "pull":
            raise asyncio.CancelledError
        return output

    text = "FROM scratch\nCOPY Dockerfile /cancelled"
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("late",), for_deploy=True)
    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        patch.setattr(library.buildah, "run", cancel_after_import)
        await library.ownership.record_build(request, lambda: images.builds.builder.build(request, print))
    assert library.ownership.is_from_deploy(library.store.images()[0].id)


async def test_only_a_step_that_changes_something_adds_a_layer(lab, images):
    await built(lab, images)
    steps = ["RUN true", "RUN chmod 750 /etc", "RUN chown 7 /etc", "RUN rm /etc/group", "RUN true"]
    await build(lab, images, "\n".join(["FROM demo:1", *steps]), tags=("app",))
    library = images.store.library
    history = library.store.raw_config(library.get("app"))["history"][-len(steps) :]
    assert ["empty_layer" in entry for entry in history] == [True, False, False, False, True]
