"""Pins the images in a caller's request to digests."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from manager.auth import images as committed_images
from manager.auth import previews
from manager.auth.permissions import Permissions
from manager.core.controller import Controller
from manager.core.state import View
from manager.images.lookup import ImageMissing, ImageRefused, Images
from manager.releases.digests import Choice, choose_digests, image_of, mention_newer_image, read_candidate
from manager.releases.git import sources as git_sources
from manager.releases.handlers.skipped_builds import keep_running_builds
from manager.releases.rejected_images import SKIPPED, find_fallbacks, find_second_chances
from pyswarm.api import DeployRequest
from pyswarm.api.node_commands import Struct
from pyswarm.errors import Invalid, ManifestUnknown
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import GitSource, Reason
from pyswarm.rules.stacks.repositories import commit_status
from pyswarm.specs import ServiceSpec, marked_as_built, with_container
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
        is_automatic: bool = False,
        commit: DeployRequest | None = None,
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Look up the specs' images in their registries, and pin them to digests (see `Images.pinned`).

        For a service that already exists, the lookup uses the service's stored registry credentials. To protect these
        credentials, no lookup is done unless the caller has the operator role for every existing service in `specs`. A
        caller without that role loses nothing, because the request is rejected later anyway.

        `commit` is the deploy that has the specs, if it is a commit with only its stack's rights.
        """
        allowed = await self._may_look_up(peer, specs)
        pinned, warnings = await self.images.pinned(
            specs, resolve if allowed else "never", keep=keep, to_build=to_build, is_automatic=is_automatic
        )
        await self._check_previews(peer, pinned)
        await self._check_foreign(peer, pinned, commit)
        return pinned, warnings

    async def _check_foreign(
        self, peer: Peer, specs: Sequence[ServiceSpec], commit: DeployRequest | None
    ) -> None:
        """Refuse an image that was committed from another stack's container, even if the caller pins nothing. A
        confined commit may not use another stack's build either."""

        def find_unchecked(view: View) -> list[tuple[ServiceSpec, str]]:
            access = self.permissions.access(view, peer)
            access = access.limited_to(commit.stack) if commit else access
            return [
                (spec, image)
                for spec in specs
                for image in sorted(committed_images.find_unchecked(access, view, spec))
            ]

        if unchecked := await self.controller.read(find_unchecked):
            copies = await self.images.inspect_copies({image for _, image in unchecked})
            for spec, image in unchecked:
                committed_images.check_use(spec, image, copies[image])
            if commit:
                await self._check_builds(commit, copies)

    async def _check_builds(self, commit: DeployRequest, copies: Mapping[str, Sequence[Struct]]) -> None:
        if not await self.controller.read(
            partial(committed_images.identify_foreign_builds, stack=commit.stack)
        ):
            return
        aliases = await self.images.find_aliases(copies.keys())
        select = partial(
            committed_images.select_foreign_builds, request=commit, images=copies, aliases=aliases
        )
        for image in await self.controller.read(select):
            committed_images.check_lent(commit.stack, image, copies[image])

    async def _check_previews(self, peer: Peer, specs: Sequence[ServiceSpec]) -> None:
        """Refuse a preview's image that the nodes resolve to production's build, even if the caller pins nothing."""

        def find_unchecked(view: View) -> tuple[list[ServiceSpec], set[str]]:
            unchecked, images = list[ServiceSpec](), set[str]()
            for spec in specs:
                new_images = previews.find_unchecked_images(view, spec)
                # Any other caller is refused later, and must learn nothing about production's images.
                if new_images and self.permissions.access(view, peer).may("operator", stack_of(spec)):
                    unchecked.append(spec)
                    images |= new_images
            return unchecked, images

        unchecked, images = await self.controller.read(find_unchecked)
        if unchecked:
            aliases = await self.images.find_aliases(images)
            await self.controller.read(lambda view: previews.check_images(view, unchecked, aliases))

    async def _may_look_up(self, peer: Peer, specs: Sequence[ServiceSpec]) -> bool:
        def caller_owns_all(view: View) -> bool:
            found = filter(None, (view.service_named(spec.name) for spec in specs))
            return all(self.permissions.access(view, peer).may("operator", stack_of(each)) for each in found)

        return peer.role != "user" or await self.controller.read(caller_owns_all)

    async def pinned_for_deploy(
        self, peer: Peer, request: DeployRequest
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Pin the stack's images to digests, as the request's `resolve_image` option specifies. An image that this
        deploy has just built is pinned regardless of that option, because without a digest other nodes would look for
        the image in a registry. A dry run may come before the builds, so it asks no registry for their images."""
        is_confined = await self.controller.read(lambda view: git_sources.is_confined(view, request))
        commit = request if is_confined else None
        pin = partial(self.pinned, peer, keep=True, to_build=request.pending_builds, commit=commit)
        services, kept_builds = request.services, list[Reason]()
        if request.unbuilt_images and await self._may_look_up(peer, services):
            services, kept_builds = await keep_running_builds(self.controller, self.images, request)
        services = [marked_as_built(_as_rehearsed(spec, request), request.built_images) for spec in services]
        if request.resolve_image == "always":
            is_automatic = await self.controller.read(partial(_asks_for_no_image, request))
            try:
                specs, warnings = await pin(services, "always", is_automatic=is_automatic)
            except ImageRefused as error:
                if not request.release.git_attempt:
                    raise
                # A deploy from git lacks the flags that the advice names. It is retried if its image is missing.
                refusal = ManifestUnknown if isinstance(error, ImageMissing) else Invalid
                raise refusal(error.problem) from None
            if not request.rehearsed_images and await self.controller.read(partial(_find_source, request)):
                specs, held_back = await self._hold_back(request, specs)
                warnings += held_back
            for index, spec in enumerate(specs):
                tag, _, digest = request.services[index].task.container.image.partition("@")
                has_tag = ":" in tag.rpartition("/")[2]  # validation refuses `auto_update` without one
                if spec.auto_update and digest and has_tag and tag not in request.built_images:
                    # Otherwise each check would undo the file's digest, and each deploy would restore it.
                    specs[index] = replace(spec, auto_update=None)
                    text = f"service {spec.name}: auto_update is off while its `image` has a digest"
                    warnings.append(reason(Code.ERROR, detail=text))
            return specs, [*kept_builds, *warnings]
        built = [
            spec for spec in services if spec.task.container.image.partition("@")[0] in request.built_images
        ]
        pinned, warnings = await pin(built, "always")
        by_name = {spec.name: spec for spec in pinned}
        specs = [by_name.get(spec.name, spec) for spec in services]
        specs, more = await pin(specs, request.resolve_image)
        return specs, [*kept_builds, *warnings, *more]

    async def _hold_back(
        self, request: DeployRequest, newest: Sequence[ServiceSpec]
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Give a commit's services the images that `choose_digests` picks, and warn of those that it passes over."""
        written = {spec.name: image_of(spec) for spec in request.services}
        fixed = {name for name, image in written.items() if "@" in image or image in request.built_images}
        by_tag = [spec for spec in newest if spec.name not in fixed]
        equivalents = await self.images.find_equivalents(by_tag)
        choices = await self.controller.read(
            partial(_choose_for_commit, request, newest, by_tag, equivalents)
        )
        specs, warnings = list(newest), list[str]()
        for index, spec in enumerate(newest):
            choice = choices.get(spec.name)
            if choice is None or choice.image == image_of(spec):
                continue
            [specs[index]], _ = await self.images.pinned([with_container(spec, image=choice.image)], "never")
            if choice.why == "rejected":
                warnings.append(SKIPPED.format(image_of(spec)))
            elif choice.why == "database" and "@" in image_of(spec):  # without a digest, the lookup failed
                # `stack git deploy` would not help a preview, since all its deploys count as automatic.
                warnings.append(mention_newer_image(spec, None if request.preview else request.stack))
        return specs, [reason(Code.ERROR, detail=text) for text in dict.fromkeys(warnings)]


def _as_rehearsed(spec: ServiceSpec, request: DeployRequest) -> ServiceSpec:
    return with_container(spec, image=request.rehearsed_images.get(spec.name, image_of(spec)))


def _choose_for_commit(
    request: DeployRequest,
    newest: Sequence[ServiceSpec],
    by_tag: Sequence[ServiceSpec],
    equivalents: Mapping[str, str],
    view: View,
) -> dict[str, Choice]:
    """Choose the digests of the services in `by_tag`. One without a choice gets the newest."""
    source = _find_source(request, view)
    if source is None:
        return {}
    candidates = [read_candidate(view, spec) for spec in by_tag]
    second_chances = find_second_chances(view, request, newest)
    fallbacks = find_fallbacks(view, request.stack, newest, second_chances)
    choices = choose_digests(candidates, fallbacks, equivalents)
    if _asks_for_no_image(request, view):
        return choices
    # A user's request skips no digest. It updates databases only if there is nothing else to deploy.
    choices = choose_digests(candidates, fallbacks={}, equivalents={})
    moves_other_image = any(choices[service.name].image != service.running for service in candidates)
    return choices if moves_other_image or _has_pending_changes(view, source) else {}


def _has_pending_changes(view: View, source: GitSource) -> bool:
    last = commit_status(replace(source, preparing=""), view.revisions(source.id))
    is_live = last.live == source.preparing and last.outcome not in ("failed", "rolled back")
    return not is_live or source.has_new_variables or source.keep_changes


def _find_source(request: DeployRequest, view: View) -> GitSource | None:
    """Return the git connection whose commit the request deploys, if any."""
    source = view.stack(request.stack).repository
    return source if source and source.attempt and source.attempt == request.release.git_attempt else None


def _asks_for_no_image(request: DeployRequest, view: View) -> bool:
    """Return whether the request deploys a commit without a user who expects the newest images."""
    source = _find_source(request, view)
    if source is None:
        return False
    only_sets_variables = source.keeps_commit or (
        source.has_new_variables and source.keep_changes
    )  # `stack env set --deploy`
    # Each push requests a preview's deploy.
    return not source.requested or bool(source.preview_of) or only_sets_variables
