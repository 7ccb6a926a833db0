"""Builds a Dockerfile one stage at a time, and has buildah run only the steps that are not in the build cache.

The input is a `Translation`: the user's Dockerfile, rewritten into a form that buildah supports.
"""

from __future__ import annotations

import asyncio
import hashlib
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from itertools import pairwise

from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.dockerfile import (
    Step,
    Translation,
    cache_locks,
    mount_targets,
    resume,
    system_directories,
)
from node_agent.images.builds.dockerfile.output import STAGE, count_user_steps
from node_agent.images.builds.finished_layers import FinishedLayers
from node_agent.images.builds.step_cache import StepCache
from node_agent.images.builds.step_sources import StepSources, copy_tree
from node_agent.images.store.image_store import IMAGE_ID
from node_agent.images.store.library import Library
from node_agent.images.store.program import Progress
from pyswarm.api.node_commands import BuildImage
from pyswarm.concurrency import unbroken
from pyswarm.errors import Invalid
from pyswarm.images.references import parse

Build = Callable[[BuildImage, Translation], Awaitable[str]]
"""Runs buildah and returns the id of the image."""

_CACHE_RACE = "checking if cached image exists"
"""Part of buildah's error when it comes across an image that a concurrent build has only half written."""
_ATTEMPTS = 3


