"""Images and build cache stay within their bounds, on a real file system of 128 MiB."""

import asyncio
import json
import os
import shutil
from collections.abc import AsyncGenerator
from unittest.mock import Mock

import pytest

from deployer.builds.submit import build_on
from node_agent.commands.machine import MachineCommands
from node_agent.images.collection.collector import Loss
from node_agent.images.collection.space import GIB, MIB, Space
from node_agent.images.store import cache_use, held_layers
from pyswarm.api.node_commands import (
    BuildImage,
    CollectImages,
    DescribeImage,
    DiskUse,
    IdentifyImages,
    PruneImages,
    RemoveImages,
    ResolveImage,
    TagImage,
)
from pyswarm.errors import Conflict, Invalid, PyswarmError
from pyswarm.remote.node_client import ask
from tests.integration.image_lab import AdvancedClock, Lab, LocalRegistry, link_to, open_images
from tests.unit.build_events import as_lines

pytestmark = pytest.mark.root

SHELL = 'FROM scratch\nCOPY busybox /\nSHELL ["/busybox", "sh", "-c"]\n'
DATA = "FROM scratch\nCOPY data /\n"


class Node:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.clock, self.output = lab, AdvancedClock(), list[str]()
        self.images = open_images(lab.paths, clock=self.clock)

    @property
    def free(self) -> int:
        return shutil.disk_usage(self.lab.paths.state).free

    async def build(self, text: str, size: int = 1, *, tag: str = "app", for_deploy: bool = True) -> str:
        """Build with `size` MiB of new data in the context."""
        (self.lab.context / "data").write_bytes(os.urandom(size * MIB))
        request = BuildImage(
            context=str(self.lab.context), dockerfile_inline=text, tags=(tag,), for_deploy=for_deploy
        )
        client = link_to(self.images, self.lab.paths).client
        return f"sha256:{(await build_on(client, request, '', as_lines(self.output.append)))['id']}"

    def fill_disk(self, free: int) -> None:
        """Leave only `free` MiB."""
        with (self.lab.paths.state / "filler").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, self.free - free * MIB)

    async def keep(self, *images: str, old: tuple[str, ...] = (), defer: bool = False) -> None:
        await self.images.collection.collector.remove_obsolete(
            CollectImages(keep=(*images, *old), expendable=old, defer=defer)
        )


@pytest.fixture
async def node(lab: Lab, small_disk: None) -> AsyncGenerator[Node]:
    node = Node(lab)
    yield node
    await node.images.stop(remove=True)


async def test_the_image_of_a_build_that_is_cancelled_at_its_end_belongs_to_the_deploy(node: Node) -> None:
    library = node.images.store.library
    request = BuildImage(
        context=str(node.lab.context), dockerfile_inline=DATA, tags=("app",), for_deploy=True
    )
    (node.lab.context / "data").write_text("data")

    async def build():
        await node.images.builds.builder.build(request, print)
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await library.ownership.record_build(request, build)
    assert library.ownership.is_from_deploy(library.get("app").id)


async def test_without_a_manager_a_needed_build_is_not_removed(node: Node) -> None:
    await node.keep(current := await node.build(DATA), old=(old := await node.build(DATA, tag="old"),))
    client = link_to(node.images, node.lab.paths).client
    with pytest.raises(Conflict, match="no manager can tell"):
        await ask(client, RemoveImages(references=("app",), keep_needed=True))
    await ask(client, RemoveImages(references=("old",), keep_needed=True))
    store = node.images.store.library.store
    assert store.find(current) and not store.find(old)


async def test_a_node_tells_whether_its_build_is_in_the_registry(node: Node, registry: LocalRegistry) -> None:
    name, client = f"{registry.address}/unpushed", link_to(node.images, node.lab.paths).client
    await node.build(DATA, tag=name)
    pinned = (await ask(client, ResolveImage(reference=name, built=True, local=True)))["pinned"]
    with pytest.raises(PyswarmError):
        await ask(client, DescribeImage(reference=pinned, needs_registry=True))
    pushed = f"{name}@{await node.images.transfer.pushes.push(name)}"
    assert await ask(client, DescribeImage(reference=pushed, needs_registry=True))


async def test_a_build_takes_the_space_of_a_release_whose_removal_is_deferred(node: Node) -> None:
    store = node.images.store.library.store
    await node.keep(replaced := await node.build(DATA, 16), defer=True)
    await node.keep(current := await node.build(DATA), defer=True)
    assert store.find(replaced)
    node.fill_disk(free=10)
    await node.build(DATA, 2)
    assert store.find(current) and not store.find(replaced)


