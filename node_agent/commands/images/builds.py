"""Node commands that create images: from a Dockerfile, or from an archive of files."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.commands.images.scratch import temporary_directory
from node_agent.images.builds.builder import Builder
from node_agent.images.builds.commits import Commits, ImageMetadata
from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.mirrors import Mirrors
from node_agent.images.builds.remote_context import download, unpack_context
from node_agent.images.builds.run.networks import StepNetworks
from node_agent.images.builds.run.options import with_host_gateway
from node_agent.images.collection.disk_budget import BUILD, DiskBudget
from node_agent.images.collection.space import NoSpace
from node_agent.images.store.library import Library
from node_agent.interfaces import NetworkPort, Paths
from node_agent.threads import in_thread
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.access import RegistryAccess, without_login
from pyswarm.images.build_network import BuildNetwork, parse_joined_task
from pyswarm.images.context_listing import MAIN
from pyswarm.images.dockerfiles import PACKED
from pyswarm.plumbing.concurrency import run_concurrently, unbroken, within

SLOW_UPLOAD = 0.3
"""Seconds after which the base images no longer wait for the context."""


@dataclass(eq=False, repr=False)
class BuildCommands:
    _library: Library
    _builder: Builder
    _commits: Commits
    _mirrors: Mirrors
    _budget: DiskBudget
    _scratch: Path
    _paths: Paths
    _network: NetworkPort

    def handlers(self) -> Handlers:
        return {
            **on(ask.BuildImage, self._build),
            **on(ask.ImportImage, self._import),
        }

    async def _build(self, request: ask.BuildImage, exchange: Exchange) -> ask.Built:
        try:
            async with AsyncExitStack() as resources:
                build = await self._prepare_build(request, exchange, resources)
                recorded = partial(self._library.ownership.record_build, request, build)
                image = await self._budget.run(BUILD, recorded, exchange.note)
        except NoSpace:
            if request.mirror:
                await self._mirrors.remove(request.mirror)
            raise
        return {"id": image, "digests": self._library.digests_of(image, request.tags)}

    async def _prepare_build(
        self, request: ask.BuildImage, exchange: Exchange, resources: AsyncExitStack
    ) -> Callable[[], Awaitable[str]]:
        """Receive the build context, and return a function that runs the build and can be repeated."""
        task = parse_joined_task(request.network)
        # The id becomes part of a path.
        if task is not None and not (task.isalnum() and self._paths.netns(task).exists()):
            raise NotFound(
                f"build.network: task {task} is not on this node, or has no network namespace of its own"
            )
        if request.extra_hosts and BuildNetwork.parse(request.network) is not BuildNetwork.HOST:
            request = with_host_gateway(request, self._network.host_address())
        if request.context != "-":
            return partial(self._run, request, exchange)
        if request.mirror:
            uploaded = asyncio.Event()
            await resources.enter_async_context(
                run_concurrently(self._pull_early(request, exchange, uploaded))
            )
            async with self._budget.receiving(BUILD):
                mirror = self._mirrors.updated(
                    request.mirror, exchange.send, exchange.messages(), _secret_digests(request)
                )
                files = await resources.enter_async_context(mirror)
            uploaded.set()
            return partial(self._run, _with_context_root(request, files.root), exchange, files=files)
        async with self._budget.receiving(BUILD):
            archive = (
                await resources.enter_async_context(temporary_directory(self._scratch, "upload-"))
                / "context.tar"
            )
            await exchange.save(archive)
            return partial(self._build_archive, request, archive, exchange)

    async def _pull_early(self, request: ask.BuildImage, exchange: Exchange, uploaded: asyncio.Event) -> None:
        """During a slow upload, pull the base images and let other nodes fetch the result's. If this fails, the build
        tries again and reports the error."""
        # With `pull`, the build asks the registry anyway, and the stored base may be outdated.
        if request.pull or not request.dockerfile_inline or await within(SLOW_UPLOAD, uploaded.wait()):
            return
        base = await self._budget.run(BUILD, partial(self._builder.pull_bases, request, exchange.note))
        if base and request.for_deploy:
            exchange.layers(f"sha256:{base.id}")

    async def _build_archive(self, request: ask.BuildImage, archive: Path, exchange: Exchange) -> str:
        async with temporary_directory(self._scratch, "context-") as work:
            context = work / MAIN
            await in_thread(context.mkdir)
            await unbroken(asyncio.to_thread(unpack_context, archive, context))
            if await in_thread((context / PACKED).is_dir):
                await in_thread((context / PACKED).rename, work / PACKED)
            return await self._run(_with_context_root(request, work), exchange, own_context=True)

    async def _run(
        self,
        request: ask.BuildImage,
        exchange: Exchange,
        *,
        own_context: bool = False,
        files: ContextFiles | None = None,
    ) -> str:
        on_layers = exchange.layers if request.for_deploy else None
        async with AsyncExitStack() as resources:
            networks = StepNetworks(self._network, self._paths, resources)
            return await self._builder.build(
                request,
                exchange.report,
                drain=exchange.drain,
                own_context=own_context,
                files=files,
                on_layers=on_layers,
                networks=networks,
            )

    async def _import(self, request: ask.ImportImage, exchange: Exchange) -> ask.Identified:
        async with temporary_directory(self._scratch, "import-") as work:
            if request.source == "-":
                await exchange.save(work / "files.tar")
            else:
                await asyncio.to_thread(_download, request.source, work / "files.tar", self._library.access)
            metadata = ImageMetadata(
                name=request.name,
                comment=request.message or f"Imported from {without_login(request.source)}",
                instructions=request.changes,
                platform=request.platform,
            )
            return {"id": await self._commits.take(work / "files.tar", metadata)}


def _secret_digests(request: ask.BuildImage) -> set[str]:
    values = (secret.get("value", "").encode(errors="surrogateescape") for secret in request.secrets)
    return {*request.secret_digests, *(hashlib.sha256(value).hexdigest() for value in values if value)}


def _with_context_root(request: ask.BuildImage, root: Path) -> ask.BuildImage:
    """Return the build request with its context paths pointing into `root`, where the client's upload was unpacked."""
    extra_contexts = {
        name: str(root / location) if location.startswith(f"{PACKED}/") else location
        for name, location in request.additional_contexts.items()
    }
    return replace(request, context=str(root / MAIN), additional_contexts=extra_contexts)


def _download(url: str, target: Path, access: RegistryAccess) -> None:
    if not url.startswith(("http://", "https://")):
        raise Invalid(
            f"cannot import from {url!r}: give a file, a URL (http:// or https://), or - for standard input"
        )
    download(url, target, access)
