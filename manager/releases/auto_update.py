"""Image auto-update, similar to Watchtower: updates services that have `auto_update` when their image tag points to a
new digest. Runs on the leader. Each update is a revision of the stack, and is rolled back if it fails.

The time of the last check is not stored, so a new leader checks every tag immediately."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Iterator, Sequence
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


def _image(spec: ServiceSpec) -> str:
    return spec.task.container.image


def _tag(image: str) -> str:
    return image.partition("@")[0]


def _watched(view: View) -> list[Service]:
    return [
        s for s in view.services() if s.spec.auto_update and recorded_stack(s.spec) and not s.pending_delete
    ]


def _rejected_images(view: View, service: Service) -> Iterator[str]:
    """Yield the images that automatic updates of the service must skip. These are the images that a failed deploy of
    its stack introduced, and the images that were rolled back."""
    for before, revision in pairwise(view.revisions(recorded_stack(service.spec))):
        if revision.state == "failed" and service.spec.name in revision.changed:
            yield from sorted(set(revision.images) - set(before.images))
        if revision.restores:
            yield from sorted(set(before.images) - set(revision.images))
    status = service.update_status
    if status is not None and status.state.startswith("rollback") and service.previous_spec is not None:
        yield _image(service.previous_spec)


def watch_of(view: View, service: Service) -> ImageWatch:
    """Return the service's image auto-update record (`ImageWatch`), with its `rejected` list brought up to date.

    That list has the image digests whose rollout failed or was rolled back, and automatic updates skip them. New
    entries come from the stack's deploy history. A digest stays on the list until a user deploys it again, even if the
    history no longer has the failed deploy."""
    watch, running = view.get(ImageWatch, service.id) or ImageWatch(id=service.id), _image(service.spec)
    undone = (each for each in _rejected_images(view, service) if _tag(each) == _tag(running))
    rejected = [each for each in dict.fromkeys((*watch.rejected, *undone)) if each != running]
    return replace(watch, rejected=tuple(rejected[-MAX_REJECTED:]))


def _outdated(view: View) -> tuple[list[ImageWatch], list[ImageWatch]]:
    """Return two lists of the services' auto-update records (`ImageWatch`): new or changed records to store, and
    records whose service no longer exists."""
    wanted = {service.id: watch_of(view, service) for service in _watched(view)}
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
        every, retrying = (
            service.spec.auto_update or RETRY_DELAY,
            0 < self._failures.get(service.id, 0) <= SILENT_RETRIES,
        )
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
        for service in services:
            if self._due_at(service) <= now:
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
        errors, moved = dict.fromkeys((each.id for each in services), ""), list[tuple[Service, ServiceSpec]]()
        for service in services:
            try:
                spec = await self.images.newest(service.spec)
            except PyswarmError as error:
                errors[service.id] = str(error)
            else:
                moved += [(service, spec)] if _image(spec) != _image(service.spec) else []
        try:
            if moved:
                await self.controller.submit(partial(self._update, stack, moved))
        except PyswarmError as error:
            errors |= {service.id: str(error) for service, _ in moved}
        for id, error in errors.items():
            self._failures[id] = self._failures.get(id, 0) + 1 if error else 0
            stored = await self.controller.read(lambda view, id=id: view.get(ImageWatch, id))
            if (
                error[:1000] != (stored.trouble if stored else "")
                and not 0 < self._failures[id] <= SILENT_RETRIES
            ):
                if error:
                    log.warning(
                        "cannot check for a new image for service %s of stack %s: %s", id, stack, error
                    )
                else:
                    log.info("the check for a new image for service %s of stack %s works again", id, stack)
                await self.controller.submit(partial(_record_error, id, error[:1000]))

    def _update(self, stack: str, moved: Sequence[tuple[Service, ServiceSpec]], tx: Transaction) -> None:
        specs: list[ServiceSpec] = []
        busy = any(map(in_progress, tx.view.revisions(stack)))
        for seen, spec in moved:
            service = tx.view.get(Service, seen.id)
            if busy or service is None or service.pending_delete or service.spec != seen.spec:
                self._checked.pop(seen.id, None)  # it was changed during the check
            elif _image(spec) not in watch_of(tx.view, service).rejected:
                specs.append(spec)
        if specs:
            message = f"Update {', '.join(sorted({_tag(_image(spec)) for spec in specs}))}"
            request = DeployRequest(
                stack=stack,
                services=tuple(specs),
                release=Release(trigger="image", message=message, atomic=True),
            )
            deploys.deploy(tx, self.factory, request, Access())


def _record_error(id: str, error: str, tx: Transaction) -> None:
    tx.put(replace(tx.view.get(ImageWatch, id) or ImageWatch(id=id), trouble=error))