async def test_a_pull_takes_the_space_of_a_release_that_was_just_replaced(
    node: Node, registry: LocalRegistry
) -> None:
    name, releases = f"{registry.address}/app", []
    for size in (12, 1, 3):
        await node.build(DATA, size, tag=name)
        releases.append(f"{name}@{await node.images.transfer.pushes.push(name)}")
    await node.images.stop(remove=True)
    node.images = open_images(node.lab.paths)
    for release in releases[:2]:
        await node.keep(release, defer=True)
        await node.images.for_tasks.ensure(release, "", "")
    node.fill_disk(free=4)
    await node.images.for_tasks.ensure(releases[2], "", "")
    assert [bool(node.images.store.library.store.find(release)) for release in releases] == [
        False,
        True,
        True,
    ]


async def test_a_build_takes_the_space_of_old_releases_only(node: Node) -> None:
    manual = await node.build(DATA, for_deploy=False)
    first, second, current = [await node.build(DATA, size) for size in (16, 16, 1)]
    await node.keep(current, old=(manual, first, second))
    async with node.images.store.library.ownership.adding():
        await node.images.collection.collector.free(Space(GIB, 0), Loss.OLD_RELEASE)
    assert node.images.store.library.store.find(first)
    node.images = open_images(node.lab.paths)
    await node.build(DATA, 17)
    assert not node.images.store.library.store.find(first)
    await node.images.collection.collector.free(Space(GIB, 0), Loss.RECENT_CACHE)
    assert (
        node.images.store.library.store.find(manual)
        and node.images.store.library.store.find(current)
        and not node.images.store.library.store.find(second)
    )


@pytest.mark.parametrize(
    ("script", "unit"),
    [("/busybox head -c 1000000 /dev/zero >>/big", "MiB"), ("true >/$((n+=1))", "inodes")],
    ids=["bytes", "inodes"],
)
async def test_a_build_that_would_fill_the_disk_fails_and_cleans_up(
    node: Node, script: str, unit: str
) -> None:
    free = node.free
    with pytest.raises(Invalid, match=f"not enough space .*{unit} were free"):
        await node.build(f"{SHELL}RUN while true; do {script}; done 2>/dev/null")
    assert node.free > free - MIB


async def test_a_layer_image_that_never_got_its_name_is_a_leftover(node: Node) -> None:
    library, collector = node.images.store.library, node.images.collection.collector
    built = library.get(await node.build(DATA))
    await held_layers.image_of(library, library.store.layers_of(built))
    collector.expect_leftovers()
    await collector.remove_leftovers()
    assert [image.id for image in library.store.images()] == [built.id]


