"""Creates images from a container's changes (commit), or from an archive of files (import)."""

import asyncio
import json
import tarfile
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from node_agent.images.builds.builder import Builder
from node_agent.images.store.library import Library
from node_agent.images.store.listing import COMMIT_PREFIX
from node_agent.images.store.stripping import stripped, triggers
from node_agent.storage.tree_copy import copy_tree
from node_agent.threads import in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.instructions import instructions
from pyswarm.images.references import parse
from pyswarm.images.visibility import VISIBLE_TO
from pyswarm.plumbing.clock import RandomIds

_CHANGES = (
    "CMD",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "HEALTHCHECK",
    "LABEL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageMetadata:
    """The name and configuration of a committed or imported image."""

    name: str = ""
    author: str = ""
    comment: str = ""
    instructions: Sequence[str] = ()
    """Dockerfile instructions that change the configuration."""
    platform: str = ""
    """For example `linux/arm/v7`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit(ImageMetadata):
    """A request to commit a container."""

    upper: Path
    """The upper directory of the container's overlay."""
    mounted: Collection[str]
    """The container's mount points. The files and directories that were created for them are left out of the image."""
    container: str
    """The container's id."""
    stack: str
    """The container's stack, or "" outside stacks."""


class Commits:
    """Adds one layer to an image, through a buildah working container."""

    def __init__(self, library: Library, builder: Builder) -> None:
        self._library = library
        self._buildah = library.buildah
        self._store = library.store
        self._names = library.names
        self._builder = builder

    async def commit(self, image_id: str, request: Commit) -> str:
        """Create an image from a container's image and its changes, and return the id."""

        async def fill(container: str) -> None:
            await asyncio.to_thread(_copy_layer, request, await in_thread(self._store.written, container))

        # The label comes first, so that the intermediate images have it too, and a user's changes override it.
        label = f"LABEL {VISIBLE_TO}={json.dumps(request.stack)}"
        request = replace(request, instructions=(label, *request.instructions))
        return await self._create_from(
            image_id, fill, request, f"{COMMIT_PREFIX}{request.container}; on sha256:{image_id}; "
        )

    async def take(self, files: Path, metadata: ImageMetadata) -> str:
        """Create an image from an archive of a root file system (`docker import`), and return the id."""
        empty = not (await asyncio.to_thread(files.stat)).st_size
        if not empty and not await asyncio.to_thread(tarfile.is_tarfile, files):
            raise Invalid(
                "cannot import the file: it is not an archive of files (tar, plain or with gzip, bzip2 or xz)"
            )

        async def fill(container: str) -> None:
            if not empty:
                await self._buildah.run("add", "--quiet", container, str(files), "/")

        return await self._create_from("scratch", fill, metadata)

    async def _create_from(
        self, base: str, fill: Callable[[str], Awaitable[None]], metadata: ImageMetadata, history: str = ""
    ) -> str:
        """Create an image by adding files to the image `base`, and return its id.

        `fill` is called with the name of a buildah working container made from `base`, and writes the files into it.
        `history` is the comment of the new history entry.
        """
        async with self._library.ownership.adding():
            image_id = await self._commit_files(base, fill, metadata, history)
            await self._library.ownership.give_to_user([image_id])
        return image_id

    async def _commit_files(
        self, base: str, fill: Callable[[str], Awaitable[None]], metadata: ImageMetadata, history: str
    ) -> str:
        base, onbuild = await self._without_triggers(base)
        existing = {image.id for image in self._store.images()}
        configured = await self._with_config(base, metadata.instructions) if metadata.instructions else ""
        base, added = await self._without_triggers(configured or base)
        container = f"commit-{RandomIds().new_id()}"
        await self._buildah.run("from", "--pull=never", "--name", container, base)
        try:
            await fill(container)
            options = (
                ("--author", metadata.author),
                ("--comment", metadata.comment),
                ("--history-comment", history),
                *(("--onbuild", trigger) for trigger in (*onbuild, *added)),
                *zip(("--os", "--arch", "--variant"), metadata.platform.split("/"), strict=False),
            )
            if flags := [flag for pair in options if pair[1] for flag in pair]:
                await self._buildah.run("config", *flags, container)
            image_id = await self._buildah.make_image(
                "commit", "--format=docker", "--identity-label=false", "--quiet", container
            )
        finally:
            await self._buildah.run("rm", container)
            if configured and configured not in existing:  # a user may have built the same changes
                with suppress(Invalid):  # another commit with the same changes is using it
                    await self._buildah.run("rmi", *dict.fromkeys((base, configured)))
        await self._library.provenance.record_made(self._library.get(image_id))
        if metadata.name:
            await self._names.give(image_id, parse(metadata.name).made_name)
        return image_id

    async def _without_triggers(self, base: str) -> tuple[str, Sequence[str]]:
        """Return the id of a copy of the image that has no ONBUILD triggers, and the triggers that were removed.
        `buildah from` would run them otherwise.
        """
        if base == "scratch":
            return base, ()
        return await stripped(self._library, base), triggers(self._library, base)

    async def _with_config(self, base: str, changes: Sequence[str]) -> str:
        """Return a copy of an image with a changed configuration. Raises Invalid for an instruction that would change
        files."""
        for instruction in instructions("\n".join(changes)):
            if instruction.keyword not in _CHANGES and not instruction.onbuild:
                raise Invalid(f"{instruction.keyword} is not a valid change command")
        async with self._buildah.scratch("commit") as empty:
            text = "\n".join((f"FROM {base}", *changes, ""))
            return await self._builder.build(
                BuildImage(context=str(empty), dockerfile_inline=text), lambda event: None
            )


def _copy_layer(request: Commit, target: Path) -> None:
    """Copy the writable layer of the container that is being committed (`docker commit`) into the directory `target`.

    Both are overlayfs upper directories on top of the same image, so whiteouts (the markers of deleted files) can be
    copied like any other file.
    """
    try:
        copy_tree(request.upper, target, overlay_attributes=True)
    except OSError as error:
        raise Invalid(f"cannot copy the container's changes: {error}") from error
    root = target.resolve()
    for path in sorted(request.mounted, reverse=True):
        source = root / path.lstrip("/")
        if source.parent.resolve() != source.parent:
            continue  # a symlink in the path could lead out of the layer
        with suppress(OSError):
            if source.is_dir() and not source.is_symlink():
                source.rmdir()
            elif source.lstat().st_size == 0:
                source.unlink()
