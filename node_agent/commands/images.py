"""Node commands for images."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from node_agent.commands.exchange import Exchange, Handlers, on
from node_agent.images.buildah import Images
from node_agent.images.builds.builder import ImageMetadata
from node_agent.images.builds.flags import with_host_gateway
from node_agent.images.builds.remote_context import download, unpack_context
from node_agent.images.collection.disk_budget import BUILD, DOWNLOAD
from node_agent.images.collection.space import NoSpace
from node_agent.images.store.listing import ImageSummary
from node_agent.images.transfer.direct import DirectImages
from node_agent.images.transfer.lookup import Pin
from node_agent.images.transfer.wire_format import CHUNK
from node_agent.peer_transfer import Target
from node_agent.threads import entered, in_thread
from pyswarm.api import node_commands as ask
from pyswarm.concurrency import unbroken
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.access import RegistryAccess
from pyswarm.images.context_listing import MAIN
from pyswarm.images.dockerfiles import PACKED
from pyswarm.images.references import tagged

MIN_DIRECT_SIZE = 8 * 1024 * 1024
"""Minimum size in bytes for sending an image directly to another node. Smaller images go through the manager,
whose connections are already open.
"""


class ImageCommands:
    def __init__(
        self,
        images: Images,
        scratch: Path,
        in_use: Callable[[], list[str]],
        release: Callable[[], Awaitable[None]],
        netns: Callable[[str], Path],
        host_address: Callable[[], str],
        direct: DirectImages | None = None,
        *,
        tasks_per_image: Callable[[], Mapping[str, int]] = dict,
    ) -> None:
        """Create the handlers of the node's image commands. `scratch` is a directory for temporary archives.

        `in_use` returns the images that this node's tasks need. `release` unmounts the images that no task uses.
        `netns` returns the path of a task's network namespace. `host_address` returns the address at which containers
        reach this machine. `tasks_per_image` returns the number of tasks that use each image id.
        """
        self._images = images
        self._scratch = scratch
        self._in_use = in_use
        self._release = release
        self._netns = netns
        self._host_address = host_address
        self._direct = direct
        self._tasks_per_image = tasks_per_image

    def handlers(self) -> Handlers:
        return {
            **on(ask.ListImages, self._list),
            **on(ask.InspectImage, self._inspect),
            **on(ask.ImageHistory, self._history),
            **on(ask.PullImage, self._pull),
            **on(ask.PushImage, self._push),
            **on(ask.TagImage, self._tag),
            **on(ask.RemoveImages, self._remove),
            **on(ask.PruneImages, self._prune),
            **on(ask.LocateImages, self._locate),
            **on(ask.CollectImages, self._collect),
            **on(ask.ResolveImage, self._resolve),
            **on(ask.EnsureImage, self._ensure),
            **on(ask.DescribeImage, self._describe),
            **on(ask.ListTags, self._tags),
            **on(ask.SearchImages, self._search),
            **on(ask.CheckLogin, self._login),
            **on(ask.BuildImage, self._build),
            **on(ask.CopyImage, self._copy),
            **on(ask.SendImage, self._send),
            **on(ask.SaveImages, self._save),
            **on(ask.LoadImages, self._load),
            **on(ask.ImportImage, self._import),
        }

    # ------------------------------------------------------------------------------ inspecting

    async def _list(self, request: ask.ListImages, exchange: Exchange) -> list[ask.Struct]:
        images = await self._images.list(all_images=request.all, users=request.users)
        counts = self._tasks_per_image()
        return [_summary(image, counts.get(image.id, image.containers)) for image in images]

    async def _inspect(self, request: ask.InspectImage, exchange: Exchange) -> ask.Struct:
        return dict(await self._images.inspect(request.name))

    async def _locate(self, request: ask.LocateImages, exchange: Exchange) -> ask.Located:
        return await self._images.locate(request.references)

    async def _history(self, request: ask.ImageHistory, exchange: Exchange) -> list[ask.Struct]:
        return list(await self._images.history(request.name))

    # ------------------------------------------------------------------------------ registries

    async def _pull(self, request: ask.PullImage, exchange: Exchange) -> ask.Pulled:
        pulled = await self._images.pull(
            request.reference,
            auth=request.auth,
            progress=exchange.progress,
            platform=request.platform,
            bars=request.bars,
        )
        return {"id": pulled.id, "digest": pulled.digest, "newer": pulled.newer}

    async def _push(self, request: ask.PushImage, exchange: Exchange) -> ask.Pushed:
        digest = await self._images.push(
            request.reference, auth=request.auth, progress=exchange.progress, bars=request.bars
        )
        return {"digest": digest, "size": await in_thread(self._images.manifest_size, digest)}

    async def _ensure(self, request: ask.EnsureImage, exchange: Exchange) -> ask.Identified:
        return {"id": (await self._images.ensure(request.reference, request.policy, request.auth)).id}

    async def _resolve(self, request: ask.ResolveImage, exchange: Exchange) -> ask.Resolved:
        reference = request.reference
        if request.built:
            found = await in_thread(self._images.built_here, reference)
            if found is None:
                raise NotFound(f"no image {reference} was built on this node")
            pin, created = Pin(found[0]), found[1]
        else:
            pin, created = await self._images.pin(reference, request.auth), 0.0
        pinned = f"{tagged(reference.partition('@')[0])}@{pin.digest}"
        platforms = list(await self._images.platforms(pinned, request.auth))
        return {
            "pinned": pinned,
            "digest": pin.digest,
            "created": created,
            "platforms": platforms,
            "warning": pin.warning,
        }

    async def _describe(self, request: ask.DescribeImage, exchange: Exchange) -> ask.Struct:
        return await self._images.described(request.reference, request.auth)

    async def _tags(self, request: ask.ListTags, exchange: Exchange) -> list[str]:
        return list(await self._images.tags(request.repository, request.auth))

    async def _search(self, request: ask.SearchImages, exchange: Exchange) -> list[ask.Struct]:
        return list(await self._images.search(request.term, request.limit or 25, request.auth))

    async def _login(self, request: ask.CheckLogin, exchange: Exchange) -> ask.Nothing:
        await self._images.check_login(
            request.server, request.username, request.password, request.identity_token
        )
        return {}

    # ------------------------------------------------------------------------------ changing

    async def _tag(self, request: ask.TagImage, exchange: Exchange) -> ask.Nothing:
        async with self._images.ownership.adding():
            await self._images.tag(request.source, request.target)
            await self._images.ownership.give_to_user([request.target])
        return {}

    async def _remove(self, request: ask.RemoveImages, exchange: Exchange) -> list[dict[str, str]]:
        await self._release()
        rows: list[dict[str, str]] = []
        for reference in request.references:
            for line in await self._images.remove(
                reference, force=request.force, parents=not request.keep_parents
            ):
                action, _, subject = line.partition(": ")
                rows.append({action: subject})
        return rows

    async def _prune(self, request: ask.PruneImages, exchange: Exchange) -> ask.Pruned:
        deleted, freed = await self._images.prune(
            all_images=request.all or request.steps == "all",
            keep=[*self._in_use(), *request.keep],
            before=request.before,
            labels=request.labels,
            without=request.without,
            steps=bool(request.steps),
        )
        return {"deleted": list(deleted), "reclaimed": freed}

    async def _collect(self, request: ask.CollectImages, exchange: Exchange) -> ask.Collected:
        return {"remaining": await self._images.collector.remove_obsolete(request)}

    async def _build(self, request: ask.BuildImage, exchange: Exchange) -> ask.Built:
        try:
            async with AsyncExitStack() as resources:
                build = await self._prepare_build(request, exchange, resources)
                recorded = partial(self._images.ownership.record_build, request, build)
                image = await self._images.room.run(BUILD, recorded, exchange.progress)
        except NoSpace:
            if request.mirror:
                await self._images.mirrors.remove(request.mirror)
            raise
        return {"id": image, "digests": self._images.digests_of(image, request.tags)}

    async def _prepare_build(
        self, request: ask.BuildImage, exchange: Exchange, resources: AsyncExitStack
    ) -> Callable[[], Awaitable[str]]:
        """Receive the build context, and return a function that runs the build and can be repeated."""
        kind, _, task = request.network.partition(":")
        if kind == "container":
            if not task.isalnum() or not self._netns(task).exists():
                raise NotFound(
                    f"build.network: task {task} is not on this node, or has no network namespace of its own"
                )
            request = replace(request, network=f"ns:{self._netns(task)}")
            request = with_host_gateway(request, self._host_address())
        if request.context != "-":
            return partial(self._images.build, request, exchange.progress)
        async with self._images.room.receiving(BUILD):
            if request.mirror:
                mirror = self._images.mirrors.updated(request.mirror, exchange.send, exchange.messages())
                files = await resources.enter_async_context(mirror)
                return partial(
                    self._images.build,
                    _with_context_root(request, files.root),
                    exchange.progress,
                    files=files,
                )
            archive = (
                await resources.enter_async_context(self._temporary_directory("upload-")) / "context.tar"
            )
            await exchange.save(archive)
            return partial(self._build_archive, request, archive, exchange)

    async def _build_archive(self, request: ask.BuildImage, archive: Path, exchange: Exchange) -> str:
        async with self._temporary_directory("context-") as work:
            context = work / MAIN
            await in_thread(context.mkdir)
            await unbroken(asyncio.to_thread(unpack_context, archive, context))
            if await in_thread((context / PACKED).is_dir):
                await in_thread((context / PACKED).rename, work / PACKED)
            return await self._images.build(
                _with_context_root(request, work), exchange.progress, own_context=True
            )

    # ------------------------------------------------------------------------------ archives

    async def _copy(self, request: ask.CopyImage, exchange: Exchange) -> ask.Nothing:
        async with aclosing(self._images.export(request.reference, frozenset(request.have))) as copy:
            async for name, data in copy:
                await exchange.send(data, name)
        return {}

    async def _send(self, request: ask.SendImage, exchange: Exchange) -> ask.Nothing:
        if request.arriving:
            await self._images.arrival(request.reference)
        have = frozenset(request.have)
        large = self._images.export_size(request.reference, have) >= MIN_DIRECT_SIZE
        if large and request.token and request.at and self._direct is not None:
            connection = await self._direct.connect(Target(node=request.to, at=request.at), request.token)
            if connection is not None:
                with connection:
                    exchange.progress(f"sending to {request.at}")
                    async with aclosing(self._images.export(request.reference, have)) as copy:
                        await self._direct.send(connection, copy)
                return {}
        return await self._copy(ask.CopyImage(reference=request.reference, have=request.have), exchange)

    async def _save(self, request: ask.SaveImages, exchange: Exchange) -> ask.Nothing:
        async with self._temporary_directory("save-") as work:
            await self._images.save(request.references, work / "images.tar")
            async with entered(lambda: (work / "images.tar").open("rb")) as file:
                while data := await asyncio.to_thread(file.read, CHUNK):
                    await exchange.send(data)
        return {}

    async def _load(self, request: ask.LoadImages, exchange: Exchange) -> ask.Loaded:
        async def load(archive: Path) -> ask.Loaded:
            loaded = await self._images.load(archive, request.platforms)
            await self._images.ownership.give_to_user(loaded)
            return {"loaded": list(loaded)}

        async with self._temporary_directory("load-") as work:
            async with self._images.room.receiving(DOWNLOAD):
                await exchange.save(work / "images.tar")
            return await self._images.room.run(DOWNLOAD, partial(load, work / "images.tar"))

    async def _import(self, request: ask.ImportImage, exchange: Exchange) -> ask.Identified:
        async with self._temporary_directory("import-") as work:
            if request.source == "-":
                await exchange.save(work / "files.tar")
            else:
                await asyncio.to_thread(_download, request.source, work / "files.tar", self._images.access)
            metadata = ImageMetadata(
                name=request.name,
                comment=request.message or f"Imported from {request.source}",
                instructions=request.changes,
                platform=request.platform,
            )
            return {"id": await self._images.take(work / "files.tar", metadata)}

    @asynccontextmanager
    async def _temporary_directory(self, prefix: str) -> AsyncGenerator[Path]:
        """Provide a temporary directory for the duration of one command."""
        await in_thread(self._scratch.mkdir, parents=True, exist_ok=True)
        work = Path(await asyncio.to_thread(tempfile.mkdtemp, dir=self._scratch, prefix=prefix))
        try:
            yield work
        finally:
            await asyncio.to_thread(shutil.rmtree, work, True)


def _with_context_root(request: ask.BuildImage, root: Path) -> ask.BuildImage:
    """Return the build request with its context paths pointing into `root`, where the client's upload was unpacked."""
    extra_contexts = {
        name: str(root / location) if location.startswith(f"{PACKED}/") else location
        for name, location in request.additional_contexts.items()
    }
    return replace(request, context=str(root / MAIN), additional_contexts=extra_contexts)


def _summary(image: ImageSummary, containers: int) -> dict[str, Any]:
    return {
        "Id": f"sha256:{image.id}",
        "ParentId": image.parent,
        "RepoTags": list(image.names),
        "RepoDigests": list(image.digests),
        "Created": int(image.created),
        "Size": image.size,
        "SharedSize": image.shared,
        "Labels": dict(image.labels),
        "Containers": containers,
    }


def _download(url: str, target: Path, access: RegistryAccess) -> None:
    if not url.startswith(("http://", "https://")):
        raise Invalid(
            f"cannot import from {url!r}: give a file, a URL (http:// or https://), or - for standard input"
        )
    download(url, target, access)
