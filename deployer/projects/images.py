"""Gets a project's images onto its node, by pulling or by building them."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from deployer.projects.apply import apply
from deployer.projects.options import UpOptions
from deployer.projects.scope import Scope
from deployer.projects.service_images import (
    DEFAULT_PLATFORM,
    ServiceImage,
    declared_service,
    mounted_images,
    service_images,
    written_name,
)
from deployer.projects.steps import BuildImages, PullImage
from pyswarm.api.node_commands import InspectImage
from pyswarm.errors import Invalid, NoSuchObject, NotFound, PyswarmError
from pyswarm.remote import node_client
lazy from compose.builds import in_order
lazy from compose.convert import Build, StackSpecs
lazy from deployer.unfetched import Unfetched


@dataclass(frozen=True, slots=True)
class ImageConfig:
    volumes: Sequence[str]
    """The paths at which the image declares volumes."""
    env: Sequence[str]


async def prepare(scope: Scope, specs: StackSpecs, options: UpOptions) -> Mapping[str, str]:
    """Build and pull the images that the services need on the project's node, and return their ids by name.

    An image that is still missing afterwards is left out; the agent reports the error when it tries to pull it.
    """
    pull = options.pull
    needed = service_images(scope.observed.loaded(), specs)
    builds: list[Build] = []
    for image in needed:
        if image.build is None:
            continue
        policy = image.pull_policy if pull == "policy" else pull
        prefers_pull = policy == "always" and not options.build and not image.has_generated_name
        if prefers_pull and await try_pull(scope, image, options.quiet_pull):
            continue
        missing = not await image_id(scope, image.reference)
        if options.build or (not options.no_build and (missing or "build" in (pull, image.pull_policy))):
            builds.append(image.build)
        elif missing:
            raise Invalid(
                f"services.{image.build.service}: image {image.name} is missing, and --no-build prevents building it"
            )
    await build_images(scope, builds, quiet=options.quiet_build, for_deploy=True)
    for image in needed:
        if image.build is None:
            policy = image.pull_policy if pull in ("policy", "build") else pull
            await _pull_if_needed(scope, image, policy, options.quiet_pull)
    mounted = mounted_images(specs)
    for image in mounted:
        await _pull_if_needed(
            scope, image, "never" if pull == "never" else image.pull_policy, options.quiet_pull
        )
    ids = {image.reference: await image_id(scope, image.reference) for image in (*needed, *mounted)}
    return {reference: identifier for reference, identifier in ids.items() if identifier}


async def image_id(scope: Scope, reference: str) -> str:
    """Return the id of an image on the project's node, or "" if it is missing."""
    try:
        found = await node_client.ask(scope.client, InspectImage(name=reference), node=await scope.node())
    except NotFound:
        return ""
    return str(found.get("Id", ""))


async def read_configs(scope: Scope, ids: Mapping[str, str]) -> dict[str, ImageConfig]:
    """Return the configuration of each image that `prepare` has found, by name."""

    async def read(identifier: str) -> ImageConfig:
        found = await node_client.ask(scope.client, InspectImage(name=identifier), node=await scope.node())
        config = found.get("Config") or {}
        return ImageConfig(tuple(config.get("Volumes") or ()), config.get("Env") or ())

    return dict(zip(ids, await asyncio.gather(*map(read, ids.values())), strict=True))


async def _pull_if_needed(scope: Scope, image: ServiceImage, policy: str, quiet: bool) -> None:
    if policy != "always" and await image_id(scope, image.reference):
        return
    if policy == "never":
        raise NoSuchObject("image", image.reference, ": it is not on the node, and the pull policy is never")
    await apply(scope, [PullImage(image, quiet)])


async def try_pull(scope: Scope, image: ServiceImage, quiet: bool = False) -> bool:
    """Pull an image, and return whether that worked. A failure is only a warning."""
    try:
        await apply(scope, [PullImage(image, quiet)])
    except PyswarmError as error:
        scope.display.warn(f"{image.name} cannot be pulled: {error}")
        return False
    return True


async def build_images(
    scope: Scope, builds: Sequence[Build], *, quiet: bool, for_deploy: bool = False
) -> None:
    """Build the images and their bases. With `for_deploy`, they are removed once they are superseded."""
    if not builds:
        return
    unfetched = Unfetched(scope.observed.loaded().directory, is_local=True)
    await asyncio.to_thread(unfetched.add_builds, builds)
    unfetched.refuse()
    ordered = [_with_default_platform(scope, each) for each in in_order(builds)]
    names = [written_name(scope.observed.loaded(), each.service) for each in ordered]
    await apply(scope, [BuildImages(ordered, names, quiet, for_deploy)])


def _with_default_platform(scope: Scope, build: Build) -> Build:
    project = scope.observed.loaded()
    platform = project.environment.get(DEFAULT_PLATFORM)
    if not platform or declared_service(project, build.service).platform:
        return build
    if build.platforms and platform not in build.platforms:
        scope.display.warn(
            f"services.{build.service}.build.platforms lacks {platform}, so {DEFAULT_PLATFORM} is ignored"
        )
        return build
    return replace(build, platforms=(platform,))
