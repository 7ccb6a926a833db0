"""Fetches the inputs for translating a Dockerfile.

Before a build, the user's Dockerfile is rewritten for buildah. That needs the base images, and the digests of the files
that `RUN --mount` mounts.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import stat
from dataclasses import dataclass, replace
from pathlib import Path

from node_agent.images.builds.dockerfile import (
    BaseImage,
    Contents,
    Image,
    Inputs,
    Option,
    Selection,
    Step,
    Translation,
    translate,
)
from node_agent.images.builds.stages import Build, StageBuilder
from node_agent.images.builds.step_cache import StepCache
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.naming import made_here
from node_agent.images.store.platforms import node_platform
from node_agent.images.store.program import Progress
from node_agent.images.store.stripping import stripped, triggers
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.references import image_id, parse

_ID_LENGTH = 64


@dataclass(eq=False, repr=False)
class BuildInputs:
    """Translates one build's Dockerfile into a Dockerfile for buildah, and fetches each input that the translator
    needs, such as a base image.
    """

    _library: Library
    _cache: StepCache
    _request: BuildImage
    _build: Build
    _stages: StageBuilder
    _progress: Progress

    async def translate(self, text: str) -> Translation:
        """Translate the Dockerfile `text` for buildah. Whenever the translator lacks an input, such as a base image,
        fetch that input and translate again."""
        inputs = Inputs()
        while True:
            translation = translate(text, self._request, node_platform(), inputs)
            match missing := translation.missing:
                case None:
                    return translation
                case Image():
                    inputs.images[missing] = await self._base(missing)
                case Contents():
                    inputs.digests[missing] = await self._digest(missing, translation)
                case Selection():
                    inputs.selections[missing] = await self._stages.sources.select(missing)
                case Option(name):
                    inputs.options[missing] = name in await self._library.buildah.run("config", "--help")

    async def _digest(self, contents: Contents, translation: Translation) -> str:
        if contents.stage:
            return await self._stages.image_of(translation, contents.origin)
        location = (
            self._request.additional_contexts[contents.origin] if contents.origin else self._request.context
        )
        if listed := await self._stages.files_digest(location, [contents.path]):
            return listed
        if location.startswith("/"):
            return await asyncio.to_thread(digest, Path(location), contents.path)
        return os.urandom(16).hex()  # never cached: a URL's content can change at any time

    async def _base(self, wanted: Image) -> BaseImage:
        async with self._cache.lock(f"base {wanted.name}"):  # concurrent builds pull it once
            image = await self._image(wanted)
        config = self._library.store.config(image)
        with_run = wanted.use == "run"
        return BaseImage(
            id=await stripped(self._library, image.id, volumes=with_run)
            if wanted.use != "files"
            else image.id,
            working_dir=config.working_dir,
            user=config.user,
            env=config.env,
            shell=config.shell,
            volumes=config.volumes if with_run else (),
            triggers=triggers(self._library, image.id),
        )

    def _pinned(self, name: str) -> StoredImage | None:
        """Return the image that an earlier build of the same deploy produced under this name, if there was one."""
        pins = {parse(tag).made_name: id for tag, id in self._request.pinned_images.items()}
        if (
            not pins
            or len(image_id(name)) == _ID_LENGTH
            or parse(name).digest
            or parse(name).made_name not in pins
        ):
            return None
        image = self._library.store.find(pins[parse(name).made_name])
        if image is None:
            raise Invalid(f"image {name} was removed after this deploy built it: deploy again")
        return image

    async def _image(self, wanted: Image) -> StoredImage:
        """Return an image that the build needs, pulling it if necessary. The build request's registry credentials, pull
        policy and additional contexts apply."""
        request, store = self._request, self._library.store
        name = request.additional_contexts.get(wanted.name, wanted.name).removeprefix("docker-image://")
        if name.startswith("/") or "://" in name:
            raise Invalid(
                f"FROM {wanted.name}: an additional build context can be used as a base image only if it names an "
                "image: set it to docker-image://IMAGE"
            )
        if pinned := self._pinned(name):
            return pinned
        image, architecture = store.find(name), (wanted.platform or node_platform()).split("/")[1]
        if image is not None and (image_id(name) or made_here(image, parse(name))):
            if request.pull and not image_id(name):
                self._progress(f"Warning: {name} is not pulled, because it was built or loaded here")
            return image
        if image is not None and not request.pull and store.config(image).architecture == architecture:
            return image
        # Use the full name, or the machine's aliases could resolve `fedora` to a registry other than Docker Hub.
        text = f"FROM {parse(name).pull_name}"
        pull = replace(
            request,
            args={},
            labels={},
            tags=(),
            target="",
            platforms=(wanted.platform,) if wanted.platform else (),
        )
        pulled = self._library.get(await self._build(pull, Translation(stages=[[Step(text)]])))
        if image is None or image.id != pulled.id:
            await self._library.note_pull(name)
        return pulled


def digest(context: Path, path: str) -> str:
    """Return a digest of the names, modes, links and data at and below a path of the context. If the context does not
    have that path, the digest covers the whole context."""
    root = context.resolve()
    top = Path(os.path.realpath(root / path.lstrip("/")))
    total = hashlib.sha256()
    left = [top if top.is_relative_to(root) and top.exists() else root]
    while left:
        entry = left.pop()
        mode, content = entry.lstat().st_mode, ""
        if stat.S_ISDIR(mode):
            left += sorted(entry.iterdir())
        elif stat.S_ISLNK(mode):
            content = str(entry.readlink())
        elif stat.S_ISREG(mode):
            with entry.open("rb") as file:
                content = hashlib.file_digest(file, "sha256").hexdigest()
        total.update(ascii((str(entry.relative_to(root)), mode, content)).encode())
    return total.hexdigest()
