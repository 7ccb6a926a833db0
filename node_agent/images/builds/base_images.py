"""Finds or pulls the images that a build starts from, copies from or mounts."""

import asyncio
from weakref import WeakValueDictionary

from node_agent.images.builds.plan.steps import FromImage
from node_agent.images.store.auth import auths_file
from node_agent.images.store.image_store import IMAGE_ID, StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.naming import made_here
from node_agent.images.store.platforms import node_platform
from node_agent.images.store.program import Progress
from node_agent.images.store.registry import with_pull_advice
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.errors import Invalid
from pyswarm.images.references import image_id, parse

_MAX_CONCURRENT_PULLS = 3


class BaseImages:
    def __init__(self, library: Library) -> None:
        self._library = library
        self._store = library.store
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        self._pull_slots = asyncio.Semaphore(_MAX_CONCURRENT_PULLS)

    async def get(self, wanted: FromImage, request: BuildImage, progress: Progress) -> StoredImage:
        """Return an image, by the request's additional contexts, pinned images, pull policy and logins."""
        name = request.additional_contexts.get(wanted.name, wanted.name).removeprefix("docker-image://")
        if pinned := self._find_pinned(name, request):
            return pinned
        async with self._locks.setdefault(name, asyncio.Lock()):  # concurrent builds pull it once
            image = self._store.find(name)
            if image is not None and self._is_usable(image, name, wanted.platform, request, progress):
                return image
            async with self._pull_slots:
                pulled = await self._pull(name, wanted.platform, request, progress)
            if image is None or image.id != pulled.id:
                await self._library.note_pull(name)
            return pulled

    def _find_pinned(self, name: str, request: BuildImage) -> StoredImage | None:
        """Return the image that an earlier build of the same deploy produced under this name, if there was one."""
        pins = {parse(tag).made_name: id for tag, id in request.pinned_images.items()}
        if not pins or IMAGE_ID.fullmatch(image_id(name)):
            return None
        reference = parse(name)
        if reference.digest or reference.made_name not in pins:
            return None
        image = self._store.find(pins[reference.made_name])
        if image is None:
            raise Invalid(f"image {name} was removed after this deploy built it: deploy again")
        return image

    def _is_usable(
        self, image: StoredImage, name: str, platform: str, request: BuildImage, progress: Progress
    ) -> bool:
        if image_id(name):
            return True
        if made_here(image, parse(name)):
            if request.pull:
                progress(f"Warning: {name} is not pulled, because it was built or loaded here")
            return True
        return not request.pull and self._store.config(image).architecture == platform.split("/")[1]

    async def _pull(self, name: str, platform: str, request: BuildImage, progress: Progress) -> StoredImage:
        reference = parse(name)
        # Without the flag, buildah also detects the variant of the node's processor.
        platform_flag = [f"--platform={platform}"] if platform != node_platform() else []
        with auths_file(self._library.auth_dir, request.auths) as logins:
            try:
                output = await self._library.buildah.run(
                    "pull",
                    "--policy=always",
                    *([f"--authfile={logins}"] if request.auths else ()),
                    *self._library.tls(reference.domain),
                    *platform_flag,
                    f"docker://{reference.pull_name}",
                    error_output=progress,
                )
            except Invalid as error:
                message = with_pull_advice(f"cannot pull image {name}: {error}", reference.domain)
                raise Invalid(message + _describe_sandbox_rule(name, request)) from error
        return self._library.get(output.split()[-1])


def _describe_sandbox_rule(name: str, request: BuildImage) -> str:
    """Return a line on how an operator's build gets an image of the node, or "" for other builds.

    It depends only on the request, so it does not reveal whether the node has the image."""
    if not isinstance(request, BuildInSandbox) or not request.own_stacks:
        return ""
    stack = request.own_stacks[0]
    return (
        "\nWithout the admin role, a build gets an image from the node only if its name begins with your stack's, "
        f"here {stack}-. If this one was loaded or built there, have an administrator run "
        f"`pyswarm image tag {name} {stack}-NAME`, and use that name in the Dockerfile"
    )
