"""A node that receives build contexts into real mirrors, and builds nothing."""

import asyncio
from pathlib import Path
from typing import Any

from deployer.builds.submit import build_on
from node_agent.commands.images.builds import BuildCommands
from node_agent.images.builds.context_files import read_listing
from node_agent.images.builds.mirrors import Mirrors
from pyswarm.api.node_commands import BuildImage
from pyswarm.images.context_listing import Entry
from pyswarm.plumbing.clock import SystemClock
from tests.unit.node_link import EndlessBudget, NodeLink, NoOwnership


class Node:
    """A node with real mirrors, and a fake builder that only records its context."""

    def __init__(self, directory: Path) -> None:
        self.mirrors = Mirrors(directory / "mirrors", SystemClock())
        self.link = NodeLink(
            BuildCommands(
                self, self, None, self.mirrors, EndlessBudget(), directory / "scratch", None, None
            ).handlers()
        )
        self.seen: list[dict[str, Entry]] = []
        self.request = BuildImage(context="")
        self.may_finish = asyncio.Event()
        self.may_finish.set()
        self.started: asyncio.Queue[None] = asyncio.Queue()

    async def build(self, request: BuildImage, progress: Any, **options: Any) -> str:
        self.started.put_nowait(None)
        await self.may_finish.wait()
        self.request = request
        self.seen.append(read_listing(Path(request.context)))
        if files := options.get("files"):
            for name, entry in self.seen[-1].items():
                assert files.content_digest(f"{request.context}/{name}") == entry.digest
        return "id"

    ownership = NoOwnership()

    def digests_of(self, image, names):
        return {}

    async def sync(self, context: Path, **options: Any) -> int:
        """Build, and return the number of bytes sent."""
        self.link.bytes = 0
        await build_on(self.link.client, BuildImage(context=str(context), **options), "", print)
        return self.link.bytes
