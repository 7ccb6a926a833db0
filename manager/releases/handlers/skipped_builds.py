"""Chooses the images of a deploy that skips its builds.

Every build takes its image's name, even if it is only planned, or its deploy fails or is rolled back."""

from collections.abc import Sequence
from functools import partial

from manager.core.controller import Controller
from manager.core.state import View
from manager.images.lookup import Images, find_stacks_running
from manager.releases.contents import services_of
from pyswarm.api import DeployRequest
from pyswarm.images.references import tagged
from pyswarm.objects import Reason
from pyswarm.specs import ServiceSpec, with_images
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


async def keep_running_builds(
    controller: Controller, images: Images, request: DeployRequest
) -> tuple[list[ServiceSpec], list[Reason]]:
    """Return the request's services and warnings. A name that leads to a deploy's build gets the running digest."""
    kept: list[str] = []
    warnings: list[Reason] = []
    for name in sorted(set(request.unbuilt_images)):
        users = [spec for spec in request.services if name in map(tagged, spec.task.container.images)]
        pins = await controller.read(partial(_find_pins, request.stack, name))
        if not users or not pins:
            continue
        build = await images.find_deploys_build(name, users[0], request.resolve_image)
        # A build that runs elsewhere was not left behind: it may be on its way from staging to production.
        if build is None or await controller.read(partial(find_stacks_running, build["pinned"])) - {
            request.stack
        }:
            continue
        kept.append(name)
        if registry_failure := build.get("warning"):
            warnings.append(reason(Code.IMAGE_UNAVAILABLE, detail=registry_failure, cause=""))
        if set(pins.values()) != {build["pinned"]}:
            text = (
                f"stack {request.stack} keeps its running build of {name}, because the last build is left over "
                "from another deploy or plan: build the image again to replace it"
            )
            warnings.append(reason(Code.ERROR, detail=text))
    services = await controller.read(
        lambda view: [_with_running_pins(view, request.stack, spec, kept) for spec in request.services]
    )
    return services, warnings


def _find_pins(stack: str, name: str, view: View) -> dict[str, str]:
    """Return the pinned image that each of the stack's services has under this name, by service."""
    return {
        service.spec.name: image
        for service in services_of(view, stack)
        for image in service.spec.task.container.images
        if image.startswith(f"{name}@")
    }


def _with_running_pins(view: View, stack: str, spec: ServiceSpec, names: Sequence[str]) -> ServiceSpec:
    def pinned(image: str) -> str:
        pins = _find_pins(stack, tagged(image), view) if tagged(image) in names else {}
        # Services differ after a rollback of only some of them. A new one follows the first.
        return pins.get(spec.name, pins[min(pins)]) if pins else image

    return with_images(spec, pinned)
