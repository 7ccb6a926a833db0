"""Finds the digests that automatic deploys skip, because they failed or a user undid them. Does no I/O."""

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.releases.contents import hash_settings, services_of
from manager.releases.digests import image_of, tag_of
from manager.releases.retries import is_outage
from pyswarm.api import DeployRequest
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import ImageWatch, Service, StackRevision
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.specs import ConfigSpec, ServiceSpec

MAX_REJECTED = 100
SKIPPED = (
    "image {} is skipped, because its deploy failed or was undone: `pyswarm stack deploy` retries it, "
    "or `pyswarm stack git deploy` for a stack from git"
)


def tracked_services(view: View, stack: str) -> list[Service]:
    """Return the services that record their tags' rejected digests: those with `auto_update` and, in a stack from
    git, the users of the other tags."""
    services = services_of(view, stack)
    watched = [service for service in services if service.spec.auto_update]
    if view.stack(stack).repository is None:
        return watched
    watched_tags = {_tag(service) for service in watched}
    pulled = (service for service in services if not service.spec.task.built_image)
    return [*watched, *(service for service in pulled if _tag(service) not in watched_tags)]


def watch_of(view: View, service: Service) -> ImageWatch:
    """Return the service's record, with the history's rejected images added. An image stays rejected until a user
    deploys it again, even if the history no longer has the failed deploy."""
    watch = view.get(ImageWatch, service.id) or ImageWatch(id=service.id)
    if service.spec.auto_update:
        images = _failed_or_undone_images(view, service)
    else:
        images, watch = _failed_images(view, service), replace(watch, trouble="")
    known = dict.fromkeys((*watch.rejected, *(image for image in images if tag_of(image) == _tag(service))))
    rejected = [image for image in known if image != image_of(service.spec)]
    return replace(watch, rejected=tuple(rejected[-MAX_REJECTED:]))


def record_settings(tx: Transaction, request: DeployRequest, number: int) -> None:
    """Store what `find_second_chances` compares in the commit's revision.

    Its content would not do: a deploy completes the specs, so they differ from those of the next request."""
    for revision in tx.view.revisions(request.stack):
        if revision.number == number and revision.trigger == "git" and not revision.settings_hashes:
            tx.put(replace(revision, settings_hashes=_hash_services(request.services, request.configs)))


def _hash_services(specs: Sequence[ServiceSpec], configs: Sequence[ConfigSpec]) -> dict[str, str]:
    """Return a hash of each service's settings and configs. Secrets are left out, since viewers can read the hashes."""
    contents = {config.name: hashlib.sha256(config.data).hexdigest() for config in configs}
    hashes: dict[str, str] = {}
    for spec in specs:
        own = "".join(contents.get(file.source_name, "") for file in spec.task.container.configs)
        settings = hash_settings(spec)
        hashes[spec.name] = hashlib.sha256((settings + own).encode()).hexdigest() if own else settings
    return hashes


def find_second_chances(view: View, request: DeployRequest, specs: Sequence[ServiceSpec]) -> set[str]:
    """Return the failed images that a commit tries again, because it changes a service that has failed with them.

    `specs` are the request's services, pinned to their newest digests."""
    hashes = _hash_services(specs, request.configs)
    live_hashes: Mapping[str, str] = {}
    images: set[str] = set()
    for revision in view.revisions(request.stack):
        # An image update ran with the settings of the commit that was live.
        tried = revision.settings_hashes or live_hashes
        if revision.state == "succeeded":
            images.difference_update(revision.images)
            live_hashes = tried
        culprit = _culprit(view, revision)
        if culprit is None or is_outage(revision.reason):
            continue
        for failed in (
            change.new for change in revision.image_changes if change.service == culprit.spec.name
        ):
            users = (change.service for change in revision.image_changes if change.new == failed)
            if any(name in tried and tried[name] != hashes.get(name) for name in users):
                images.add(failed)
            else:
                images.discard(failed)
    return images