class StageBuilder:
    """Builds the stages of one Dockerfile, each at most once."""

    def __init__(
        self,
        library: Library,
        cache: StepCache,
        request: BuildImage,
        files: ContextFiles | None,
        build: Build,
        progress: Progress,
        finished: FinishedLayers,
    ) -> None:
        """Create the builder.

        `files` computes digests of the build context's files, for use in cache keys. It is None if those files may
        change during the build. In that case this class cannot cache COPY steps, and leaves that to buildah's own
        cache.
        """
        self._library = library
        self._cache = cache
        # A translation includes the labels and the target, and its base images have been pulled.
        self._request = replace(request, labels={}, target="", pull=False)
        self._files = files
        self._build = build
        self._finished = finished
        self._progress = progress
        self._built: dict[str, str] = {}
        self.sources = StepSources(library, cache, request, files)

    async def target(self, translation: Translation) -> str:
        """Build the last stage, give it the request's tags and return its id."""
        image_id = await self._stage(translation, len(translation.stages) - 1, final=True, in_result=True)
        for tag in self._request.tags:
            await self._library.names.give(image_id, parse(tag).made_name)
        # A translation refers by id to its base images, and to those that hold the files selected for a COPY.
        used = (image_id, *self._built.values(), *IMAGE_ID.findall(translation.text))
        await self._library.cache_use.record(self._request, used)
        return image_id

    async def image_of(self, translation: Translation, name: str, *, in_result: bool = False) -> str:
        """Return the image id of the stage `name`, building the stage if it has not been built yet. If `name` is an
        image id or `scratch`, return it unchanged.
        """
        if name.startswith(STAGE) and name not in self._built:
            number = int(name.removeprefix(STAGE))
            self._built[name] = await self._stage(translation, number, final=False, in_result=in_result)
        return self._built.get(name, name)

    async def files_digest(self, location: str, sources: Sequence[str]) -> str:
        """Return a digest of the files `sources` in the build context at `location`.

        Returns "" if the context's files may change during the build.
        """
        return await self._files.digest(location, sources) if self._files is not None else ""

    async def _stage(self, translation: Translation, number: int, *, final: bool, in_result: bool) -> str:
        """`in_result` says that the last stage is this one, or builds on it."""
        steps = translation.stages[number]
        base = await self.image_of(translation, resume.base_of(steps), in_result=in_result)
        self._finished.stage = None
        if in_result:
            self._finished.newest = base
        reads = [resume.reads(step, self._request.additional_contexts) for step in steps[1:]]
        inputs = [await self._inputs(translation, steps[: n + 2], each) for n, each in enumerate(reads)]
        if in_result:  # only the cache gives two builds the same layers
            self._finished.stage = (base, inputs) if all(inputs) and not self._request.no_cache else object()
        async with AsyncExitStack() as running:
            images = self._cached(base, inputs)
            if len(images) <= len(inputs):
                await running.enter_async_context(self._cache.lock(_key(images[-1], inputs[len(images) - 1])))
                images = self._cached(base, inputs)
            done = len(images) - 1
            complete = done == len(inputs) and not (final and images[-1] == "scratch")
            done = done if complete else min(done, resume.last_resumable(steps))
            self._finished.note_step(images[done])
            self._report(resume.heading(translation, number), steps, images[: done + 1])
            if complete:
                return images[-1]
            image_id = images[done]
            mounting = await self._steps_that_lose_targets(steps)
            bare = await self._step_that_loses_directories(steps, done, image_id)
            # Stop before each of these steps, to see which paths exist.
            stops = [n for n in sorted({*mounting, *bare}) if done < n <= resume.last_resumable(steps)]
            for start, end in pairwise((done, *stops, len(inputs))):
                stages = {name: self._built[name] for each in reads[start:end] for name in each.stages}
                rest = resume.resumed(translation, number, start, end, image_id, stages)
                rest = await self._mark_generations(rest, base)
                if mounting:
                    rest = await self._preserve_targets(rest)
                if start in bare:
                    rest = system_directories.create(rest, await self._missing_directories(image_id))
                request = self._request if final and end == len(inputs) else replace(self._request, tags=())
                parent, image_id = image_id, await self._run(request, rest)
                await self._record(parent, image_id, len(rest.stages[-1]) - 1, inputs[start:end])
            return image_id

    async def _mark_generations(self, rest: Translation, base: str) -> Translation:
        """Keep buildah's own cache from undoing `--no-cache`: of two results of one text, it takes the older.

        This is a workaround. buildah can only forget a result by deleting its image, on which others may be built.
        So the step mounts an optional secret that does not exist, which changes its text and nothing else."""
        steps = list(rest.stages[-1])
        for number, step in enumerate(steps):
            if step.text.startswith("RUN ") and (
                mark := await self._cache.generation(_key(base, step.original), renew=self._request.no_cache)
            ):
                text = step.text.replace("RUN", f"RUN --mount=type=secret,id=generation-{mark}", 1)
                steps[number] = replace(step, text=text)
        return replace(rest, stages=[*rest.stages[:-1], steps])

    async def _steps_that_lose_targets(self, steps: Sequence[Step]) -> Sequence[int]:
        """Return the indexes, counted after FROM, of the steps whose mount targets this buildah would delete."""
        mounting = [n for n, step in enumerate(steps[1:]) if mount_targets.targets(step)]
        return mounting if mounting and await self._library.buildah.version() < mount_targets.FIXED_IN else ()

    async def _step_that_loses_directories(
        self, steps: Sequence[Step], done: int, image_id: str
    ) -> Sequence[int]:
        """Return the index of the next RUN, if this buildah would delete the system directories that it creates."""
        runs = [n for n, step in enumerate(steps[1:]) if n >= done and step.text.startswith("RUN ")]
        if not runs or not await self._missing_directories(image_id):
            return ()
        return runs[:1] if await self._library.buildah.version() >= system_directories.DELETED_SINCE else ()

    async def _missing_directories(self, image_id: str) -> Sequence[str]:
        layers = self._library.store.layers_of(self._library.get(image_id)) if image_id != "scratch" else ()
        return await asyncio.to_thread(system_directories.missing, [layer.directory for layer in layers])

    async def _preserve_targets(self, rest: Translation) -> Translation:
        """Protect the mount targets that exist. Once a step may have changed the base image's files, protect all."""
        steps, unchanged = list(rest.stages[-1]), True
        for number, step in enumerate(steps):
            targets = mount_targets.targets(step)
            if targets and unchanged:
                targets = await self.sources.existing(resume.base_of(steps), targets)
            steps[number] = mount_targets.preserve(step, targets)
            unchanged = unchanged and not step.text.startswith(("RUN ", "COPY ", "ADD ", "WORKDIR "))
        return replace(rest, stages=[*rest.stages[:-1], steps])

    async def _inputs(self, translation: Translation, steps: Sequence[Step], reads: resume.Reads) -> str:
        """Describe the inputs of the last step in `steps` as a string, for use in that step's build cache key.

        The string covers everything except the step's parent image. Returns "" if the inputs cannot be determined.
        """
        request = self._request
        stages = [await self.image_of(translation, name) for name in reads.stages]
        location = request.additional_contexts[reads.context] if reads.context else request.context
        files = await self.files_digest(location, reads.files) if reads.files else "none"
        declared = [step.text for step in steps if reads.arguments and step.text.startswith("ARG ")]
        arguments = [(text, translation.arguments.get(text.removeprefix("ARG "))) for text in declared]
        known = files and not reads.remote
        return ascii((steps[-1].text, request.platforms, stages, files, arguments)) if known else ""

    def _cached(self, base: str, inputs: Sequence[str]) -> list[str]:
        """Return the image `base`, followed by the cached image of each step of a stage, up to the first cache miss.

        `inputs` has one string per step, which describes the step's inputs. That string and the parent image form the
        step's key in pyswarm's build cache.

        With `--cache-to`, every step counts as a miss. buildah can export only the steps that are passed to it, and
        cached steps are not.
        """
        images = [base]
        for each in () if self._request.no_cache or self._request.cache_to else inputs:
            if not each or not (image_id := self._cache.find(_key(images[-1], each))):
                break
            images.append(image_id)
        return images

    def _report(self, heading: str, steps: Sequence[Step], images: Sequence[str]) -> None:
        """Report the cached steps in the format of buildah's own output."""
        total, count = count_user_steps(steps), 0
        for number, (step, image_id) in enumerate(zip(steps, images, strict=False)):
            if step.original:
                count += 1
                self._progress(f"{heading}STEP {count}/{total}: {step.original}")
                if number:
                    self._progress(f"--> Using cache {image_id}")

    async def _run(self, request: BuildImage, rest: Translation) -> str:
        async with self._writable(request) as request, self._lock_caches(rest) as rest:
            for _ in range(_ATTEMPTS - 1):
                try:
                    return await self._attempt(request, rest)
                except Invalid as error:
                    if _CACHE_RACE not in str(error):
                        raise
            return await self._attempt(request, rest)

    async def _attempt(self, request: BuildImage, rest: Translation) -> str:
        """Run buildah once, with a new copy of the source of each writable bind mount."""
        contexts = dict(request.additional_contexts)
        async with AsyncExitStack() as copies:
            for name, contents in rest.writable.items():
                if name in rest.text:
                    work = await copies.enter_async_context(self._library.buildah.scratch("mount"))
                    await self.sources.copy_mounted(contents, work)
                    contexts[name] = str(work)
            return await self._build(replace(request, additional_contexts=contexts), rest)

    @asynccontextmanager
    async def _lock_caches(self, rest: Translation) -> AsyncGenerator[Translation]:
        """Hold the locks of the cache mounts if buildah cannot, and yield the Dockerfile to build."""
        unlocked, caches = cache_locks.without_locks(rest)
        if not caches or await self._library.buildah.version() >= cache_locks.FIXED_IN:
            yield rest
            return
        async with AsyncExitStack() as held:
            for cache in caches:
                lock = self._cache.lock(f"cache mount {cache}")
                if lock.locked():
                    self._progress(f"Waiting for another build to release the cache mount {cache}")
                await held.enter_async_context(lock)
            yield unlocked

    @asynccontextmanager
    async def _writable(self, request: BuildImage) -> AsyncGenerator[BuildImage]:
        """Yield a build request whose build contexts the build's steps can safely write to.

        A privileged step can write even to a read-only mount, so its request points to temporary copies of the
        contexts. The original files must not change, because cache keys are computed from them.
        """
        files = self._files
        if not request.privileged or files is None:
            yield request
            return
        async with self._library.buildah.scratch("writable") as work:
            copy = work / "copy"

            def moved(location: str) -> str:
                return location if (folder := files.folder_of(location)) is None else str(copy / folder)

            try:
                await unbroken(asyncio.to_thread(copy_tree, files.root, copy))
                contexts = {name: moved(location) for name, location in request.additional_contexts.items()}
                yield replace(request, context=moved(request.context), additional_contexts=contexts)
            finally:
                await unbroken(asyncio.to_thread(shutil.rmtree, copy, ignore_errors=True))

    async def _record(self, start: str, result: str, steps_run: int, inputs: Sequence[str]) -> None:
        """Record in the build cache the images that one run of buildah produced.

        `steps_run` is the number of steps that buildah ran, from the image `start` to the image `result`. The last
        `len(inputs)` of those steps are recorded. For each of them, `inputs` has the description of its inputs that
        goes into its cache key.

        The image of each step is found by following the parents of `result` in the image store. The ids in buildah's
        output are not used, because a step could print fake ones. Nothing is recorded unless each step added exactly
        one image and one entry of image history.
        """
        store = self._library.store
        image = self._library.get(result)
        chain = [image, *store.ancestors(image)][: len(inputs)][::-1]
        before = store.raw_config(self._library.get(start)) if start != "scratch" else {}
        first = len(before.get("history") or ()) + steps_run - len(inputs) + 1
        lengths = [len(store.raw_config(each).get("history") or ()) for each in chain]
        if lengths == list(range(first, first + len(inputs))):
            ids = [start, *(each.id for each in chain)]
            await self._cache.record(
                {_key(ids[n], each): ids[n + 1] for n, each in enumerate(inputs) if each}
            )


def _key(parent: str, inputs: str) -> str:
    return hashlib.sha256(f"{parent} {inputs}".encode()).hexdigest()
