"""Pulls, builds, pushes and removes images on the project's node."""

from contextlib import nullcontext

from deployer import credentials
from deployer.projects import steps
from deployer.projects.scope import Scope
from pyswarm.api.node_commands import PullImage, PushImage, RemoveImages
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.images.references import tagged
from pyswarm.remote import node_client
lazy from deployer.builds.images import build_images


async def pull(scope: Scope, step: steps.PullImage) -> None:
    image = step.image
    scope.report("Image", image.name, "Pulling")
    auth, node = credentials.registry_auth(image.reference), await scope.node()
    async with nullcontext() if step.quiet else scope.display.pulling(image.name) as show:
        request = PullImage(
            reference=image.reference, auth=auth, platform=image.platform, bars=show is not None
        )
        await node_client.ask(scope.client, request, node=node, say=show or (lambda line: None))
    scope.report("Image", image.name, "Pulled")


async def build(scope: Scope, step: steps.BuildImages) -> None:
    async with scope.display.building(scope.observed.loaded(), step.builds, quiet=step.quiet) as show:
        await build_images(
            scope.client, step.builds, show, node=await scope.node(), for_deploy=step.for_deploy
        )


async def push(scope: Scope, step: steps.PushImage) -> None:
    reference = tagged(step.name)
    scope.report("Image", step.name, "Pushing")
    request = PushImage(reference=reference, auth=credentials.registry_auth(reference))
    await node_client.ask(scope.client, request, node=await scope.node())
    scope.report("Image", step.name, "Pushed")


async def remove(scope: Scope, step: steps.RemoveImage) -> None:
    scope.report("Image", step.name, "Removing")
    try:
        await node_client.ask(scope.client, RemoveImages(references=(step.name,)), node=await scope.node())
    except NotFound:
        return
    except PyswarmError as error:
        scope.display.warn(f"image {step.name} was not removed: {error}")
    else:
        scope.report("Image", step.name, "Removed")
