"""Exchanges the results of steps with the repositories in a build's `cache_from` and `cache_to`.

Each step is an image with only its own layer. Its tag is like the step's key in the node's cache, but names the layers
below by their digests, which are the same on every node."""

import asyncio
import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.images.builds.export import packing
from node_agent.images.builds.export.exporter import Exporter
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Layer, Packed, Snapshot
from node_agent.images.builds.plan.steps import Operation, step_key
from node_agent.images.store.auth import Credentials, auth_file, decode_header
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.importing import import_image
from node_agent.images.store.library import Library
from node_agent.images.store.platforms import node_architecture
from node_agent.images.store.program import Progress
from node_agent.storage.tree_copy import copy_tree
from node_agent.threads import in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.images import registries
from pyswarm.images.references import Reference, parse
from pyswarm.plumbing.clock import rfc3339


class RegistryCache:
    """Belongs to one build. `operation` and `inputs` are always the arguments of `step_key`."""

    def __init__(
        self, library: Library, cache: LayerCache, exporter: Exporter, request: BuildImage, progress: Progress
    ) -> None:
        self._library = library
        self._cache = cache
        self._exporter = exporter
        self._progress = progress
        self._sources = list(cache_repositories(request.cache_from))
        self._targets = list(cache_repositories(request.cache_to))
        self._logins = {registries.domain(server): header for server, header in request.auths.items()}

    async def pull(
        self, key: str, parent: Snapshot, operation: Operation, inputs: Sequence[str]
    ) -> Layer | None:
        """Copy a step's layer into the node's cache under `key`, if a repository has it."""
        if not self._sources or (tag := await self._tag(parent, operation, inputs)) is None:
            return None
        for repository in self._sources:
            try:
                return await self._pull(parse(f"{repository}:{tag}"), key, parent)
            except NotFound:
                continue
            except PyswarmError as error:
                self._progress(f"Warning: cannot use the build cache in {repository}: {error}")
                self._sources = [source for source in self._sources if source != repository]
        return None

    async def push(self, layer: Layer, parent: Snapshot, operation: Operation, inputs: Sequence[str]) -> None:
        """Upload a step's layer. Call this for each step in order, even if it was cached."""
        if not self._targets or (tag := await self._tag(parent, operation, inputs)) is None:
            return
        async with self._exporter.packed([layer]) as (directory, archives):
            blobs = list(archives.values())
            config = {
                "os": "linux",
                "architecture": node_architecture(),
                "created": rfc3339(layer.created),
                "rootfs": {"type": "layers", "diff_ids": [blob.digest for blob in blobs]},
            }
            image_id = await import_image(self._library, json.dumps(config).encode(), blobs, directory)
        try:
            for repository in self._targets:
                await self._transfer("push", image_id, parse(f"{repository}:{tag}"))
        except Invalid as error:
            raise Invalid(f"cannot export the build cache: {error}") from error
        finally:
            await self._remove(image_id)

    async def _tag(self, parent: Snapshot, operation: Operation, inputs: Sequence[str]) -> str | None:
        """Return a step's tag, or None if a layer below it has never left this node's cache."""
        below = [parent.base_id]
        for layer in parent.layers:
            if (packed := await self._cache.packed(layer)) is None:
                return None
            below.append(packed.digest)
        return f"step-{step_key(' '.join(below), operation, inputs)}"

    async def _pull(self, reference: Reference, key: str, parent: Snapshot) -> Layer:
        # Unlike buildah, this lookup tells a missing tag from a failure, and starts no process.
        await asyncio.to_thread(
            self._library.registry(reference, self._login(reference)).published, reference
        )
        await self._transfer("pull", "--policy=always", reference)
        try:
            return await self._adopt(self._library.get(reference.pull_name), key, parent)
        finally:
            await self._remove(reference.pull_name)

    async def _adopt(self, image: StoredImage, key: str, parent: Snapshot) -> Layer:
        stored = self._library.store.layers_of(image)

        async def fill(upper: Path) -> None:
            if stored:
                await in_thread(copy_tree, stored[0].directory, upper, overlay_attributes=True)

        layer = await self._cache.create(key, parent, fill, created=image.created)
        archive = stored[0] if stored else packing.EMPTY
        await self._cache.note_packed(layer, Packed(archive.digest, archive.size))
        return layer

    async def _transfer(self, command: str, argument: str, reference: Reference) -> None:
        with auth_file(self._library.auth_dir, reference.domain, self._login(reference)) as path:
            flags = (f"--authfile={path}", *self._library.tls(reference.domain))
            await self._library.buildah.run(command, *flags, argument, f"docker://{reference.pull_name}")

    def _login(self, reference: Reference) -> Credentials:
        return decode_header(self._logins.get(reference.domain, ""))

    async def _remove(self, image: str) -> None:
        with suppress(Invalid):  # a user has pruned it
            await self._library.buildah.run("rmi", image)


def cache_repositories(entries: Sequence[str]) -> Iterator[str]:
    """Yield the repositories in `cache_from` or `cache_to`, skipping caches that are not in a registry."""
    for entry in entries:
        fields = dict(part.split("=", 1) for part in entry.split(",") if "=" in part)
        if not fields:
            yield parse(entry).repository
        elif fields.get("type") == "registry" and "ref" in fields:
            yield parse(fields["ref"]).repository
