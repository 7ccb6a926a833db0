"""What a Dockerfile's lines depend on outside of it: settings of images, and digests of what steps mount."""

from __future__ import annotations

import asyncio
import hashlib
import os
import stat
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

from node_agent.images.dockerfile import Answer, Contents, Knows, Question, Settings, Written, written
from node_agent.images.library import Library
from node_agent.interfaces import ImageConfig
from pyswarm.api.node_commands import BuildImage

Build = Callable[[BuildImage, Written], Awaitable[str]]
"""Has buildah make an image; its id."""


class BuildInputs:
    """Of one build."""

    def __init__(self, library: Library, request: BuildImage, build: Build) -> None:
        self._library = library
        self._request = request
        self._build = build

    async def dockerfile(self, text: str) -> Written:
        """The Dockerfile for buildah, with all of its questions answered."""
        answers: dict[Question, Answer] = {}
        while (made := written(text, self._request.args, self._request.target, answers)).questions:
            answers[made.questions[0]] = await self._answer(made.questions[0], made)
        return made

    async def _answer(self, question: Question, made: Written) -> Answer:
        match question:
            case Knows(option):
                return (option,) if option in await self._library.buildah.run("config", "--help") else ()
            case Settings(name):
                image = await self._image(name)
                return (image.working_dir, *image.env)
            case Contents(name, stage=True):
                return () if self._request.no_cache else (await self._part(made, name),)
            case Contents(name, path):
                place = self._request.additional_contexts.get(name, "") if name else self._request.context
                if place.startswith("/"):
                    return (await asyncio.to_thread(digest, Path(place), path),)
                if place and not place.startswith("docker-image://"):
                    return (os.urandom(16).hex(),)  # nobody knows what a URL gives
                return ((await self._image(name)).id,)

    async def _part(self, made: Written, target: str = "") -> str:
        """Build what the whole build will then find in the cache."""
        asked = self._request
        return await self._build(
            replace(asked, target=target, tags=(), labels={}, platforms=asked.platforms[:1]), made
        )

    async def _image(self, name: str) -> ImageConfig:
        """As the build itself finds it, with its logins, platform and further contexts."""
        id = await self._part(Written(f"FROM {name}\n", {}, {}))
        return self._library.store.config(self._library.get(id))


def digest(context: Path, path: str) -> str:
    """Of names, modes, links and data at and below a path; of the whole context where the path is not found in it."""
    root = context.resolve()
    top = Path(os.path.realpath(root / path.lstrip("/")))
    whole = hashlib.sha256()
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
        whole.update(ascii((str(entry.relative_to(root)), mode, content)).encode())
    return whole.hexdigest()