def find_fallbacks(
    view: View, stack: str, specs: Sequence[ServiceSpec], second_chances: Collection[str] = ()
) -> dict[str, str]:
    """Map each image that an automatic deploy of `specs` skips to the running image with the same tag.

    A digest that one service skips is skipped by the whole stack, since the others may need its `pre_deploy`."""
    tracked = tracked_services(view, stack)
    fallbacks = {
        image: image_of(service.spec)
        for service in tracked
        for image in watch_of(view, service).rejected
        if tag_of(image) == _tag(service) and image not in second_chances
    }
    accepted = {spec.name: image_of(spec) for spec in specs if image_of(spec) not in fallbacks}
    running = {_tag(service): image_of(service.spec) for service in tracked}
    for before, revision in _transitions(view, stack):
        culprit, added = _culprit(view, revision), set(revision.images) - set(before.images)
        if culprit is None or revision.missed_attempts:
            continue
        old = image_of(culprit.spec)
        stays_behind = old in before.images and accepted.get(culprit.spec.name, old) == old
        # A failed image's companions wait for the culprit's next one, since they may need its migration.
        if stays_behind and tag_of(old) in map(tag_of, added):
            waiting = {image: running[tag_of(image)] for image in added if tag_of(image) in running}
            fallbacks = waiting | fallbacks
    return {image: fallback for image, fallback in fallbacks.items() if image != fallback}


def _failed_images(view: View, service: Service) -> list[str]:
    """Return the new images of the deploys that this service made fail, and those that a user replaced."""
    images: list[str] = []
    for before, revision in _transitions(view, recorded_stack(service.spec)):
        if revision.state == "succeeded":
            images = [image for image in images if image not in revision.images]
        elif _culprit(view, revision) == service and not (revision.restores or is_outage(revision.reason)):
            images += [image for image in revision.images if image not in before.images]
        is_edit = revision.trigger == "service" and service.spec.name in revision.changed
        if (revision.restores or is_edit) and not revision.automatic:
            images += [image for image in before.images if image not in revision.images]
    return images


def _failed_or_undone_images(view: View, service: Service) -> list[str]:
    """Return the images that are blamed for a failed deploy of a service with `auto_update`, or that a user replaced.

    A failed commit rejects none, since its own changes may be the cause: the next check tries the image alone."""
    images, edited, unjudged = list[str](), False, False
    for before, revision in _transitions(view, recorded_stack(service.spec)):
        if before.rolled_back_by == revision.number:
            continue
        if service.spec.name in revision.changed:
            edited = revision.trigger == "service"
            failed_commit = revision.trigger == "git" and revision.state == "failed"
            unjudged = failed_commit or revision.missed_attempts > 0 or (in_progress(revision) and not edited)
            if revision.state == "succeeded":
                images = [image for image in images if image not in revision.images]
            elif revision.state == "failed" and not unjudged:
                images += _blamed_images(view, revision, before)
        if revision.restores:  # a user's rollback rejects all that it replaces, whichever service failed
            images += [image for image in before.images if image not in revision.images]
    rolled_back = service.update_status is not None and service.update_status.state.startswith("rollback")
    if service.previous_spec is not None and (edited or rolled_back) and not unjudged:
        images.append(image_of(service.previous_spec))
    return images


def _blamed_images(view: View, revision: StackRevision, before: StackRevision) -> list[str]:
    """Return the revision's new images: only the failed service's, if it is one of them."""
    images, culprit = sorted(set(revision.images) - set(before.images)), _culprit(view, revision)
    return [image for image in images if culprit and tag_of(image) == _tag(culprit)] or images


def _transitions(view: View, stack: str) -> Iterator[tuple[StackRevision, StackRevision]]:
    """Yield each revision after the one that it was to replace. One that ended in `pre_deploy` replaced none."""
    before = None
    for revision in view.revisions(stack):
        if before is not None:
            yield before, revision
        if revision.applied_at:
            before = revision


def _culprit(view: View, revision: StackRevision) -> Service | None:
    return view.service_named(revision.reason.argument("service")) if revision.reason else None


def _tag(service: Service) -> str:
    return tag_of(image_of(service.spec))
