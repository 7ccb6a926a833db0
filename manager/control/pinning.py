"""Pins the images in a caller's request to digests."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial

from manager.control.permissions import Permissions
from manager.controller import Controller
from manager.image_lookup import Images, marked_as_built
from manager.releases.auto_update import SKIPPED, find_skipped
from manager.state import View
from pyswarm.api import DeployRequest
from pyswarm.objects import Reason
from pyswarm.specs import ServiceSpec, with_container
from pyswarm.stack_names import stack_of
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class ImagePinning:
    controller: Controller
    permissions: Permissions
    images: Images

    async def pinned(
        self,
        peer: Peer,
        specs: Sequence[ServiceSpec],
        resolve: str,
        *,
        keep: bool = False,
        to_build: Collection[str] = (),
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Look up the specs' images in their registries, and pin them to digests (see `Images.pinned`).

        For a service that already exists, the lookup uses the service's stored registry credentials. To protect these
        credentials, no lookup is done unless the caller has the operator role for every existing service in `specs`. A
        caller without that role loses nothing, because the request is rejected later anyway.
        """

        def caller_owns_all(view: View) -> bool:
            found = filter(None, (view.service_named(spec.name) for spec in specs))
            return all(self.permissions.access(view, peer).may("operator", stack_of(each)) for each in found)

        allowed = peer.role != "user" or await self.controller.read(caller_owns_all)
        return await self.images.pinned(specs, resolve if allowed else "never", keep=keep, to_build=to_build)

    async def pinned_for_deploy(
        self, peer: Peer, request: DeployRequest
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Pin the stack's images to digests, as the request's `resolve_image` option specifies. An image that this
        deploy has just built is pinned regardless of that option, because without a digest other nodes would look for
        the image in a registry. A dry run may come before the builds, so it asks no registry for their images."""
        to_build = request.built_images if request.dry_run and not request.skips_builds else ()
        pin = partial(self.pinned, peer, keep=True, to_build=to_build)
        services = [marked_as_built(spec, request.built_images) for spec in request.services]
        if request.resolve_image == "always":
            specs, warnings = await pin(services, "always")
            kept = await self.controller.read(partial(_find_kept_images, request, specs))
            for index, spec in enumerate(specs):
                tag, _, digest = services[index].task.container.image.partition("@")
                has_tag = ":" in tag.rpartition("/")[2]  # validation refuses `auto_update` without one
                if spec.auto_update and digest and has_tag and tag not in request.built_images:
                    # Otherwise each check would undo the file's digest, and each deploy would restore it.
                    specs[index] = replace(spec, auto_update=None)
                    text = f"service {spec.name}: auto_update is off while its `image` has a digest"
                    warnings.append(reason(Code.ERROR, detail=text))
                elif image := kept.get(spec.name):
                    warnings.append(reason(Code.ERROR, detail=SKIPPED.format(spec.task.container.image)))
                    [specs[index]], _ = await pin([with_container(spec, image=image)], "never")
            return specs, warnings
        built = [
            spec for spec in services if spec.task.container.image.partition("@")[0] in request.built_images
        ]
        pinned, warnings = await pin(built, "always")
        by_name = {spec.name: spec for spec in pinned}
        specs = [by_name.get(spec.name, spec) for spec in services]
        specs, more = await pin(specs, request.resolve_image)
        return specs, [*warnings, *more]


def _find_kept_images(request: DeployRequest, specs: Sequence[ServiceSpec], view: View) -> dict[str, str]:
    """Apply `find_skipped` to an automatic deploy from git, except for images that the commit builds or pins."""
    source = view.stack(request.stack).repository
    if not source or not source.attempt or source.attempt != request.release.git_attempt:
        return {}
    if source.requested and not source.preview_of:  # by a user; a preview's deploy is requested by each push
        return {}
    images = {spec.name: spec.task.container.image for spec in request.services}
    chosen = {name for name, image in images.items() if "@" in image or image in request.built_images}
    return find_skipped(request.stack, [spec for spec in specs if spec.name not in chosen], view)