async def test_stages_cache_mounts_and_a_removed_stacks_build_expire(node: Node) -> None:
    text = f"{DATA}COPY Dockerfile /\nFROM scratch\nCOPY --from=0 /Dockerfile /"
    sizes = []
    for _ in range(cache_use.KEPT_BUILDS + 1):
        await node.keep(await node.build(text))
        sizes.append(sum(await node.images.collection.layers.sizes()) // MIB)
    assert sizes == [1, 2, 3, 3]
    await node.build(f"{SHELL}RUN --mount=type=cache,target=/c /busybox head -c 22000000 /dev/zero >/c/file")
    await node.keep()
    await node.images.collection.collector.collect()
    assert (await node.images.collection.cleaner.cache_size())[
        1
    ] > 20 * MIB and node.images.store.library.store.find("app")
    async with node.images.store.library.ownership.adding():
        assert (await node.images.collection.cleaner.prune(all_images=True, steps=True))[1] < 20 * MIB
    assert (await node.images.collection.cleaner.prune(all_images=True, steps=True))[1] > 20 * MIB
    node.clock.hours = 31 * 24
    await node.keep()
    await node.images.collection.collector.collect()
    assert (node.images.store.library.disk_use(), await node.images.collection.cleaner.cache_size()) == (
        0,
        (0, 0),
    )


async def test_a_prune_frees_what_df_offers_and_names_what_it_keeps(
    node: Node, registry: LocalRegistry
) -> None:
    pulled = f"{registry.address}/pulled"
    await node.build(DATA, tag=pulled)
    await node.images.transfer.pushes.push(pulled)
    await node.images.stop(remove=True)
    node.images = open_images(node.lab.paths, clock=node.clock)
    await node.images.for_tasks.ensure(pulled, "", "")
    for name in ("base", "unused"):
        await node.build(DATA, tag=name, for_deploy=False)
    old = await node.build(DATA, 2)
    new = await node.build(f"{DATA}COPY --from=base /data /a\nCOPY --from={pulled} /data /b\n")
    holds = (
        {"cause": "service", "stack": "", "images": [new]},
        {"cause": "restore_point", "stack": "shop", "images": [old, new, pulled]},
    )
    store, collection = node.images.store, node.images.collection
    storage = Mock(
        **{"uses.list.return_value": [], "layers.return_value": {}, "uses.list_arriving.return_value": []}
    )
    machine = MachineCommands(
        store.library, store.listing, collection.cleaner, collection.collector, storage, Mock()
    )
    df = machine.handlers()[DiskUse]
    assert (await df(DiskUse(), None))["images"]["reclaimable"] == 0, "no leader has said what is needed"
    offered = await df(DiskUse(holds=holds), None)
    assert offered["images"]["reclaimable"] // MIB == 2

    request = PruneImages(all=True, keep=(old, new, pulled), holds=holds)
    pruned = await ask(link_to(node.images, node.lab.paths).client, request)
    assert pruned["reclaimed"] == offered["images"]["reclaimable"] + offered["build_cache"]["reclaimable"]
    assert pruned["kept"] == offered["images"]["kept"]
    assert [(kept["cause"], kept["images"], kept["size"] // MIB) for kept in pruned["kept"]] == [
        ("service", ["app:latest"], 3),
        ("restore_point", [old.removeprefix("sha256:")[:12]], 2),
        ("base", ["base:latest"], 1),
    ]
    assert len(await store.listing.list()) == 3


async def test_superseded_pulls_are_removed(node: Node, registry: LocalRegistry) -> None:
    name, ids = f"{registry.address}/app", []
    for _ in range(3):
        await node.build(DATA, tag=name)
        ids.append(f"{name}@{await node.images.transfer.pushes.push(name)}")
    await node.images.stop(remove=True)
    node.images = open_images(node.lab.paths, clock=node.clock)
    for reference in ids:
        await node.images.for_tasks.ensure(reference, "", "")
    node.clock.hours = 2
    await node.keep(ids[0])
    assert [bool(node.images.store.library.store.find(reference)) for reference in ids] == [True, False, True]


async def test_the_next_agent_removes_leftovers(node: Node) -> None:
    root = await node.images.for_tasks.mount(
        await node.images.for_tasks.ensure(await node.build(DATA), "never", "")
    )
    await node.images.collection.cleaner.prune(all_images=True, steps=True)
    free, buildah = node.free, node.images.store.library.buildah
    unfinished = (await node.build(DATA, 4, tag="other")).removeprefix("sha256:")
    await node.images.collection.cleaner.prune(all_images=True, steps=True)
    index = buildah.root / "overlay-images" / "images.json"  # a pull writes it after the layers
    index.write_text(
        json.dumps([image for image in json.loads(index.read_text()) if image["id"] != unfinished])
    )
    await buildah.run("from", "--name", "step", "scratch")
    await buildah.run("copy", "step", str(node.lab.context / "data"))
    await asyncio.to_thread(shutil.copytree, node.lab.context, buildah.tmp / "buildah123")
    await open_images(node.lab.paths).collection.collector.remove_leftovers()
    assert node.free > free - MIB and (root / "data").exists()


async def test_an_unlisted_build_is_removed_once_its_tasks_are_replaced(node: Node) -> None:
    first = await node.build(DATA)
    await node.images.for_tasks.mount(await node.images.for_tasks.ensure("app", "never", ""))
    second = await node.build(DATA)
    await node.images.for_tasks.release(())
    await node.keep("app")
    assert node.images.store.library.store.find(second) and not node.images.store.library.store.find(first)


async def test_a_pulled_base_image_is_evicted_once_nothing_is_built_on_it(
    node: Node, registry: LocalRegistry
) -> None:
    base = f"{registry.address}/base"
    await node.build(DATA, tag=base)
    await node.images.transfer.pushes.push(base)
    await node.images.stop(remove=True)
    node.images = open_images(node.lab.paths, clock=node.clock)
    await node.build(f"FROM {base}\nCOPY data /more", for_deploy=False)
    node.clock.hours = 2
    await node.images.collection.collector.free(Space(GIB, 0), Loss.RECENT_CACHE)
    assert node.images.store.library.store.find(base)
    await node.images.collection.cleaner.remove("app")
    await node.images.collection.collector.free(Space(GIB, 0), Loss.RECENT_CACHE)
    assert not node.images.store.library.store.find(base)


async def test_a_node_tells_whose_build_a_reference_leads_to(node: Node) -> None:
    client = link_to(node.images, node.lab.paths).client
    image_id = await node.build(DATA)
    build = await ask(client, ResolveImage(reference="app"))
    assert build.get("from_deploy")
    await ask(client, TagImage(source="app", target="other:1"))
    assert not (await ask(client, ResolveImage(reference="app"))).get("from_deploy")
    references = ("other:1", image_id, image_id[7:19], build["digest"], f"any@{build['digest']}")
    aliases = await ask(client, IdentifyImages(references=(*references, "missing")))
    assert aliases.keys() == set(references)
    assert all({"localhost/app:latest", build["digest"]} <= set(names) for names in aliases.values())
