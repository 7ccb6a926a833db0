"""Image auto-update, similar to Watchtower: updates services that have `auto_update` when their image tag points to a
new digest. Runs on the leader. Each update is a revision of the stack, and is rolled back if it fails.

The time of the last check is not stored, so a new leader checks every tag immediately."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise

from manager.auth.rbac import Access
from manager.changes.factory import ObjectFactory
from manager.controller import Controller
from manager.image_lookup import Images
from manager.planner import Transaction
from manager.releases import deploys
from manager.state import Changed, View
from pyswarm.api import DeployRequest, Release
from pyswarm.clock import Clock
from pyswarm.concurrency import within
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.grouping import group_by
from pyswarm.objects import ImageWatch, Service, StackRevision
from pyswarm.rules.revisions import in_progress, recorded_stack
from pyswarm.specs import ServiceSpec

log = logging.getLogger(__name__)

RETRY_DELAY, SILENT_RETRIES = 60.0, 2
"""A failed check is repeated after at most `RETRY_DELAY` seconds. Its error is shown after `SILENT_RETRIES` retries."""
MIN_ROUND_INTERVAL = 1.0
"""The minimum number of seconds between two rounds of checks."""
MAX_REJECTED = 100
MAX_CHECKS = 16
"""The most stacks whose tags are checked at the same time."""
SKIPPED = (
    "image {} is skipped, because its deploy failed or was undone: `pyswarm stack deploy` retries it, "
    "or `pyswarm stack git deploy` for a stack from git"
)


def _image(spec: ServiceSpec) -> str:
    return spec.task.container.image


def _tag(image: str) -> str:
    return image.partition("@")[0]


def _watched(view: View) -> list[Service]:
    return [
        s for s in view.services() if s.spec.auto_update and recorded_stack(s.spec) and not s.pending_delete
    ]


def _culprit(view: View, revision: StackRevision) -> Service | None:
    return view.service_named(revision.reason.argument("service")) if revision.reason else None


def _blamed_images(view: View, revision: StackRevision, other: StackRevision) -> list[str]:
    """Return the revision's images that `other` lacks: only the failed service's, if it is one of them."""
    images, culprit = sorted(set(revision.images) - set(other.images)), _culprit(view, revision)
    return [image for image in images if culprit and _tag(image) == _tag(_image(culprit.spec))] or images


def _rejected_images(view: View, service: Service) -> list[str]:
    """Return the images that are blamed for a failed deploy of the service's stack, or that a user replaced.

    A failed commit rejects none, since its own changes may be the cause: the next check tries the image alone."""
    images, edited, failed_commit = list[str](), False, False
    for before, revision in pairwise(view.revisions(recorded_stack(service.spec))):
        if before.rolled_back_by == revision.number:
            continue
        if service.spec.name in revision.changed:
            edited = revision.trigger == "service"
            failed_commit = revision.trigger == "git" and revision.state == "failed"
            if revision.state == "succeeded":
                images = [image for image in images if image not in revision.images]
            elif revision.state == "failed" and not failed_commit:
                images += _blamed_images(view, revision, before)
        if revision.restores:  # a user's rollback rejects all that it replaces, whichever service failed
            images += [image for image in before.images if image not in revision.images]
    rolled_back = service.update_status is not None and service.update_status.state.startswith("rollback")
    if service.previous_spec is not None and (edited or rolled_back) and not failed_commit:
        images.append(_image(service.previous_spec))
    return images


def watch_of(view: View, service: Service) -> ImageWatch:
    """Return the service's record, with the history's rejected images added. An image stays rejected until a user
    deploys it again, even if the history no longer has the failed deploy."""
    watch, running = view.get(ImageWatch, service.id) or ImageWatch(id=service.id), _image(service.spec)
    undone = (each for each in _rejected_images(view, service) if _tag(each) == _tag(running))
    rejected = [each for each in dict.fromkeys((*watch.rejected, *undone)) if each != running]
    return replace(watch, rejected=tuple(rejected[-MAX_REJECTED:]))


def find_skipped(stack: str, specs: Sequence[ServiceSpec], view: View) -> dict[str, str]:
    """Return, by name, the image to use for each service that no unattended deploy may give its digest in `specs`.

    A digest that one service skips is skipped by the whole stack, since the others may need its `pre_deploy`."""
    watched = [service for service in _watched(view) if recorded_stack(service.spec) == stack]
    running = {service.spec.name: _image(service.spec) for service in view.services()}
    by_tag = {_tag(_image(service.spec)): _image(service.spec) for service in watched}
    fallbacks = {image: _image(s.spec) for s in watched for image in watch_of(view, s).rejected}
    moved = {spec.name: _image(spec) for spec in specs if _image(spec) != running.get(spec.name)}
    updated = {name for name, image in moved.items() if image not in fallbacks}
    for before, revision in pairwise(view.revisions(stack)):
        culprit, added = _culprit(view, revision), set(revision.images) - set(before.images)
        old = _image(culprit.spec) if culprit and culprit.spec.name not in updated else None
        # A failed image's companions wait for the culprit's next one, since they may need its migration.
        if old and old in before.images and _tag(old) in map(_tag, added):
            fallbacks = {image: by_tag[_tag(image)] for image in added if _tag(image) in by_tag} | fallbacks
    return {
        name: running[name] if _tag(running.get(name, "")) == _tag(image) else fallbacks[image]
        for name, image in moved.items()
        if image in fallbacks and image != fallbacks[image] and _tag(image) == _tag(fallbacks[image])
    }


def _outdated(view: View) -> tuple[list[ImageWatch], list[ImageWatch]]:
    """Return the records to store, and those whose service no longer exists. Only a watched service has an error."""
    wanted = {w.id: replace(w, trouble="") for w in view.all(ImageWatch) if view.get(Service, w.id)}
    wanted |= {service.id: watch_of(view, service) for service in _watched(view)}
    changed = [each for id, each in wanted.items() if each != (view.get(ImageWatch, id) or ImageWatch(id=id))]
    return changed, [each for each in view.all(ImageWatch) if view.get(Service, each.id) is None]


def _refresh_records(tx: Transaction) -> None:
    changed, removed = _outdated(tx.view)
    for watch in changed:
        tx.put(watch)
    for watch in removed:
        tx.delete(watch)


def _checkable(view: View) -> list[Service]:
    """Return the services whose stack is not in the middle of a deploy."""
    return [s for s in _watched(view) if not any(map(in_progress, view.revisions(recorded_stack(s.spec))))]


@dataclass(eq=False)
class ImageUpdater:
    controller: Controller
    factory: ObjectFactory
    clock: Clock
    images: Images
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _checked: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By service id: the monotonic time of the last check."""
    _failures: dict[str, int] = field(init=False, default_factory=dict[str, int])

    async def run(self) -> None:
        self.controller.observe(self._observe)
        try:
            while True:
                self._changed.clear()
                try:
                    wait = await self._round()
                except (Unavailable, Conflict) as error:
                    log.warning("could not save the result of checking for new images: %s", error)
                    wait = RETRY_DELAY
                except Exception:  # an unexpected response from a registry must not stop the leader
                    log.exception("checking for new images failed unexpectedly")
                    wait = RETRY_DELAY
                await asyncio.sleep(MIN_ROUND_INTERVAL)
                await within(
                    max(0.0, wait - MIN_ROUND_INTERVAL) if wait < math.inf else None, self._changed.wait()
                )
        finally:
            self.controller.unobserve(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        if any(
            isinstance(c.obj, StackRevision) or (isinstance(c.obj, Service) and c.obj.spec.auto_update)
            for c in changes
        ):
            self._changed.set()

    def _due_at(self, service: Service) -> float:
        every = service.spec.auto_update or RETRY_DELAY
        retrying = 0 < self._failures.get(service.id, 0) <= SILENT_RETRIES
        return self._checked.get(service.id, -math.inf) + (min(every, RETRY_DELAY) if retrying else every)

    async def _round(self) -> float:
        """Check for a new image for each service whose check is due. Returns the seconds until the next check
        is due."""
        if any(await self.controller.read(_outdated)):
            await self.controller.submit(_refresh_records)
        watched, services = await self.controller.read(
            lambda view: ({s.id for s in _watched(view)}, _checkable(view))
        )
        self._checked = {id: at for id, at in self._checked.items() if id in watched}
        self._failures = {id: count for id, count in self._failures.items() if id in watched}
        now, stacks = self.clock.monotonic(), dict[str, list[Service]]()
        # A stack's users of a tag are due together, so that none gets ahead of another's `pre_deploy`.
        due = {(recorded_stack(s.spec), _tag(_image(s.spec))) for s in services if self._due_at(s) <= now}
        for service in services:
            if (recorded_stack(service.spec), _tag(_image(service.spec))) in due:
                self._checked[service.id] = now
                stacks.setdefault(recorded_stack(service.spec), []).append(service)
        semaphore = asyncio.Semaphore(MAX_CHECKS)

        async def check_limited(stack: str) -> None:
            async with semaphore:
                await self._check(stack, stacks[stack])

        await asyncio.gather(*map(check_limited, stacks))
        return min(map(self._due_at, services), default=math.inf) - self.clock.monotonic()

    async def _check(self, stack: str, services: Sequence[Service]) -> None:
        """Update each of the stack's `services` whose image tag points to a new digest. All of them are updated in one
        deploy, so that services with the same image run the same version."""
        errors, moved = {service.id: "" for service in services}, list[tuple[Service, ServiceSpec]]()
        for _, users in sorted(group_by(services, lambda service: _tag(_image(service.spec))).items()):
            try:
                specs = await self.images.newest([service.spec for service in users])
            except PyswarmError as error:
                errors |= {service.id: str(error) for service in users}
            else:
                moved += [(s, spec) for s, spec in zip(users, specs, strict=True) if spec != s.spec]
        try:
            if moved:
                errors |= await self.controller.submit(partial(self._update, stack, moved))
        except PyswarmError as error:
            errors |= {service.id: str(error) for service, _ in moved}
        for id, error in errors.items():
            self._failures[id] = self._failures.get(id, 0) + 1 if error else 0
            stored = await self.controller.read(lambda view, id=id: view.get(ImageWatch, id))
            if (
                error[:1000] != (stored.trouble if stored else "")
                and not 0 < self._failures[id] <= SILENT_RETRIES
            ):
                level = logging.WARNING if error else logging.INFO
                log.log(level, "image updates of service %s of stack %s: %s", id, stack, error or "resumed")
                await self.controller.submit(partial(_record_error, id, error[:1000]))

    def _update(
        self, stack: str, moved: Sequence[tuple[Service, ServiceSpec]], tx: Transaction
    ) -> dict[str, str]:
        """Deploy the new digests. Returns, by service id, why one is skipped."""
        current = {service.id: service.spec for service in _checkable(tx.view)}
        if any(current.get(seen.id) != seen.spec for seen, _ in moved):
            for seen, _ in moved:  # one was changed during the check, and the others must not go ahead
                self._checked.pop(seen.id, None)
            return {}
        skipped = find_skipped(stack, [spec for _, spec in moved], tx.view)
        if specs := [spec for _, spec in moved if spec.name not in skipped]:
            message = f"Update {', '.join(sorted({_tag(_image(spec)) for spec in specs}))}"
            request = DeployRequest(
                stack=stack,
                services=tuple(specs),
                release=Release(trigger="image", message=message, atomic=True),
            )
            deploys.deploy(tx, self.factory, request, Access())
        return {seen.id: SKIPPED.format(_image(spec)) for seen, spec in moved if spec.name in skipped}


def _record_error(id: str, error: str, tx: Transaction) -> None:
    tx.put(replace(tx.view.get(ImageWatch, id) or ImageWatch(id=id), trouble=error))
