"""Prepares the files of build steps that buildah cannot take straight from a build context or an image.

The files of a COPY or ADD with `CopyOptions` go into an image, which the step then copies as a whole. Unlike a
directory, an image keeps their owners. It is cached by its contents, so other files do not invalidate the step.
"""

from __future__ import annotations

import asyncio
import posixpath
import re
import subprocess
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from urllib.parse import unquote, urlsplit

from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.dockerfile.inputs import (
    SELECTED,
    URL,
    WILDCARD,
    Contents,
    CopyOptions,
    Selected,
    Selection,
)
from node_agent.images.builds.dockerfile.stage import short_digest
from node_agent.images.builds.remote_context import download, fetch_context, is_remote
from node_agent.images.builds.source_tree import Layout, SourceTree, file_digest, in_directory
from node_agent.images.builds.step_cache import StepCache
from node_agent.images.store.library import Library
from node_agent.images.store.stripping import stripped
from node_agent.threads import in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.clock import RandomIds
from pyswarm.concurrency import unbroken
from pyswarm.errors import Invalid, Unavailable
from pyswarm.images.dockerignore import ignore_file_of, included


class StepSources:
    """The sources of one build. An origin is "" for the context, an additional context's name, or an image id."""

    def __init__(
        self, library: Library, cache: StepCache, request: BuildImage, files: ContextFiles | None
    ) -> None:
        self._library = library
        self._cache = cache
        self._request = request
        self._files = files
        self._contexts = {"": request.context, **request.additional_contexts}

    async def select(self, selection: Selection) -> Selected:
        """Find the files of a COPY or ADD. Raises Invalid, naming the instruction."""
        try:
            if selection.options == CopyOptions():
                return await self._select_matches(selection)
            return await self._select(selection)
        except (Invalid, OSError, ValueError, re.error) as error:
            raise Invalid(f"{selection.instruction}: {error}") from error

    async def copy_mounted(self, contents: Contents, target: Path) -> None:
        """Copy the source of a writable bind mount into the directory `target`, under the name SELECTED."""
        async with self._open(contents.origin) as tree:
            try:
                source = await in_thread(tree.get, contents.path)
            except (Invalid, OSError) as error:
                raise Invalid(f"RUN --mount: {error}") from error
            await unbroken(asyncio.to_thread(copy_tree, source, target / SELECTED))

    async def existing(self, origin: str, paths: Sequence[str]) -> list[str]:
        """Return those of the paths that exist in an origin."""
        async with self._open(origin) as tree:
            try:
                return [path for path in paths if await in_thread(tree.find, path)]
            except OSError as error:
                raise Invalid(f"RUN --mount: {error}") from error

    async def _select_matches(self, selection: Selection) -> Selected:
        key = short_digest(ascii(selection))
        if self._cache.find(key):
            return Selected(direct=selection.sources)
        async with self._open(selection.origin) as tree:
            try:
                names = [name for path in selection.sources for name in await in_thread(tree.glob, path)]
            except Invalid:  # beside a plain source, buildah accepts a pattern whose directory is missing
                if all(map(WILDCARD.search, selection.sources)):
                    raise
                return Selected(direct=selection.sources)
            has_wildcards = any(map(WILDCARD.search, names))
            is_add = selection.instruction.upper().startswith("ADD")
            unpacks = has_wildcards and is_add and await in_thread(tree.archives, selection.sources)
        if has_wildcards and not unpacks:
            return await self._select(selection)  # buildah would read these names as patterns
        if names and selection.origin not in self._contexts:
            await self._cache.record({key: selection.origin})  # spares the next build the mount
        return Selected(direct=selection.sources if names else ())

    async def _select(self, selection: Selection) -> Selected:
        version = await self._version(selection)
        key = short_digest(ascii((selection, version)))
        if version and not self._request.no_cache and (image := self._cache.find(key)):
            return Selected(image)
        sources, options = selection.sources, selection.options
        remote = URL.match(sources[0])
        async with (
            self._download(sources[0], options.checksum) if remote else self._open(selection.origin) as tree
        ):
            archives = (
                await asyncio.to_thread(tree.archives, sources) if selection.unpack and not remote else ()
            )
            layout = await asyncio.to_thread(tree.select, ("*",) if remote else sources, options, archives)
            if selection.into_directory and len(layout) == 1 and WILDCARD.search(str(*layout)):
                layout = in_directory(tree.root, layout)  # hides the name from buildah's matching
            image = await self._image_of(tree, layout, options.mode) if layout else ""
        if version and image and not archives:
            await self._cache.record({key: image})
        return Selected(image, archives)

    async def _version(self, selection: Selection) -> str:
        """Return a value that changes whenever the origin's files do; "" if only reading them can tell."""
        if URL.match(selection.sources[0]):
            return selection.options.checksum
        if selection.origin not in self._contexts:
            return selection.origin
        return await self._files.digest(self._contexts[selection.origin], ["."]) if self._files else ""

    async def _image_of(self, tree: SourceTree, layout: Layout, mode: str) -> str:
        key = await asyncio.to_thread(tree.digest, layout, mode)
        async with self._cache.lock(key):
            if not (image := self._cache.find(key)):
                async with self._container("scratch") as (container, root):
                    await unbroken(asyncio.to_thread(tree.copy, layout, mode, root / SELECTED))
                    image = await self._library.buildah.make_image(
                        "commit", "--format=docker", "--quiet", container
                    )
                await self._cache.record({key: image})
        return image

    @asynccontextmanager
    async def _open(self, origin: str) -> AsyncGenerator[SourceTree]:
        location = self._contexts.get(origin)
        if location is None:
            image = origin if origin == "scratch" else await stripped(self._library, origin)
            async with self._container(image) as (_, root):
                yield SourceTree(root, keep_owners=True)
        elif is_remote(location):
            async with self._library.buildah.scratch("context") as work:
                yield SourceTree(await fetch_context(location, work, self._library.access))
        else:
            root = await asyncio.to_thread(Path(location).resolve, strict=True)
            ignore_file = (
                None
                if origin or self._files
                else await in_thread(ignore_file_of, root, self._request.dockerfile)
            )
            visible = await asyncio.to_thread(set[Path], included(root, ignore_file)) if ignore_file else None
            yield SourceTree(root, visible=visible)

    @asynccontextmanager
    async def _container(self, image: str) -> AsyncGenerator[tuple[str, Path]]:
        """Yield the name and the root directory of a temporary working container."""
        buildah, name = self._library.buildah, f"source-{RandomIds().new_id()}"
        await buildah.run("from", "--pull=never", "--name", name, image)
        try:
            yield name, Path((await buildah.run("mount", name)).strip())
        finally:
            await unbroken(buildah.run("rm", name))

    @asynccontextmanager
    async def _download(self, url: str, checksum: str) -> AsyncGenerator[SourceTree]:
        """Yield a directory with the downloaded file, which has the name and mode that BuildKit gives it."""
        name = posixpath.basename(unquote(urlsplit(url).path).rstrip("/"))
        async with self._library.buildah.scratch("download") as work:
            file = work / ("__unnamed__" if name in ("", ".", "..") else name)
            await asyncio.to_thread(download, url, file, self._library.access)
            await in_thread(file.chmod, 0o600)
            if checksum:
                actual = await asyncio.to_thread(file_digest, file, checksum.partition(":")[0])
                if actual != checksum:
                    raise Invalid(f"digest mismatch: the downloaded file has {actual}")
            yield SourceTree(work)


def copy_tree(source: Path, target: Path) -> None:
    done = subprocess.run(["cp", "-a", "--reflink=auto", source, target], capture_output=True, check=False)
    if done.returncode:
        raise Unavailable(f"cannot copy the build's files: {done.stderr.decode(errors='replace').strip()}")
